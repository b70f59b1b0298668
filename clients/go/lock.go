package shardkv

import (
	"context"
	"encoding/hex"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"shardkv/kvpb"
)

const maxLockPoll = 2 * time.Second

// A Lock is one acquisition of a lock. It renews itself until it is released or lost, and never comes back.
type Lock struct {
	client     *Client
	key, owner string
	ttl        time.Duration
	token      uint64

	// The TTL counts from when the last successful request was first sent, because its answer may be late.
	extended atomic.Pointer[time.Time]
	held     context.Context
	end      context.CancelFunc

	release      sync.Once
	releaseError error
}

// WithLock waits for a lock, runs work, and releases the lock. If the lock is lost, work's context is cancelled, and
// the error matches [ErrLockLost] as well as work's own error. If only the release fails, the lock expires, and that is
// no error.
func (c *Client) WithLock(
	ctx context.Context, key string, ttl time.Duration, work func(context.Context, *Lock) error,
) (err error) {
	lock, err := c.Lock(ctx, key, ttl)
	if err != nil {
		return err
	}
	defer func() {
		if errors.Is(lock.unlockBriefly(), ErrLockLost) {
			err = lockLost(err)
		}
	}()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		<-lock.Done()
		cancel()
	}()
	return work(ctx, lock)
}

// Lock waits for its turn at a lock, also through an outage that begins meanwhile. The context limits only the wait:
// the caller must call Unlock. If the owner dies, the lock expires after ttl, which is at least 1 s. A ttl of 10 s
// outlasts the failure of a node.
//
// If another owner keeps the lock until the context's deadline, the error matches [ErrLocked] and
// [context.DeadlineExceeded].
func (c *Client) Lock(ctx context.Context, key string, ttl time.Duration) (*Lock, error) {
	return c.lock(ctx, key, ttl, shorter(ttl/4, maxLockPoll))
}

// TryLock is like Lock, but fails with [ErrLocked] if the lock has another owner.
func (c *Client) TryLock(ctx context.Context, key string, ttl time.Duration) (*Lock, error) {
	ctx, cancel := c.withTimeout(ctx, 0)
	defer cancel()
	return c.lock(ctx, key, ttl, 0)
}

func (c *Client) lock(ctx context.Context, key string, ttl, poll time.Duration) (*Lock, error) {
	if ttl < time.Second {
		return nil, invalid("a lock's TTL must be at least 1s, and not %v; try 10*time.Second", ttl)
	}
	lock := &Lock{client: c, key: key, owner: hex.EncodeToString(randomBytes(16)), ttl: ttl}
	lock.held, lock.end = context.WithCancel(c.lifetime)
	if mayBeGranted, err := lock.acquire(ctx, poll); err != nil {
		lock.end()
		if mayBeGranted {
			lock.unlockBriefly()
		}
		return nil, err
	}
	go lock.renew()
	return lock, nil
}

// Token returns the fencing token, which is greater than that of each earlier owner. Send it with each write to
// another system, which must refuse a lower token than it has seen.
func (l *Lock) Token() uint64 { return l.token }

// StillHeld returns a check with which a transaction in the lock's shard writes only while the lock is held.
func (l *Lock) StillHeld() Cmp { return Compare(l.key, ValueIs(l.owner)) }

// Done returns a channel that is closed when the lock is lost or released.
func (l *Lock) Done() <-chan struct{} { return l.held.Done() }

// IsHeld answers by the local clock. The process may pause right afterwards, so guard writes with StillHeld or Token.
func (l *Lock) IsHeld() bool {
	if l.held.Err() == nil && time.Now().After(l.expiry()) {
		l.end()
	}
	return l.held.Err() == nil
}

// Unlock releases the lock, and returns [ErrLockLost] if it was lost before. After any other error the lock expires.
// Further calls return the same result. If the context has ended, as in a deferred call, it still tries briefly.
func (l *Lock) Unlock(ctx context.Context) error {
	if ctx.Err() != nil {
		return l.unlockBriefly()
	}
	return l.unlock(ctx)
}

func (l *Lock) unlock(ctx context.Context) error {
	l.release.Do(func() {
		wasHeld := l.IsHeld()
		l.end()
		_, l.releaseError = l.client.Delete(ctx, l.key, If(ValueIs(l.owner)))
		if !wasHeld || errors.Is(l.releaseError, ErrConditionFailed) {
			l.releaseError = lockLost(nil)
		}
	})
	return l.releaseError
}

