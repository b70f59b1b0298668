package shardkv

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"math"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"shardkv/kvpb"
)

const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = 320 * time.Millisecond

	maxDeadlineMargin = 100 * time.Millisecond

	budgetSize       = 100
	retriesPerCall   = 0.1
	retriesPerSecond = 10
)

// A retryBudget keeps the retries of all calls from making an overload worse. Its zero value is full.
type retryBudget struct {
	mutex   sync.Mutex
	spent   float64
	updated time.Time
}

func (b *retryBudget) noteCall() {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	b.spent = math.Max(0, b.spent-retriesPerCall)
}

func (b *retryBudget) take(now time.Time) bool {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	b.spent = math.Max(0, b.spent-now.Sub(b.updated).Seconds()*retriesPerSecond)
	b.updated = now
	if b.spent+1 > budgetSize {
		return false
	}
	b.spent++
	return true
}

// A method is a method expression of the generated stub, such as kvpb.KvClient.Get.
type method[In, Out any] func(kvpb.KvClient, context.Context, In, ...grpc.CallOption) (Out, error)

type writeRequest interface {
	proto.Message
	GetCall() *kvpb.CallId
}

// idempotentKey marks the context of a write that may be applied twice, and so can always take a new call id.
type idempotentKey struct{}

// invoke makes a call, in the Redis database if the client has selected one.
func invoke[In, Out proto.Message](ctx context.Context, c *Client, send method[In, Out], request In) (Out, error) {
	if c.config.Database.isSelected {
		return invokeInDatabase(ctx, c, send, request)
	}
	return transmit(ctx, c, send, request)
}

// transmit sends a request until it is answered, fails for good, or runs out of time. It gives a write its call id.
func transmit[In, Out any](ctx context.Context, c *Client, send method[In, Out], request In) (response Out, err error) {
	call := c.newCall()
	if write, ok := any(request).(writeRequest); ok {
		call.write = write
	}
	call.wait = waitOf(request)
	call.send = func(ctx context.Context, stub kvpb.KvClient) (err error) {
		response, err = send(stub, ctx, request)
		return err
	}
	ctx, cancel := c.withTimeout(ctx, call.wait)
	defer cancel()
	if failure := call.run(ctx); failure != nil {
		// A refused step is the remembered result of the call id, so it speaks for all attempts. So does the
		// refusal of a sharded database.
		failure.inDoubt = call.inDoubt && !failure.Is(ErrConditionFailed) && !failure.isShardedDatabase()
		return response, failure
	}
	return response, nil
}

// waitOf returns how long a server may hold a request.
func waitOf(request any) time.Duration {
	if poll, ok := request.(interface{ GetWaitMs() uint32 }); ok {
		return time.Duration(poll.GetWaitMs()) * time.Millisecond
	}
	return 0
}

// withTimeout applies Config.Timeout, and the wait of a long poll, to a context without a deadline.
func (c *Client) withTimeout(ctx context.Context, wait time.Duration) (context.Context, context.CancelFunc) {
	if _, hasDeadline := ctx.Deadline(); hasDeadline {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.config.Timeout+wait)
}

// lastAttemptTime returns the time after which a new attempt would risk getting no response before the deadline.
func lastAttemptTime(deadline time.Time) time.Time {
	return deadline.Add(-shorter(time.Until(deadline)/10, maxDeadlineMargin))
}

func shorter(first, second time.Duration) time.Duration {
	if first < second {
		return first
	}
	return second
}

// A call is the state of one request through its attempts.
type call struct {
	client *Client
	send   func(context.Context, kvpb.KvClient) error
	write  writeRequest  // Nil for a read.
	id     *kvpb.CallId  // The write's present id. It is nil until there is a connection, and with it a node's time.
	wait   time.Duration // How long the server may hold a long poll.

	attemptTimeout time.Duration
	backoff        time.Duration
	timeouts       int
	hasMoved       bool
	hasRenewedID   bool
	inDoubt        bool      // An attempt may have written, so the call id must stay.
	firstSentAt    time.Time // When the first attempt that sent the present call id began, or zero.
}

func (c *Client) newCall() call {
	return call{client: c, attemptTimeout: c.config.AttemptTimeout, backoff: minBackoff}
}

func (c *call) run(ctx context.Context) *Error {
	c.client.budget.noteCall()
	deadline, _ := ctx.Deadline()
	lastRetry := lastAttemptTime(deadline)
	var last *Error
	for ctx.Err() == nil && c.client.lifetime.Err() == nil {
		if last != nil && c.write != nil && !c.inDoubt && time.Now().After(lastRetry) {
			// An unanswered retry would turn a clear refusal into an unknown outcome.
			c.client.awaitEnd(ctx)
			break
		}
		connection, wasSent, failure := c.attempt(ctx)
		if failure == nil {
			return nil
		}
		// A server's refusal explains more than a timeout that follows it.
		if last == nil || last.Reason == "" || failure.Code != codes.DeadlineExceeded {
			last = failure
		}
		switch {
		case isAhead(failure, c.id) && c.inDoubt:
			failure.Message = "the write's id is ahead of the shard's clock; check the nodes' clocks"
			c.backOff(ctx, 0)
		case failure.isTooOld() && c.inDoubt:
			// This is not an outage: the shard is serving, but cannot tell whether the earlier attempt was applied.
			failure.Code = codes.Unknown
			failure.Message = "the shard has forgotten the write's id, for example in a restart of all replicas"
			return failure
		case failure.isTooOld():
			failure.Message = "the shard refuses the write's id; if this lasts for over 10 s, check the nodes' clocks"
			if c.write == nil {
				return failure
			}
			if c.hasRenewedID {
				c.backOff(ctx, 0)
			}
			c.hasRenewedID = true
			c.assignID(failure.times.GetCallFloorMs())
		case failure.Is(ErrOverloaded) && c.client.budget.take(time.Now()):
			c.backOff(ctx, failure.RetryAfter)
		case !failure.isTransient():
			return failure
		case ctx.Err() != context.Canceled && c.client.lifetime.Err() == nil:
			// The caller's own deadline counts too, or impatient callers would never leave a hung node.
			c.failOver(ctx, connection, wasSent, failure)
		}
	}
	if c.client.lifetime.Err() != nil {
		return causedBy(codes.Canceled, ErrClosed)
	}
	if last == nil || ctx.Err() == context.Canceled {
		return causedBy(status.FromContextError(ctx.Err()).Code(), ctx.Err())
	}
	last.cause = ctx.Err()
	return last
}

