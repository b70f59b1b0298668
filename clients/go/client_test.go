package shardkv

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"
)

var background = context.Background()

func newClient(t *testing.T, config Config) *Client {
	client, err := New(config)
	expectError(t, err, nil)
	t.Cleanup(func() { client.Close() })
	return client
}

func realClient(t *testing.T) *Client {
	endpoint := os.Getenv("SHARDKV_TEST_ENDPOINT")
	if endpoint == "" {
		t.Skip("needs a new, small server; run scripts/test.sh go")
	}
	return newClient(t, Config{Endpoints: []string{endpoint}, Timeout: time.Minute, AttemptTimeout: 20 * time.Second})
}

func expect[T comparable](t *testing.T, actual, expected T) {
	t.Helper()
	if actual != expected {
		t.Fatalf("got %v, expected %v", actual, expected)
	}
}

func expectError(t *testing.T, actual, expected error) {
	t.Helper()
	if !errors.Is(actual, expected) {
		t.Fatalf("got the error %v, expected %v", actual, expected)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func failure[T any](_ T, err error) error { return err }

func TestBadInput(t *testing.T) {
	t.Setenv("SHARDKV_TLS_CA", "")
	t.Setenv("SHARDKV_URL", "")
	for _, endpoints := range [][]string{nil, {"localhost"}, {"shardkv://localhost:1"}, {"needs.tls:1"}} {
		expectError(t, failure(New(Config{Endpoints: endpoints, Token: someToken})), ErrInvalidArgument)
	}
	client := newClient(t, Config{Endpoints: []string{"127.0.0.1:1"}})
	for _, op := range []Op{
		{}, OpDelete("k", WithPrefix()), OpSet("k", "v", WithTTL(0)), OpSet("k", "v", If(Condition{})),
		OpSet("k", "v", If(Absent()), If(Present())), OpIncrement("k", 1, If(Present())),
	} {
		expectError(t, failure(client.Do(background, op)), ErrInvalidArgument)
		expectError(t, failure(client.Txn(background).Else(op).Commit()), ErrInvalidArgument)
	}
	expectError(t, failure(client.Lock(background, "k", 10)), ErrInvalidArgument)
	expectError(t, (<-client.Watch(background, "k", WithStale())).Err, ErrInvalidArgument)
	expect(t, milliseconds(time.Microsecond), 1)
}

func TestKeys(t *testing.T) {
	client, key := realClient(t), "k\x00\xff"
	first := must(client.Set(background, key, "1", If(VersionIs(0)), WithTTL(time.Hour)))
	expectError(t, failure(client.Set(background, key, "2", If(Absent()))), ErrConditionFailed)
	second := must(client.Set(background, key, "2", If(VersionIs(first.Version)), WithKeepTTL(), WithPrevValue()))
	expect(t, string(second.Value), "1")
	expect(t, must(client.Get(background, key)).TTL > time.Minute, true)
	must(client.Touch(background, key, 0, WithPersist()))
	expect(t, must(client.Get(background, key)).TTL, 0)
	refused, err := client.Increment(background, key, 1, WithLimit(2))
	expectError(t, err, ErrConditionFailed)
	expect(t, refused.Counter, 2)
	expect(t, must(client.Exists(background, key)), true)
	expect(t, must(client.Delete(background, key)).Found, true)
	expect(t, must(client.Exists(background, key)), false)
}

func TestManyAndScan(t *testing.T) {
	client, op := realClient(t), OpIncrement("many:a", 1)
	client.DoMany(background, op, op, OpSet("many:b", "x"))
	found := map[string]string{}
	expectError(t, client.Scan(background, "many:", func(item KeyValue) error {
		found[item.Key] = string(item.Value)
		return nil
	}), nil)
	expect(t, fmt.Sprint(found), "map[many:a:2 many:b:x]")
}

func TestARefusedStepUndoesItsTransaction(t *testing.T) {
	client := realClient(t)
	_, err := client.Txn(background).Then(OpSet("{t}a", "1"), OpIncrement("{t}b", 2, WithLimit(1))).Commit()
	expectError(t, err, ErrConditionFailed)
	expect(t, err.(*Error).Step.Index, 1)
	result := must(client.Txn(background).If(Compare("{t}a", Present())).Else(OpGet("{t}a")).Commit())
	expect(t, result.Succeeded, false)
	expect(t, result.Results[0].Found, false)
}

func TestALostLockCancelsItsWork(t *testing.T) {
	client := realClient(t)
	err := client.WithLock(background, "stolen", 8*time.Second, func(ctx context.Context, lock *Lock) error {
		expectError(t, failure(client.TryLock(background, "stolen", time.Minute)), ErrLocked)
		must(client.Set(background, "stolen", "thief"))
		expect(t, must(client.Txn(background).If(lock.StillHeld()).Then(OpDelete("stolen")).Commit()).Succeeded, false)
		<-ctx.Done()
		expect(t, lock.IsHeld(), false)
		return os.ErrNotExist
	})
	expectError(t, err, ErrLockLost)
	expectError(t, err, os.ErrNotExist)
	expect(t, string(must(client.Get(background, "stolen")).Value), "thief")
}

func TestUnlockReportsAnUnnoticedLoss(t *testing.T) {
	client := realClient(t)
	lock := must(client.Lock(background, "deleted", time.Hour))
	must(client.Delete(background, "deleted"))
	expectError(t, lock.Unlock(background), ErrLockLost)
}

func TestCloseEndsEverything(t *testing.T) {
	client := realClient(t)
	lock := must(client.Lock(background, "closed", time.Hour))
	brief, cancel := context.WithTimeout(background, 300*time.Millisecond)
	defer cancel()
	expectError(t, failure(client.Lock(brief, "closed", time.Hour)), context.DeadlineExceeded)
	changes := client.Watch(background, "nothing", WithExisting())
	expect(t, (<-changes).Synced, true)
	client.Close()
	<-lock.Done()
	expectError(t, (<-changes).Err, ErrClosed)
	expectError(t, failure(client.Get(background, "k")), ErrClosed)
}

func TestCloseEndsAWatchThatNobodyReads(t *testing.T) {
	client := realClient(t)
	changes := client.Watch(background, "unread", WithExisting())
	client.Close()
	stacks := make([]byte, 1<<20)
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if !strings.Contains(string(stacks[:runtime.Stack(stacks, true)]), "(*Client).Watch") {
			break
		}
		if time.Now().After(end) {
			t.Fatal("the goroutine of a watch outlives its client")
		}
	}
	expectError(t, (<-changes).Err, ErrClosed)
}

func TestUnlockReleasesAfterItsContextHasEnded(t *testing.T) {
	client := realClient(t)
	ctx, cancel := context.WithCancel(background)
	lock := must(client.Lock(ctx, "deferred", time.Hour))
	cancel()
	expectError(t, lock.Unlock(ctx), nil)
	expect(t, must(client.Exists(background, "deferred")), false)
}

func TestRefusals(t *testing.T) {
	client := realClient(t)
	stranger := newClient(t, Config{Endpoints: client.config.Endpoints, TokenSource: func() string { return "wrong" }})
	expectError(t, failure(stranger.Get(background, "k")), ErrUnauthenticated)

	var err error
	for number := 0; err == nil && number < 200; number++ {
		key := fmt.Sprint("large:", number)
		_, err = client.Set(background, key, strings.Repeat("x", 1<<19))
		defer client.Delete(background, key)
	}
	expectError(t, err, ErrMemoryFull)
	expect(t, errors.Is(err, ErrOverloaded), false)
	// A proxy may have sent an earlier copy.
	expect(t, errors.Is(err, ErrOutcomeUnknown), true)
}
