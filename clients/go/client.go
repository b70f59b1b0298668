// Package shardkv is a client of ShardKV's gRPC port.
//
// A [Client] sends its calls to one node, which routes them, and moves to another node when that one fails. It retries
// each write with the same call id, so the write takes effect once.
package shardkv

import (
	"context"
	"crypto/tls"
	"net"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
)

var hostPattern = regexp.MustCompile(`^[\w:.%-]{1,255}$`)

// Config says how to reach a cluster. Each field overrides the environment variables that it names.
type Config struct {
	// Endpoints are the gRPC addresses of some nodes, or of a load balancer, each as HOST:PORT. They default to the
	// addresses in SHARDKV_URL, where the standard native port 9000 stands for the standard gRPC port 9101.
	Endpoints []string
	// TLS defaults to SHARDKV_TLS_CA, SHARDKV_TLS_CERTIFICATE, SHARDKV_TLS_KEY and SHARDKV_TLS_SERVER_NAME. The files
	// are read for each new connection. Without a CA or a certificate, the client uses no TLS.
	TLS *tls.Config
	// Token defaults to SHARDKV_TOKEN, or else to the file in SHARDKV_TOKEN_FILE, whose changes the client follows.
	// It needs TLS, except at a loopback address.
	Token string
	// TokenSource replaces Token, for a token that changes. It is called for each attempt, from any goroutine.
	TokenSource func() string
	// Database selects a Redis database, as in RedisDatabase(0). By default, keys have their native names.
	Database Database
	// Timeout limits a call whose context has no deadline, with all its retries. The default is 15 s.
	Timeout time.Duration
	// AttemptTimeout is how long a call waits before it tries another node. The default is 1 s. It doubles within a
	// call that keeps timing out.
	AttemptTimeout time.Duration
	// DialOptions are added to each connection, such as a stats handler or an interceptor for tracing. An interceptor
	// must pass on a context derived from the one that it receives. The client's own dialer, transport credentials and
	// keepalive take precedence, and gRPC's retry policies are disabled.
	DialOptions []grpc.DialOption

	usesURL bool // Endpoints came from SHARDKV_URL.
}

// Client is safe for concurrent use. A program needs only one. Its calls fail with an [*Error].
type Client struct {
	config    Config
	connector *connector
	budget    retryBudget
	layout    atomic.Int32 // What is known of Config.Database: unknownLayout, unshardedLayout or shardedLayout.
	lifetime  context.Context
	close     context.CancelFunc
}

// New returns a client that connects in the background. It fails only with [ErrInvalidArgument].
func New(config Config) (*Client, error) {
	if err := config.applyEnvironment(); err != nil {
		return nil, err
	}
	if config.Timeout == 0 {
		config.Timeout = 15 * time.Second
	}
	if config.AttemptTimeout == 0 {
		config.AttemptTimeout = time.Second
	}
	if err := config.validate(); err != nil {
		return nil, err
	}
	lifetime, cancel := context.WithCancel(context.Background())
	return &Client{config: config, connector: newConnector(lifetime, config), lifetime: lifetime, close: cancel}, nil
}

// Close ends all calls and watches with [ErrClosed]. Locks that are still held are lost, and expire after their TTL.
func (c *Client) Close() error {
	c.close()
	return nil
}

func (c Config) validate() error {
	if len(c.Endpoints) == 0 {
		return invalid("give the gRPC addresses of some nodes in Endpoints, such as 127.0.0.1:9200, or set SHARDKV_URL")
	}
	if c.Timeout < 0 || c.AttemptTimeout < 0 {
		return invalid("a timeout must not be negative")
	}
	if number := c.Database.number; number < 0 || number >= databaseCount {
		return invalid("a Redis database has a number from 0 to %d, not %d", databaseCount-1, number)
	}
	security, err := c.loadTLS()
	if err != nil {
		return err
	}
	for _, endpoint := range c.Endpoints {
		host, port, _ := net.SplitHostPort(endpoint)
		if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 || !hostPattern.MatchString(host) {
			return invalid("the endpoint %q must be one HOST:PORT, with the port of --grpc-listen", endpoint)
		}
		isLoopback := host == "localhost" || net.ParseIP(host).IsLoopback()
		if security == nil && !isLoopback && (c.Token != "" || c.TokenSource != nil) {
			return invalid("the token would be sent to %s unencrypted; set SHARDKV_TLS_CA or Config.TLS", endpoint)
		}
	}
	return nil
}

func (c Config) currentToken() string {
	if c.TokenSource != nil {
		return strings.TrimSpace(c.TokenSource())
	}
	return c.Token
}
