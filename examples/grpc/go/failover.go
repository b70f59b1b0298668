package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	_ "google.golang.org/grpc/health" // turns health checks on
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"shardkv/kvpb"
)

// gRPC checks health only with round_robin. Then a call to a node that cannot serve fails at once.
const config = `{"loadBalancingConfig": [{"round_robin": {}}], "healthCheckConfig": {"serviceName": ""}}`

func mayPass(err error, trailer metadata.MD) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Unknown, codes.Aborted, codes.Canceled, codes.Internal:
		return true
	case codes.ResourceExhausted: // A busy server names a time to come back, and a full one does not.
		return len(trailer.Get("grpc-retry-pushback-ms")) > 0
	}
	return false
}

type Cluster struct {
	nodes   []kvpb.KvClient
	current atomic.Uint64
}

func Connect(addresses []string) (*Cluster, error) {
	reconnect := backoff.DefaultConfig
	reconnect.MaxDelay = 2 * time.Second
	cluster := &Cluster{}
	for _, address := range addresses {
		channel, err := grpc.Dial(address, grpc.WithInsecure(), grpc.WithDefaultServiceConfig(config),
			grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 2 * time.Second}),
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: 2 * time.Second}))
		if err != nil {
			return nil, err
		}
		cluster.nodes = append(cluster.nodes, kvpb.NewKvClient(channel))
	}
	cluster.current.Store(random() % uint64(len(addresses)))
	return cluster, nil
}

// NewCall names a write, so that it takes effect once. Each write needs a new one.
func NewCall() *kvpb.CallId {
	return &kvpb.CallId{Client: random() | 1, BeganMs: uint64(time.Now().UnixMilli())}
}

// Call gives each attempt 1 s, and the next one to another node.
func Call[Request, Response any](ctx context.Context, cluster *Cluster,
	method func(kvpb.KvClient, context.Context, Request, ...grpc.CallOption) (Response, error),
	request Request) (Response, error) {
	node, end := cluster.current.Load(), time.Now().Add(15*time.Second)
	for {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		var trailer metadata.MD
		response, err := method(cluster.nodes[node], attempt, request, grpc.Trailer(&trailer))
		cancel()
		if !mayPass(err, trailer) || ctx.Err() != nil || time.Now().After(end) {
			return response, err
		}
		node = (node + 1) % uint64(len(cluster.nodes))
		cluster.current.Store(node)
		time.Sleep(50 * time.Millisecond)
	}
}

func random() uint64 {
	var number uint64
	if err := binary.Read(rand.Reader, binary.LittleEndian, &number); err != nil {
		panic(err)
	}
	return number
}
