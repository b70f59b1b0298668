package shardkv

import (
	"context"

	"google.golang.org/grpc/codes"

	"shardkv/kvpb"
)

// An idle watch is answered this often, so a longer silence shows that its node hangs.
const watchPollMilliseconds = 3000

// An Event is a key's new state.
type Event struct {
	KeyValue
	Deleted bool // The key was deleted, or has expired.
}

// WatchResponse is one message of a watch.
type WatchResponse struct {
	Events []Event
	// Reset says that changes were missed, as after the restart of a cluster without disks. Discard all that you know
	// of the keys. Their current values follow, as with WithExisting.
	Reset bool
	// Synced says that the current values are now complete. It comes once after WithExisting, and after each Reset.
	Synced bool
	// Err is set in the last response of a watch that has failed for good.
	Err error
}

// Watch reports the changes of a key, or of a prefix, that happen after it has returned. The changes of one key come in
// order and reach its newest state, but may skip states between.
//
// Once it has begun, a watch resumes after any outage. The channel closes when the context ends, or after a response
// with Err. Cancel the context when you stop reading.
func (c *Client) Watch(ctx context.Context, key string, options ...Option) <-chan WatchResponse {
	responses := make(chan WatchResponse, 1)
	request := &kvpb.WatchRequest{Key: []byte(key), WaitMs: watchPollMilliseconds}
	var first *kvpb.WatchResponse
	err := applyOptions(request, options)
	if err == nil {
		first, err = invoke(ctx, c, kvpb.KvClient.Watch, request)
	}
	go func() {
		defer close(responses)
		if err == nil {
			err = c.follow(ctx, request, first, responses)
		}
		if ctx.Err() == nil {
			c.endWatch(ctx, responses, err)
		}
	}()
	return responses
}

// endWatch sends the last response. A closed client waits for no reader: the error replaces any unread response.
func (c *Client) endWatch(ctx context.Context, responses chan WatchResponse, err error) {
	select {
	case responses <- WatchResponse{Err: err}:
	case <-ctx.Done():
	case <-c.lifetime.Done():
		select {
		case <-responses:
		default:
		}
		responses <- WatchResponse{Err: err}
	}
}

// follow delivers an answer and all later ones, and returns the error that has ended the watch.
func (c *Client) follow(
	ctx context.Context, request *kvpb.WatchRequest, answer *kvpb.WatchResponse, responses chan<- WatchResponse,
) (err error) {
	isSyncing := request.WithExisting
	for err == nil {
		response := WatchResponse{Reset: answer.BeginAgain, Synced: isSyncing && answer.ExistingComplete}
		for _, change := range answer.Changes {
			state := KeyValue{string(change.Key), change.Value, change.Version, ttlOf(change)}
			response.Events = append(response.Events, Event{state, change.Deleted})
		}
		if response.Reset || response.Synced || len(response.Events) > 0 {
			select {
			case responses <- response:
			case <-ctx.Done():
				return ctx.Err()
			case <-c.lifetime.Done():
				return causedBy(codes.Canceled, ErrClosed)
			}
		}
		request.Cursor = answer.Cursor
		if response.Reset {
			request.Cursor, request.After, request.WithExisting = nil, 0, true
		}
		isSyncing = response.Reset || isSyncing && !response.Synced
		answer, err = c.poll(ctx, request)
	}
	return err
}

// poll waits for the next answer, however long an outage lasts.
func (c *Client) poll(ctx context.Context, request *kvpb.WatchRequest) (*kvpb.WatchResponse, error) {
	for {
		answer, err := invoke(ctx, c, kvpb.KvClient.Watch, request)
		if !isOutage(err) || ctx.Err() != nil {
			return answer, err
		}
		sleep(ctx, maxBackoff, nil)
	}
}
