package shardkv

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

// The ports that `shardkv setup` and the Helm chart configure.
const (
	standardNativePort = "9000"
	standardGRPCPort   = "9101"
)

const portAdvice = "the Go client needs the ports of --grpc-listen, and derives them from SHARDKV_URL only if all " +
	"nodes use the standard ports (" + standardNativePort + ", and " + standardGRPCPort + " for gRPC); " +
	"otherwise list the gRPC ports in SHARDKV_URL or Config.Endpoints"

const tokenFileInterval = time.Second

var urlPattern = regexp.MustCompile(`^(?i:shardkv)://([^/?@#\s]+)/?(\?routed=(true|false))?$`)

// applyEnvironment fills in the endpoints and the token, unless the caller has set them.
func (c *Config) applyEnvironment() (err error) {
	if url := os.Getenv("SHARDKV_URL"); url != "" && len(c.Endpoints) == 0 {
		if c.Endpoints, err = endpointsOfURL(url); err != nil {
			return err
		}
		if path := os.Getenv("SHARDKV_SHARDMAP"); path != "" && !mapHasAddressesOf(url, path) {
			return invalid("SHARDKV_URL and SHARDKV_SHARDMAP are both set, and may name different clusters: " +
				"unset one of them")
		}
		c.usesURL = true
	}
	if c.Token == "" {
		c.Token = os.Getenv("SHARDKV_TOKEN")
	}
	if path := os.Getenv("SHARDKV_TOKEN_FILE"); path != "" && c.Token == "" && c.TokenSource == nil {
		if absolute, err := filepath.Abs(path); err == nil {
			path = absolute // The process may change its directory.
		}
		file := &tokenFile{path: path}
		c.TokenSource = file.current
		return file.read()
	}
	return nil
}

// endpointsOfURL returns the URL's addresses. The other clients share the URL, so the standard native port stands for
// the standard gRPC port. Next to other ports it shows a custom layout, whose gRPC ports are unknown.
func endpointsOfURL(url string) (endpoints []string, err error) {
	match := urlPattern.FindStringSubmatch(url)
	if match == nil {
		return nil, invalid("SHARDKV_URL must have the form shardkv://HOST:PORT,HOST:PORT")
	}
	standardCount := 0
	for _, address := range strings.Split(match[1], ",") {
		if _, port, err := net.SplitHostPort(address); err != nil || port == standardNativePort {
			address = strings.TrimSuffix(address, ":"+standardNativePort) + ":" + standardGRPCPort
			standardCount++
		}
		endpoints = append(endpoints, address)
	}
	if standardCount > 0 && standardCount < len(endpoints) {
		return nil, invalid("cannot use %s: %s", url, portAdvice)
	}
	return endpoints, nil
}

// mapHasAddressesOf reports whether a shard map's file lists every address of a valid URL.
func mapHasAddressesOf(url, path string) bool {
	var shardMap struct {
		Nodes map[string]struct {
			Address string
			Port    int
		}
	}
	content, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(content, &shardMap) != nil {
		return false
	}
	isListed := map[string]bool{}
	for _, node := range shardMap.Nodes {
		isListed[net.JoinHostPort(strings.Trim(node.Address, "[]"), strconv.Itoa(node.Port))] = true
	}
	for _, address := range strings.Split(urlPattern.FindStringSubmatch(url)[1], ",") {
		if !isListed[address] && !isListed[address+":"+standardNativePort] {
			return false
		}
	}
	return true
}

// loadTLS returns Config.TLS, or else reads the files that the environment names. It returns nil if TLS is off.
func (c Config) loadTLS() (*tls.Config, error) {
	authority, certificate := os.Getenv("SHARDKV_TLS_CA"), os.Getenv("SHARDKV_TLS_CERTIFICATE")
	if c.TLS != nil || authority == "" && certificate == "" {
		return c.TLS, nil
	}
	config := &tls.Config{ServerName: os.Getenv("SHARDKV_TLS_SERVER_NAME")}
	if authority != "" {
		content, err := os.ReadFile(authority)
		if err != nil {
			return nil, invalid("cannot read SHARDKV_TLS_CA: %v", err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(content) {
			return nil, invalid("SHARDKV_TLS_CA must name a file of PEM certificates, but %s has none", authority)
		}
	}
	if key := os.Getenv("SHARDKV_TLS_KEY"); certificate != "" || key != "" {
		if key == "" {
			key = certificate // One file may contain both.
		}
		pair, err := tls.LoadX509KeyPair(certificate, key)
		if err != nil {
			return nil, invalid("SHARDKV_TLS_CERTIFICATE and SHARDKV_TLS_KEY must name a matching PEM pair: %v", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// A tokenFile follows the file that SHARDKV_TOKEN_FILE names.
type tokenFile struct {
	path string

	mutex  sync.Mutex
	token  string
	readAt time.Time
}

func (f *tokenFile) current() string {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	if time.Since(f.readAt) >= tokenFileInterval {
		_ = f.read() // The previous token stays in use while the file is being replaced.
	}
	return f.token
}

func (f *tokenFile) read() error {
	f.readAt = time.Now()
	content, err := os.ReadFile(f.path)
	if err != nil {
		return invalid("cannot read SHARDKV_TOKEN_FILE: %v", err)
	}
	words := strings.Fields(string(content))
	if len(words) != 1 {
		return invalid("SHARDKV_TOKEN_FILE must name a file that contains only a token, but %s does not", f.path)
	}
	f.token = words[0]
	return nil
}
