// go-redis. It is built with calls.go.
package main

import (
	"context"
	"crypto/tls"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func connect(mode string, addresses []string) redis.UniversalClient {
	token := os.Getenv("SHARDKV_TOKEN")
	options := redis.UniversalOptions{
		Addrs: addresses, Password: token, SentinelPassword: token,
		DialTimeout: time.Second, ReadTimeout: 5 * time.Second,
	}
	if mode != "balancer" {
		options.TLSConfig = &tls.Config{}
	}
	if mode == "Sentinel" {
		options.MasterName = "db0"
		// It would keep whichever sentinel answers first. Now it uses the failing one, and learns the others from it.
		options.Addrs = addresses[:1]
	}
	return redis.NewUniversalClient(&options)
}

func main() {
	client := connect(os.Args[1], os.Args[3:])
	set := func(key, value string) error {
		return client.Set(context.Background(), key, value, 0).Err()
	}
	get := func(key string) (string, error) {
		value, err := client.Get(context.Background(), key).Result()
		if err == redis.Nil {
			return "", nil
		}
		return value, err
	}
	makeCalls(os.Args[2], set, get)
}
