// A session, a counter, a lock and a watch, with generated stubs alone: go run . HOST:PORT…
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/google/uuid"
	"shardkv/kvpb"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	if len(os.Args) < 2 {
		log.Fatal("give the gRPC addresses of some nodes, such as 127.0.0.1:9200 127.0.0.1:9201")
	}
	ctx, store := context.Background(), kvpb.NewKvClient(must(Connect(os.Args[1:])))

	// A session expires 30 to 33 minutes after its last use. One Touch reads it, and extends it if that is due.
	session := []byte("session:" + uuid.NewString())
	must(store.Set(ctx, &kvpb.SetRequest{Key: session, Value: []byte("ada"), TtlMs: 1_980_000}))
	answer := must(store.Touch(ctx, &kvpb.TouchRequest{Key: session, TtlMs: 1_800_000, SlackMs: 180_000, WithValue: true}))
	if answer.WasFound {
		fmt.Println("session:", string(answer.Value))
	}

	fmt.Println("visits:", must(store.Increment(ctx, &kvpb.IncrementRequest{Key: []byte("visits"), Amount: 1})).Counter)

	check(WithLock(ctx, store, []byte("lock:report"), 3*time.Second, func(token uint64, isHeld func() bool) {
		fmt.Println("fencing token:", token)
		time.Sleep(3500 * time.Millisecond) // The work takes longer than the TTL.
		if isHeld() {
			fmt.Println("the lock is still held")
		} else {
			fmt.Println("the lock is lost")
		}
	}))

	check(Watch(ctx, store, []byte("session:"), func(sessions map[string][]byte) bool {
		_, isLoggedIn := sessions[string(session)]
		if isLoggedIn {
			must(store.Delete(ctx, &kvpb.DeleteRequest{Key: session}))
		}
		return isLoggedIn
	}))
	fmt.Println("watch: logged out")
}
