package shardkv

import (
	"context"
	"fmt"
	"math"
	"net"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const (
	handshakeTimeout = 10 * time.Second
	minDialInterval  = 250 * time.Millisecond
	maxDialInterval  = time.Second
)

// A connection is a gRPC channel. The connector's first one has no channel, and only waits to be replaced.
type connection struct {
	channel   *grpc.ClientConn
	calls     sync.WaitGroup
	suspected chan struct{}
	replaced  chan struct{}
}

func newConnection(channel *grpc.ClientConn) *connection {
	return &connection{channel: channel, suspected: make(chan struct{}, 1), replaced: make(chan struct{})}
}

// suspect asks for a replacement. The connection stays in use until that is ready, so a false alarm delays no call.
func (c *connection) suspect() {
	select {
	case c.suspected <- struct{}{}:
	default:
	}
}

// closeWhenUnused closes the channel when it has been replaced and its calls have ended, or when the client closes.
func (c *connection) closeWhenUnused(lifetime context.Context) {
	defer c.channel.Close()
	select {
	case <-c.replaced:
	case <-lifetime.Done():
		return
	}
	draining, done := context.WithCancel(lifetime)
	go func() {
		c.calls.Wait()
		done()
	}()
	<-draining.Done()
}

// A connector keeps one working connection. It dials anew instead of keeping a channel for each endpoint, because only
// a new connection reaches another node behind a load balancer or a DNS name.
type connector struct {
	config Config
	pin    clusterPin
	clock  clusterClock
	turn   int // Chooses the next endpoint. Only the goroutine of run uses it.

	mutex     sync.Mutex
	current   *connection
	dialError error // The status of the last failed dial since the last successful one.
}

func newConnector(lifetime context.Context, config Config) *connector {
	config.Endpoints = append([]string(nil), config.Endpoints...)
	c := &connector{config: config, turn: int(randomBelow(1 << 16)), current: newConnection(nil)}
	c.dialError = status.Errorf(codes.Unavailable, "cannot connect to a gRPC port: no answer from %v", config.Endpoints)
	go c.run(lifetime)
	return c
}

// acquire returns the current connection, with an error if it has no channel. The caller must call calls.Done.
func (c *connector) acquire() (*connection, error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.current.calls.Add(1)
	if c.current.channel != nil {
		return c.current, nil
	}
	if failure := status.Convert(c.dialError); c.config.usesURL && failure.Code() == codes.Unavailable {
		return c.current, status.Errorf(codes.Unavailable, "%s; note that %s", failure.Message(), portAdvice)
	}
	return c.current, c.dialError
}

// explain replaces the error of a broken channel by the reason why there is no new one, if that is known.
func (c *connector) explain(err error) error {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.dialError != nil && status.Code(err) == codes.Unavailable {
		return c.dialError
	}
	return err
}

func (c *connector) run(lifetime context.Context) {
	for {
		channel := c.connect(lifetime)
		if channel == nil {
			return
		}
		next := newConnection(channel)
		go next.closeWhenUnused(lifetime)
		c.mutex.Lock()
		close(c.current.replaced)
		c.current, c.dialError = next, nil
		c.mutex.Unlock()

		sleep(lifetime, minDialInterval, nil)
		select {
		case <-next.suspected:
		case <-lifetime.Done():
			return
		}
	}
}

// connect returns the first channel that answers, or nil if the client closes. A silent node may be hung or only slow,
// so its handshake goes on beside the next dials.
func (c *connector) connect(lifetime context.Context) *grpc.ClientConn {
	ctx, cancel := context.WithCancel(lifetime)
	defer cancel()
	ready := make(chan *grpc.ClientConn)
	for dials := 1; ; dials++ {
		c.turn++
		failed := make(chan struct{})
		go c.offer(ctx, c.turn, ready, failed)
		interval := minDialInterval
		if dials > len(c.config.Endpoints)+2 {
			// Each endpoint has had its chance, so a refusal no longer starts the next dial early.
			interval, failed = maxDialInterval, nil
		}
		select {
		case channel := <-ready:
			return channel
		case <-ctx.Done():
			return nil
		case <-failed:
		case <-time.After(interval):
		}
	}
}

// offer dials once, and either sends the channel to ready, or closes failed.
func (c *connector) offer(ctx context.Context, turn int, ready chan<- *grpc.ClientConn, failed chan<- struct{}) {
	endpoint := c.config.Endpoints[turn%len(c.config.Endpoints)]
	channel, err := c.dial(ctx, endpoint, turn/len(c.config.Endpoints))
	if err != nil {
		c.mutex.Lock()
		defer c.mutex.Unlock()
		if ctx.Err() == nil {
			code := codes.Unavailable
			if status.Code(err) == codes.Unauthenticated {
				code = codes.Unauthenticated
			}
			c.dialError = status.Errorf(code, "cannot connect to a gRPC port: %s: %s",
				endpoint, status.Convert(err).Message())
		}
		close(failed)
		return
	}
	select {
	case ready <- channel:
	case <-ctx.Done():
		channel.Close()
	}
}

func (c *connector) dial(ctx context.Context, endpoint string, round int) (*grpc.ClientConn, error) {
	security, err := c.config.loadTLS()
	if err != nil {
		return nil, err
	}
	// DialContext and WithInsecure are supported throughout gRPC 1.x, while Debian's gRPC lacks their successors.
	transport := grpc.WithInsecure()
	if security != nil {
		transport = grpc.WithTransportCredentials(credentials.NewTLS(security))
	}
	var hasDialed atomic.Bool
	options := append([]grpc.DialOption(nil), c.config.DialOptions...)
	options = append(options, transport,
		// A retry by gRPC could hide an attempt that has written.
		grpc.WithDisableRetry(),
		grpc.WithChainUnaryInterceptor(recordDelivery),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			// If gRPC reconnected by itself, it could reach a cluster that nobody has verified.
			if hasDialed.Swap(true) {
				return nil, fmt.Errorf("the connection to %s has ended", endpoint)
			}
			return dialTCP(ctx, endpoint, round)
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time: 10 * time.Second, Timeout: 5 * time.Second, PermitWithoutStream: true,
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.WaitForReady(false)),
	)
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	channel, err := grpc.DialContext(ctx, "passthrough:///"+endpoint, options...)
	if err != nil {
		return nil, err
	}
	if token := c.config.currentToken(); token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
	}
	// A node that is not ready may still serve most shards, and its errors name the cause.
	if err := c.pin.verify(ctx, channel, &c.clock); err != nil {
		channel.Close()
		return nil, err
	}
	return channel, nil
}

// dialTCP resolves the name anew, and takes another of its addresses in each round.
func dialTCP(ctx context.Context, endpoint string, round int) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(endpoint)
	addresses, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil {
		return nil, err
	}
	if len(addresses) == 0 {
		return nil, fmt.Errorf("%s has no address", host)
	}
	sort.Strings(addresses)
	return new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(addresses[round%len(addresses)], port))
}
