// A session, a counter, a lock and a watch: go run shardkv/examples/tour HOST:PORT…
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"shardkv"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	client, err := shardkv.New(shardkv.Config{Endpoints: os.Args[1:]})
	check(err)
	defer client.Close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	// A session expires 30 to 33 minutes after its last use. One Touch reads it, and extends it if that is due.
	const session = "session:7f3a"
	_, err = client.Set(ctx, session, "ada", shardkv.WithTTL(33*time.Minute))
	check(err)
	user, err := client.Touch(ctx, session, 30*time.Minute, shardkv.WithSlack(3*time.Minute), shardkv.WithPrevValue())
	check(err)
	fmt.Println("session:", string(user.Value))

	visits, err := client.Increment(ctx, "visits", 1)
	check(err)
	fmt.Println("visits:", visits.Counter)

	check(client.WithLock(ctx, "lock:report", 3*time.Second, func(ctx context.Context, lock *shardkv.Lock) error {
		fmt.Println("fencing token:", lock.Token())
		select {
		case <-time.After(3500 * time.Millisecond): // The work takes longer than the TTL.
		case <-ctx.Done():
			return ctx.Err()
		}
		// The tag puts the report into the lock's shard, which checks the lock in the same step as it writes.
		result, err := client.Txn(ctx).If(lock.StillHeld()).Then(shardkv.OpSet("{lock:report}:body", "done")).Commit()
		if result.Succeeded {
			fmt.Println("the lock is still held")
		}
		return err
	}))

	changes := client.Watch(ctx, session)
	_, err = client.Delete(ctx, session)
	check(err)
	for response := range changes {
		check(response.Err)
		for _, event := range response.Events {
			if event.Deleted {
				fmt.Println("watch: logged out")
				return
			}
		}
	}
}
