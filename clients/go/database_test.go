package shardkv

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

type hexBytes []byte

func (h *hexBytes) UnmarshalText(text []byte) (err error) {
	*h, err = hex.DecodeString(string(text))
	return err
}

func TestRedisVectors(t *testing.T) {
	var vectors struct {
		Keys []struct {
			Database, Slot           int
			Name, Unsharded, Sharded hexBytes
		}
		NoKeys      []hexBytes `json:"no_keys_of_database_0"`
		Strings     []struct{ String, Stored hexBytes }
		Unchanged   []hexBytes `json:"read_unchanged"`
		Collections []hexBytes
	}
	_, source, _, _ := runtime.Caller(0)
	path := filepath.Join(must(filepath.EvalSymlinks(source)), "../../../proto/conformance/redis.json")
	expectError(t, json.Unmarshal(must(os.ReadFile(path)), &vectors), nil)
	counts := len(vectors.Keys) * len(vectors.NoKeys) * len(vectors.Strings)
	expect(t, counts*len(vectors.Unchanged)*len(vectors.Collections) > 0, true)

	for _, key := range vectors.Keys {
		expect(t, slotOf(key.Name), key.Slot)
		for layout, record := range map[int32][]byte{unshardedLayout: key.Unsharded, shardedLayout: key.Sharded} {
			space := keyspace{key.Database, layout}
			expect(t, string(space.record(key.Name)), string(record))
			name, isKey := space.name(record, nil)
			expect(t, isKey, true)
			expect(t, string(name), string(key.Name))
		}
	}
	for _, record := range vectors.NoKeys {
		for _, layout := range []int32{unshardedLayout, shardedLayout} {
			_, isKey := keyspace{0, layout}.name(record, nil)
			expect(t, isKey, false)
		}
	}
	for _, value := range vectors.Strings {
		expect(t, string(storedString(value.String)), string(value.Stored))
		expect(t, string(shownValue(value.Stored)), string(value.String))
		expect(t, isCollection(value.Stored), false)
	}
	for _, stored := range vectors.Unchanged {
		expect(t, string(shownValue(stored)), string(stored))
		expect(t, isCollection(stored), false)
	}
	for _, stored := range vectors.Collections {
		expect(t, isCollection(stored), true)
	}
}

func TestADatabaseOutOfRange(t *testing.T) {
	for _, number := range []int{-1, 16} {
		config := Config{Endpoints: []string{"127.0.0.1:1"}, Database: RedisDatabase(number)}
		expectError(t, failure(New(config)), ErrInvalidArgument)
	}
}

func databaseClient(t *testing.T, config Config) *Client {
	endpoint := os.Getenv("SHARDKV_TEST_DATABASES")
	if endpoint == "" {
		t.Skip("needs a cluster of Tests/Process/Go/test_databases.py; run scripts/test.sh go")
	}
	config.Endpoints, config.Timeout = []string{endpoint}, time.Minute
	return newClient(t, config)
}

func shard(database int) error {
	command := exec.Command(os.Getenv("SHARDKV_BINARY"), "redis", "shard", fmt.Sprint(database), "--yes")
	if output, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, output)
	}
	return nil
}

func scanned(client *Client, prefix string) map[string]string {
	values := map[string]string{}
	must(0, client.Scan(background, prefix, func(item KeyValue) error {
		values[item.Key] = string(item.Value)
		return nil
	}))
	return values
}

// useEveryCall works on keys that begin with "session:". It counts its rounds in the database.
func useEveryCall(t *testing.T, client *Client, round int64) {
	const marked = valueMark + "\x01 looks like a collection"
	must(client.Set(background, "session:a", marked))
	expect(t, string(must(client.Get(background, "session:a")).Value), marked)
	expect(t, string(must(client.Touch(background, "session:a", time.Hour, WithPrevValue())).Value), marked)
	expect(t, string(must(client.Set(background, "session:a", marked, WithPrevValue())).Value), marked)
	expect(t, scanned(client, "session:a")["session:a"], marked)
	deleted := must(client.Delete(background, "session:a", If(ValueIs(marked)), WithPrevValue()))
	expect(t, string(deleted.Value), marked)
	expect(t, must(client.Exists(background, "session:a")), false)

	results, failures := client.DoMany(background, OpIncrement("session:b", 1), OpIncrement("session:c", 1))
	for index, result := range results {
		expectError(t, failures[index], nil)
		expect(t, result.Counter, round)
	}

	lock := must(client.Lock(background, "session:{t}lock", time.Minute))
	steps := []Op{OpIncrement("session:{t}count", 1), OpSet("session:{t}x", marked), OpGet("session:{t}x")}
	result := must(client.Txn(background).If(lock.StillHeld()).Then(steps...).Commit())
	expect(t, result.Results[0].Counter, round)
	expect(t, string(result.Results[2].Value), marked)
	expectError(t, lock.Unlock(background), nil)
}

