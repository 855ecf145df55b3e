package replica

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/broker/internal/replica/fetcher"
	"moldau.dev/moldau/internal/kafka"
)

// replicaFetcher fetches some partitions from one leader. It has no goroutine: what comes
// is appended on that of the client, which then sends the next request.
//
// In Apache Kafka: ReplicaFetcherThread.
type replicaFetcher struct {
	manager *Manager
	leader  kafka.NodeID
	client  *peer.Client

	// mu guards the fields below. It is held for work in memory only, above the client's.
	mu       sync.Mutex
	core     *fetcher.Fetcher
	replicas map[fetcher.Key]*Replica
	// throttled are those of them that may have to wait for the quota.
	throttled map[fetcher.Key]struct{}
	// asking says that a request is on its way, or its answer being appended.
	asking bool
	closed bool
	// failing says that the last request was lost.
	failing bool
	// urgent says that a partition has come from another leader, and the request on its way does
	// not name it; interrupted that this request was given up for it.
	urgent, interrupted bool
	timer               *time.Timer
}

func newReplicaFetcher(m *Manager, leader kafka.NodeID, client *peer.Client) *replicaFetcher {
	return &replicaFetcher{
		manager: m, leader: leader, client: client, core: fetcher.New(m.options.Fetch.Backoff), replicas: map[fetcher.Key]*Replica{},
		throttled: map[fetcher.Key]struct{}{},
	}
}

// follow has the replica be fetched when fetch is called next.
func (f *replicaFetcher) follow(r *Replica, epoch kafka.LeaderEpoch) {
	f.mu.Lock()
	if f.replicas[r.fetchKey()] != r && epoch > 0 { // A new partition has no clients yet that wait.
		f.urgent = true
	}
	f.replicas[r.fetchKey()] = r
	f.mu.Unlock()
	f.followDurable(r, epoch)
}

// followDurable has the replica be fetched, as soon as all of its log may be reported.
func (f *replicaFetcher) followDurable(r *Replica, epoch kafka.LeaderEpoch) {
	if !r.isDurable() {
		r.Log().OnFlushed(func(err error) {
			if err == nil { // Else the log is not used any more.
				f.followDurable(r, epoch)
				f.fetch()
			}
		})
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.replicas[r.fetchKey()] == r {
		f.core.Follow(r.fetchKey(), epoch, r.fetchState())
	}
}

func (f *replicaFetcher) unfollow(r *Replica) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.replicas, r.fetchKey())
	f.core.Unfollow(r.fetchKey())
}

func (f *replicaFetcher) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	if f.timer != nil {
		f.timer.Stop()
	}
}

// fetch sends the next request unless one is on its way, now or when there is something
// to fetch again.
//
// Differs from Kafka: a fetch that waits for records of other partitions is given up when a
// partition gets a new leader. Else what that one appends would not be acknowledged before
// replica.fetch.wait.max.ms.
func (f *replicaFetcher) fetch() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return
	}
	urgent := f.urgent
	f.urgent = false
	if f.asking {
		if urgent && !f.interrupted {
			f.interrupted = true
			f.client.Disconnect(func(node kafka.NodeID) bool { return node == f.leader })
		}
		return
	}
	now := f.manager.now()
	f.throttleLocked(now)
	next, ok := f.core.Next(now)
	resumes, pausing := f.core.Resumes()
	if ok {
		maxWait := f.manager.options.Fetch.MaxWait
		if pausing {
			maxWait = min(maxWait, max(resumes.Sub(now), time.Millisecond))
		}
		f.asking = f.client.Send(f.leader, f.request(&next, maxWait), f.answered) == nil // Else the client is closed.
		return
	}
	if pausing {
		if f.timer != nil {
			f.timer.Stop()
		}
		f.timer = time.AfterFunc(resumes.Sub(now), f.fetch)
	}
}

