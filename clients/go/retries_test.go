package shardkv

import (
	"context"
	"errors"
	"net"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"

	"shardkv/kvpb"
)

// The time that a fake node reports, which is decades behind the local clock.
const fakeMilliseconds = 1_000_000_000_000

// A fakeNode answers locks, increments and the renewals of the lock "renewed" as a test says. Other renewals hang.
type fakeNode struct {
	kvpb.UnimplementedKvServer
	answer func(ctx context.Context, id string) error
}

func (n *fakeNode) Increment(ctx context.Context, request *kvpb.IncrementRequest) (*kvpb.WriteResponse, error) {
	return &kvpb.WriteResponse{}, n.answer(ctx, request.Call.String())
}

func (n *fakeNode) Lock(ctx context.Context, request *kvpb.LockRequest) (*kvpb.WriteResponse, error) {
	isBusy := strings.HasPrefix(string(request.Key), "busy")
	return &kvpb.WriteResponse{Version: 1, ConditionFailed: isBusy}, n.answer(ctx, request.Call.String())
}

// Delete reports itself with the id "delete" if the test has asked for that in its key.
func (n *fakeNode) Delete(ctx context.Context, request *kvpb.DeleteRequest) (*kvpb.DeleteResponse, error) {
	if !strings.HasSuffix(string(request.Key), "report deletes") {
		return n.UnimplementedKvServer.Delete(ctx, request)
	}
	return &kvpb.DeleteResponse{}, n.answer(ctx, "delete")
}

func (n *fakeNode) Touch(ctx context.Context, request *kvpb.TouchRequest) (*kvpb.WriteResponse, error) {
	if string(request.Key) == "renewed" {
		return &kvpb.WriteResponse{}, n.answer(ctx, request.Call.String())
	}
	<-ctx.Done()
	return nil, refusal(codes.DeadlineExceeded, "")
}

func fakeClient(t *testing.T, answer func(context.Context, string) error) *Client {
	t.Setenv("SHARDKV_TLS_CA", "")
	address, _ := serveFake(t, "127.0.0.1:0", "first", false, answer)
	return newClient(t, Config{Endpoints: []string{address}, AttemptTimeout: time.Hour})
}

func serveFake(
	t *testing.T, address, cluster string, hasDisk bool, answer func(context.Context, string) error,
) (boundAddress string, stop func()) {
	getStatus := func(_ any, stream grpc.ServerStream) error {
		fields := protowire.AppendString(protowire.AppendTag(nil, clusterField, protowire.BytesType), cluster)
		fields = protowire.AppendTag(fields, hasDiskField, protowire.VarintType)
		var response emptypb.Empty
		fields = protowire.AppendVarint(fields, protowire.EncodeBool(hasDisk))
		fields = protowire.AppendTag(fields, wallField, protowire.Fixed64Type)
		response.ProtoReflect().SetUnknown(protowire.AppendFixed64(fields, fakeMilliseconds))
		return stream.SendMsg(&response)
	}
	listener, server := must(net.Listen("tcp", address)), grpc.NewServer(grpc.UnknownServiceHandler(getStatus))
	kvpb.RegisterKvServer(server, &fakeNode{answer: answer})
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return listener.Addr().String(), server.Stop
}

func TestAnotherClusterIsFollowedOnlyWithoutDisks(t *testing.T) {
	t.Setenv("SHARDKV_TLS_CA", "")
	accept := func(context.Context, string) error { return nil }
	for _, row := range []struct {
		next                      string
		hadDisk, hasDisk, follows bool
	}{
		{"first", true, true, true},
		{"other", false, false, true},
		{"other", true, false, false},
		{"other", false, true, false},
	} {
		address, stop := serveFake(t, "127.0.0.1:0", "first", row.hadDisk, accept)
		client := newClient(t, Config{Endpoints: []string{address}})
		must(client.Increment(background, "k", 1))
		stop()
		serveFake(t, address, row.next, row.hasDisk, accept)
		if row.follows {
			must(client.Increment(background, "k", 1))
			continue
		}
		isExplained := false
		for calls := 0; !isExplained && calls < 15; calls++ {
			ctx, cancel := context.WithTimeout(background, 2*time.Second)
			_, err := client.Increment(ctx, "k", 1)
			cancel()
			expectError(t, err, ErrUnavailable)
			isExplained = strings.Contains(err.Error(), "another cluster")
		}
		expect(t, isExplained, true)
	}
}

