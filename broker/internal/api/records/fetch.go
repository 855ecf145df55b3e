package records

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/broker/internal/replica/fetchstats"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// These are the Fetch versions that introduced a change in behavior.
const (
	fetchStorageError  = 6  // From this Fetch version on, clients understand KAFKA_STORAGE_ERROR.
	fetchFromFollower  = 11 // From this Fetch version on, consumers can fetch from followers (KIP-392).
	fetchTopicIDs      = 13 // From this Fetch version on, topics are identified by ID (KIP-516).
	fetchReplicaState  = 15 // From this Fetch version on, followers send their broker epoch (KIP-903).
	fetchLeaderHints   = 16 // From this Fetch version on, errors include the current leader (KIP-951).
	noPreferredReplica = kafka.NoNode
)

// fetchRequest holds the state of one in-flight Fetch request. It is pooled together with its buffers. It releases its
// records and returns to the pool once the response has been sent and the replica manager no longer references it.
type fetchRequest struct {
	handlers *Handlers
	rc       request.Context
	request  *network.Request
	req      kmsg.FetchRequest
	session  fetchsession.Fetch
	fetch    replica.Fetch
	hints    []node
	response fetchResponse
	// failed counts the partitions that have an error.
	failed int
	// busy is how long the handler ran before the fetch began to wait for records. It is measured only if a
	// request_percentage quota is set. throttleTime is how long the client is throttled for exceeding a quota.
	busy, throttleTime time.Duration
	// idleWait is the value of extension.IdleWaitTag, or 0.
	idleWait time.Duration
	// isRepair indicates that another broker copies records to repair its replica.
	isRepair bool
	// forbidden indicates that the client claims to be a broker but does not have the CLUSTER_ACTION permission.
	forbidden bool
	// refs is the reference count of this struct. The response holds one reference. A fetch that is waiting for records
	// holds a second one.
	refs atomic.Int32
	// releaseFunc and forceCompleteFunc are method values that are created once, to avoid an allocation per request.
	releaseFunc, forceCompleteFunc func()

	// The slices below are reused between requests to avoid allocations.
	requested []fetchsession.Partition
	results   []fetchsession.Result
	included  []int
	parts     []network.Part
}

// maxPooledPartitions limits the size of pooled buffers. The buffers of a request with more partitions than this are
// not returned to the pool.
const maxPooledPartitions = 10_000

var fetchRequestPool sync.Pool

func newFetchRequest(h *Handlers, rc request.Context, r *network.Request) *fetchRequest {
	f, ok := fetchRequestPool.Get().(*fetchRequest)
	if !ok {
		f = new(fetchRequest)
		f.releaseFunc = f.release
		f.forceCompleteFunc = f.forceComplete
		f.fetch.Done = f.respond
		f.fetch.Freed = f.release
		f.fetch.RefreshPartitions = f.addChangedPartitions
	}
	f.handlers = h
	f.rc = rc
	f.request = r
	f.busy = 0
	f.throttleTime = 0
	f.forbidden = false
	f.refs.Store(1)
	return f
}

// release drops one reference. Dropping the last one releases the fetched records and returns f to the pool.
func (f *fetchRequest) release() {
	if f.refs.Add(-1) > 0 {
		return
	}
	f.fetch.Release()
	if max(cap(f.fetch.Partitions), protocol.Elements(&f.req)) > maxPooledPartitions {
		return
	}
	clear(f.parts)
	clear(f.requested)
	clear(f.fetch.Partitions)
	clear(f.fetch.Results)
	f.session.Reset()
	f.rc = request.Context{}
	f.handlers = nil
	f.request = nil
	f.failed = 0
	f.response = fetchResponse{buf: f.response.buf[:0], gaps: f.response.gaps[:0]}
	f.fetch.Partitions = f.fetch.Partitions[:0]
	f.fetch.Results = f.fetch.Results[:0]
	f.hints = f.hints[:0]
	f.requested = f.requested[:0]
	f.results = f.results[:0]
	f.included = f.included[:0]
	f.parts = f.parts[:0]
	fetchRequestPool.Put(f)
}

