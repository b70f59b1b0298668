package shardkv

import (
	"time"

	"shardkv/kvpb"
)

// An Option changes a call. A call fails with [ErrInvalidArgument] if an option does not apply to it.
type Option struct {
	name  string
	apply func(request any) bool
}

func applyOptions(request any, options []Option) error {
	for _, option := range options {
		if option.apply == nil || !option.apply(request) {
			return invalid("this call does not support the option %s", option.name)
		}
	}
	return nil
}

// optionOf makes an option for one type of request.
func optionOf[Request any](name string, change func(*Request)) Option {
	return Option{name, func(request any) bool {
		typed, ok := request.(*Request)
		if ok {
			change(typed)
		}
		return ok
	}}
}

// milliseconds rounds away from 0, which would mean "never expires".
func milliseconds(duration time.Duration) int64 {
	switch rest := duration % time.Millisecond; {
	case rest > 0:
		return duration.Milliseconds() + 1
	case rest < 0:
		return duration.Milliseconds() - 1
	}
	return duration.Milliseconds()
}

// WithTTL gives a time to live, above 0, to the key of a Set or the new counter of an Increment.
func WithTTL(ttl time.Duration) Option {
	return Option{"WithTTL(" + ttl.String() + ")", func(request any) bool {
		switch request := request.(type) {
		case *kvpb.SetRequest:
			request.TtlMs = milliseconds(ttl)
		case *kvpb.IncrementRequest:
			request.TtlMs = milliseconds(ttl)
		default:
			return false
		}
		return ttl > 0
	}}
}

// WithPrevValue makes Set, Delete or Touch return the value that the key had.
func WithPrevValue() Option {
	return Option{"WithPrevValue", func(request any) bool {
		switch request := request.(type) {
		case *kvpb.SetRequest:
			request.WithOldValue = true
		case *kvpb.DeleteRequest:
			request.WithOldValue = true
		case *kvpb.TouchRequest:
			request.WithValue = true
		default:
			return false
		}
		return true
	}}
}

// WithKeepTTL makes Set keep the time to live of an existing key.
func WithKeepTTL() Option {
	return optionOf("WithKeepTTL", func(r *kvpb.SetRequest) { r.KeepTtl = true })
}

// WithLimit makes Increment refuse a sum above the limit; with a negative amount, below it.
func WithLimit(limit int64) Option {
	return optionOf("WithLimit", func(r *kvpb.IncrementRequest) { r.Bound = &kvpb.IncrementRequest_Limit{Limit: limit} })
}

// WithSlack makes Touch a read while the key still has its TTL, and otherwise adds the slack. It suits sessions.
func WithSlack(slack time.Duration) Option {
	return optionOf("WithSlack", func(r *kvpb.TouchRequest) { r.SlackMs = milliseconds(slack) })
}

// WithPersist makes a Touch with a TTL of 0 remove the key's time to live.
func WithPersist() Option {
	return optionOf("WithPersist", func(r *kvpb.TouchRequest) { r.Persist = true })
}

// WithStale lets a node answer a Get from a copy that may be stale.
func WithStale() Option {
	return optionOf("WithStale", func(r *kvpb.GetRequest) { r.StaleAllowed = true })
}

// WithKeysOnly makes Scan leave out the values.
func WithKeysOnly() Option {
	return optionOf("WithKeysOnly", func(r *kvpb.ScanRequest) { r.KeysOnly = true })
}

// WithPrefix makes Watch follow all keys that begin with its key.
func WithPrefix() Option {
	return optionOf("WithPrefix", func(r *kvpb.WatchRequest) { r.IsPrefix = true })
}

// WithExisting makes Watch report the current values first.
func WithExisting() Option {
	return optionOf("WithExisting", func(r *kvpb.WatchRequest) { r.WithExisting = true })
}

// WithAfter makes Watch begin after a version. All its keys must be in one shard.
func WithAfter(version uint64) Option {
	return optionOf("WithAfter", func(r *kvpb.WatchRequest) { r.After = version })
}

// If makes Set, Delete or Touch fail with [ErrConditionFailed] unless the condition holds. A call takes only one.
func If(condition Condition) Option {
	return Option{"If (Set, Delete and Touch take one condition)", func(request any) bool {
		var previous *kvpb.Condition
		switch request := request.(type) {
		case *kvpb.SetRequest:
			previous, request.Condition = request.Condition, condition.test
		case *kvpb.DeleteRequest:
			previous, request.Condition = request.Condition, condition.test
		case *kvpb.TouchRequest:
			previous, request.Condition = request.Condition, condition.test
		default:
			return false
		}
		return previous == nil && condition.test != nil
	}}
}

// A Condition is a test of a key, for [If] and [Compare].
type Condition struct{ test *kvpb.Condition }

// Absent holds if the key has no value.
func Absent() Condition {
	return Condition{&kvpb.Condition{Test: &kvpb.Condition_Absent{Absent: true}}}
}

// Present holds if the key has a value.
func Present() Condition {
	return Condition{&kvpb.Condition{Test: &kvpb.Condition_Present{Present: true}}}
}

// VersionIs holds if the key has this version. A key without a value has version 0.
func VersionIs(version uint64) Condition {
	if version == 0 {
		return Absent()
	}
	return Condition{&kvpb.Condition{Test: &kvpb.Condition_Version{Version: version}}}
}

// ValueIs holds if the key has this value.
func ValueIs(value string) Condition {
	return Condition{&kvpb.Condition{Test: &kvpb.Condition_Value{Value: []byte(value)}}}
}
