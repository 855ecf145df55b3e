package admin

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
)

const (
	// propagationTimeout limits how long an operation waits for brokers to learn of a change that the controller has
	// made.
	propagationTimeout = 30 * time.Second
	// pollInterval is the delay between two polls of the cluster.
	pollInterval = 50 * time.Millisecond
)

// awaitTopics polls the metadata of the topics until done reports true, so that the next operation can rely on the
// change. state describes the expected state in messages. A timeout causes a warning, not an error.
func (cl *Client) awaitTopics(
	ctx context.Context, topics []string, state string, done func(kadm.TopicDetails) bool,
) error {
	if len(topics) == 0 || cl.opts.NoTopicWait {
		return nil
	}
	defer cl.progressDone()
	deadline := cl.opts.Now().Add(propagationTimeout)
	for {
		details, err := cl.kadm.ListTopicsWithInternal(ctx, topics...)
		if err == nil && done(details) {
			cl.awaitLaggingBrokers(ctx)
			return nil
		}
		if errors.As(err, new(*kadm.AuthError)) { // The user may change the topics but not describe them.
			return nil
		}
		if cl.opts.Now().After(deadline) {
			cl.warnf("%s still not %s after %v; 'moldau topics list' shows them",
				human.Count(len(topics), "topic"), state, propagationTimeout)
			return nil
		}
		cl.progressf("waiting for %s to be %s", human.Count(len(topics), "topic"), state)
		if err := pause.For(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// awaitLeaders waits until new topics or partitions have leaders.
func (cl *Client) awaitLeaders(ctx context.Context, partitions map[string]int) error {
	return cl.awaitTopics(ctx, sorts.SortedKeys(partitions), "ready", func(details kadm.TopicDetails) bool {
		for topic, count := range partitions {
			d := details[topic]
			if d.Err != nil || len(d.Partitions) < count || healthOf(d).Offline > 0 {
				return false
			}
		}
		return true
	})
}

// awaitDeleted waits until the metadata no longer lists the deleted topics.
func (cl *Client) awaitDeleted(ctx context.Context, topics []string) error {
	return cl.awaitTopics(ctx, topics, "gone", func(details kadm.TopicDetails) bool {
		for _, topic := range topics {
			if d, ok := details[topic]; ok && d.Err == nil {
				return false
			}
		}
		return true
	})
}

// awaitAllBrokers waits until a change is visible on every broker. It polls each broker by calling list until done
// returns true for the result. It gives up on a broker after an error or a timeout. done is called concurrently.
func awaitAllBrokers[T any](
	ctx context.Context, cl *Client, list func(context.Context, kmsg.Requestor) (T, error), done func(T) bool,
) {
	ctx, cancel := context.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	var wg sync.WaitGroup
	// Ignore an error from listing the brokers. Waiting for them is optional, because the controller has already
	// accepted the change.
	brokers, _ := cl.kadm.ListBrokers(ctx)
	for _, broker := range brokers {
		wg.Go(func() {
			for {
				listed, err := list(ctx, cl.kgo.Broker(int(broker.NodeID)))
				if err != nil || done(listed) || pause.For(ctx, pollInterval) != nil {
					return
				}
			}
		})
	}
	wg.Wait()
}

// metadataLagTimeout limits how long an operation waits for a broker that lags or does not respond.
const metadataLagTimeout = 3 * time.Second

// AwaitMetadata waits for up to three seconds until the brokers have applied all committed metadata changes. Callers
// that send their own requests use it to make a change visible to the next command. It does not wait if the user may
// not describe the quorum, or if an earlier wait of this Client has timed out.
func (cl *Client) AwaitMetadata(ctx context.Context) {
	cl.awaitMetadataOffset(ctx, func(ctx context.Context) int64 {
		q, err := cl.requestQuorum(ctx)
		if err != nil {
			return noMetadataOffset
		}
		return q.HighWatermark - 1
	})
}

// awaitLaggingBrokers reads the metadata offset of every broker, and then waits until all have reached the highest one.
// It has the same time limit as AwaitMetadata, but needs no permission.
func (cl *Client) awaitLaggingBrokers(ctx context.Context) {
	cl.awaitMetadataOffset(ctx, func(ctx context.Context) int64 {
		var mu sync.Mutex
		highest := noMetadataOffset
		awaitAllBrokers(ctx, cl, readMetadataOffset, func(offset int64) bool {
			mu.Lock()
			defer mu.Unlock()
			highest = max(highest, offset)
			return true
		})
		return highest
	})
}

// noMetadataOffset stands for an unknown metadata offset. Brokers without KRaft report it.
const noMetadataOffset int64 = -1

// awaitMetadataOffset waits until all brokers have applied the metadata up to the offset that target returns. After one
// timeout, the Client no longer waits, so that a slow broker delays a series of operations only once.
func (cl *Client) awaitMetadataOffset(ctx context.Context, target func(context.Context) int64) {
	if cl.metadataWaitTimedOut.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, metadataLagTimeout)
	defer cancel()
	if want := target(ctx); want > noMetadataOffset {
		awaitAllBrokers(ctx, cl, readMetadataOffset, func(offset int64) bool { return offset >= want })
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		cl.metadataWaitTimedOut.Store(true)
	}
}

// readMetadataOffset returns the offset of the last metadata record that a broker has applied. The broker reports it as
// the epoch of its features.
func readMetadataOffset(ctx context.Context, broker kmsg.Requestor) (int64, error) {
	resp, err := ReadAPIVersions(ctx, broker)
	if err != nil {
		return 0, err
	}
	return resp.FinalizedFeaturesEpoch, nil
}

// retryCoordinator repeats f while it fails because the coordinator is not ready. That happens when the first group
// creates the offsets topic, and while a coordinator loads after a restart. It also retries while a transaction is
// being completed. It stops retrying after the request timeout.
func (cl *Client) retryCoordinator(ctx context.Context, f func() error) error {
	defer cl.progressDone()
	isTransient := func(err error) bool {
		return isCoordinatorError(err) || errors.Is(err, kerr.ConcurrentTransactions)
	}
	deadline := cl.opts.Now().Add(cl.opts.RequestTimeout)
	err := backoff.Policy{Min: 2 * pollInterval, Max: 2 * pollInterval}.Retry(ctx, f, func(err error, _ int) bool {
		if !isTransient(err) || cl.opts.Now().After(deadline) {
			return false
		}
		cl.progressf("waiting for the coordinator: %v", err)
		return true
	})
	if isTransient(err) && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}
