// A lock that renews itself, and a watch that resumes.
package main

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/status"
	"shardkv/kvpb"
)

// WithLock waits for the lock, and runs work. That passes the token to what the lock protects, and stops unless isHeld.
func WithLock(ctx context.Context, store kvpb.KvClient, key []byte, ttl time.Duration,
	work func(token uint64, isHeld func() bool)) error {
	owner := []byte(uuid.NewString())
	isOurs := &kvpb.Condition{Test: &kvpb.Condition_Value{Value: owner}}
	// Also after an error, since the lock may have been granted. If the Delete fails, the lock expires.
	defer store.Delete(context.Background(), &kvpb.DeleteRequest{Key: key, Condition: isOurs})
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// The TTL counts from the first attempt of a request, because the answer may be late.
	var extended atomic.Pointer[time.Time]
	isHeld := func() bool {
		sent := extended.Load()
		return sent != nil && time.Since(*sent) < ttl && ctx.Err() == nil
	}
	// The wait is shorter than an attempt. The ticket keeps the place in the queue from one request to the next.
	request := &kvpb.LockRequest{Key: key, Owner: owner, TtlMs: ttl.Milliseconds(), WaitMs: 500}
	var token uint64
	for !isHeld() {
		sent := time.Now()
		answer, err := store.Lock(ctx, request)
		if err != nil {
			return err
		}
		token, request.Ticket = answer.Version, answer.Ticket
		if !answer.ConditionFailed {
			extended.Store(&sent)
		}
	}
	go func() {
		for time.Sleep(ttl / 3); isHeld(); time.Sleep(ttl / 3) {
			sent := time.Now()
			answer, err := store.Touch(ctx, &kvpb.TouchRequest{Key: key, TtlMs: ttl.Milliseconds(), Condition: isOurs})
			switch {
			case err != nil: // The last renewal still counts.
			case answer.ConditionFailed:
				extended.Store(nil)
			default:
				extended.Store(&sent)
			}
		}
	}()
	work(token, isHeld)
	return nil
}

// Watch calls see with the keys of a prefix: when they are complete, and after each change, until it returns false.
func Watch(ctx context.Context, store kvpb.KvClient, prefix []byte, see func(map[string][]byte) bool) error {
	request := &kvpb.WatchRequest{Key: prefix, IsPrefix: true, WithExisting: true}
	values, isComplete := map[string][]byte{}, false
	follow := func() error {
		// The deadline bounds the time at a node that hangs. The next stream resumes at the cursor.
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		stream, err := store.WatchStream(ctx, request)
		if err != nil {
			return err
		}
		for {
			answer, err := stream.Recv()
			if err != nil {
				return err
			}
			if answer.BeginAgain {
				request.Cursor, values, isComplete = nil, map[string][]byte{}, false
				return io.EOF
			}
			request.Cursor = answer.Cursor
			for _, change := range answer.Changes {
				if change.Deleted {
					delete(values, string(change.Key))
				} else {
					values[string(change.Key)] = change.Value
				}
			}
			if isComplete && len(answer.Changes) > 0 || !isComplete && answer.ExistingComplete {
				if isComplete = true; !see(values) {
					return nil
				}
			}
		}
	}
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		if err := follow(); err != io.EOF && !isTransient(status.Code(err), err) {
			return err
		}
	}
	return ctx.Err()
}