// Fetch reads records. If fewer than MinBytes are available, the request is suspended (long poll), and the goroutine
// that makes enough data available completes it.
func (h *Handlers) Fetch(ctx context.Context, rc request.Context, r *network.Request) {
	f := newFetchRequest(h, rc, r)
	began := busySince(&f.rc)
	if err := protocol.DecodeInto(&f.req, r.Header, r.Body); err != nil {
		r.Close(err)
		f.release()
		return
	}
	f.response.version = f.req.Version
	f.idleWait = idleWaitOf(&f.req)
	r.Release() // Release the request buffer, so that a waiting fetch does not hold it.
	now := time.Now()
	f.isRepair = !f.isFromReplica() && extension.Has(&f.req.UnknownTags, extension.RepairFetchTag)
	f.forbidden = (f.isFromReplica() || f.isRepair) &&
		f.rc.Authorize(kmsg.ACLOperationClusterAction, request.Cluster) != nil
	r.Conn.IsFollower = f.isFromReplica() && !f.forbidden
	if err := f.beginSession(now); err != nil {
		f.throttle()
		f.respondError(err)
		return
	}
	r.FromFollower = f.isFromReplica()
	f.buildReads(h.image())
	f.fetch.FetchParams = f.params()
	f.fetch.Consumer = fetchstats.Fetcher{
		Connection:    r.Conn.ID,
		ClientID:      rc.ClientID,
		Host:          rc.ClientHost,
		ReadCommitted: f.req.IsolationLevel == readCommitted,
		AtMs:          now.UnixMilli(),
	}
	f.fetch.Session = nil
	if f.session.IsIncremental() {
		f.fetch.Session = &f.session
	}
	ready := h.Replicas.Fetch(&f.fetch)
	f.busy = busyFor(began)
	if ready {
		if f.fetch.IsRouted {
			f.confirmOutOfRange(ctx)
		}
		f.respond()
		return
	}
	f.refs.Add(1)
	r.Suspend(f.forceCompleteFunc)
	h.Replicas.AwaitFetch(&f.fetch)
}

// idleWaitOf returns the value of extension.IdleWaitTag, or 0. The tagged field refers to the request's buffer.
func idleWaitOf(req *kmsg.FetchRequest) time.Duration {
	if req.UnknownTags.Len() == 0 {
		return 0 // Decoding JSON would allocate.
	}
	const maxDigits = 10
	ms, _ := extension.GetJSON[int32](&req.UnknownTags, extension.IdleWaitTag, maxDigits)
	return millis(ms)
}

// beginSession starts or continues the fetch session of the request, unless the client must refresh its metadata first.
func (f *fetchRequest) beginSession(now time.Time) error {
	if !f.isFromReplica() && !f.isRepair {
		hasSession := f.req.Version >= fetchTopicIDs && f.req.SessionEpoch > 0
		if err := f.handlers.Refresher.promptConsumer(f.request.Conn, hasSession); err != nil {
			return err
		}
	}
	return f.handlers.Sessions.Begin(&f.session, f.sessionRequest(), now)
}

// addChangedPartitions extends a waiting fetch to the partitions of its fetch session that have changed in the
// meantime. It reports whether there were any.
func (f *fetchRequest) addChangedPartitions() bool {
	if !f.session.Refresh() {
		return false
	}
	f.buildReads(f.handlers.image())
	return true
}

func (f *fetchRequest) forceComplete() { f.handlers.Replicas.ForceComplete(&f.fetch) }

func (f *fetchRequest) isFromReplica() bool { return f.replicaID() >= 0 }

func (f *fetchRequest) replicaID() kafka.NodeID {
	if f.req.Version >= fetchReplicaState {
		return kafka.NodeID(f.req.ReplicaState.ID)
	}
	return kafka.NodeID(f.req.ReplicaID)
}

