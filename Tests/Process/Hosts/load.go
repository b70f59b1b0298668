// Increments counters and competes for locks without end: load HOST:PORT…  grpc_faults.py explains the output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"shardkv/kvpb"
)

func count(store kvpb.KvClient, key string) {
	for ; ; time.Sleep(100 * time.Millisecond) {
		answer, err := store.Increment(context.Background(), &kvpb.IncrementRequest{Key: []byte(key), Amount: 1})
		if err == nil {
			fmt.Println("counted", key, answer.Counter)
			continue
		}
		if status.Code(err) != codes.Unknown {
			log.Fatal(err)
		}
		time.Sleep(time.Second)
		read, err := store.Get(context.Background(), &kvpb.GetRequest{Key: []byte(key)})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("unknown", key, string(read.Value))
	}
}

func compete(store kvpb.KvClient, key string, ttl time.Duration, steps int) {
	work := func(token uint64, isHeld func() bool) {
		for step, moment := 0, time.Now(); step < steps && isHeld(); step, moment = step+1, time.Now() {
			fmt.Println("held", key, token, moment.UnixNano())
			time.Sleep(50 * time.Millisecond)
		}
	}
	for {
		if WithLock(context.Background(), store, []byte(key), ttl, work) != nil {
			time.Sleep(500 * time.Millisecond)
		}
	}
}

func main() {
	cluster, err := Connect(os.Args[1:])
	if err != nil {
		log.Fatal(err)
	}
	store := kvpb.NewKvClient(cluster)
	for number := 0; number < 6; number++ {
		go count(store, fmt.Sprint("go-", number))
	}
	go compete(store, "turns", 3*time.Second, 30)
	compete(store, "kept", 90*time.Second, 1_000_000)
}