func refusal(code codes.Code, reason string) error {
	return must(status.New(code, "refused").WithDetails(&errdetails.ErrorInfo{Reason: reason})).Err()
}

func TestRetriesKeepTheIDAndTheDoubt(t *testing.T) {
	lost, full := refusal(codes.Unavailable, "INDETERMINATE"), refusal(codes.ResourceExhausted, "MEMORY_FULL")
	for _, row := range []struct {
		first, second, expected error
		inDoubt                 bool
	}{
		{lost, nil, nil, false},
		{lost, full, ErrMemoryFull, true},
		{lost, refusal(codes.FailedPrecondition, "STEP_REFUSED"), ErrConditionFailed, false},
		{lost, refusal(codes.FailedPrecondition, "SHARDED_DATABASE"), ErrWrongLayout, false},
		{lost, refusal(codes.FailedPrecondition, "UNSHARDED_DATABASE"), ErrOutcomeUnknown, true},
		{lost, refusal(codes.Unknown, "TOO_OLD"), ErrOutcomeUnknown, true},
		{lost, refusal(codes.FailedPrecondition, "TOO_OLD"), ErrOutcomeUnknown, true},
		{refusal(codes.ResourceExhausted, "OVERLOADED"), full, ErrMemoryFull, true},
	} {
		answers, ids := []error{row.first, row.second}, make(chan string, 3)
		client := fakeClient(t, func(_ context.Context, id string) error {
			ids <- id
			return answers[len(ids)-1]
		})
		_, err := client.Increment(background, "k", 1)
		expectError(t, err, row.expected)
		expect(t, errors.Is(err, ErrOutcomeUnknown), row.inDoubt)
		expect(t, errors.Is(err, ErrUnavailable), false)
		expect(t, <-ids, <-ids)
	}
}

func TestAnInterceptorThatRetriesCannotHideDoubt(t *testing.T) {
	var requests atomic.Int32
	config := fakeClient(t, func(context.Context, string) error {
		if requests.Add(1) == 1 {
			return refusal(codes.Unavailable, "INDETERMINATE")
		}
		return refusal(codes.FailedPrecondition, "TOO_OLD")
	}).config
	var intercepted atomic.Int32
	retryOnce := func(
		ctx context.Context, method string, request, response any,
		channel *grpc.ClientConn, invoker grpc.UnaryInvoker, _ ...grpc.CallOption,
	) error {
		if invoker(ctx, method, request, response, channel) == nil {
			return nil
		}
		intercepted.Add(1)
		return invoker(ctx, method, request, response, channel)
	}
	config.DialOptions = []grpc.DialOption{grpc.WithUnaryInterceptor(retryOnce)}
	expectError(t, failure(newClient(t, config).Increment(background, "k", 1)), ErrOutcomeUnknown)
	expect(t, intercepted.Load() > 0, true)
	expect(t, requests.Load(), 2)
}

func TestAnInterceptorCannotDetachAWrite(t *testing.T) {
	arrived := make(chan struct{}, 2)
	config := fakeClient(t, func(ctx context.Context, _ string) error {
		arrived <- struct{}{}
		<-ctx.Done()
		return nil
	}).config
	// The interceptor reports a refusal while a request is in flight, as one that hedges may do.
	for keepsContext, expected := range map[bool]error{true: ErrOutcomeUnknown, false: ErrInvalidArgument} {
		keepsContext := keepsContext
		config.DialOptions = []grpc.DialOption{grpc.WithUnaryInterceptor(func(
			ctx context.Context, method string, request, response any,
			channel *grpc.ClientConn, invoker grpc.UnaryInvoker, _ ...grpc.CallOption,
		) error {
			if _, isWrite := request.(writeRequest); !isWrite || !keepsContext {
				return invoker(background, method, request, response, channel)
			}
			go invoker(ctx, method, request, response, channel)
			<-arrived
			return refusal(codes.ResourceExhausted, "MEMORY_FULL")
		})}
		expectError(t, failure(newClient(t, config).Increment(background, "k", 1)), expected)
	}
}

