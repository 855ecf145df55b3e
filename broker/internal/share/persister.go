package share

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/broker/internal/share/sharestate"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

// Persister has requests about share state answered wherever its coordinators are, and creates
// __share_group_state if need be. Its methods block, and ask again for 15 seconds while there is no
// coordinator. Responses are parallel to their requests. Safe for concurrent use.
type Persister struct {
	opts  *Options
	local *Coordinator
	// couriers are several since a request is about one group, and others would wait while it is replicated.
	couriers [8]peer.Courier[sharestate.Key, sharestate.Request, map[Partition]answer]
	// creating is held by the one who creates the topic.
	creating chan struct{}
}

// What has failed for the moment is tried again after minBackoff, then after twice as long each
// time. After patience a caller is told, or the log.
const (
	minBackoff = 5 * time.Millisecond
	maxBackoff = 500 * time.Millisecond
	patience   = 15 * time.Second
)

// retry calls try until that is content, patience is over, or ctx ends.
func retry(ctx context.Context, try func() (content bool)) {
	for begun, backoff := time.Now(), minBackoff; !try() && time.Since(begun) < patience && pause.For(ctx, backoff) == nil; {
		backoff = min(2*backoff, maxBackoff)
	}
}

func newPersister(opts *Options, local *Coordinator, connect func(name string) *peer.Client) *Persister {
	p := &Persister{opts: opts, local: local, creating: make(chan struct{}, 1)}
	for i := range p.couriers {
		c := &p.couriers[i]
		c.Client, c.Request, c.Parse = connect("Persister"), requestOf, answersOf
		c.Together = func(a, b sharestate.Request) bool { return a.API == b.API && a.Key.Group == b.Key.Group }
	}
	return p
}

// Initialize begins share partitions anew.
func (p *Persister) Initialize(ctx context.Context, req *kmsg.InitializeShareGroupStateRequest) *kmsg.InitializeShareGroupStateResponse {
	return p.do(ctx, req).(*kmsg.InitializeShareGroupStateResponse)
}

// Delete removes the state of share partitions, if they have any.
func (p *Persister) Delete(ctx context.Context, req *kmsg.DeleteShareGroupStateRequest) *kmsg.DeleteShareGroupStateResponse {
	return p.do(ctx, req).(*kmsg.DeleteShareGroupStateResponse)
}

// ReadSummary tells how far share partitions are; the start offset is -1 for those without state.
func (p *Persister) ReadSummary(ctx context.Context, req *kmsg.ReadShareGroupStateSummaryRequest) *kmsg.ReadShareGroupStateSummaryResponse {
	return p.do(ctx, req).(*kmsg.ReadShareGroupStateSummaryResponse)
}

func (p *Persister) do(ctx context.Context, req kmsg.Request) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return respond(req, func(all []sharestate.Request) []answer { return p.ask(ctx, all...) })
}

// ask gives answers in the order of all.
func (p *Persister) ask(ctx context.Context, all ...sharestate.Request) []answer {
	answers, places := make([]answer, len(all)), make([]int, len(all))
	for i := range places {
		places[i] = i
	}
	retry(ctx, func() bool {
		send := p.send
		if err := p.ensureTopic(ctx); err != nil {
			send = func(_ sharestate.Request, done func(answer)) { done(unavailable(err)) }
		}
		asked, at := all, places
		all, places = nil, nil
		for i, a := range gather(ctx, asked, send) {
			if answers[at[i]] = a; p.passing(asked[i].Key, a.err) {
				all, places = append(all, asked[i]), append(places, at[i])
			}
		}
		return len(all) == 0
	})
	return answers
}

// passing reports whether an error goes away by itself.
func (p *Persister) passing(key sharestate.Key, err error) bool {
	if errors.Is(err, kerr.UnknownTopicOrPartition) { // The coordinator may not have heard of it yet.
		_, unknown := Partition{key.TopicID, key.Partition}.Resolve(p.opts.Replicas.Image())
		return unknown == nil
	}
	return errors.Is(err, kerr.NotCoordinator) || errors.Is(err, kerr.CoordinatorNotAvailable) || errors.Is(err, kerr.CoordinatorLoadInProgress)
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

func (p *Persister) send(req sharestate.Request, done func(answer)) {
	switch log := p.opts.Replicas.Image().Partition(p.local.runtime.PartitionOf(req.Key.String())); {
	case log == nil || log.Leader == kafka.NoNode:
		done(unavailable(errors.New("its partition of " + kafka.ShareGroupStateTopic + " has no leader")))
	case log.Leader == p.opts.NodeID:
		p.local.submit(req, done)
	default:
		courier := &p.couriers[kafka.CoordinatorPartition(req.Key.Group, int32(len(p.couriers)))]
		courier.Send(log.Leader, req.Key, req, func(answers map[Partition]answer, err error) {
			a, ok := answers[Partition{req.Key.TopicID, req.Key.Partition}]
			if err != nil {
				a = unavailable(err)
			} else if !ok {
				a.err = kafka.Errorf(kerr.InvalidRequest, "the share coordinator does not take the group id %q", req.Key.Group)
			}
			done(a)
		})
	}
}

func unavailable(cause error) answer {
	return answer{err: kafka.Errorf(kerr.CoordinatorNotAvailable, "no share coordinator answers: %v", cause)}
}
