package shardkv

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"net"
	"os"
	"path/filepath"
	"regexp"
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

const tokenAdvice = "must contain only a token: shardkv_ and 64 hexadecimal digits"

const tokenFileInterval = time.Second

var urlPattern = regexp.MustCompile(`^(?i:shardkv)://([^/?@#\s]+)/?(\?routed=(true|false))?$`)

var tokenPattern = regexp.MustCompile(`^shardkv_[0-9a-fA-F]{64}$`)

// applyEnvironment fills in the endpoints and the token, unless the caller has set them.
func (c *Config) applyEnvironment() (err error) {
	if url := os.Getenv("SHARDKV_URL"); url != "" && len(c.Endpoints) == 0 {
		if c.Endpoints, err = endpointsOfURL(url); err != nil {
			return err
		}
		if path := os.Getenv("SHARDKV_SHARDMAP"); path != "" {
			if err := checkMapListsURL(path, url); err != nil {
				return invalid("SHARDKV_URL and SHARDKV_SHARDMAP are both set, and may name different clusters: "+
					"unset one of them (%v)", err)
			}
		}
		c.usesURL = true
	}
	origin := "Config.Token"
	if c.Token == "" {
		c.Token, origin = os.Getenv("SHARDKV_TOKEN"), "SHARDKV_TOKEN"
	}
	c.Token = strings.TrimSpace(c.Token)
	if c.Token != "" && c.TokenSource == nil && !tokenPattern.MatchString(c.Token) {
		return invalid("%s %s", origin, tokenAdvice)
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
		return nil, invalid("SHARDKV_URL must have the form shardkv://HOST:PORT,HOST:PORT, without spaces")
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
		return nil, invalid("cannot use %q: %s", url, portAdvice)
	}
	return endpoints, nil
}

// checkMapListsURL fails unless a shard map's file lists every address of a valid URL.
func checkMapListsURL(path, url string) error {
	isListed, err := addressesInMap(path)
	if err != nil {
		return err
	}
	for _, address := range strings.Split(urlPattern.FindStringSubmatch(url)[1], ",") {
		if !isListed[address] && !isListed[address+":"+standardNativePort] {
			return fmt.Errorf("%s: no node is at %q", path, address)
		}
	}
	return nil
}

// loadTLS returns Config.TLS, or else reads the files that the environment names. It returns nil if TLS is off.
func (c Config) loadTLS() (config *tls.Config, err error) {
	authority := os.Getenv("SHARDKV_TLS_CA")
	certificate, key := os.Getenv("SHARDKV_TLS_CERTIFICATE"), os.Getenv("SHARDKV_TLS_KEY")
	if c.TLS != nil || authority == "" && certificate == "" && key == "" {
		return c.TLS, nil
	}
	if key != "" && certificate == "" {
		return nil, invalid("SHARDKV_TLS_KEY needs SHARDKV_TLS_CERTIFICATE")
	}
	config = &tls.Config{ServerName: os.Getenv("SHARDKV_TLS_SERVER_NAME")}
	if authority != "" {
		if config.RootCAs, err = readAuthorities(authority); err != nil {
			return nil, invalid("cannot read SHARDKV_TLS_CA: %v", err)
		}
	}
	if certificate != "" {
		if key == "" {
			key = certificate // One file may contain both.
		}
		pair, err := readKeyPair(certificate, key)
		if err != nil {
			return nil, invalid("SHARDKV_TLS_CERTIFICATE and SHARDKV_TLS_KEY must name a matching PEM pair, "+
				"with LF or CRLF: %v", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// readAuthorities adds one certificate at a time, because a pool skips a damaged one without a word.
func readAuthorities(path string) (*x509.CertPool, error) {
	const header = "-----BEGIN CERTIFICATE-----"
	content, err := readText(path, maxPEMFileBytes)
	if err != nil {
		return nil, err
	}
	bodies := bytes.Split(content, []byte(header))[1:]
	if len(bodies) == 0 {
		return nil, fmt.Errorf("%s has no PEM certificate", path)
	}
	pool := x509.NewCertPool()
	for index, body := range bodies {
		if !pool.AppendCertsFromPEM(append([]byte(header), body...)) {
			return nil, fmt.Errorf("%s: certificate %d is damaged, or its lines do not end in LF or CRLF", path, index+1)
		}
	}
	return pool, nil
}

func readKeyPair(certificatePath, keyPath string) (tls.Certificate, error) {
	certificate, err := readText(certificatePath, maxPEMFileBytes)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readText(keyPath, maxPEMFileBytes)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(certificate, key)
}

// A tokenFile follows the file that SHARDKV_TOKEN_FILE names.
type tokenFile struct {
	path string

	mutex       sync.Mutex
	token       string
	readAt      time.Time
	failedReads int // Since the last valid token.
}

func (f *tokenFile) current() string {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	if time.Since(f.readAt) < tokenFileInterval {
		return f.token
	}
	if err := f.read(); err != nil {
		f.failedReads++
		if f.failedReads == 2 { // The first failure may have met a file that was being replaced.
			log.Printf("shardkv: the previous token remains in use: %v", err)
		}
	}
	return f.token
}

func (f *tokenFile) read() error {
	f.readAt = time.Now()
	content, err := readText(f.path, maxTokenFileBytes)
	if err != nil {
		return invalid("cannot read SHARDKV_TOKEN_FILE: %v", err)
	}
	token := strings.TrimSpace(string(content))
	if !tokenPattern.MatchString(token) {
		return invalid("SHARDKV_TOKEN_FILE: %s %s", f.path, tokenAdvice)
	}
	f.token, f.failedReads = token, 0
	return nil
}