func (f *fetchRequest) sessionRequest() fetchsession.Request {
	r := fetchsession.Request{
		SessionID:    f.req.SessionID,
		Epoch:        f.req.SessionEpoch,
		Principal:    f.rc.Principal,
		UsesTopicIDs: f.req.Version >= fetchTopicIDs,
		FromReplica:  f.isFromReplica() && !f.forbidden,
		Partitions:   f.requested,
	}
	for i := range f.req.Topics {
		t := &f.req.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			r.Partitions = append(r.Partitions, fetchsession.Partition{
				Key:         fetchsession.Key{TopicID: t.TopicID, Topic: t.Topic, Partition: p.Partition},
				FetchOffset: kafka.Offset(p.FetchOffset), MaxBytes: p.PartitionMaxBytes,
				CurrentLeaderEpoch: epochOf(p.CurrentLeaderEpoch), LastFetchedEpoch: epochOf(p.LastFetchedEpoch),
				LogStartOffset: kafka.Offset(p.LogStartOffset),
			})
		}
	}
	for _, t := range f.req.ForgottenTopics {
		for _, p := range t.Partitions {
			r.Forgotten = append(r.Forgotten, fetchsession.Key{TopicID: t.TopicID, Topic: t.Topic, Partition: p})
		}
	}
	f.requested = r.Partitions
	return r
}

// epochOf converts a leader epoch from the wire. Every negative value becomes kafka.NoLeaderEpoch.
func epochOf(epoch int32) kafka.LeaderEpoch {
	return max(kafka.LeaderEpoch(epoch), kafka.NoLeaderEpoch)
}

func (f *fetchRequest) params() replica.FetchParams {
	maxBytes := min(int(f.req.MaxBytes), f.handlers.FetchMaxBytes, f.quotaMaxBytes())
	p := replica.FetchParams{
		Replica:      max(f.replicaID(), kafka.NoNode),
		ReplicaEpoch: -1,
		IsForbidden:  f.forbidden,
		LeaderOnly:   f.isFromReplica() || f.req.Version < fetchFromFollower,
		MaxWait:      millis(f.req.MaxWaitMillis),
		MinBytes:     min(int(f.req.MinBytes), maxBytes),
		MaxBytes:     maxBytes,
		Reader:       f.rc.FairnessKey(),
	}
	if !f.isFromReplica() && !f.isRepair {
		f.setRackParams(&p)
	}
	switch {
	case f.isFromReplica():
		p.Isolation = replica.ReadLogEnd
		// Differs from Kafka: a follower's fetch returns as soon as the log start offset changes. With
		// replica.selector.class, or if the ISR has only min.insync.replicas members, it also returns as soon as the
		// high watermark changes. In Kafka, the follower learns of a change only with the next record or when its
		// maximum wait time expires.
		p.RespondOnOffsetChange = f.session.IsIncremental()
		p.FollowersServeConsumers = f.handlers.RackAware
		p.IdleWait = f.idleWait
		if f.req.Version >= fetchReplicaState {
			p.ReplicaEpoch = kafka.BrokerEpoch(f.req.ReplicaState.Epoch)
		}
	case f.isRepair:
		p.Isolation = replica.ReadLogEnd
		p.ForRepair = true
	case f.req.IsolationLevel == readCommitted:
		p.Isolation = replica.ReadCommitted
	}
	return p
}

// buildReads converts the session's partitions to read requests for the replica manager.
func (f *fetchRequest) buildReads(image *metadata.Image) {
	partitions := f.session.Partitions()
	f.fetch.Partitions = slices.Grow(f.fetch.Partitions[:0], len(partitions))[:len(partitions)]
	var forbidden error
	if f.forbidden {
		// As in Kafka, a follower fetch without the CLUSTER_ACTION permission fails with TOPIC_AUTHORIZATION_FAILED,
		// not with a cluster authorization error.
		forbidden = kerr.TopicAuthorizationFailed
	}
	var name string
	var topic *metadata.Topic
	var err error
	for i := range partitions {
		p := &partitions[i]
		w := &f.fetch.Partitions[i]
		if i == 0 || !sameTopic(&partitions[i-1], p) {
			name, topic, err = f.resolveReadableTopic(image, p)
			err = cmp.Or(forbidden, err)
		}
		*w = replica.FetchPartition{
			TopicPartition: kafka.TopicPartition{Topic: name, Partition: p.Partition}, TopicID: p.TopicID,
			Offset: p.FetchOffset, MaxBytes: int(p.MaxBytes), CurrentLeaderEpoch: p.CurrentLeaderEpoch,
			LastFetchedEpoch: p.LastFetchedEpoch, LogStartOffset: p.LogStartOffset, Err: err,
			LastSent: p.LastSent,
		}
		if err == nil && (topic == nil || p.Partition < 0 || int(p.Partition) >= topic.NumPartitions()) {
			w.Err = kerr.UnknownTopicOrPartition
		}
		if err := checkIsolation(f.req.IsolationLevel); err != nil {
			w.Err = err
		}
	}
}

