package shardkv

import (
	"bytes"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"shardkv/kvpb"
)

const (
	slotCount = 16384
	// A collection begins with this mark and its type. So a string that begins with the mark gets a header too.
	valueMark    = "\xffRDS"
	stringHeader = valueMark + "\x00"
)

// A keyspace is a Redis database in one layout, as proto/PROTOCOL.md specifies it. The name cart of database 0 is the
// record {db0}:cart, or {db0.SLOT}:cart. The page tokens and cursors that it shows begin with a byte that names the
// layout in which they are valid.
type keyspace struct {
	database int
	layout   int32
}

// slotOf returns the hash slot of a key, as in Redis Cluster.
func slotOf(name []byte) int {
	_, rest, _ := bytes.Cut(name, []byte("{"))
	if tag, _, isClosed := bytes.Cut(rest, []byte("}")); isClosed && len(tag) > 0 {
		name = tag
	}
	var sum uint16 // CRC-16/XMODEM
	for _, each := range name {
		sum ^= uint16(each) << 8
		for bit := 0; bit < 8; bit++ {
			sum = sum<<1 ^ (sum>>15)*0x1021
		}
	}
	return int(sum % slotCount)
}

func storedString(value []byte) []byte {
	if bytes.HasPrefix(value, []byte(valueMark)) {
		return append([]byte(stringHeader), value...)
	}
	return value
}

// shownValue returns the string that a record holds, or the stored bytes of a collection.
func shownValue(stored []byte) []byte { return bytes.TrimPrefix(stored, []byte(stringHeader)) }

func isCollection(stored []byte) bool {
	if len(stored) <= len(valueMark) || !bytes.HasPrefix(stored, []byte(valueMark)) {
		return false
	}
	kind := stored[len(valueMark)]
	return kind >= 1 && kind <= 4
}

func (k keyspace) isSharded() bool { return k.layout == shardedLayout }

func (k keyspace) record(name []byte) []byte {
	if k.isSharded() {
		return fmt.Appendf(nil, "{db%d.%d}:%s", k.database, slotOf(name), name)
	}
	return fmt.Appendf(nil, "{db%d}:%s", k.database, name)
}

// name returns the key that a record holds, and reports whether that is a key of this keyspace with the prefix.
func (k keyspace) name(record, prefix []byte) ([]byte, bool) {
	_, name, _ := bytes.Cut(record, []byte("}:"))
	return name, bytes.HasPrefix(name, prefix) && bytes.Equal(k.record(name), record)
}

func (k keyspace) prefixes(prefix []byte) (recordPrefix, namePrefix []byte) {
	if k.isSharded() {
		return fmt.Appendf(nil, "{db%d.", k.database), prefix
	}
	return k.record(prefix), nil
}

// hasIssued reports whether a page token or a cursor is valid in this layout.
func (k keyspace) hasIssued(position []byte) bool {
	return len(position) > 0 && position[0] == byte(k.layout)
}

func (k keyspace) shownPosition(stored []byte) []byte {
	if len(stored) == 0 {
		return nil
	}
	return append([]byte{byte(k.layout)}, stored...)
}

func (k keyspace) storedPosition(shown []byte) []byte {
	if !k.hasIssued(shown) {
		return nil
	}
	return shown[1:]
}

// store changes a request into one for the records. It fails for a transaction across slots.
func (k keyspace) store(request proto.Message) error {
	switch request := request.(type) {
	case *kvpb.GetRequest:
		request.Key = k.record(request.Key)
	case *kvpb.SetRequest:
		request.Key, request.Value = k.record(request.Key), storedString(request.Value)
	case *kvpb.DeleteRequest:
		request.Key = k.record(request.Key)
	case *kvpb.IncrementRequest:
		request.Key = k.record(request.Key)
	case *kvpb.TouchRequest:
		request.Key = k.record(request.Key)
	case *kvpb.LockRequest:
		request.Key, request.Owner = k.record(request.Key), storedString(request.Owner)
	case *kvpb.TransactRequest_Check:
		request.Key = k.record(request.Key)
	case *kvpb.TransactRequest:
		return k.storeTransaction(request)
	case *kvpb.ScanRequest:
		request.Prefix, request.NamePrefix = k.prefixes(request.Prefix)
		request.PageToken = k.storedPosition(request.PageToken)
	case *kvpb.WatchRequest:
		if request.IsPrefix {
			request.Key, request.NamePrefix = k.prefixes(request.Key)
		} else {
			request.Key = k.record(request.Key)
		}
		request.Cursor = k.storedPosition(request.Cursor)
	default:
		return invalid("a Redis database does not support %T", request)
	}
	if conditional, ok := request.(interface{ GetCondition() *kvpb.Condition }); ok {
		if test, ok := conditional.GetCondition().GetTest().(*kvpb.Condition_Value); ok {
			test.Value = storedString(test.Value)
		}
	}
	return nil
}

// A keyedMessage is a check of a transaction, or the request of an operation.
type keyedMessage interface {
	proto.Message
	GetKey() []byte
}

func (k keyspace) storeTransaction(request *kvpb.TransactRequest) error {
	var parts []keyedMessage
	for _, check := range request.Checks {
		parts = append(parts, check)
	}
	for _, branch := range [][]*operation{request.Then, request.Otherwise} {
		for _, step := range branch {
			message := step.ProtoReflect()
			field := message.WhichOneof(message.Descriptor().Oneofs().ByName("request"))
			parts = append(parts, message.Get(field).Message().Interface().(keyedMessage))
		}
	}
	for _, part := range parts {
		if k.isSharded() && slotOf(part.GetKey()) != slotOf(parts[0].GetKey()) {
			return invalid("database %d is sharded, so a transaction's keys must be in one hash slot: "+
				"give them the same tag, as in {user:7}:cart and {user:7}:orders", k.database)
		}
	}
	for _, part := range parts {
		if err := k.store(part); err != nil {
			return err
		}
	}
	return nil
}

// show changes a response into the answer to the caller's own request. It fails for the Get of a collection.
func (k keyspace) show(response, request proto.Message) error {
	switch response := response.(type) {
	case *kvpb.GetResponse:
		if isCollection(response.Value) {
			const message = "the key holds a Redis collection: read it with a Redis client"
			return &Error{Code: codes.FailedPrecondition, Message: message}
		}
		response.Value = shownValue(response.Value)
	case *kvpb.SetResponse:
		response.Value = shownValue(response.Value)
	case *kvpb.DeleteResponse:
		response.Value = shownValue(response.Value)
	case *kvpb.WriteResponse:
		response.Value = shownValue(response.Value)
		for _, step := range response.Results {
			step.Value = shownValue(step.Value)
		}
	case *kvpb.ScanResponse:
		items := response.Items[:0]
		for _, item := range response.Items {
			if name, ok := k.name(item.Key, request.(*kvpb.ScanRequest).Prefix); ok {
				item.Key, item.Value = name, shownValue(item.Value)
				items = append(items, item)
			}
		}
		response.Items, response.NextPageToken = items, k.shownPosition(response.NextPageToken)
	case *kvpb.WatchResponse:
		changes := response.Changes[:0]
		for _, change := range response.Changes {
			if name, ok := k.name(change.Key, request.(*kvpb.WatchRequest).Key); ok {
				change.Key, change.Value = name, shownValue(change.Value)
				changes = append(changes, change)
			}
		}
		response.Changes, response.Cursor = changes, k.shownPosition(response.Cursor)
	}
	return nil
}
