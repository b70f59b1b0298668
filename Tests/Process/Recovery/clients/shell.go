// The commands `incr KEY` and `get KEY` of `shardkv shell`, by the Go client. SHARDKV_URL has the gRPC ports.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"shardkv"
)

func perform(client *shardkv.Client, line string) (any, error) {
	command, key, _ := strings.Cut(line, " ")
	if command == "get" {
		result, err := client.Get(context.Background(), key)
		return string(result.Value), err
	}
	result, err := client.Increment(context.Background(), key, 1)
	return result.Counter, err
}

func main() {
	lines := bufio.NewScanner(os.Stdin)
	hasLine := lines.Scan() // A new client must not connect before the fault.
	endpoints := strings.Split(strings.TrimPrefix(os.Getenv("SHARDKV_URL"), "shardkv://"), ",")
	client, err := shardkv.New(shardkv.Config{Endpoints: endpoints})
	if err != nil {
		log.Fatal(err)
	}
	for ; hasLine; hasLine = lines.Scan() {
		if reply, err := perform(client, lines.Text()); err != nil {
			fmt.Printf("ERROR %q\n", err)
		} else {
			fmt.Println(reply)
		}
	}
}
