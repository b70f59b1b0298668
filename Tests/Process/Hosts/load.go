// Increments some counters without end, and prints `KEY COUNTER` for each answer: load HOST:PORT…
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"shardkv/kvpb"
)

func count(cluster *Cluster, key string) {
	for {
		request := &kvpb.IncrementRequest{Key: []byte(key), Amount: 1, Call: NewCall()}
		answer, err := Call(context.Background(), cluster, kvpb.KvClient.Increment, request)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(key, answer.Counter)
		time.Sleep(50 * time.Millisecond)
	}
}

func main() {
	cluster, err := Connect(os.Args[1:])
	if err != nil {
		log.Fatal(err)
	}
	for number := 0; number < 6; number++ {
		go count(cluster, fmt.Sprint("go-", number))
	}
	select {}
}
