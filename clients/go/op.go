package shardkv

import (
	"time"

	"google.golang.org/protobuf/proto"

	"shardkv/kvpb"
)

type operation = kvpb.TransactRequest_Operation

// An Op is an operation on one key, for [Txn], [Client.Do] and [Client.DoMany]. It can be used many times.
type Op struct {
	operation *operation
	err       error
}

// OpGet is the operation of [Client.Get].
func OpGet(key string, options ...Option) Op {
	request := &kvpb.GetRequest{Key: []byte(key), WithMetadata: true}
	err := applyOptions(request, options)
	return Op{&operation{Request: &kvpb.TransactRequest_Operation_Get{Get: request}}, err}
}

// OpSet is the operation of [Client.Set].
func OpSet(key, value string, options ...Option) Op {
	request := &kvpb.SetRequest{Key: []byte(key), Value: []byte(value), WithVersion: true}
	err := applyOptions(request, options)
	return Op{&operation{Request: &kvpb.TransactRequest_Operation_Set{Set: request}}, err}
}

// OpDelete is the operation of [Client.Delete].
func OpDelete(key string, options ...Option) Op {
	request := &kvpb.DeleteRequest{Key: []byte(key)}
	err := applyOptions(request, options)
	return Op{&operation{Request: &kvpb.TransactRequest_Operation_Delete{Delete: request}}, err}
}

// OpIncrement is the operation of [Client.Increment].
func OpIncrement(key string, amount int64, options ...Option) Op {
	request := &kvpb.IncrementRequest{Key: []byte(key), Amount: amount, ZeroAllowed: true}
	err := applyOptions(request, options)
	return Op{&operation{Request: &kvpb.TransactRequest_Operation_Increment{Increment: request}}, err}
}

// OpTouch is the operation of [Client.Touch].
func OpTouch(key string, ttl time.Duration, options ...Option) Op {
	request := &kvpb.TouchRequest{Key: []byte(key), TtlMs: milliseconds(ttl)}
	err := applyOptions(request, options)
	return Op{&operation{Request: &kvpb.TransactRequest_Operation_Touch{Touch: request}}, err}
}

// encode returns a copy, which can take a call id.
func (o Op) encode() (*operation, error) {
	if o.operation == nil {
		return nil, invalid("the Op is empty; create it with OpGet, OpSet, OpDelete, OpIncrement or OpTouch")
	}
	return proto.Clone(o.operation).(*operation), o.err
}
