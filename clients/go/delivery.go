package shardkv

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

// A delivery records what became of an attempt. It travels in the attempt's context, under deliveryKey.
type delivery struct {
	wasSent, mayHaveExecuted atomic.Bool
}

type deliveryKey struct{}

// recordDelivery is the innermost interceptor. It sees each real request and response, even if an interceptor from
// Config.DialOptions repeats the request or replaces the error.
func recordDelivery(
	ctx context.Context, method string, request, response any,
	channel *grpc.ClientConn, invoker grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	var node peer.Peer
	err := invoker(ctx, method, request, response, channel, append([]grpc.CallOption{grpc.Peer(&node)}, options...)...)
	// gRPC names the peer as soon as it has opened a stream.
	if record, ok := ctx.Value(deliveryKey{}).(*delivery); ok && node.Addr != nil {
		record.wasSent.Store(true)
		if err == nil || errorOfStatus(err).mayHaveExecuted() {
			record.mayHaveExecuted.Store(true)
		}
	}
	return err
}