func (c *call) attempt(ctx context.Context) (used *connection, wasSent bool, failure *Error) {
	used, err := c.client.connector.acquire()
	defer used.calls.Done()
	if err != nil {
		return used, false, errorOfStatus(err)
	}
	if c.write != nil && c.id == nil {
		c.assignID(0)
	}
	ctx, cancel := context.WithTimeout(ctx, c.attemptTimeout+c.wait)
	defer cancel()
	// The caller's metadata may hold its credentials for another service.
	headers, _ := metadata.FromOutgoingContext(ctx)
	headers = headers.Copy()
	delete(headers, "authorization")
	if token := c.client.config.currentToken(); token != "" {
		headers.Set("authorization", "Bearer "+token)
	}
	var record delivery
	beganAt := time.Now()
	ctx = context.WithValue(metadata.NewOutgoingContext(ctx, headers), deliveryKey{}, &record)
	if err = c.send(ctx, kvpb.NewKvClient(used.channel)); err == nil {
		return used, true, nil
	}
	if wasSent = record.wasSent.Load(); !wasSent {
		err = c.client.connector.explain(err)
	}
	if wasSent && c.firstSentAt.IsZero() {
		c.firstSentAt = beganAt
	}
	failure = errorOfStatus(err)
	if failure.isTooOld() {
		c.client.connector.clock.set(failure.times.GetServerTimeMs())
	}
	if c.write != nil && record.unrefused.Load() > 0 && ctx.Value(idempotentKey{}) == nil {
		c.inDoubt = !provesUnused(failure, c.id, time.Since(c.firstSentAt))
	}
	return used, wasSent, failure
}

// assignID gives the write a new call id, which begins after the shard's cutoff.
//
// The client does not know the shards, so each write counts as a separate client with a single call.
func (c *call) assignID(cutoffMilliseconds uint64) {
	id := &kvpb.CallId{
		Client:  1 + randomBelow(math.MaxUint64),
		Number:  randomBelow(1 << 28), // Makes a collision even less likely.
		BeganMs: c.client.connector.clock.nowMilliseconds(),
	}
	if id.BeganMs <= cutoffMilliseconds {
		id.BeganMs = cutoffMilliseconds + 1
	}
	c.id, c.firstSentAt = id, time.Time{}
	message := c.write.ProtoReflect()
	message.Set(message.Descriptor().Fields().ByName("call"), protoreflect.ValueOfMessage(id.ProtoReflect()))
}

// failOver asks for another connection, and waits until the next attempt is due.
func (c *call) failOver(ctx context.Context, failed *connection, wasSent bool, failure *Error) {
	failedAt := time.Now()
	failed.suspect()
	isReplaced := sleep(ctx, 2*minDialInterval, failed.replaced)
	if !wasSent {
		return
	}
	if failure.Code == codes.DeadlineExceeded && isReplaced {
		// If several connections are silent, the request or its answer may just be large.
		if c.timeouts++; c.timeouts > 1 {
			c.attemptTimeout *= 2
		}
	}
	if failure.isNotServing() {
		// The wait for the connection counts towards the backoff. A refusal does not use the retry budget.
		c.backOff(ctx, failure.RetryAfter-time.Since(failedAt))
		return
	}
	// The first move is free, because a node's failure hits all calls in flight, however many there are.
	if isReplaced && !c.hasMoved {
		c.hasMoved = true
		return
	}
	c.backOff(ctx, failure.RetryAfter)
	for ctx.Err() == nil && c.client.lifetime.Err() == nil && !c.client.budget.take(time.Now()) {
		c.backOff(ctx, 0)
	}
}

func (c *call) backOff(ctx context.Context, atLeast time.Duration) {
	sleep(ctx, atLeast+time.Duration(randomBelow(uint64(c.backoff))), c.client.lifetime.Done())
	if c.backoff < maxBackoff {
		c.backoff *= 2
	}
}

// sleep waits for the duration, the end of the context, or wake. It reports whether wake has ended the wait.
func sleep(ctx context.Context, duration time.Duration, wake <-chan struct{}) bool {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-wake:
		return true
	case <-ctx.Done():
	case <-timer.C:
	}
	return false
}

// awaitEnd waits until the context ends or the client is closed.
func (c *Client) awaitEnd(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-c.lifetime.Done():
	}
}

func randomBelow(limit uint64) uint64 { return binary.BigEndian.Uint64(randomBytes(8)) % limit }

func randomBytes(count int) []byte {
	bytes := make([]byte, count)
	if _, err := rand.Read(bytes); err != nil {
		panic(err)
	}
	return bytes
}
