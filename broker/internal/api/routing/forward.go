package routing

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// These limits apply to the part of a request for one leader.
const (
	// maxRepeats is the number of entries that may repeat the partition of an earlier entry.
	maxRepeats = 100
	// maxForwardedBytes limits the encoded size, which tagged fields can increase without further entries.
	maxForwardedBytes = 4 << 20
)

// ForwardCall makes a leader serve a request that a follower has authorized. Its result is the encoded response. As a
// plain request, it would need ACLs on the topics for the brokers' own user.
var ForwardCall = rpc.Method[Forwarded, []byte]{Name: "forwardToLeader"}

// Forwarded is an encoded request without its header.
type Forwarded struct {
	Key     int16  `json:"key"`
	Version int16  `json:"version"`
	Body    []byte `json:"body"`
}

// Handlers holds the leader's handlers of the APIs that can be forwarded.
type Handlers map[kmsg.Key]request.Handler

// Serve implements ForwardCall.
func (h Handlers) Serve(ctx context.Context, rc *request.Context, f Forwarded) ([]byte, error) {
	rc.IsFromBroker = true
	handle := h[kmsg.Key(f.Key)]
	if handle == nil {
		return nil, kafka.Errorf(kerr.InvalidRequest, "%s cannot be forwarded", protocol.KeyName(f.Key))
	}
	req, err := protocol.Decode(protocol.Header{Key: f.Key, Version: f.Version}, f.Body)
	if err != nil {
		return nil, kafka.Errorf(kerr.InvalidRequest, "cannot decode a forwarded request: %v", err)
	}
	// Without an authorizer everything is allowed, and without a rack nothing is forwarded again.
	inner := *rc
	inner.Key = f.Key
	inner.Version = f.Version
	inner.Node.Authorizer = nil
	inner.Node.Rack = ""
	var resp kmsg.Response
	rc.Wait(func() { resp = handle(ctx, &inner, req) })
	return resp.AppendTo(nil), nil
}

// entry identifies a result in a response. Only WriteTxnMarkers has results per producer.
type entry struct {
	kafka.TopicPartition
	producerID int64
}

func entryOf(topic string, partition int32) entry {
	return entry{TopicPartition: kafka.TopicPartition{Topic: topic, Partition: partition}}
}

// selection chooses the entries of a request that are forwarded to one leader.
type selection struct {
	entries map[entry]bool
	taken   map[kafka.TopicPartition]bool
	repeats int
}

func newSelection(entries map[entry]bool) *selection {
	return &selection{entries: entries, taken: map[kafka.TopicPartition]bool{}}
}

// take reports whether the next entry of the request is forwarded.
func (s *selection) take(e entry) bool {
	if !s.entries[e] {
		return false
	}
	if s.taken[e.TopicPartition] {
		s.repeats++
		return s.repeats <= maxRepeats
	}
	s.taken[e.TopicPartition] = true
	return true
}

// API describes how to forward some partitions of a request. Result is the part of Resp for one partition.
type API[Req kmsg.Request, Resp kmsg.Response, Result any] struct {
	// subset returns a copy of the request that has only the selected entries, and the time that the leader may take.
	subset func(Req, *selection) (Req, time.Duration)
	// results calls visit for each result of a response.
	results func(resp Resp, visit func(e entry, code int16, result *Result))
}

// Complete replaces the NOT_LEADER_OR_FOLLOWER results in a handler's response with the leaders' results, for the
// partitions for which the client may have been routed to this broker. The handler must return that error only after it
// has authorized the partition.
func (a API[Req, Resp, Result]) Complete(ctx context.Context, r *Router, rc *request.Context, req Req, resp Resp) {
	if r == nil || !rc.IsSameRack() {
		return
	}
	image, byLeader := r.opts.Image(), map[kafka.NodeID]map[entry]bool{}
	a.results(resp, func(e entry, code int16, _ *Result) {
		p := image.Partition(e.TopicPartition)
		if code != kerr.NotLeaderForPartition.Code || p == nil || p.Leader == kafka.NoNode || p.Leader == rc.Node.ID ||
			!slices.Contains(p.ISR, rc.Node.ID) || !r.opts.IsDiskless(e.Topic) {
			return
		}
		if byLeader[p.Leader] == nil {
			byLeader[p.Leader] = map[entry]bool{}
		}
		byLeader[p.Leader][e] = true
	})
	var mu sync.Mutex // mu guards resp.
	var calls sync.WaitGroup
	for leader, entries := range byLeader {
		part, timeout := a.subset(req, newSelection(entries))
		calls.Go(func() {
			got, err := r.forward(ctx, lane{leader, timeout}, callerOf(rc), part)
			if err != nil {
				return // The client retries after NOT_LEADER_OR_FOLLOWER.
			}
			mu.Lock()
			defer mu.Unlock()
			a.merge(resp, got.(Resp))
		})
	}
	rc.Wait(calls.Wait)
}

// merge copies the results of a leader into resp. The results of a repeated partition keep their order.
func (a API[Req, Resp, Result]) merge(resp, ofLeader Resp) {
	queues := map[entry][]*Result{}
	a.results(ofLeader, func(e entry, _ int16, result *Result) { queues[e] = append(queues[e], result) })
	a.results(resp, func(e entry, _ int16, result *Result) {
		if queue := queues[e]; len(queue) > 0 {
			*result = *queue[0]
			queues[e] = queue[1:]
		}
	})
}

func (r *Router) forward(ctx context.Context, l lane, c caller, req kmsg.Request) (kmsg.Response, error) {
	f := Forwarded{Key: req.Key(), Version: req.GetVersion(), Body: req.AppendTo(nil)}
	if len(f.Body) > maxForwardedBytes {
		return nil, kerr.MessageTooLarge
	}
	send := func(ctx context.Context, outer kmsg.Request) (kmsg.Response, error) {
		return r.leaders.do(ctx, l, c, outer)
	}
	body, err := rpc.Call(ctx, send, ForwardCall, f)
	if err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	return resp, resp.ReadFrom(body)
}
