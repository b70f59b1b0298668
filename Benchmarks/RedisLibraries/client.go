// go-redis, for `measure redis-libraries`.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func connect(mode string, ports []string) redis.UniversalClient {
	options := redis.UniversalOptions{MasterName: "mymaster", DialTimeout: time.Second, ReadTimeout: 5 * time.Second}
	for _, port := range ports {
		options.Addrs = append(options.Addrs, "127.0.0.1:"+port)
	}
	switch mode {
	case "Cluster":
		return redis.NewClusterClient(options.Cluster())
	case "Sentinel":
		return redis.NewFailoverClient(options.Failover())
	}
	return redis.NewClient(options.Simple())
}

func request(client redis.UniversalClient, key, value string) string {
	if err := client.Set(context.Background(), key, value, 10*time.Minute).Err(); err != nil {
		return err.Error()
	}
	found, err := client.Get(context.Background(), key).Result()
	if err != nil {
		return err.Error()
	}
	if found != value {
		return "a wrong value"
	}
	return "ok"
}

func main() {
	mode := os.Args[1]
	client := connect(mode, os.Args[2:])
	for number := 0; ; number++ {
		outcome := request(client, fmt.Sprintf("go:%s:%d", mode, number%30), fmt.Sprint(number))
		fmt.Println(time.Now().UnixMilli(), outcome)
		time.Sleep(50 * time.Millisecond)
	}
}
