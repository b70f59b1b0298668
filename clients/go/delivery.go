package shardkv

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"shardkv/kvpb"
)

// A delivery records what became of an attempt. It travels in the attempt's context, under deliveryKey.
type delivery struct {
	wasSent   atomic.Bool
	unrefused atomic.Int32 // The number of requests that are in flight or may have been executed.
}

type deliveryKey struct{}

const proofMargin = 50 * time.Millisecond

// A shard refuses ids that are 5 s ahead of its clock. It reads that clock again for the refusal, so this is less.
const aheadMilliseconds = 4000

// recordDelivery is the innermost interceptor. It sees each real request and response, even if an interceptor from
// Config.DialOptions repeats the request or replaces the error.
func recordDelivery(
	ctx context.Context, method string, request, response any,
	channel *grpc.ClientConn, invoker grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	record, ok := ctx.Value(deliveryKey{}).(*delivery)
	if !ok {
		if _, isWrite := request.(writeRequest); isWrite {
			return status.Error(codes.InvalidArgument,
				"an interceptor in DialOptions must pass on a context derived from the one that it receives")
		}
		return invoker(ctx, method, request, response, channel, options...)
	}
	var node peer.Peer
	options = append([]grpc.CallOption{grpc.Peer(&node)}, options...)
	record.unrefused.Add(1)
	err := invoker(ctx, method, request, response, channel, options...)
	wasSent := node.Addr != nil // gRPC names the peer as soon as it has opened a stream.
	if wasSent {
		record.wasSent.Store(true)
	}
	if err != nil && (!wasSent || provesRefusal(errorOfStatus(err))) {
		record.unrefused.Add(-1)
	}
	return err
}

// provesRefusal reports whether an error rules out that the request was executed.
//
// An HTTP/2 proxy may have sent the request several times, and relays only the last response. No client can tell
// whether there is such a proxy, so a temporary refusal never says anything about the earlier copies.
func provesRefusal(failure *Error) bool {
	isTemporary := failure.Is(ErrUnavailable) || failure.Is(ErrOverloaded) || failure.Is(ErrMemoryFull)
	return !failure.mayHaveExecuted() && !isTemporary
}

// provesUnused reports whether a refusal of a call id covers every copy of the requests that were sent with it: the
// shard has not executed that id for longer than it has been in use, and never will. The margin allows for the shard's
// coarse clock.
func provesUnused(failure *Error, id *kvpb.CallId, inUseFor time.Duration) bool {
	refusedFor := time.Duration(failure.times.GetRefusedForMs()) * time.Millisecond
	return failure.isTooOld() && !isAhead(failure, id) && refusedFor > inUseFor+inUseFor/10+proofMargin
}

// isAhead reports whether a shard refuses a call id only until its clock has caught up. A delayed copy may run then.
func isAhead(failure *Error, id *kvpb.CallId) bool {
	shardTime, cutoff := failure.times.GetServerTimeMs(), failure.times.GetCallFloorMs()
	if !failure.isTooOld() || shardTime == 0 {
		return false
	}
	return id.GetBeganMs() > shardTime+aheadMilliseconds && id.GetBeganMs() > cutoff+1
}
