package shardkv

import (
	"encoding/pem"
	"fmt"
	"log"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var someToken = "shardkv_" + strings.Repeat("7", 64)

func TestEndpointsDefaultToTheURL(t *testing.T) {
	t.Setenv("SHARDKV_URL", "shardkv://a,b:9000,[::1],[::2]:9000/?routed=true")
	implicit, explicit := Config{}, Config{Endpoints: []string{"d:9000"}}
	expectError(t, implicit.applyEnvironment(), nil)
	expectError(t, explicit.applyEnvironment(), nil)
	expect(t, fmt.Sprint(implicit.Endpoints), "[a:9101 b:9101 [::1]:9101 [::2]:9101]")
	expect(t, fmt.Sprint(explicit.Endpoints), "[d:9000]")
	for _, url := range []string{
		"a:1", "shardkv://", "shardkv://a,", "shardkv://a:", "shardkv://u@a", "shardkv://a/b", "shardkv://a;b",
		"shardkv://a:0",
	} {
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
	var logged strings.Builder
	log.SetOutput(&logged)
	defer log.SetOutput(os.Stderr)
	other := strings.ReplaceAll(someToken, "7", "8")
	for _, row := range []struct{ content, token string }{
		{someToken + "\n", someToken}, {"", someToken}, {"a", someToken}, {"a", someToken},
		{"\ufeff" + other + "\r\n", other},
	} {
		expectError(t, os.WriteFile(file.path, []byte(row.content), 0o600), nil)
		file.readAt = time.Time{}
		expect(t, file.current(), row.token)
	}
	expect(t, strings.Count(logged.String(), "previous token"), 1)
}

// refusalOf returns why a client refuses a file in a variable, or "" if it does not.
func refusalOf(t *testing.T, variable, content string) string {
	path := filepath.Join(t.TempDir(), "file")
	expectError(t, os.WriteFile(path, []byte(content), 0o600), nil)
	t.Setenv(variable, path)
	defer t.Setenv(variable, "")
	client, err := New(Config{})
	if err != nil {
		return err.Error()
	}
	client.Close()
	return ""
}

func TestFilesAreReadOrRefusedWithTheCause(t *testing.T) {
	t.Setenv("SHARDKV_URL", "shardkv://127.0.0.1:1")
	t.Setenv("SHARDKV_TOKEN", "")
	server := httptest.NewTLSServer(nil)
	server.Close()
	authority := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	const shardMap = `{"rack": 1, "nodes": {"Port": {"address": "127.0.0.1", "port": 1}}}`
	clean := map[string]string{
		"SHARDKV_TOKEN_FILE": someToken, "SHARDKV_TLS_CA": authority, "SHARDKV_SHARDMAP": shardMap,
	}
	for variable, text := range clean {
		expect(t, refusalOf(t, variable, "\ufeff"+strings.ReplaceAll(text+"\n", "\n", "\r\n")), "")
		utf16 := strings.Join(strings.Split(text, ""), "\x00") + "\x00"
		for _, content := range []string{utf16, "\xff\xfe" + utf16, text + "\xe4"} {
			expect(t, strings.Contains(refusalOf(t, variable, content), "file: not UTF-8 text"), true)
		}
	}
	for _, row := range []struct{ variable, content, cause string }{
		{"SHARDKV_TOKEN_FILE", someToken + strings.Repeat(" ", maxTokenFileBytes), "larger than 4 KiB"},
		{"SHARDKV_TOKEN_FILE", `"` + someToken + `"`, "only a token"},
		{"SHARDKV_TLS_CA", authority + authority[:100], "certificate 2 is damaged"},
		{"SHARDKV_TLS_CA", strings.ReplaceAll(authority, "\n", "\r"), "LF or CRLF"},
		{"SHARDKV_TLS_KEY", "", "needs SHARDKV_TLS_CERTIFICATE"},
		{"SHARDKV_SHARDMAP", strings.Replace(shardMap, "rack", "hash_tags", 1), `spelled "hashTags"`},
		{"SHARDKV_SHARDMAP", strings.Replace(shardMap, "port", "Port", 1), `spelled "port"`},
		{"SHARDKV_SHARDMAP", "{\n", "not JSON near line 2"},
		{"SHARDKV_SHARDMAP", "", "not JSON"},
		{"SHARDKV_SHARDMAP", `{"nodes": {}}`, `no node is at "127.0.0.1:1"`},
	} {
		if refusal := refusalOf(t, row.variable, row.content); !strings.Contains(refusal, row.cause) {
			t.Errorf("%s: %q lacks %q", row.variable, refusal, row.cause)
		}
	}
	expectError(t, failure(New(Config{Token: "\ufeff" + someToken})), ErrInvalidArgument)
}