// tooOldFor is the refusal of a shard that has not executed the call id for that long.
func tooOldFor(milliseconds uint64) error {
	tooOld := status.Convert(refusal(codes.FailedPrecondition, "TOO_OLD"))
	return must(tooOld.WithDetails(&kvpb.Error{RefusedForMs: milliseconds})).Err()
}

// A proxy that no header reveals has had the write executed, and then relays the refusal of a second copy.
func TestARefusalThatMayFollowAnExecutionKeepsTheID(t *testing.T) {
	for _, first := range []error{
		tooOldFor(0),
		tooOldFor(100),
		refusal(codes.Unavailable, "NOT_READY"),
		refusal(codes.ResourceExhausted, "OVERLOADED"),
		refusal(codes.ResourceExhausted, "MEMORY_FULL"),
	} {
		first := first
		var firstID atomic.Value
		client := fakeClient(t, func(_ context.Context, id string) error {
			if firstID.CompareAndSwap(nil, id) {
				time.Sleep(100 * time.Millisecond)
				return first
			}
			if firstID.Load() == id {
				return tooOldFor(100)
			}
			return nil
		})
		expectError(t, failure(client.Increment(background, "k", 1)), ErrOutcomeUnknown)
	}
}

func beganMilliseconds(id string) uint64 {
	return must(strconv.ParseUint(regexp.MustCompile(`began_ms:\s*(\d+)`).FindStringSubmatch(id)[1], 10, 64))
}

func TestAnIDHasTheTimeOfTheNode(t *testing.T) {
	ids := make(chan string, 1)
	client := fakeClient(t, func(_ context.Context, id string) error {
		ids <- id
		return nil
	})
	must(client.Increment(background, "k", 1))
	expect(t, beganMilliseconds(<-ids)-fakeMilliseconds < 60_000, true)
}

// A copy of the first attempt may arrive when the shard's clock has caught up.
func TestAnIDThatIsAheadOfTheShardIsKept(t *testing.T) {
	const shardMilliseconds = fakeMilliseconds - 3_600_000
	times := &kvpb.Error{ServerTimeMs: shardMilliseconds, RefusedForMs: 3_600_000}
	ahead := must(status.Convert(refusal(codes.FailedPrecondition, "TOO_OLD")).WithDetails(times)).Err()
	answers, ids := []error{refusal(codes.Unavailable, "INDETERMINATE"), ahead, nil, nil}, make(chan string, 4)
	client := fakeClient(t, func(_ context.Context, id string) error {
		ids <- id
		return answers[len(ids)-1]
	})
	must(client.Increment(background, "k", 1))
	must(client.Increment(background, "next", 1))
	first := <-ids
	expect(t, <-ids, first)
	expect(t, <-ids, first)
	expect(t, beganMilliseconds(<-ids)-shardMilliseconds < 60_000, true)
}

func TestARenewalTakesANewIDWithoutProof(t *testing.T) {
	ids := make(chan string, 2)
	tooOld := status.Convert(refusal(codes.FailedPrecondition, "TOO_OLD"))
	client := fakeClient(t, func(_ context.Context, id string) error {
		ids <- id
		return must(tooOld.WithDetails(&kvpb.Error{CallFloorMs: 7777777777776})).Err()
	})
	lock, due := &Lock{client: client, key: "renewed", owner: "me", ttl: 4 * time.Hour}, time.Now().Add(-time.Hour)
	lock.held, lock.end = context.WithCancel(client.lifetime)
	lock.extended.Store(&due)
	go lock.renew()
	<-ids
	expect(t, strings.Contains(<-ids, "7777777777777"), true)
}

func TestRefusalsAreRetriedWithoutBudget(t *testing.T) {
	notReady, tooOld := refusal(codes.Unavailable, "NOT_READY"), tooOldFor(3_600_000)
	answers := []error{notReady, notReady, tooOld, tooOld, nil}
	var attempts atomic.Int32
	client := fakeClient(t, func(context.Context, string) error { return answers[attempts.Add(1)-1] })
	client.budget.spent, client.budget.updated = 1e9, time.Now()
	expectError(t, failure(client.Increment(background, "k", 1)), nil)
}

