package replica

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/replica/fetcher"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
)

// replicaFetcher replicates a set of partitions from one leader. It has no goroutine of its own. The peer client's
// goroutine appends the fetched records and then sends the next request.
//
// The equivalent in Apache Kafka is ReplicaFetcherThread.
type replicaFetcher struct {
	manager *Manager
	leader  kafka.NodeID
	client  *peer.Client
	// copiesMoves is true for the moveFetcher. It does not change after the fetcher is first used.
	copiesMoves bool

	// mu guards the fields below. It is held only for in-memory work, and is acquired before the client's lock.
	mu       sync.Mutex
	core     *fetcher.Fetcher
	replicas map[fetcher.Key]*Replica
	// throttled holds the partitions whose fetching may be paused by the replication quota.
	throttled map[fetcher.Key]struct{}
	// inFlight is true while a request is pending or its response is being processed.
	inFlight bool
	closed   bool
	// failing is true if the last request got no response.
	failing bool
	// urgent is true if the source broker has become the leader of a partition that the in-flight Fetch request does
	// not include. If that broker cannot end a long poll, the connection is closed instead, and interrupted is set.
	urgent, interrupted bool
	timer               *time.Timer
	progress            appendProgress
}

func newReplicaFetcher(m *Manager, leader kafka.NodeID, client *peer.Client) *replicaFetcher {
	return &replicaFetcher{
		manager:   m,
		leader:    leader,
		client:    client,
		core:      fetcher.New(m.options.Fetch.Backoff),
		replicas:  map[fetcher.Key]*Replica{},
		throttled: map[fetcher.Key]struct{}{},
	}
}

// follow adds the replica's partition to the partitions that this fetcher replicates. It does not send a Fetch request.
// The next call of the method fetch does so.
func (f *replicaFetcher) follow(r *Replica, epoch kafka.LeaderEpoch) {
	f.mu.Lock()
	if f.replicas[r.fetchKey()] != r && epoch > 0 {
		// Interrupt the current long poll after a leader change, because acks=all producers may be waiting for this
		// follower to fetch the partition. A new partition (leader epoch 0) has no waiting producers yet.
		f.urgent = true
	}
	f.replicas[r.fetchKey()] = r
	f.mu.Unlock()
	f.followDurable(r, epoch)
}

