// A counter and a lock, with generated stubs alone: go run . HOST:PORT…
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"shardkv/kvpb"
)

// withLock waits for the lock, and runs work with its fencing token. The work must end within the lock's 30 s.
func withLock(ctx context.Context, cluster *Cluster, key []byte, work func(token uint64)) error {
	owner := []byte(fmt.Sprintf("%x-%x", random(), random()))
	// The wait is shorter than an attempt. The ticket keeps the place in the queue from one request to the next.
	request := &kvpb.LockRequest{Key: key, Owner: owner, TtlMs: 30_000, WaitMs: 500}
	for {
		request.Call = NewCall()
		answer, err := Call(ctx, cluster, kvpb.KvClient.Lock, request)
		if err != nil {
			return err
		}
		if !answer.ConditionFailed {
			work(answer.Version)
			break
		}
		request.Ticket = answer.Ticket
	}
	isOurs := &kvpb.Condition{Test: &kvpb.Condition_Value{Value: owner}}
	_, err := Call(ctx, cluster, kvpb.KvClient.Delete, &kvpb.DeleteRequest{Key: key, Condition: isOurs, Call: NewCall()})
	return err
}

func main() {
	if len(os.Args) < 2 {
		log.Fatal("give the gRPC addresses of some nodes")
	}
	ctx := context.Background()
	cluster, err := Connect(os.Args[1:])
	if err != nil {
		log.Fatal(err)
	}

	visit := &kvpb.IncrementRequest{Key: []byte("visits"), Amount: 1, Call: NewCall()}
	answer, err := Call(ctx, cluster, kvpb.KvClient.Increment, visit)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("visits:", answer.Counter)

	err = withLock(ctx, cluster, []byte("report"), func(token uint64) { fmt.Println("fencing token:", token) })
	if err != nil {
		log.Fatal(err)
	}
}