// resolveReadableTopic returns the name and the metadata of a partition's topic. topic is nil if it does not exist. err
// is set if the topic ID is unknown or the client may not read the topic.
func (f *fetchRequest) resolveReadableTopic(
	image *metadata.Image, p *fetchsession.Partition,
) (name string, topic *metadata.Topic, err error) {
	if f.req.Version < fetchTopicIDs {
		name = p.Topic
		topic = image.Topic(p.Topic)
	} else {
		topic = image.TopicByID(p.TopicID)
		if topic == nil {
			return "", nil, kerr.UnknownTopicID
		}
		name = topic.Name
	}
	if !f.isFromReplica() && !f.isRepair {
		err = f.rc.Authorize(kmsg.ACLOperationRead, request.Topic(name))
	}
	return name, topic, err
}

// respond sends the Fetch response. The fetch session determines which partitions the response includes.
func (f *fetchRequest) respond() {
	withheld := f.throttle()
	if f.throttleTime > 0 {
		f.fetch.RecordThrottle(f.throttleTime)
	}
	if withheld {
		f.respondEmpty(0, f.session.FinishEmpty())
		return
	}
	follower := f.isFromReplica() || f.isRepair
	for i := range f.fetch.Results {
		got := &f.fetch.Results[i]
		got.RecordStats(follower)
		f.results = append(f.results, fetchsession.Result{
			Failed: got.Err != nil, HasRecords: got.Records.Size > 0, Redirected: got.Diverging || got.Redirected,
			HighWatermark: got.HighWatermark, LogStartOffset: got.LogStartOffset,
		})
	}
	sessionID, include, err := f.session.Finish(f.results, time.Now())
	if err != nil {
		f.respondError(err)
		return
	}
	for i, in := range include {
		if in {
			f.included = append(f.included, i)
		}
	}
	f.write(sessionID)
	f.handlers.countError(kmsg.Fetch, follower, 0, len(f.included)-f.failed)
	if err := f.buildParts(); err != nil {
		f.request.Close(err)
		f.release()
		return
	}
	f.request.Respond(network.Response{Parts: f.parts, Throttle: f.throttleTime, Done: f.releaseFunc})
}

// write encodes the response except for the records. Consecutive partitions of the same topic share one topic entry.
func (f *fetchRequest) write(sessionID int32) {
	w, runs := &f.response, 0
	for rest := f.included; len(rest) > 0; runs++ {
		rest = rest[f.topicRunLen(rest):]
	}
	w.begin(int32(f.throttleTime.Milliseconds()), 0, sessionID, runs)
	partitions := f.session.Partitions()
	for rest := f.included; len(rest) > 0; {
		first, n := &partitions[rest[0]], f.topicRunLen(rest)
		w.beginTopic(first.Topic, first.TopicID, n)
		for _, i := range rest[:n] {
			p := f.partition(i)
			w.writePartition(&p)
		}
		w.endTopic()
		rest = rest[n:]
	}
	w.end(f.hints)
}

// topicRunLen returns the number of leading partitions in included that belong to the same topic.
func (f *fetchRequest) topicRunLen(included []int) int {
	partitions := f.session.Partitions()
	n := 1
	for n < len(included) && sameTopic(&partitions[included[0]], &partitions[included[n]]) {
		n++
	}
	return n
}

func sameTopic(a, b *fetchsession.Partition) bool {
	return a.TopicID == b.TopicID && a.Topic == b.Topic
}

