package shardkv

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"shardkv/kvpb"
)

// Result is the answer to an operation on one key. It is also filled in with [ErrConditionFailed].
type Result struct {
	Found   bool          // The key had a value before the call. Set says so only with WithPrevValue.
	Value   []byte        // From Get, or with WithPrevValue.
	Version uint64        // The key's version after the call, or 0 if it has no value.
	Counter int64         // From Increment: the counter after the call.
	TTL     time.Duration // From Get and Increment: the remaining time to live, or 0 for no expiry.
}

// KeyValue is a key of a scan or a watch.
type KeyValue struct {
	Key     string
	Value   []byte
	Version uint64
	TTL     time.Duration // The remaining time to live, or 0 for no expiry.
}

// Get reads a key, linearizably. A missing key is no error: see Result.Found.
func (c *Client) Get(ctx context.Context, key string, options ...Option) (Result, error) {
	return c.Do(ctx, OpGet(key, options...))
}

// Exists reports whether a key has a value, without fetching that.
func (c *Client) Exists(ctx context.Context, key string) (bool, error) {
	response, err := invoke(ctx, c, kvpb.KvClient.Get, &kvpb.GetRequest{Key: []byte(key), MetadataOnly: true})
	return response.GetWasFound(), err
}

// Set stores a value. Keys and values may hold any bytes.
func (c *Client) Set(ctx context.Context, key, value string, options ...Option) (Result, error) {
	return c.Do(ctx, OpSet(key, value, options...))
}

// Delete removes a key. A missing key is no error.
func (c *Client) Delete(ctx context.Context, key string, options ...Option) (Result, error) {
	return c.Do(ctx, OpDelete(key, options...))
}

// Increment adds to a counter, which is a value of decimal digits. A missing key counts as 0.
func (c *Client) Increment(ctx context.Context, key string, amount int64, options ...Option) (Result, error) {
	return c.Do(ctx, OpIncrement(key, amount, options...))
}

// Touch gives a key a new time to live. A missing key stays missing: see Result.Found.
func (c *Client) Touch(ctx context.Context, key string, ttl time.Duration, options ...Option) (Result, error) {
	return c.Do(ctx, OpTouch(key, ttl, options...))
}

// Do performs an operation. Each call is a new write, even with the same Op.
func (c *Client) Do(ctx context.Context, op Op) (Result, error) {
	operation, err := op.encode()
	if err != nil {
		return Result{}, err
	}
	switch request := operation.Request.(type) {
	case *kvpb.TransactRequest_Operation_Set:
		return outcome(invoke(ctx, c, kvpb.KvClient.Set, request.Set))
	case *kvpb.TransactRequest_Operation_Delete:
		return outcome(invoke(ctx, c, kvpb.KvClient.Delete, request.Delete))
	case *kvpb.TransactRequest_Operation_Increment:
		return outcome(invoke(ctx, c, kvpb.KvClient.Increment, request.Increment))
	case *kvpb.TransactRequest_Operation_Touch:
		return outcome(invoke(ctx, c, kvpb.KvClient.Touch, request.Touch))
	default:
		return outcome(invoke(ctx, c, kvpb.KvClient.Get, operation.GetGet()))
	}
}

// DoMany performs independent operations of any shards, 64 at a time and in no order. It returns a result and an error
// for each one. For all or nothing, use [Client.Txn].
func (c *Client) DoMany(ctx context.Context, ops ...Op) ([]Result, []error) {
	ctx, cancel := c.withTimeout(ctx, 0)
	defer cancel()
	results, failures := make([]Result, len(ops)), make([]error, len(ops))
	slots := make(chan struct{}, 64)
	var running sync.WaitGroup
	for index := range ops {
		slots <- struct{}{}
		running.Add(1)
		go func(index int) {
			defer running.Done()
			results[index], failures[index] = c.Do(ctx, ops[index])
			<-slots
		}(index)
	}
	running.Wait()
	return results, failures
}

// Scan visits the keys with a prefix, in no order, until visit returns an error. A key that has a value throughout
// comes at least once.
func (c *Client) Scan(ctx context.Context, prefix string, visit func(KeyValue) error, options ...Option) error {
	request := &kvpb.ScanRequest{Prefix: []byte(prefix)}
	if err := applyOptions(request, options); err != nil {
		return err
	}
	for {
		page, err := invoke(ctx, c, kvpb.KvClient.Scan, request)
		if err != nil {
			return err
		}
		for _, item := range page.Items {
			if err := visit(KeyValue{string(item.Key), item.Value, item.Version, ttlOf(item)}); err != nil {
				return err
			}
		}
		if len(page.NextPageToken) == 0 {
			return nil
		}
		request.PageToken = page.NextPageToken
	}
}

type keyResponse interface {
	GetWasFound() bool
	GetValue() []byte
	GetVersion() uint64
}

func outcome(response keyResponse, err error) (Result, error) {
	if write, ok := response.(interface{ GetConditionFailed() bool }); ok && write.GetConditionFailed() {
		err = causedBy(codes.FailedPrecondition, ErrConditionFailed)
	}
	return resultOf(response), err
}

func resultOf(response keyResponse) Result {
	result := Result{Found: response.GetWasFound(), Value: response.GetValue(), Version: response.GetVersion()}
	switch response := response.(type) {
	case *kvpb.GetResponse:
		result.TTL = ttlOf(response)
	case *kvpb.WriteResponse:
		result.TTL, result.Counter = ttlOf(response), response.GetCounter()
	}
	return result
}

func ttlOf(message interface{ GetTtlMsRemaining() int64 }) time.Duration {
	return time.Duration(message.GetTtlMsRemaining()) * time.Millisecond
}