// followDurable starts replicating the partition from the leader once the local log is synced to disk as far as
// isDurable requires.
func (f *replicaFetcher) followDurable(r *Replica, epoch kafka.LeaderEpoch) {
	if !r.isDurable() {
		r.Log().OnFlushed(func(err error) {
			if err == nil { // Do not start fetching if the sync failed, because the log is then offline.
				f.followDurable(r, epoch)
				f.fetch()
			}
		})
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	starting := atomicptr.Load(&r.tierStart)
	if f.replicas[r.fetchKey()] == r && (starting == nil || *starting != epoch) {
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

// fetch sends the next Fetch request unless one is in flight. If all partitions are paused, it schedules the request
// for when the first of them resumes.
//
// Differs from Kafka: a follower ends its current long poll when it must add or change a partition. Otherwise appends
// to that partition could remain unacknowledged for up to replica.fetch.wait.max.ms.
func (f *replicaFetcher) fetch() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return
	}
	urgent := f.urgent
	f.urgent = false
	if f.inFlight {
		ended := f.core.HasChanges() && f.client.EndLongPoll(f.leader)
		if urgent && !ended && !f.interrupted {
			f.interrupted = true
			f.client.Disconnect(func(node kafka.NodeID) bool { return node == f.leader })
		}
		return
	}
	now := f.manager.now()
	f.throttleLocked(now)
	maxBytes := f.throttleMovesLocked(now)
	next, ok := f.core.Next(now)
	resumes, pausing := f.core.NextResumeTime()
	if ok {
		req, idleWait := f.newFetchRequest(&next, maxBytes), time.Duration(0)
		if pausing {
			req.MaxWaitMillis = min(req.MaxWaitMillis, int32(max(resumes.Sub(now).Milliseconds(), 1)))
		} else if next.IsUnchanged() && req.MinBytes <= 1 { // The first record ends an idle wait, despite MinBytes.
			idleWait = f.idleWait()
		}
		f.progress.recordRequest(now)
		// Sending the fetch request fails only if the client for the leader has been closed.
		f.inFlight = f.client.SendLongPoll(f.leader, req, idleWait, f.onResponse) == nil
		return
	}
	if pausing {
		if f.timer != nil {
			f.timer.Stop()
		}
		f.timer = time.AfterFunc(resumes.Sub(now), f.fetch)
	}
}

// maxIdleWait limits idleWait. It is below the two minutes after which a leader may evict an unused fetch session.
const maxIdleWait = 90 * time.Second

// idleWait returns how long the leader may hold a fetch while none of its partitions changes. The time grows with the
// cluster, so that an idle broker sends about one fetch per replica.fetch.wait.max.ms in total.
//
// Differs from Kafka: a follower's fetch waits longer than replica.fetch.wait.max.ms while none of its partitions
// changes, unless replica.fetch.min.bytes is above 1. In Kafka, every pair of idle brokers exchanges four requests per
// second, which is 20,000 for 100 brokers.
func (f *replicaFetcher) idleWait() time.Duration {
	m := f.manager
	return min(m.options.Fetch.MaxWait*time.Duration(m.Image().NumBrokers()), maxIdleWait)
}

func (f *replicaFetcher) newFetchRequest(next *fetcher.Request, maxBytes int) *kmsg.FetchRequest {
	m := f.manager
	req := kmsg.NewPtrFetchRequest()
	req.Version = req.MaxVersion()
	req.ReplicaID = int32(m.options.NodeID) // Fetch versions before 15 carry the replica ID in this top-level field.
	req.ReplicaState.ID = int32(m.options.NodeID)
	req.ReplicaState.Epoch = int64(m.options.BrokerEpoch())
	req.MaxWaitMillis = int32(m.options.Fetch.MaxWait.Milliseconds())
	req.MinBytes = int32(m.options.Fetch.MinBytes)
	req.MaxBytes = int32(maxBytes)
	req.SessionID = next.SessionID
	req.SessionEpoch = next.SessionEpoch
	for i := range next.Partitions {
		wanted := &next.Partitions[i]
		if n := len(req.Topics); n == 0 || req.Topics[n-1].TopicID != wanted.TopicID {
			topic := kmsg.NewFetchRequestTopic()
			topic.TopicID = wanted.TopicID
			req.Topics = append(req.Topics, topic)
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = wanted.Partition
		p.CurrentLeaderEpoch = int32(wanted.LeaderEpoch)
		p.FetchOffset = int64(wanted.LogEndOffset)
		p.LogStartOffset = int64(wanted.LogStartOffset)
		p.LastFetchedEpoch = int32(wanted.LastFetchedEpoch)
		p.PartitionMaxBytes = int32(m.options.Fetch.PartitionMaxBytes)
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

// onResponse processes the response or the failure of a fetch request, and then sends the next request.
func (f *replicaFetcher) onResponse(resp kmsg.Response, err error) {
	if err != nil {
		f.onRequestLost(err)
		f.fetchNext()
		return
	}
	fetchResp := resp.(*kmsg.FetchResponse)
	if respErr := kerr.ErrorForCode(fetchResp.ErrorCode); respErr != nil {
		f.manager.options.Logger.Debug("Leader rejected a fetch request", "leader", int32(f.leader), "error", respErr)
		f.mu.Lock()
		f.core.RequestRejected(f.manager.now())
		f.mu.Unlock()
		f.fetchNext()
		return
	}
	f.mu.Lock()
	f.failing = false
	f.core.RequestSucceeded(fetchResp.SessionID)
	if hasRecords(fetchResp) {
		f.progress.receivedAt = f.manager.now()
	}
	f.mu.Unlock()
	if !f.copiesMoves && len(fetchResp.Topics) > 0 {
		f.manager.options.Admission.NoteReplication()
	}
	if outOfRange := f.processResponse(fetchResp); len(outOfRange) > 0 {
		f.handleOutOfRange(outOfRange)
		return
	}
	f.fetchNext()
}

func hasRecords(resp *kmsg.FetchResponse) bool {
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			if len(resp.Topics[i].Partitions[j].RecordBatches) > 0 {
				return true
			}
		}
	}
	return false
}

func (f *replicaFetcher) fetchNext() {
	f.mu.Lock()
	f.inFlight = false
	f.interrupted = false
	f.mu.Unlock()
	f.fetch()
}

// onRequestLost records that a Fetch request got no response. It adds no back-off, because the network client already
// waits before it reconnects to the leader.
func (f *replicaFetcher) onRequestLost(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.core.RequestLost()
	if f.interrupted {
		return
	}
	if !f.failing && !f.closed && len(f.replicas) > 0 {
		f.manager.options.Logger.Warn("Failed to fetch from the leader, retrying",
			"leader", int32(f.leader), "partitions", len(f.replicas), "error", err)
	}
	f.failing = true
}

// outcome is the result of processing one partition of a fetch response.
type outcome struct {
	replica   *Replica
	requested fetcher.Partition
	err       error
}

// processResponse appends or truncates for each partition in the response. It returns the partitions whose fetch offset
// is out of range on the leader.
func (f *replicaFetcher) processResponse(fetchResp *kmsg.FetchResponse) (outOfRange []outcome) {
	var done []outcome
	for i := range fetchResp.Topics {
		t := &fetchResp.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			respErr := kerr.ErrorForCode(p.ErrorCode)
			f.mu.Lock()
			key := fetcher.Key{TopicID: t.TopicID, Partition: p.Partition}
			step, requested := f.core.HandlePartition(key, respErr, p.DivergingEpoch.EndOffset >= 0, f.manager.now())
			o := outcome{replica: f.replicas[key], requested: requested}
			f.mu.Unlock()
			switch step {
			case fetcher.Ignore:
				continue
			case fetcher.Pause:
				if errors.Is(respErr, kerr.OffsetMovedToTieredStorage) && f.manager.tier != nil {
					f.startFromTier(o.replica, requested)
					continue
				}
				f.logPartitionError(o.replica, respErr)
				continue
			case fetcher.LookUpLogStart:
				outOfRange = append(outOfRange, o)
				continue
			case fetcher.Truncate:
				o.err = o.replica.truncateDiverging(requested, &p.DivergingEpoch)
			case fetcher.Append:
				o.err = o.replica.appendFetched(requested, p)
			}
			done = append(done, o)
		}
	}
	f.reportOutcomes(done)
	return outOfRange
}

// logPartitionError logs a partition's error, unless the error is expected during a leader change.
func (f *replicaFetcher) logPartitionError(r *Replica, respErr error) {
	if fetcher.IsMetadataMismatch(respErr) {
		return
	}
	f.manager.options.Logger.Warn("Leader returned an error for a partition, retrying",
		"partition", r.TopicPartition().String(), "leader", int32(f.leader), "error", respErr)
}

// reportOutcomes passes each partition's new log offsets to the fetch state machine after a response was applied, so
// that the next Fetch request continues from there.
func (f *replicaFetcher) reportOutcomes(done []outcome) {
	f.awaitSyncs(done)
	now := f.manager.now()
	for _, o := range done {
		state := o.replica.fetchState()
		if o.err != nil {
			o.replica.onAppendError()
		}
		if o.err != nil && !errors.Is(o.err, kerr.NotLeaderForPartition) {
			f.manager.options.Logger.Warn("Failed to replicate a partition, retrying",
				"partition", o.replica.TopicPartition().String(), "leader", int32(f.leader), "error", o.err)
		}
		offline, durable := o.replica.Log().Offline() != nil, o.replica.isDurable()
		f.mu.Lock()
		if o.replica.pausesForQuota() {
			f.throttled[o.requested.Key] = struct{}{}
		}
		switch {
		case offline, !durable:
			f.core.Suspend(o.requested)
		case o.err != nil:
			f.core.StepFailed(o.requested, state, now)
		default:
			f.core.StepSucceeded(o.requested, state)
		}
		f.mu.Unlock()
		if !offline && !durable {
			f.followDurable(o.replica, o.requested.LeaderEpoch)
		}
	}
}

// awaitSyncs waits for the fsyncs that isDurable requires, so that the follower's next Fetch request can report
// the new offsets. It waits for at most replica.fetch.wait.max.ms. A partition whose fsync takes longer is left out of
// Fetch requests until the fsync has finished. A slow disk therefore does not delay partitions on other disks.
func (f *replicaFetcher) awaitSyncs(done []outcome) {
	var ctx context.Context
	for _, o := range done {
		log := o.replica.Log()
		if o.err != nil || o.replica.isDurable() {
			continue
		}
		if ctx == nil {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(context.Background(), f.manager.options.Fetch.MaxWait)
			defer cancel() // This defer runs at most once in the loop, because the context is created only once.
		}
		// Ignore the error, because the caller checks afterwards whether the log is synced.
		_ = log.Flush(ctx, log.LogEndOffset())
	}
}

// handleOutOfRange handles partitions whose fetch offset is out of range. It requests the leader's log start offsets
// and restarts the local logs there.
func (f *replicaFetcher) handleOutOfRange(outOfRange []outcome) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version = req.MaxVersion()
	req.ReplicaID = int32(f.manager.options.NodeID)
	topics := map[string]int{}
	for _, o := range outOfRange {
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
		p.Partition = tp.Partition
		p.CurrentLeaderEpoch = int32(o.requested.LeaderEpoch)
		p.Timestamp = EarliestTimestamp
		req.Topics[i].Partitions = append(req.Topics[i].Partitions, p)
	}
	err := f.client.Send(f.leader, req, func(resp kmsg.Response, err error) {
		starts := map[kafka.TopicPartition]*kmsg.ListOffsetsResponseTopicPartition{}
		if err == nil {
			for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
				for i := range t.Partitions {
					starts[kafka.TopicPartition{
						Topic:     t.Topic,
						Partition: t.Partitions[i].Partition,
					}] = &t.Partitions[i]
				}
			}
		}
		for i := range outOfRange {
			o := &outOfRange[i]
			switch start := starts[o.replica.TopicPartition()]; {
			case err != nil:
				o.err = err
			case start == nil:
				o.err = kerr.UnknownServerError
			case start.ErrorCode != 0:
				o.err = kerr.ErrorForCode(start.ErrorCode)
			default:
				o.err = o.replica.restartAtLeaderStart(o.requested, kafka.Offset(start.Offset))
			}
		}
		f.reportOutcomes(outOfRange)
		f.fetchNext()
	})
	if err != nil { // Sending the request fails only if the client for the leader has been closed.
		f.fetchNext()
	}
}