// unlockBriefly releases the lock for a caller whose context may have ended.
func (l *Lock) unlockBriefly() error {
	ctx, cancel := context.WithTimeout(context.Background(), l.failoverTimeout())
	defer cancel()
	return l.unlock(ctx)
}

// failoverTimeout is enough for one call to leave a hung node.
func (l *Lock) failoverTimeout() time.Duration { return 3 * l.client.config.AttemptTimeout }

// expiry is a tenth of the TTL early, so that the work can stop before the next owner begins.
func (l *Lock) expiry() time.Time { return l.extended.Load().Add(l.ttl - l.ttl/10) }

func (l *Lock) acquire(ctx context.Context, poll time.Duration) (mayBeGranted bool, err error) {
	request := &kvpb.LockRequest{Key: []byte(l.key), Owner: []byte(l.owner), TtlMs: milliseconds(l.ttl)}
	deadline, hasDeadline := ctx.Deadline()
	lastPoll := lastAttemptTime(deadline)
	var busyAt time.Time // When a node last reported another owner.
	for {
		wait := poll
		if remaining := time.Until(deadline); hasDeadline && remaining > 0 {
			// The response must arrive before the deadline, or a busy lock would look like an outage.
			wait = shorter(poll, remaining/2)
		}
		request.WaitMs = uint32(milliseconds(wait))
		// A new request is safe after any outcome, because an owner gets its own lock again.
		sent := time.Now()
		response, err := invoke(ctx, l.client, kvpb.KvClient.Lock, request)
		switch {
		case err != nil:
			mayBeGranted = mayBeGranted || errors.Is(err, ErrOutcomeUnknown)
			// A shorter silence than the timeout of an attempt is not an outage.
			if ctx.Err() == context.DeadlineExceeded && deadline.Sub(busyAt) < l.client.config.AttemptTimeout {
				return mayBeGranted, lockBusy(ctx.Err())
			}
			// Fail fast if no request has reached the cluster, because its address may be wrong.
			hasReachedCluster := mayBeGranted || !busyAt.IsZero()
			if !hasReachedCluster || !isOutage(err) || errors.Is(err, ctx.Err()) {
				return mayBeGranted, err
			}
			sleep(ctx, maxBackoff, nil)
		case response.ConditionFailed && poll == 0:
			return mayBeGranted, lockBusy(nil)
		case response.ConditionFailed:
			// An earlier request with an unknown outcome may still be queued, so mayBeGranted stays as it is.
			busyAt = time.Now()
			request.Ticket = response.Ticket
			if hasDeadline && busyAt.After(lastPoll) {
				l.client.awaitEnd(ctx)
				return mayBeGranted, lockBusy(ctx.Err())
			}
		case time.Since(sent) < l.ttl/2:
			l.token = response.Version
			l.extended.Store(&sent)
			return true, nil
		default: // A late grant leaves too little time for a renewal, so the loop asks again.
			mayBeGranted = true
		}
	}
}

func (l *Lock) renew() {
	defer l.end()
	expiring := time.AfterFunc(time.Until(l.expiry()), l.end)
	defer expiring.Stop()
	for {
		sleep(l.held, l.ttl/4-time.Since(*l.extended.Load()), nil)
		if !l.IsHeld() {
			return
		}
		sent := time.Now()
		ctx, cancel := context.WithTimeout(context.WithValue(l.held, idempotentKey{}, true), l.failoverTimeout())
		_, err := l.client.Touch(ctx, l.key, l.ttl, If(ValueIs(l.owner)))
		cancel()
		switch {
		case errors.Is(err, ErrConditionFailed):
			return
		case err != nil: // The last renewal still counts.
			sleep(l.held, maxBackoff, nil)
		default:
			l.extended.Store(&sent)
			expiring.Reset(time.Until(l.expiry()))
		}
	}
}

func lockBusy(cause error) error {
	const message = "the lock has another owner"
	return &Error{Code: codes.FailedPrecondition, Reason: "LOCK_BUSY", Message: message, cause: cause}
}

func lockLost(workError error) error {
	failure := &Error{Code: codes.Aborted, Reason: "LOCK_LOST", Message: "the lock is lost", cause: workError}
	if workError != nil {
		failure.Message += ": " + workError.Error()
	}
	return failure
}