// awaitValue reads a watch until it reports the key's value, and returns whether it was reset on the way.
func awaitValue(t *testing.T, watch <-chan WatchResponse, key, value string) (wasReset bool) {
	for response := range watch {
		expectError(t, response.Err, nil)
		wasReset = wasReset || response.Reset
		for _, event := range response.Events {
			expect(t, strings.HasPrefix(event.Key, "session:"), true)
			if event.Key == key && string(event.Value) == value {
				return wasReset
			}
		}
	}
	t.Fatalf("the watch has ended without %s = %s", key, value)
	return false
}

func TestShardingKeepsEveryCallWorking(t *testing.T) {
	for database, token := range map[int]string{1: "", 2: os.Getenv("SHARDKV_TEST_LIMITED_TOKEN")} {
		t.Run(fmt.Sprint(database), func(t *testing.T) {
			operator := databaseClient(t, Config{Database: RedisDatabase(database)})
			client := databaseClient(t, Config{Database: RedisDatabase(database), Token: token})
			ctx, cancel := context.WithTimeout(background, 5*time.Minute)
			defer cancel()
			watches := []<-chan WatchResponse{
				client.Watch(ctx, "session:w"), client.Watch(ctx, "session:", WithPrefix()),
			}
			announce := func(value string, isReset bool) {
				must(operator.Set(ctx, "other", value))
				must(client.Set(ctx, "session:w", value))
				for _, watch := range watches {
					expect(t, awaitValue(t, watch, "session:w", value), isReset)
				}
			}
			announce("before", false)
			held := must(client.Lock(ctx, "session:held", time.Minute))

			round := int64(1)
			useEveryCall(t, client, round)
			sharding := make(chan error, 1)
			go func() { sharding <- shard(database) }()
			for isOver := false; !isOver; {
				isOver = len(sharding) > 0
				round++
				useEveryCall(t, client, round)
			}
			expectError(t, <-sharding, nil)

			announce("after", true)
			expect(t, len(scanned(client, "session:")), 6)
			expectError(t, failure(operator.TryLock(ctx, "session:held", time.Minute)), ErrLocked)
			expect(t, must(client.Txn(ctx).If(held.StillHeld()).Commit()).Succeeded, true)
			expectError(t, held.Unlock(ctx), nil)
			expect(t, must(operator.TryLock(ctx, "session:held", time.Minute)).Token() > held.Token(), true)
		})
	}
}

func TestShardingRestartsAScanAndMovesRenewals(t *testing.T) {
	client := databaseClient(t, Config{Database: RedisDatabase(3)})
	holder := databaseClient(t, Config{Database: RedisDatabase(3)})
	const keyCount = 24
	for index := 0; index < keyCount; index++ {
		must(client.Set(background, fmt.Sprint("page:", index), strings.Repeat("v", 100_000)))
	}
	lock := must(holder.Lock(background, "lock", 20*time.Second))
	visits, keys := 0, map[string]bool{}
	expectError(t, client.Scan(background, "page:", func(item KeyValue) error {
		keys[item.Key] = true
		if visits++; visits == 1 {
			return shard(3)
		}
		return nil
	}), nil)
	expect(t, len(keys), keyCount)
	expect(t, visits > keyCount, true)

	copied := must(client.Get(background, "lock")).Version
	for lock.IsHeld() && must(client.Get(background, "lock")).Version == copied {
		time.Sleep(50 * time.Millisecond)
	}
	expectError(t, lock.Unlock(background), nil)
}

func TestShardingChangesWhatIsRefused(t *testing.T) {
	client, raw := databaseClient(t, Config{Database: RedisDatabase(4)}), databaseClient(t, Config{})
	ctx, cancel := context.WithTimeout(background, 5*time.Minute)
	defer cancel()
	acrossSlots := client.Txn(ctx).Then(OpSet("a", "1")).Else(OpGet("b"))
	version := must(acrossSlots.Commit()).Version
	must(raw.Set(ctx, "{db4}:hash", valueMark+"\x01"))
	expect(t, status.Code(failure(client.Get(ctx, "hash"))), codes.FailedPrecondition)
	must(client.Delete(ctx, "hash"))
	expectError(t, failure(raw.Set(ctx, "{db4.15495}:a", "2")), ErrWrongLayout)

	expectError(t, shard(4), nil)
	expectError(t, failure(acrossSlots.Commit()), ErrInvalidArgument)
	expectError(t, failure(raw.Set(ctx, "{db4}:a", "2")), ErrWrongLayout)
	expect(t, string(must(raw.Get(ctx, "{db4.15495}:a")).Value), "1")
	expect(t, (<-client.Watch(ctx, "a", WithAfter(version))).Reset, false)
	expect(t, (<-client.Watch(ctx, "b", WithAfter(version))).Reset, true)
	expect(t, (<-client.Watch(ctx, "a", WithAfter(version), WithPrefix())).Reset, true)
}

// The cluster has two shards, and the one of {db0} is down.
func TestWithoutTheShardOfTheLayout(t *testing.T) {
	client, raw := databaseClient(t, Config{Database: RedisDatabase(0)}), databaseClient(t, Config{})
	expect(t, must(client.Increment(background, "cart", 1)).Counter, 1)
	ctx, cancel := context.WithTimeout(background, 200*time.Millisecond)
	defer cancel()
	expect(t, errors.Is(failure(raw.Get(ctx, "{db0}")), ErrUnavailable), true)
}
