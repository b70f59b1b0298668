// Increments counters and competes for locks without end: load HOST:PORT…  grpc_faults.py explains the output.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"shardkv"
)

func count(store *shardkv.Client, key string) {
	for ; ; time.Sleep(100 * time.Millisecond) {
		answer, err := store.Increment(context.Background(), key, 1)
		if err == nil {
			fmt.Println("counted", key, answer.Counter)
			continue
		}
		if !errors.Is(err, shardkv.ErrOutcomeUnknown) || errors.Is(err, shardkv.ErrUnavailable) {
			log.Fatal(err)
		}
		time.Sleep(time.Second)
		read, err := store.Get(context.Background(), key)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("unknown", key, string(read.Value))
	}
}

func compete(store *shardkv.Client, key string, ttl time.Duration, steps int) {
	work := func(_ context.Context, lock *shardkv.Lock) error {
		for step, moment := 0, time.Now(); step < steps && lock.IsHeld(); step, moment = step+1, time.Now() {
			fmt.Println("held", key, lock.Token(), moment.UnixNano())
			time.Sleep(50 * time.Millisecond)
		}
		return nil
	}
	for {
		if store.WithLock(context.Background(), key, ttl, work) != nil {
			time.Sleep(500 * time.Millisecond)
		}
	}
}

func main() {
	store, err := shardkv.New(shardkv.Config{Endpoints: os.Args[1:]})
	if err != nil {
		log.Fatal(err)
	}
	for number := 0; number < 6; number++ {
		go count(store, fmt.Sprint("go-", number))
	}
	go compete(store, "turns", 3*time.Second, 30)
	compete(store, "kept", 90*time.Second, 1_000_000)
}
