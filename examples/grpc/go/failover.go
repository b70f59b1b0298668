// The set-up: a channel to each node, TLS by SHARDKV_TLS_CA, the token of SHARDKV_TOKEN, request ids and retries.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Cluster stands in for a channel: store := kvpb.NewKvClient(cluster).
type Cluster struct {
	nodes          []*grpc.ClientConn
	calls, streams atomic.Uint32 // They choose the node.
}

func Connect(addresses []string) (cluster *Cluster, err error) {
	cluster, security := &Cluster{nodes: make([]*grpc.ClientConn, len(addresses))}, grpc.WithInsecure()
	if ca := os.Getenv("SHARDKV_TLS_CA"); ca != "" {
		tls, failure := credentials.NewClientTLSFromFile(ca, "")
		security, err = grpc.WithTransportCredentials(tls), failure
	}
	for i := 0; i < len(addresses) && err == nil; i++ {
		cluster.nodes[i], err = grpc.Dial(addresses[i], security, grpc.WithBackoffMaxDelay(2*time.Second))
	}
	return cluster, err
}

// Invoke tries one node after another, for 1 s each. A write takes effect once; after an error, once or not at all.
func (c *Cluster) Invoke(ctx context.Context, method string, in, out any, options ...grpc.CallOption) error {
	request, random := proto.Clone(in.(proto.Message)).ProtoReflect(), uuid.New()
	if id := request.Descriptor().Fields().ByName("request_id"); id != nil && !request.Has(id) {
		request.Set(id, protoreflect.ValueOf(fmt.Sprintf("%012x%x", time.Now().UnixMilli(), random[6:])))
	}
	for turn, end := c.calls.Load(), time.Now().Add(15*time.Second); ; turn++ {
		attempt, cancel := context.WithTimeout(withToken(ctx), time.Second)
		err := c.nodes[int(turn)%len(c.nodes)].Invoke(attempt, method, request.Interface(), out, options...)
		if cancel(); !isTransient(status.Code(err), err) || ctx.Err() != nil || time.Now().After(end) {
			return err
		}
		c.calls.Store(turn + 1)
		time.Sleep(50 * time.Millisecond)
	}
}

// NewStream opens each stream at the next node.
func (c *Cluster) NewStream(ctx context.Context, stream *grpc.StreamDesc, method string,
	options ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.nodes[int(c.streams.Add(1))%len(c.nodes)].NewStream(withToken(ctx), stream, method, options...)
}

func withToken(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", strings.TrimSpace("Bearer "+os.Getenv("SHARDKV_TOKEN")))
}

// isTransient tells a busy server from a full one by its second error detail, a RetryInfo.
func isTransient(code codes.Code, err error) bool {
	return code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.Canceled ||
		code == codes.Internal || code == codes.ResourceExhausted && len(status.Convert(err).Details()) > 1
}
