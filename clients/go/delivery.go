package shardkv

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// A delivery records what became of an attempt. It travels in the attempt's context, under deliveryKey.
type delivery struct {
	wasSent   atomic.Bool
	unrefused atomic.Int32 // The number of requests that are in flight or may have been executed.
}

type deliveryKey struct{}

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
	var header, trailer metadata.MD
	options = append([]grpc.CallOption{grpc.Peer(&node), grpc.Header(&header), grpc.Trailer(&trailer)}, options...)
	record.unrefused.Add(1)
	err := invoker(ctx, method, request, response, channel, options...)
	wasSent := node.Addr != nil // gRPC names the peer as soon as it has opened a stream.
	if wasSent {
		record.wasSent.Store(true)
	}
	if err != nil && (!wasSent || provesRefusal(errorOfStatus(err), metadata.Join(header, trailer))) {
		record.unrefused.Add(-1)
	}
	return err
}

// provesRefusal reports whether an error with these response headers rules out that the request was executed.
//
// An HTTP proxy may have sent the request several times, and relays only the last response. A temporary refusal then
// says nothing about the earlier copies. Proxies reveal themselves by headers that no node sends.
func provesRefusal(failure *Error, headers metadata.MD) bool {
	isProxied := len(headers["server"])+len(headers["via"])+len(headers["date"]) > 0
	isTemporary := failure.Is(ErrUnavailable) || failure.Is(ErrOverloaded) || failure.Is(ErrMemoryFull)
	return !failure.mayHaveExecuted() && !(isProxied && isTemporary)
}
