package shardkv_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"shardkv"
)

func ExampleClient_Increment() {
	client, err := shardkv.New(shardkv.Config{Endpoints: []string{"127.0.0.1:9200", "127.0.0.1:9201"}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	ctx := context.Background()
	quota, err := client.Increment(ctx, "quota:ada", 1, shardkv.WithLimit(100), shardkv.WithTTL(time.Minute))
	switch {
	case errors.Is(err, shardkv.ErrConditionFailed):
		fmt.Println("try again in", quota.TTL)
	case err != nil:
		log.Fatal(err)
	default:
		fmt.Println("used:", quota.Counter)
	}
}

func ExampleClient_Watch() {
	client, err := shardkv.New(shardkv.Config{Endpoints: []string{"127.0.0.1:9200", "127.0.0.1:9201"}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	flags := map[string][]byte{}
	for response := range client.Watch(context.Background(), "flag:", shardkv.WithPrefix(), shardkv.WithExisting()) {
		if response.Err != nil {
			log.Fatal(response.Err)
		}
		if response.Reset {
			flags = map[string][]byte{}
		}
		for _, event := range response.Events {
			if event.Deleted {
				delete(flags, event.Key)
			} else {
				flags[event.Key] = event.Value
			}
		}
	}
}
