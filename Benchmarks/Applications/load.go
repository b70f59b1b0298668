// The database's keys, and the load on them. Unlike the load generator, it follows failovers.
//
//	load fill|count|RATE KEYS Sentinel|Cluster ADDRESS…
//
// `fill` sets all keys, and `count` prints how many exist. With a RATE of calls a second, or 0 for no limit, it prints
// the successful calls of each second. Calls that a pause has prevented are not made up for.
package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"log"
	"math/rand"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

const callers, batch = 64, 2000

var ctx, value = context.Background(), strings.Repeat("v", 100)

func connect(timeout time.Duration) redis.UniversalClient {
	token := os.Getenv("SHARDKV_TOKEN")
	options := redis.UniversalOptions{
		Addrs: os.Args[4:], Password: token, SentinelPassword: token, TLSConfig: &tls.Config{},
		DialTimeout: timeout, ReadTimeout: timeout, PoolSize: callers,
	}
	if os.Args[3] == "Sentinel" {
		options.MasterName = "db0"
	}
	return redis.NewUniversalClient(&options)
}

// Each hundred keys have one tag, so that a Cluster takes them in one command.
func key(number int) string {
	return fmt.Sprintf("s:{%07d}:%02d", number/100, number%100)
}

// forAllKeys returns the sum of the replies that are numbers.
func forAllKeys(keys int, command string, afterKey ...any) (sum int64) {
	pipeline := connect(time.Minute).Pipeline()
	for first := 0; first < keys; first += 100 {
		words := []any{command}
		for number := first; number < min(first+100, keys); number++ {
			words = append(append(words, key(number)), afterKey...)
		}
		pipeline.Do(ctx, words...)
		if first%batch == 0 || first+100 >= keys {
			replies, err := pipeline.Exec(ctx)
			if err != nil {
				log.Fatal(err)
			}
			for _, reply := range replies {
				count, _ := reply.(*redis.Cmd).Int64()
				sum += count
			}
		}
	}
	return sum
}

func call(client redis.UniversalClient, key string) error {
	if rand.Intn(2) == 0 {
		return client.Get(ctx, key).Err()
	}
	// With XX a lost key stays lost, so that `count` notices it.
	return client.SetXX(ctx, key, value, 0).Err()
}

func run(keys, rate int) {
	var succeeded atomic.Int64
	var client atomic.Value
	client.Store(connect(time.Second))
	due := make(chan struct{}, rate/10)
	for caller := 0; caller < callers; caller++ {
		go func() {
			for range due {
				if call(client.Load().(redis.UniversalClient), key(rand.Intn(keys))) == nil {
					succeeded.Add(1)
				}
			}
		}()
	}
	go func() {
		for range time.Tick(time.Second) {
			fmt.Println(succeeded.Swap(0))
			// After some failovers, the pool of go-redis 9.17 keeps dialing. The load would then be TLS handshakes.
			if old := client.Load().(redis.UniversalClient); old.PoolStats().Misses > 4*callers {
				client.Store(connect(time.Second))
				go old.Close()
			}
		}
	}()
	for rate == 0 {
		due <- struct{}{}
	}
	for next := time.Now(); ; next = next.Add(time.Second / time.Duration(rate)) {
		time.Sleep(time.Until(next))
		select {
		case due <- struct{}{}:
		default:
		}
	}
}

func integer(text string) int {
	number, err := strconv.Atoi(text)
	if err != nil {
		log.Fatal(err)
	}
	return number
}

func main() {
	switch keys := integer(os.Args[2]); os.Args[1] {
	case "fill":
		forAllKeys(keys, "mset", value)
	case "count":
		fmt.Println(forAllKeys(keys, "exists"))
	default:
		run(keys, integer(os.Args[1]))
	}
}
