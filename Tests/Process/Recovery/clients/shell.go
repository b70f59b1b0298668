// The commands `incr KEY` and `get KEY` of `shardkv shell`, by the Go client: shell [TIMEOUT_SECONDS]
//
// `lock KEY` waits briefly for a lock. `hold TTL` and `release` take and release the lock "held". SHARDKV_URL has the
// gRPC ports.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"shardkv"
)

var held *shardkv.Lock

func duration(text string) time.Duration {
	parsed, err := time.ParseDuration(text)
	if err != nil {
		log.Fatal(err)
	}
	return parsed
}

func perform(ctx context.Context, client *shardkv.Client, line string) (reply any, err error) {
	command, argument, _ := strings.Cut(line, " ")
	switch command {
	case "get":
		result, err := client.Get(ctx, argument)
		return string(result.Value), err
	case "lock":
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		_, err = client.Lock(ctx, argument, time.Second)
		return "OK", err
	case "hold":
		held, err = client.Lock(ctx, "held", duration(argument))
		return "OK", err
	case "release":
		return "OK", held.Unlock(ctx)
	}
	result, err := client.Increment(ctx, argument, 1)
	return result.Counter, err
}

func main() {
	var config shardkv.Config
	if len(os.Args) > 1 {
		config.Timeout = duration(os.Args[1] + "s")
		config.AttemptTimeout = config.Timeout
	}
	lines := bufio.NewScanner(os.Stdin)
	hasLine := lines.Scan() // A new client must not connect before the fault.
	client, err := shardkv.New(config)
	if err != nil {
		log.Fatal(err)
	}
	for ; hasLine; hasLine = lines.Scan() {
		switch reply, err := perform(context.Background(), client, lines.Text()); {
		case errors.Is(err, shardkv.ErrOutcomeUnknown):
			fmt.Printf("ERROR UNKNOWN %q\n", err)
		case errors.Is(err, shardkv.ErrLocked) && !errors.Is(err, shardkv.ErrUnavailable):
			fmt.Println("BUSY")
		case err != nil:
			fmt.Printf("ERROR %q\n", err)
		default:
			fmt.Println(reply)
		}
	}
}