func TestALockWaitThatEndsDuringAPollIsBusyUnlessTheNodeHangs(t *testing.T) {
	for attemptTimeout, isBusy := range map[time.Duration]bool{time.Hour: true, 100 * time.Millisecond: false} {
		var requests atomic.Int32
		client := fakeClient(t, func(context.Context, string) error {
			if requests.Add(1) > 2 {
				time.Sleep(time.Minute)
			}
			return nil
		})
		must(client.Increment(background, "connect", 1))
		client.config.AttemptTimeout = attemptTimeout
		ctx, cancel := context.WithTimeout(background, 2*time.Second)
		_, err := client.Lock(ctx, "busy", time.Hour)
		cancel()
		expectError(t, err, context.DeadlineExceeded)
		expect(t, errors.Is(err, ErrLocked), isBusy)
		expect(t, errors.Is(err, ErrUnavailable), !isBusy)
		expect(t, errors.Is(err, ErrOutcomeUnknown), !isBusy)
	}
}

func TestABusyLockWithdrawsAnEarlierRequestWithAnUnknownOutcome(t *testing.T) {
	var requests, deletes atomic.Int32
	client := fakeClient(t, func(_ context.Context, id string) error {
		if id == "delete" {
			deletes.Add(1)
		} else if requests.Add(1) == 1 {
			return refusal(codes.Unknown, "INDETERMINATE")
		}
		return nil
	})
	// The second wait has no unknown outcome, and needs no Delete.
	for wait := 0; wait < 2; wait++ {
		expectError(t, failure(client.TryLock(background, "busy, report deletes", time.Hour)), ErrLocked)
		expect(t, deletes.Load(), 1)
	}
}

func TestACancelledWriteIsInDoubtOnlyIfItWasSent(t *testing.T) {
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	client := fakeClient(t, func(ctx context.Context, _ string) error {
		cancel()
		<-ctx.Done()
		return nil
	})
	for _, wasSent := range []bool{true, false} {
		_, err := client.Increment(ctx, "k", 1)
		expectError(t, err, context.Canceled)
		expect(t, errors.Is(err, ErrOutcomeUnknown), wasSent)
	}
}

func TestImpatientCallersLeaveAHungConnection(t *testing.T) {
	var hung atomic.Value
	client := fakeClient(t, func(ctx context.Context, _ string) error {
		caller, _ := peer.FromContext(ctx)
		hung.CompareAndSwap(nil, caller.Addr.String())
		if hung.Load() == caller.Addr.String() {
			time.Sleep(time.Minute)
		}
		return nil
	})
	err := ErrUnavailable
	for calls := 0; err != nil && calls < 300; calls++ {
		ctx, cancel := context.WithTimeout(background, 100*time.Millisecond)
		_, err = client.Increment(ctx, "k", 1)
		cancel()
	}
	expectError(t, err, nil)
}

func TestAnOverloadIsFinalWithoutBudget(t *testing.T) {
	var attempts atomic.Int32
	client := fakeClient(t, func(context.Context, string) error {
		attempts.Add(1)
		return refusal(codes.ResourceExhausted, "OVERLOADED")
	})
	later, retries := time.Now().Add(time.Hour), 0
	for client.budget.take(later) {
		retries++
	}
	expect(t, retries, budgetSize)
	expect(t, client.budget.take(later.Add(time.Second)), true)
	_, err := client.Increment(background, "k", 1)
	expectError(t, err, ErrOverloaded)
	expect(t, errors.Is(err, ErrMemoryFull), false)
	expect(t, attempts.Load(), 1)
}

func TestALockWaitsUntilAShardAcceptsIDs(t *testing.T) {
	var refused atomic.Value
	client := fakeClient(t, func(_ context.Context, id string) error {
		if refused.CompareAndSwap(nil, id); refused.Load() == id {
			return refusal(codes.Unknown, "TOO_OLD")
		}
		return nil
	})
	expectError(t, failure(client.Lock(background, "k", time.Hour)), nil)
}

func TestALockEndsWhileItsRenewalHangs(t *testing.T) {
	client := fakeClient(t, func(context.Context, string) error { return nil })
	err := client.WithLock(background, "k", time.Second, func(ctx context.Context, _ *Lock) error {
		<-ctx.Done()
		return nil
	})
	expectError(t, err, ErrLockLost)
}
