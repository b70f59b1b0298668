// Package shardkv is a client of ShardKV's gRPC port.
//
// A [Client] sends its calls to one node, which routes them, and moves to another node when that one fails. It retries
// each write with the same request id, so the write takes effect once.
package shardkv

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"strconv"
	"strings"
	"time"
)

// Config says how to reach a cluster. Only Endpoints is required.
type Config struct {
	// Endpoints are the gRPC addresses of some nodes, or of a load balancer, each as HOST:PORT.
	Endpoints []string
	// TLS defaults to trusting the file SHARDKV_TLS_CA, which is read for each new connection. Without either, the
	// client uses no TLS.
	TLS *tls.Config
	// Token defaults to SHARDKV_TOKEN. It needs TLS, except at a loopback address.
	Token string
	// TokenSource replaces Token, for a token that changes. It is called for each attempt, from any goroutine.
	TokenSource func() string
	// Timeout limits a call whose context has no deadline, with all its retries. The default is 15 s.
	Timeout time.Duration
	// AttemptTimeout is how long a call waits before it tries another node. The default is 1 s. It doubles within a
	// call that keeps timing out.
	AttemptTimeout time.Duration
}

// Client is safe for concurrent use. A program needs only one. Its calls fail with an [*Error].
type Client struct {
	config    Config
	connector *connector
	budget    retryBudget
	lifetime  context.Context
	close     context.CancelFunc
}

// New returns a client that connects in the background. It fails only with [ErrInvalidArgument].
func New(config Config) (*Client, error) {
	if config.Token == "" {
		config.Token = os.Getenv("SHARDKV_TOKEN")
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
		return invalid("give the gRPC addresses of some nodes in Endpoints, such as 127.0.0.1:9200")
	}
	if c.Timeout < 0 || c.AttemptTimeout < 0 {
		return invalid("a timeout must not be negative")
	}
	security, err := c.loadTLS()
	if err != nil {
		return err
	}
	for _, endpoint := range c.Endpoints {
		host, port, _ := net.SplitHostPort(endpoint)
		if _, err := strconv.ParseUint(port, 10, 16); err != nil || host == "" {
			return invalid("the endpoint %q must be one HOST:PORT, with the port of --grpc-listen", endpoint)
		}
		isLoopback := host == "localhost" || net.ParseIP(host).IsLoopback()
		if security == nil && !isLoopback && (c.Token != "" || c.TokenSource != nil) {
			return invalid("the token would travel to %s unencrypted; set SHARDKV_TLS_CA or Config.TLS", endpoint)
		}
	}
	return nil
}

func (c Config) loadTLS() (*tls.Config, error) {
	path := os.Getenv("SHARDKV_TLS_CA")
	if c.TLS != nil || path == "" {
		return c.TLS, nil
	}
	certificates, err := os.ReadFile(path)
	if err != nil {
		return nil, invalid("cannot read SHARDKV_TLS_CA: %v", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(certificates) {
		return nil, invalid("SHARDKV_TLS_CA must name a file of PEM certificates, but %s has none", path)
	}
	return &tls.Config{RootCAs: roots}, nil
}

func (c Config) currentToken() string {
	if c.TokenSource != nil {
		return strings.TrimSpace(c.TokenSource())
	}
	return strings.TrimSpace(c.Token)
}
