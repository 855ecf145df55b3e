package share

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka"
)

// Persister sends share state requests to the responsible coordinators, and creates __share_group_state if it does not
// exist. Its methods block, and retry for up to 15 seconds while a coordinator is unavailable. Responses list the
// partitions in request order. Persister is safe for concurrent use.
type Persister struct {
	opts  *Options
	local *Coordinator
	// senders batch the requests to remote share coordinators. There are several senders, because a request covers only
	// one group. With a single sender, each group's write would block all other groups until it is replicated.
	senders [8]stateSender
	// creating is a lock that is held while __share_group_state is being created.
	creating chan struct{}
}

// retryBackoff sets the delays between retries after a transient error.
var retryBackoff = backoff.Policy{Min: 5 * time.Millisecond, Max: 500 * time.Millisecond}

// retryTimeout is how long a request that fails with a transient error is retried before the error is returned or
// logged.
const retryTimeout = 15 * time.Second

// retry calls try until it returns true, retryTimeout has passed, or ctx is done.
func retry(ctx context.Context, try func() (done bool)) {
	start := time.Now()
	for n := 0; !try() && time.Since(start) < retryTimeout; n++ {
		if retryBackoff.Wait(ctx, n) != nil {
			return
		}
	}
}

// stateSender is implemented by peer.Batcher.
type stateSender interface {
	Send(to kafka.NodeID, key sharestate.Key, req sharestate.Request, done func(map[Partition]stateResult, error))
}

func newPersister(opts *Options, local *Coordinator, connect func(name string) *peer.Client) *Persister {
	p := &Persister{opts: opts, local: local, creating: make(chan struct{}, 1)}
	for i := range p.senders {
		p.senders[i] = &peer.Batcher[sharestate.Key, sharestate.Request, map[Partition]stateResult]{
			Client: connect("Persister"), Request: requestOf, Parse: resultsOf,
			CanBatch: func(a, b sharestate.Request) bool { return a.API == b.API && a.Key.Group == b.Key.Group },
		}
	}
	return p
}

// Initialize creates or resets the state of share partitions.
func (p *Persister) Initialize(
	ctx context.Context, req *kmsg.InitializeShareGroupStateRequest,
) *kmsg.InitializeShareGroupStateResponse {
	return p.do(ctx, req).(*kmsg.InitializeShareGroupStateResponse)
}

// Delete removes the state of share partitions, if they have any.
func (p *Persister) Delete(
	ctx context.Context, req *kmsg.DeleteShareGroupStateRequest,
) *kmsg.DeleteShareGroupStateResponse {
	return p.do(ctx, req).(*kmsg.DeleteShareGroupStateResponse)
}

// ReadSummary returns the progress of share partitions. The start offset is -1 for a partition without state.
func (p *Persister) ReadSummary(
	ctx context.Context, req *kmsg.ReadShareGroupStateSummaryRequest,
) *kmsg.ReadShareGroupStateSummaryResponse {
	return p.do(ctx, req).(*kmsg.ReadShareGroupStateSummaryResponse)
}

func (p *Persister) do(ctx context.Context, req kmsg.Request) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	return respond(req, func(all []sharestate.Request) []stateResult { return p.execute(ctx, all...) })
}

// execute sends the requests, retries transient errors, and returns the results in request order.
func (p *Persister) execute(ctx context.Context, all ...sharestate.Request) []stateResult {
	results, indexes := make([]stateResult, len(all)), make([]int, len(all))
	for i := range indexes {
		indexes[i] = i
	}
	retry(ctx, func() bool {
		send := p.send
		if err := p.ensureTopic(ctx); err != nil {
			send = func(_ sharestate.Request, done func(stateResult)) { done(unavailableResult(err)) }
		}
		sent, at := all, indexes
		all = nil
		indexes = nil
		for i, a := range runAll(ctx, sent, send) {
			results[at[i]] = a
			if p.isTransient(sent[i].Key, a.err) {
				all = append(all, sent[i])
				indexes = append(indexes, at[i])
			}
		}
		return len(all) == 0
	})
	return results
}

// isTransient reports whether a request that failed with err should be retried.
func (p *Persister) isTransient(key sharestate.Key, err error) bool {
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		// Retry if this broker knows the partition, because the share coordinator's metadata may not include the topic
		// yet.
		_, unknown := Partition{key.TopicID, key.Partition}.Resolve(p.opts.Replicas.Image())
		return unknown == nil
	}
	return errors.Is(err, kerr.NotCoordinator) || errors.Is(err, kerr.CoordinatorNotAvailable) ||
		errors.Is(err, kerr.CoordinatorLoadInProgress)
}

func (p *Persister) ensureTopic(ctx context.Context) error {
	exists := func() bool { return p.opts.Replicas.Image().Topic(kafka.ShareGroupStateTopic) != nil }
	if exists() {
		return nil
	}
	select {
	case p.creating <- struct{}{}:
		defer func() { <-p.creating }()
	case <-ctx.Done():
	}
	if exists() || ctx.Err() != nil {
		return ctx.Err()
	}
	return p.opts.CreateTopic(ctx, kafka.ShareGroupStateTopic)
}

func (p *Persister) send(req sharestate.Request, done func(stateResult)) {
	switch log := p.opts.Replicas.Image().Partition(p.local.runtime.PartitionOf(req.Key.String())); {
	case log == nil || log.Leader == kafka.NoNode:
		done(unavailableResult(errors.New("its partition of " + kafka.ShareGroupStateTopic + " has no leader")))
	case log.Leader == p.opts.NodeID:
		p.local.submit(req, done)
	default:
		sender := p.senders[kafka.CoordinatorPartition(req.Key.Group, int32(len(p.senders)))]
		sender.Send(log.Leader, req.Key, req, func(results map[Partition]stateResult, err error) {
			a, ok := results[Partition{req.Key.TopicID, req.Key.Partition}]
			if err != nil {
				a = unavailableResult(err)
			} else if !ok {
				a.err = kafka.Errorf(kerr.InvalidRequest, "the share coordinator rejected the group ID %q",
					req.Key.Group)
			}
			done(a)
		})
	}
}

func unavailableResult(cause error) stateResult {
	return stateResult{err: kafka.Errorf(kerr.CoordinatorNotAvailable, "no share coordinator is available: %v", cause)}
}
