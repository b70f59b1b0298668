// Counts, competes for locks and watches, without end: contest NAME HOST:PORT…  It exits if it sees a wrong result.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"shardkv"
)

var background = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// count is the only writer of its key, so each answer must be one above the last.
func count(client *shardkv.Client, key string) {
	for expected := int64(1); ; expected++ {
		result, err := client.Increment(background, key, 1)
		check(err)
		if result.Counter != expected {
			log.Fatalf("%s is %d instead of %d", key, result.Counter, expected)
		}
		fmt.Println("counted", key)
		time.Sleep(200 * time.Millisecond)
	}
}

// writeGuarded stores the lock's token, and reports whether it could. No later owner may have been there before.
func writeGuarded(client *shardkv.Client, lock *shardkv.Lock) bool {
	write := shardkv.OpSet("{turns}:token", fmt.Sprint(lock.Token()), shardkv.WithPrevValue())
	result, err := client.Txn(background).If(lock.StillHeld()).Then(write).Commit()
	check(err)
	if result.Succeeded {
		if previous, _ := strconv.ParseUint(string(result.Results[0].Value), 10, 64); previous > lock.Token() {
			log.Fatalf("the former owner %d has written after %d", lock.Token(), previous)
		}
		fmt.Println("guarded")
	}
	return result.Succeeded
}

// compete plays a careless owner, which ignores a loss and writes again after its release.
func compete(client *shardkv.Client) {
	for {
		lock, err := client.Lock(background, "{turns}:lock", 3*time.Second)
		check(err)
		for step := 0; step < 5; step++ {
			writeGuarded(client, lock)
			time.Sleep(200 * time.Millisecond)
		}
		if err := lock.Unlock(background); !errors.Is(err, shardkv.ErrLockLost) {
			check(err)
		}
		if writeGuarded(client, lock) {
			log.Fatal("a released lock has allowed a write")
		}
	}
}

func watch(client *shardkv.Client, label, key string, options ...shardkv.Option) {
	for response := range client.Watch(background, key, append(options, shardkv.WithExisting())...) {
		check(response.Err)
		if response.Reset {
			fmt.Println(label, "reset")
		}
		for _, event := range response.Events {
			fmt.Println(label, "saw", string(event.Value))
		}
	}
}

func main() {
	name := os.Args[1]
	client, err := shardkv.New(shardkv.Config{Endpoints: os.Args[2:], Timeout: 50 * time.Second})
	check(err)
	if name != "observer" {
		for number := 0; number < 3; number++ {
			go count(client, fmt.Sprint(name, number))
		}
		go compete(client)
	}
	go watch(client, "key", "news")
	go watch(client, "prefix", "new", shardkv.WithPrefix())
	err = client.WithLock(background, "kept:"+name, 20*time.Second, func(ctx context.Context, _ *shardkv.Lock) error {
		fmt.Println("keeping")
		<-ctx.Done()
		return nil
	})
	fmt.Println("lost", errors.Is(err, shardkv.ErrLockLost))
	select {}
}
