// Our Go module, on the gRPC stubs. It is built with calls.go.
package main

import (
	"context"
	"log"
	"os"

	"shardkv"
)

func main() {
	client, err := shardkv.New(shardkv.Config{Endpoints: os.Args[3:]})
	if err != nil {
		log.Fatal(err)
	}
	set := func(key, value string) error {
		_, err := client.Set(context.Background(), key, value)
		return err
	}
	get := func(key string) (string, error) {
		found, err := client.Get(context.Background(), key)
		return string(found.Value), err
	}
	makeCalls(os.Args[2], set, get)
}
