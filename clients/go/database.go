package shardkv

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"shardkv/kvpb"
)

const databaseCount = 16

const (
	unknownLayout int32 = iota // The cluster must be asked.
	unshardedLayout
	shardedLayout
)

// A Database is the value of Config.Database. Its zero value selects none.
type Database struct {
	number     int
	isSelected bool
}

// RedisDatabase selects a Redis database, from 0 to 15. The client's keys are then that database's strings, counters
// and locks, under the names that Redis clients use. Get fails for a collection, and other calls return its stored
// bytes.
//
// The client keeps working while `shardkv redis shard` shards the database. Afterwards the keys of a transaction must
// be in one hash slot. At the cutover a scan begins again, a watch sends Reset, and each key gets a new version.
func RedisDatabase(number int) Database { return Database{number, true} }

// invokeInDatabase makes a call in the database's layout, and again in the other layout if the cluster refuses that
// one. All of it shares one deadline.
func invokeInDatabase[In, Out proto.Message](
	ctx context.Context, c *Client, send method[In, Out], request In,
) (none Out, err error) {
	began := time.Now()
	ctx, cancel := c.withTimeout(ctx, waitOf(request))
	defer cancel()
	space, err := c.keyspace(ctx)
	if err != nil {
		return none, err
	}
	response, err := invokeInKeyspace(ctx, c, send, request, space, began)
	if other, isRefused := c.learn(err, space); isRefused {
		return invokeInKeyspace(ctx, c, send, request, other, began)
	}
	return response, err
}

func invokeInKeyspace[In, Out proto.Message](
	ctx context.Context, c *Client, send method[In, Out], request In, space keyspace, began time.Time,
) (none Out, err error) {
	if watch, ok := any(request).(*kvpb.WatchRequest); ok {
		canContinue, err := c.canContinue(ctx, watch, space)
		if err != nil {
			return none, err
		}
		if !canContinue {
			return any(&kvpb.WatchResponse{BeginAgain: true}).(Out), nil
		}
	}
	stored := proto.Clone(request)
	if err := space.store(stored); err != nil {
		return none, err
	}
	if lock, ok := stored.(*kvpb.LockRequest); ok {
		wait := waitOf(lock)
		lock.WaitMs = uint32(milliseconds(wait - shorter(wait, time.Since(began))))
	}
	response, err := transmit(ctx, c, send, stored.(In))
	if err == nil {
		err = space.show(response, request)
	}
	if err != nil {
		return none, err
	}
	return response, nil
}

// canContinue reports whether a watch misses no deletion in this layout. A version may be from before the cutover, and
// the slots know nothing of the keys that were deleted by then.
func (c *Client) canContinue(ctx context.Context, watch *kvpb.WatchRequest, space keyspace) (bool, error) {
	switch {
	case len(watch.Cursor) > 0:
		return space.hasIssued(watch.Cursor), nil
	case watch.After == 0 || !space.isSharded():
		return true, nil
	case watch.IsPrefix:
		return false, nil
	}
	request := &kvpb.GetRequest{Key: space.record(watch.Key), MetadataOnly: true}
	response, err := transmit(ctx, c, kvpb.KvClient.Get, request)
	return response.GetWasFound(), err
}

// keyspace returns the selected database in its layout. Any node can say that the database is sharded, so its keys stay
// available while the shard of its layout record is down.
func (c *Client) keyspace(ctx context.Context) (keyspace, error) {
	number := c.config.Database.number
	if layout := c.layout.Load(); layout != unknownLayout {
		return keyspace{number, layout}, nil
	}
	question := c.newCall()
	question.send = func(ctx context.Context, stub kvpb.KvClient) error {
		_, err := stub.Run(ctx, &kvpb.RunRequest{Database: uint32(number), ReadOnly: true})
		return err
	}
	switch failure := question.run(ctx); {
	case failure == nil || failure.Is(ErrPermissionDenied):
		// A token that may only write learns of a sharding from the refusal of its first write. Another call may have
		// learned of a cutover meanwhile.
		c.layout.CompareAndSwap(unknownLayout, unshardedLayout)
		return keyspace{number, unshardedLayout}, nil
	case failure.isShardedDatabase():
		c.layout.Store(shardedLayout)
		return keyspace{number, shardedLayout}, nil
	default:
		return keyspace{}, failure
	}
}

// learn reports whether a call must be repeated, and in which keyspace.
//
// After an outage of an unsharded database the next call asks again, because the database may have been sharded, and
// then no longer needs the shard that is down.
func (c *Client) learn(err error, space keyspace) (other keyspace, isRefused bool) {
	if !errors.Is(err, ErrWrongLayout) {
		if isOutage(err) {
			c.layout.CompareAndSwap(unshardedLayout, unknownLayout)
		}
		return space, false
	}
	other = keyspace{space.database, shardedLayout}
	if space.isSharded() {
		other.layout = unshardedLayout
	}
	c.layout.Store(other.layout)
	return other, true
}
