package shardkv

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestEndpointsDefaultToTheURL(t *testing.T) {
	t.Setenv("SHARDKV_URL", "shardkv://a,b:9000,[::1],[::2]:9000/?routed=true")
	implicit, explicit := Config{}, Config{Endpoints: []string{"d:9000"}}
	expectError(t, implicit.applyEnvironment(), nil)
	expectError(t, explicit.applyEnvironment(), nil)
	expect(t, fmt.Sprint(implicit.Endpoints), "[a:9101 b:9101 [::1]:9101 [::2]:9101]")
	expect(t, fmt.Sprint(explicit.Endpoints), "[d:9000]")
	for _, url := range []string{"a:1", "shardkv://", "shardkv://a,", "shardkv://a:", "shardkv://u@a", "shardkv://a/b"} {
		t.Setenv("SHARDKV_URL", url)
		expectError(t, failure(New(Config{})), ErrInvalidArgument)
	}
}

func TestAURLWithOtherNativePortsIsExplained(t *testing.T) {
	t.Setenv("SHARDKV_URL", "shardkv://127.0.0.1:9000,127.0.0.1:9001")
	expectError(t, failure(New(Config{})), ErrInvalidArgument)
	t.Setenv("SHARDKV_URL", "shardkv://127.0.0.1:1")
	_, err := newClient(t, Config{}).connector.acquire()
	expect(t, strings.Contains(err.Error(), portAdvice), true)
}

func TestUnusableCredentialFilesAreRefused(t *testing.T) {
	for _, name := range []string{"SHARDKV_TOKEN_FILE", "SHARDKV_TLS_CA", "SHARDKV_TLS_CERTIFICATE"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("SHARDKV_TOKEN", "")
			t.Setenv(name, os.DevNull)
			expectError(t, failure(New(Config{Endpoints: []string{"127.0.0.1:1"}})), ErrInvalidArgument)
		})
	}
}

func TestTokenFileKeepsItsLastValidToken(t *testing.T) {
	file := tokenFile{path: filepath.Join(t.TempDir(), "token")}
	for _, row := range []struct{ content, token string }{{"old\n", "old"}, {"", "old"}, {"new", "new"}} {
		expectError(t, os.WriteFile(file.path, []byte(row.content), 0o600), nil)
		file.readAt = time.Time{}
		expect(t, file.current(), row.token)
	}
}
