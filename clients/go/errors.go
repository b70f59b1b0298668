package shardkv

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"shardkv/kvpb"
)

// These errors are for errors.Is. One error may match several of them, and the error of its context too.
var (
	// ErrOutcomeUnknown says that a write has happened once or not at all. Any other failed write has not happened.
	ErrOutcomeUnknown = errors.New("shardkv: the outcome is unknown")
	// ErrConditionFailed says that a condition or a limit has refused a write, or a step of a transaction.
	ErrConditionFailed = errors.New("shardkv: a condition or a limit has refused the write")
	// ErrUnavailable says that no node could serve the call in time.
	ErrUnavailable = errors.New("shardkv: unavailable")
	// ErrOverloaded says that a server sheds load. Call less often.
	ErrOverloaded = errors.New("shardkv: overloaded")
	// ErrMemoryFull says that a server has no room. Delete keys, or add memory.
	ErrMemoryFull = errors.New("shardkv: the memory is full")
	// ErrTooLarge says that a request or its answer exceeds the size of a message.
	ErrTooLarge = errors.New("shardkv: too large")
	// ErrInvalidArgument says that the call is wrong, or that a counter would overflow.
	ErrInvalidArgument = errors.New("shardkv: invalid argument")
	// ErrUnauthenticated says that the token is missing or unknown.
	ErrUnauthenticated = errors.New("shardkv: unauthenticated")
	// ErrPermissionDenied says that the token does not allow the call.
	ErrPermissionDenied = errors.New("shardkv: permission denied")
	// ErrLocked says that TryLock has found another owner, or that one kept the lock until the deadline of Lock.
	ErrLocked = errors.New("shardkv: the lock has another owner")
	// ErrLockLost says that a lock has expired or vanished before its release.
	ErrLockLost = errors.New("shardkv: the lock is lost")
	// ErrWrongLayout says that the call has named a Redis key by its record, such as {db0}:cart, and the database has
	// the other layout. A client with Config.Database follows the layout instead.
	ErrWrongLayout = errors.New("shardkv: the Redis database has the other layout")
	// ErrClosed says that the client has been closed.
	ErrClosed = errors.New("shardkv: the client is closed")
)

// Error describes a failed call by its last attempt. docs/guides/grpc.md lists the codes and reasons.
type Error struct {
	Code       codes.Code
	Reason     string // Such as "MEMORY_FULL", or empty.
	Message    string
	RetryAfter time.Duration     // The pause for which the server asks, or 0.
	Step       *kvpb.RefusedStep // The step that has stopped a transaction, or nil.

	inDoubt bool
	cause   error
	times   *kvpb.Error // With TOO_OLD: the shard's clock and cutoff, or nil if the node does not report them.
}

func (e *Error) Error() string {
	text := fmt.Sprintf("shardkv: %v: %s", e.Code, e.Message)
	if e.inDoubt {
		text += " (the write may have happened)"
	}
	return text
}

// Unwrap returns the cause on the client's side, such as the context's error, or nil.
func (e *Error) Unwrap() error { return e.cause }

// GRPCStatus supports status.Code.
func (e *Error) GRPCStatus() *status.Status { return status.New(e.Code, e.Message) }

// Is supports errors.Is.
func (e *Error) Is(target error) bool {
	switch target {
	case ErrOutcomeUnknown:
		return e.inDoubt
	case ErrConditionFailed:
		return e.Reason == "STEP_REFUSED"
	case ErrUnavailable:
		return e.Code == codes.Unavailable || e.Code == codes.DeadlineExceeded || e.isTooOld()
	case ErrOverloaded:
		return e.Reason == "OVERLOADED"
	case ErrMemoryFull:
		return e.Reason == "MEMORY_FULL"
	case ErrLocked:
		return e.Reason == "LOCK_BUSY"
	case ErrLockLost:
		return e.Reason == "LOCK_LOST"
	case ErrWrongLayout:
		return e.isShardedDatabase() || e.Reason == "UNSHARDED_DATABASE" && !e.inDoubt
	case ErrTooLarge:
		return e.Reason == "TOO_LARGE"
	case ErrInvalidArgument:
		return e.Code == codes.InvalidArgument || e.Code == codes.OutOfRange
	case ErrUnauthenticated:
		return e.Code == codes.Unauthenticated
	case ErrPermissionDenied:
		return e.Code == codes.PermissionDenied
	}
	return false
}

// isTransient reports whether another node may do better.
func (e *Error) isTransient() bool {
	return e.Is(ErrUnavailable) || e.Code == codes.Canceled || e.Code == codes.Internal
}

// isOutage reports whether a waiting lock or a watch should go on after this error.
func isOutage(err error) bool {
	var failure *Error
	if !errors.As(err, &failure) || errors.Is(err, ErrClosed) {
		return false
	}
	return failure.isTransient() || failure.Is(ErrOverloaded) || failure.Code == codes.Unknown
}

// isTooOld reports whether a shard has refused the call id, and the attempt has written nothing. The code matters: a
// forwarding node that is in doubt answers UNKNOWN.
func (e *Error) isTooOld() bool { return e.Code == codes.FailedPrecondition && e.Reason == "TOO_OLD" }

// isShardedDatabase reports whether the call has treated a sharded database as unsharded. Then no attempt has written.
func (e *Error) isShardedDatabase() bool { return e.Reason == "SHARDED_DATABASE" }

// isNotServing reports whether a node has refused the attempt because it cannot serve the shard at the moment.
func (e *Error) isNotServing() bool { return e.Reason == "NOT_READY" || e.Reason == "DRAINING" }

// mayHaveExecuted reports whether a request that was sent may have taken effect despite this error.
func (e *Error) mayHaveExecuted() bool {
	switch e.Code {
	case codes.Unknown, codes.DeadlineExceeded, codes.Canceled, codes.Internal:
		return true
	case codes.Unavailable:
		return !e.isNotServing()
	case codes.ResourceExhausted:
		return e.Reason == "" // gRPC itself has reset the stream or dropped the response.
	}
	return false
}

func errorOfStatus(err error) *Error {
	received := status.Convert(err)
	failure := &Error{Code: received.Code(), Message: received.Message()}
	for _, detail := range received.Details() {
		switch detail := detail.(type) {
		case *errdetails.ErrorInfo:
			failure.Reason = detail.Reason
		case *errdetails.RetryInfo:
			failure.RetryAfter = detail.RetryDelay.AsDuration()
		case *kvpb.Error:
			failure.times = detail
		case *kvpb.RefusedStep:
			failure.Step = detail
		}
	}
	return failure
}

func invalid(format string, arguments ...any) error {
	return &Error{Code: codes.InvalidArgument, Message: fmt.Sprintf(format, arguments...)}
}

func causedBy(code codes.Code, cause error) *Error {
	return &Error{Code: code, Message: strings.TrimPrefix(cause.Error(), "shardkv: "), cause: cause}
}