func (f *replicaFetcher) request(next *fetcher.Request, maxWait time.Duration) *kmsg.FetchRequest {
	m := f.manager
	req := kmsg.NewPtrFetchRequest()
	req.Version = req.MaxVersion()
	req.ReplicaID = int32(m.options.NodeID) // Before version 15.
	req.ReplicaState.ID, req.ReplicaState.Epoch = int32(m.options.NodeID), int64(m.options.BrokerEpoch())
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = int32(maxWait.Milliseconds()), int32(m.options.Fetch.MinBytes), int32(m.options.Fetch.MaxBytes)
	req.SessionID, req.SessionEpoch = next.SessionID, next.SessionEpoch
	for i := range next.Partitions {
		wanted := &next.Partitions[i]
		if n := len(req.Topics); n == 0 || req.Topics[n-1].TopicID != wanted.TopicID {
			topic := kmsg.NewFetchRequestTopic()
			topic.TopicID = wanted.TopicID
			req.Topics = append(req.Topics, topic)
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.CurrentLeaderEpoch = wanted.Partition, int32(wanted.LeaderEpoch)
		p.FetchOffset, p.LogStartOffset = int64(wanted.LogEndOffset), int64(wanted.LogStartOffset)
		p.LastFetchedEpoch, p.PartitionMaxBytes = int32(wanted.LastFetchedEpoch), int32(m.options.Fetch.PartitionMaxBytes)
		topic := &req.Topics[len(req.Topics)-1]
		topic.Partitions = append(topic.Partitions, p)
	}
	for _, key := range next.Forgotten {
		if n := len(req.ForgottenTopics); n == 0 || req.ForgottenTopics[n-1].TopicID != key.TopicID {
			topic := kmsg.NewFetchRequestForgottenTopic()
			topic.TopicID = key.TopicID
			req.ForgottenTopics = append(req.ForgottenTopics, topic)
		}
		topic := &req.ForgottenTopics[len(req.ForgottenTopics)-1]
		topic.Partitions = append(topic.Partitions, key.Partition)
	}
	return req
}

// answered takes in what became of a request, and has the next one sent.
func (f *replicaFetcher) answered(resp kmsg.Response, err error) {
	if err != nil {
		f.lost(err)
		f.goOn()
		return
	}
	answer := resp.(*kmsg.FetchResponse)
	if refusal := kerr.ErrorForCode(answer.ErrorCode); refusal != nil {
		f.manager.options.Logger.Debug("A leader refuses a fetch", "leader", int32(f.leader), "error", refusal)
		f.mu.Lock()
		f.core.Refused(f.manager.now())
		f.mu.Unlock()
		f.goOn()
		return
	}
	f.mu.Lock()
	f.failing = false
	f.core.Answered(answer.SessionID)
	f.mu.Unlock()
	if lost := f.take(answer); len(lost) > 0 {
		f.locate(lost)
		return
	}
	f.goOn()
}

func (f *replicaFetcher) goOn() {
	f.mu.Lock()
	f.asking, f.interrupted = false, false
	f.mu.Unlock()
	f.fetch()
}

// lost notes that a request has no answer. The client itself waits before it connects again.
func (f *replicaFetcher) lost(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.core.Lost()
	if f.interrupted {
		return
	}
	if !f.failing && !f.closed && len(f.replicas) > 0 {
		f.manager.options.Logger.Warn("Cannot fetch from a leader, trying again", "leader", int32(f.leader), "partitions", len(f.replicas), "error", err)
	}
	f.failing = true
}

// outcome is what became of the answer for one partition.
type outcome struct {
	replica *Replica
	asked   fetcher.Partition
	err     error
}

// take does what is to be done with the answers of all partitions. It gives those whose
// next record the leader does not have.
func (f *replicaFetcher) take(answer *kmsg.FetchResponse) (lost []outcome) {
	var done []outcome
	for i := range answer.Topics {
		t := &answer.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			refusal := kerr.ErrorForCode(p.ErrorCode)
			f.mu.Lock()
			key := fetcher.Key{TopicID: t.TopicID, Partition: p.Partition}
			step, asked := f.core.Answer(key, refusal, p.DivergingEpoch.EndOffset >= 0, f.manager.now())
			o := outcome{replica: f.replicas[key], asked: asked}
			f.mu.Unlock()
			switch step {
			case fetcher.Ignore:
				continue
			case fetcher.Pause:
				f.logRefusal(o.replica, refusal)
				continue
			case fetcher.Locate:
				lost = append(lost, o)
				continue
			case fetcher.Truncate:
				o.err = o.replica.truncateDiverging(asked, &p.DivergingEpoch)
			case fetcher.Append:
				o.err = o.replica.appendFetched(asked, p)
			}
			done = append(done, o)
		}
	}
	f.report(done)
	return lost
}