func (f *fetchRequest) partition(i int) fetchPartition {
	got := &f.fetch.Results[i]
	p := fetchPartition{
		index:                f.fetch.Partitions[i].TopicPartition.Partition,
		highWatermark:        got.HighWatermark,
		lastStableOffset:     got.LastStableOffset,
		logStartOffset:       got.LogStartOffset,
		preferredReadReplica: noPreferredReplica,
		recordsSize:          got.Records.Size,
		diverging:            got.Diverging,
		divergingEpoch:       got.DivergingEpoch,
		divergingEnd:         got.DivergingEnd,
	}
	if got.Redirected {
		p.preferredReadReplica = got.ReadReplica
	}
	if f.req.IsolationLevel == readCommitted && got.Err == nil {
		p.aborted = make([]abortedTxn, 0, len(got.Aborted))
		for _, txn := range got.Aborted {
			p.aborted = append(p.aborted, abortedTxn{producerID: txn.ProducerID, firstOffset: txn.FirstOffset})
		}
	}
	if f.fetch.Partitions[i].Err != nil {
		// As in Kafka, return an empty list of aborted transactions instead of null for a partition that failed before
		// its log was read.
		p.aborted = []abortedTxn{}
	}
	if got.Err != nil {
		f.fail(&p, i, got.Err)
	}
	return p
}

func (f *fetchRequest) fail(p *fetchPartition, i int, err error) {
	tp := f.fetch.Partitions[i].TopicPartition
	p.errorCode = f.handlers.codeOf(kmsg.Fetch, tp, err)
	f.countFailure(tp.Topic, p.errorCode)
	if replica.IsStorageError(err) && f.req.Version < fetchStorageError {
		p.errorCode = kerr.NotLeaderForPartition.Code
	}
	hasLeaderChanged := errors.Is(err, kerr.NotLeaderForPartition) || errors.Is(err, kerr.FencedLeaderEpoch)
	if f.req.Version < fetchLeaderHints || !hasLeaderChanged {
		return
	}
	leader, epoch, ok := f.handlers.leaderHint(tp, &f.rc)
	if !ok {
		return
	}
	p.hasLeaderHint = true
	p.leader = leader.id
	p.leaderEpoch = epoch
	// Add the new leader's endpoint to the Fetch response only for consumers. Followers already have it in their
	// metadata.
	if !f.isFromReplica() && !slices.ContainsFunc(f.hints, func(n node) bool { return n.id == leader.id }) {
		f.hints = append(f.hints, leader)
	}
}

func (f *fetchRequest) countFailure(topic string, code int16) {
	f.failed++
	stats := f.handlers.Replicas.StatsFor(topic)
	stats.Fetches.Add(1)
	stats.FailedFetches.Add(1)
	f.handlers.countError(kmsg.Fetch, f.isFromReplica(), code, 1)
}

// buildParts builds the list of network writes for a Fetch response, by alternating slices of the encoded response with
// each partition's records.
func (f *fetchRequest) buildParts() error {
	w := &f.response
	from, g := 0, 0
	for _, i := range f.included {
		records := &f.fetch.Results[i].Records
		if records.Size == 0 {
			continue
		}
		part, err := recordsPart(records)
		if err != nil {
			return err
		}
		f.parts = append(f.parts, network.Part{Bytes: w.buf[from:w.gaps[g].at]}, part)
		from = w.gaps[g].at
		g++
	}
	f.parts = append(f.parts, network.Part{Bytes: w.buf[from:]})
	return nil
}

// respondError sends a response with a top-level error.
func (f *fetchRequest) respondError(err error) {
	f.handlers.countError(kmsg.Fetch, f.isFromReplica(), protocol.Code(err), 1)
	f.respondEmpty(protocol.Code(err), fetchsession.NoSession)
}

// respondEmpty sends a response without partitions.
func (f *fetchRequest) respondEmpty(errorCode int16, sessionID int32) {
	f.response.begin(int32(f.throttleTime.Milliseconds()), errorCode, sessionID, 0)
	f.response.end(nil)
	f.parts = append(f.parts, network.Part{Bytes: f.response.buf})
	f.request.Respond(network.Response{Parts: f.parts, Throttle: f.throttleTime, Done: f.releaseFunc})
}

// recordsPart returns the part of a network response that holds the records. If the records are in a file on disk, the
// part refers to a byte range of that file. The file stays open until the records are released. Otherwise the records
// are copied into memory.
func recordsPart(records *storage.Slice) (network.Part, error) {
	if file, position, size := records.File(); file != nil {
		return network.Part{File: file, Position: position, Size: int64(size)}, nil
	}
	b, err := records.ReadAll(nil)
	return network.Part{Bytes: b}, err
}