// logRefusal tells of refusals that do not belong to a change of leaders.
func (f *replicaFetcher) logRefusal(r *Replica, refusal error) {
	for _, usual := range []error{kerr.NotLeaderForPartition, kerr.FencedLeaderEpoch, kerr.UnknownLeaderEpoch, kerr.UnknownTopicID, kerr.UnknownTopicOrPartition} {
		if errors.Is(refusal, usual) {
			return
		}
	}
	f.manager.options.Logger.Warn("The leader refuses to send records of a partition, trying again",
		"partition", r.TopicPartition().String(), "leader", int32(f.leader), "error", refusal)
}

// report has the next request ask for what follows.
func (f *replicaFetcher) report(done []outcome) {
	f.awaitDisk(done)
	now := f.manager.now()
	for _, o := range done {
		state := o.replica.fetchState()
		if o.err != nil {
			o.replica.refused()
		}
		if o.err != nil && !errors.Is(o.err, kerr.NotLeaderForPartition) {
			f.manager.options.Logger.Warn("Replicating a partition failed, trying again",
				"partition", o.replica.TopicPartition().String(), "leader", int32(f.leader), "error", o.err)
		}
		offline, durable := o.replica.Log().Offline() != nil, o.replica.isDurable()
		f.mu.Lock()
		if o.replica.mayWait() {
			f.throttled[o.asked.Key] = struct{}{}
		}
		switch {
		case offline, !durable:
			f.core.Suspend(o.asked)
		case o.err != nil:
			f.core.Failed(o.asked, state, now)
		default:
			f.core.Advanced(o.asked, state)
		}
		f.mu.Unlock()
		if !offline && !durable {
			f.followDurable(o.replica, o.asked.LeaderEpoch)
		}
	}
}

// awaitDisk waits for the syncs that flush.messages asks for, so that the next request can
// report them. A disk that takes longer than a fetch may wait holds up its own partitions only:
// they are not fetched until it is done.
func (f *replicaFetcher) awaitDisk(done []outcome) {
	var ctx context.Context
	for _, o := range done {
		log := o.replica.Log()
		if o.err != nil || o.replica.isDurable() {
			continue
		}
		if ctx == nil {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(context.Background(), f.manager.options.Fetch.MaxWait)
			defer cancel() //nolint:gocritic // It is made once.
		}
		_ = log.Flush(ctx, log.LogEndOffset()) // isDurable tells.
	}
}

// locate asks the leader where its log starts, for partitions of which it has no record
// that follows ours.
func (f *replicaFetcher) locate(lost []outcome) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version = req.MaxVersion()
	req.ReplicaID = int32(f.manager.options.NodeID)
	topics := map[string]int{}
	for _, o := range lost {
		tp := o.replica.TopicPartition()
		i, ok := topics[tp.Topic]
		if !ok {
			i = len(req.Topics)
			topics[tp.Topic] = i
			topic := kmsg.NewListOffsetsRequestTopic()
			topic.Topic = tp.Topic
			req.Topics = append(req.Topics, topic)
		}
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.CurrentLeaderEpoch, p.Timestamp = tp.Partition, int32(o.asked.LeaderEpoch), EarliestTimestamp
		req.Topics[i].Partitions = append(req.Topics[i].Partitions, p)
	}
	err := f.client.Send(f.leader, req, func(resp kmsg.Response, err error) {
		starts := map[kafka.TopicPartition]*kmsg.ListOffsetsResponseTopicPartition{}
		if err == nil {
			for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
				for i := range t.Partitions {
					starts[kafka.TopicPartition{Topic: t.Topic, Partition: t.Partitions[i].Partition}] = &t.Partitions[i]
				}
			}
		}
		for i := range lost {
			o := &lost[i]
			switch start := starts[o.replica.TopicPartition()]; {
			case err != nil:
				o.err = err
			case start == nil:
				o.err = kerr.UnknownServerError
			case start.ErrorCode != 0:
				o.err = kerr.ErrorForCode(start.ErrorCode)
			default:
				o.err = o.replica.beginAnew(o.asked, kafka.Offset(start.Offset))
			}
		}
		f.report(lost)
		f.goOn()
	})
	if err != nil { // The client is closed.
		f.goOn()
	}
}
