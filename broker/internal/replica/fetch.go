package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/base/purgatory"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/broker/internal/replica/fetchstats"
	"moldau.dev/moldau/broker/internal/replica/partition"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
)

// Isolation selects the offset up to which a fetch may read.
type Isolation int8

const (
	// ReadUncommitted reads up to the high watermark.
	ReadUncommitted Isolation = iota
	// ReadCommitted reads up to the last stable offset.
	ReadCommitted
	// ReadLogEnd reads up to the log end offset. Followers use it.
	ReadLogEnd
)

// FetchParams are the parameters of a fetch request that apply to all its partitions.
type FetchParams struct {
	// Replica is the ID of the fetching follower, or kafka.NoNode for a consumer.
	Replica      kafka.NodeID
	ReplicaEpoch kafka.BrokerEpoch
	Isolation    Isolation
	// LeaderOnly rejects the fetch unless this node is the leader. It is set for followers, and for consumers that do
	// not support follower fetching (before version 11).
	LeaderOnly bool
	// IsForbidden is set if the sender claims to be a broker without the permission. It then affects no measurement.
	IsForbidden bool
	// ForRepair is set if another broker copies records to repair its replica. It gets verified batches, and
	// CORRUPT_MESSAGE for any that are damaged here too.
	ForRepair bool
	// Rack, if not empty, is the consumer's rack. The consumer is redirected to a replica in that rack if there is one
	// (KIP-392).
	Rack string
	// RoutedRack is like Rack, but applies only to partitions with config.Mode.UploadsFirst.
	RoutedRack string
	// IsRouted is set if Metadata may have named this broker to the consumer as the leader of partitions that it
	// follows (ADR 25). An in-sync follower then ignores LeaderOnly.
	IsRouted bool
	// Reader names the user or connection whose share of the downloads from the object store the fetch uses.
	Reader string
	// RespondOnOffsetChange ends the wait as soon as a partition's log start offset differs from
	// FetchPartition.LastSent. So does its high watermark, if FollowersServeConsumers is set or if
	// Replica.followersNeedHighWatermark says so. Other followers get it with the next records or after MaxWait, which
	// halves the number of their fetches.
	RespondOnOffsetChange, FollowersServeConsumers bool
	MaxWait                                        time.Duration
	// IdleWait replaces MaxWait, if it is longer, while the fetch session skips all its partitions. The first change of
	// a partition then ends the wait.
	IdleWait time.Duration
	MinBytes int
	MaxBytes int
}

// FetchPartition holds the fetch parameters for one partition.
type FetchPartition struct {
	TopicPartition kafka.TopicPartition
	// TopicID, if not zero, prevents reading from a topic that was deleted and re-created with the same name.
	TopicID            kafka.UUID
	Offset             kafka.Offset
	MaxBytes           int
	CurrentLeaderEpoch kafka.LeaderEpoch
	// LastFetchedEpoch lets the leader detect log divergence (KIP-595). The value -1 disables the check.
	LastFetchedEpoch kafka.LeaderEpoch
	LogStartOffset   kafka.Offset
	// LastSent is the partition state that the fetch session last sent to the client.
	LastSent fetchsession.SentState
	// Err, if not nil, is returned for the partition without reading it. The error ends the long poll only if the
	// client has a fetch session and has not received this error yet. Otherwise a client that keeps requesting the
	// partition would cause a busy loop.
	Err error
}

// FetchResult is the fetch result for one partition. If Err is nil and Records is not empty, the caller must release
// Records.
type FetchResult struct {
	Err              error
	HighWatermark    kafka.Offset
	LastStableOffset kafka.Offset
	LogStartOffset   kafka.Offset
	Records          storage.Slice
	// EndsEarly is true if Records stops at the end of a log segment although later segments have more records. The
	// fetch then does not wait for MinBytes, because waiting cannot make Records larger.
	EndsEarly bool
	// Pending is true if Records is empty because they must first be read from the object store.
	Pending bool
	// Aborted lists the aborted transactions among the records. It is nil unless the isolation level is ReadCommitted.
	Aborted []producerstate.AbortedTxn
	// Diverging is set if the follower's log has diverged from this log. Records is then empty.
	Diverging      bool
	DivergingEpoch kafka.LeaderEpoch
	DivergingEnd   kafka.Offset

	// Redirected is set if the consumer should fetch from ReadReplica instead. Records is then empty.
	Redirected  bool
	ReadReplica kafka.NodeID

	// leaderEnd is the leader's log end offset just before the records were read. leaderEpoch is the leader epoch at
	// the time when the fetch request was validated.
	leaderEnd   kafka.Offset
	leaderEpoch kafka.LeaderEpoch
	// catchingUp is true for a follower outside the ISR. idle is true if the session currently skips the partition.
	catchingUp, idle bool
	// replica is the replica whose counters include this fetch. It is nil after an error.
	replica *Replica
	// throttle is the replication quota against which the fetched bytes are counted when they are sent, or nil if they
	// are not throttled.
	throttle *throttle
	// catchUp is the follower's progress if the move throttle applies to it, or nil. retryAfter is how long that
	// throttle withholds records.
	catchUp    *catchUp
	retryAfter time.Duration
}

func errorResult(err error) FetchResult {
	return FetchResult{
		Err:              err,
		HighWatermark:    kafka.UnknownOffset,
		LastStableOffset: kafka.UnknownOffset,
		LogStartOffset:   kafka.UnknownOffset,
	}
}

// Fetch is one fetch request for any number of partitions. A Fetch can be reused for another request, so that fetching
// does not allocate.
//
// # Life cycle
//
// A fetch goes through up to three steps:
//  1. Manager.Fetch reads all partitions. This step alone has side effects on the replicas: it records the positions of
//     the consumer or follower, which may advance the high watermark or expand the ISR, and it marks partitions as
//     idle. If the results are sufficient, the caller responds and the fetch is finished.
//  2. Otherwise the results are released, and the caller passes the fetch to Manager.AwaitFetch, which puts it in the
//     purgatory. No goroutine waits for it. Each goroutine that changes one of the partitions calls tryComplete, which
//     only probes the partitions and keeps no records.
//  3. When the probe succeeds, MaxWait or IdleWait expires, or ForceComplete is called, complete reads all partitions
//     again and calls Done. Freed follows when the purgatory has dropped its last reference.
//
// Steps 1 and 2 both describe each partition by a partitionStatus and pass it to shouldRespond, which is the only place
// that decides whether to stop waiting. A new reason to respond belongs there.
//
// # Sessions
//
// A fetch without a session watches each of its replicas in the purgatory. A fetch with a session watches only the
// session, and Partitions holds only the session's active partitions. markIdlePartitions removes a partition from that
// list if the client already has its current state. The next change of the replica reactivates the partition and wakes
// the session (Replica.wakeFetches), and the fetch then calls RefreshPartitions to get the new list.
// skipEarlyPartitions likewise removes a partition that this node does not lead yet.
//
// # Invariants
//
// These conditions always hold:
//   - No change is missed. The fetch registers for a wake-up before it probes a partition, so either the probe sees a
//     change or the change wakes the fetch.
//   - A follower's position is recorded only once, on arrival. It may be outdated when the wait ends, because the
//     follower may have fetched again over another connection.
//   - A waiting fetch holds no records and therefore keeps no segment file open.
//   - The purgatory never runs tryComplete and expire concurrently, so a Fetch needs no lock.
//   - Replica.mu is held only to check the request and to take a snapshot of the offsets, never during a read of the
//     log.
type Fetch struct {
	FetchParams
	// Consumer identifies the client. It is not used if a follower fetches.
	Consumer   fetchstats.Fetcher
	Partitions []FetchPartition
	// Results holds one result for each element of Partitions. The caller must free the records with Release.
	Results []FetchResult
	// Done is called once when AwaitFetch has filled in Results. Freed is called once afterwards, when the Fetch may be
	// reused. Neither function may block.
	Done, Freed func()
	// Session is the client's incremental fetch session, or nil. If there is a session, RefreshPartitions is called
	// during the long poll. It must set Partitions to the session's active partitions, which excludes the unchanged
	// ones. It returns false if a later request of the session has replaced this one.
	Session           *fetchsession.Fetch
	RefreshPartitions func() bool

	manager   *Manager
	replicas  []*Replica
	operation purgatory.Operation
	// watched holds the lists in which the fetch waits: that of its fetch session if it has one, and otherwise those
	// of its replicas.
	watched []*purgatory.List
	// idle is true if the fetch waits for IdleWait.
	idle bool
	// wakeups collects the partitions whose high watermark a follower's fetch advances. A waiting consumer then gets
	// the records of all of them in one response.
	wakeups fetchWakeups
}

// Fetch reads the partitions in order. It reads at most MaxBytes in total, but at least one batch from the first
// partition that has records. It returns true if Results is ready to be sent. Otherwise Results holds no records, and
// the caller must call AwaitFetch.
func (m *Manager) Fetch(f *Fetch) bool {
	f.manager = m
	if f.Session != nil {
		// If an earlier request of this fetch session is still in its long poll, end it, because this request replaces
		// it.
		f.Session.Session().Waiting.Check()
	}
	if f.skipEarlyPartitions() {
		f.RefreshPartitions() // If this fails, the early partitions remain in the list, and return their errors.
	}
	f.lookupReplicas()
	respond := f.readPartitions()
	f.recordConsumerFetch()
	f.markIdlePartitions()
	f.recordFollowerFetch()
	if respond || !f.canWait() {
		f.recordResponse()
		return true
	}
	f.Release()
	return false
}

// canWait reports whether the fetch may long-poll. MaxWait and MinBytes must be positive, and at least one partition
// must not have failed. A fetch that awaits the object store may always wait.
func (f *Fetch) canWait() bool {
	if f.awaitsTier() {
		return true
	}
	if f.MaxWait <= 0 || f.MinBytes <= 0 {
		return false
	}
	if f.Session != nil && f.Session.HasIdle() {
		return true
	}
	return slices.ContainsFunc(f.Partitions, func(w FetchPartition) bool { return w.Err == nil })
}

func (f *Fetch) awaitsTier() bool {
	for i := range f.Results {
		if f.Results[i].Pending {
			return true
		}
	}
	return false
}

// partitionStatus summarizes what a fetch has found in one partition. It is used to decide whether to respond or to
// keep waiting.
type partitionStatus struct {
	// size is the number of record bytes that the fetch has read, or could read, from the partition.
	size int
	// failed is true if the partition's result is an error. The other fields are then not set.
	failed bool
	// redirected is true if the client must truncate its log or fetch from another replica. During a long poll, it is
	// computed again only for remote records.
	redirected bool
	// endsEarly is true if the available records end at a log segment boundary, so that waiting cannot make the
	// response larger. It is computed only when a long poll checks for new records. A short read does not set it,
	// because a read can also stop at an empty batch left by compaction.
	endsEarly bool
	// awaitsFetch is true if the follower's next fetch must include the partition, so that it can join the ISR. Only
	// probePartition computes it.
	awaitsFetch bool
	// followersNeedHighWatermark is the result of the Replica's method.
	followersNeedHighWatermark bool

	highWatermark  kafka.Offset
	logStartOffset kafka.Offset
}

// shouldRespond reports whether the fetch should respond now instead of waiting. It decides from the status of one
// partition and the number of bytes available in the preceding partitions of the request.
func (f *Fetch) shouldRespond(w *FetchPartition, status partitionStatus, bytesBefore int) bool {
	switch {
	case status.failed && w.Err != nil:
		// Respond immediately only if the fetch session shows that the client has not received this error yet.
		// Otherwise a client that keeps requesting the rejected partition would cause a busy loop.
		return f.Session != nil && !w.LastSent.Failed
	case status.failed, status.redirected, status.endsEarly:
		return true
	case f.RespondOnOffsetChange && status.logStartOffset != w.LastSent.LogStartOffset:
		return true
	case f.RespondOnOffsetChange && status.highWatermark != w.LastSent.HighWatermark &&
		(f.FollowersServeConsumers || status.followersNeedHighWatermark):
		return true
	default:
		return status.size > 0 && bytesBefore+status.size >= f.MinBytes
	}
}

// AwaitFetch starts the long poll of a fetch and returns without blocking. The long poll ends when MinBytes are
// available, when MaxWait has passed since this call, or on another event such as a partition error (see
// Fetch.shouldRespond). If IdleWait applies, it instead ends after that time or with the first change of a partition.
// Results is then filled in and Done is called, either on the goroutine that ended the long poll or on the caller's
// goroutine.
func (m *Manager) AwaitFetch(f *Fetch) {
	if f.operation.TryComplete == nil {
		f.operation.TryComplete = f.tryComplete
		f.operation.OnExpire = f.expire
		f.operation.Freed = f.Freed
	}
	wait := f.MaxWait
	f.idle = f.IdleWait > wait && f.Session != nil &&
		f.Session.WaitIdle(func(s *fetchsession.Session) { s.Waiting.Check() })
	if f.idle {
		wait = f.IdleWait
	}
	if f.awaitsTier() {
		wait = m.tier.FetchMaxWait()
	}
	for i := range f.Results {
		if retryAfter := f.Results[i].retryAfter; retryAfter > 0 {
			wait = min(wait, retryAfter) // Nothing wakes the fetch when the move throttle permits more records.
		}
	}
	f.operation.Deadline = m.now().Add(wait)
	f.watched = f.watched[:0]
	if f.Session != nil {
		f.watched = append(f.watched, &f.Session.Session().Waiting)
	} else {
		for _, r := range f.replicas {
			if r != nil {
				f.watched = append(f.watched, &r.waiting.fetches)
			}
		}
	}
	m.fetches.Watch(&f.operation, f.watched...)
}

// ForceComplete makes a waiting fetch complete soon with the records that are available. It may be called at any time
// between the moment just before AwaitFetch and the start of the Done callback. The caller may hold a lock that Done
// acquires.
func (m *Manager) ForceComplete(f *Fetch) { m.fetches.ForceComplete(&f.operation) }

// tryComplete is the purgatory's TryComplete callback.
func (f *Fetch) tryComplete() bool {
	if !f.probePartitions() {
		return false
	}
	f.complete()
	return true
}

// expire is the purgatory's OnExpire callback.
func (f *Fetch) expire() {
	f.syncWithSession()
	f.complete()
}

// complete ends the long poll: it reads all partitions into Results and calls Done.
func (f *Fetch) complete() {
	f.lookupReplicas()
	f.readPartitions()
	f.recordResponse()
	f.Done()
}

// syncWithSession sets f.Partitions and f.replicas to the partitions that the fetch session does not currently skip. It
// returns false if the session is closed or a later request has replaced this fetch. Without a session, it does nothing
// and returns true.
func (f *Fetch) syncWithSession() bool {
	if f.Session == nil {
		return true
	}
	if !f.RefreshPartitions() {
		return false
	}
	if f.skipEarlyPartitions() && !f.RefreshPartitions() {
		return false
	}
	f.lookupReplicas()
	return true
}

// Release releases the records of all results.
func (f *Fetch) Release() {
	for i := range f.Results {
		f.Results[i].Records.Release()
	}
}

// lookupReplicas sets f.replicas to the replicas of f.Partitions. An entry is nil if this node does not host the
// partition or FetchPartition.Err is set.
func (f *Fetch) lookupReplicas() {
	f.replicas = slices.Grow(f.replicas[:0], len(f.Partitions))[:len(f.Partitions)]
	defer f.manager.mu.RLock().RUnlock()
	for i := range f.Partitions {
		f.replicas[i] = nil
		if f.Partitions[i].Err == nil {
			f.replicas[i] = f.manager.replicas[f.Partitions[i].TopicPartition]
		}
	}
}

// readPartitions reads all partitions into Results and reports whether the results should be sent now.
func (f *Fetch) readPartitions() (respond bool) {
	f.Results = slices.Grow(f.Results[:0], len(f.Partitions))[:len(f.Partitions)]
	size, left := 0, f.MaxBytes
	for i := range f.Partitions {
		w, result := &f.Partitions[i], &f.Results[i]
		*result = f.manager.readPartition(&f.FetchParams, w, &f.replicas[i], left, size == 0)
		respond = respond || f.shouldRespond(w, result.status(), size)
		size += result.Records.Size
		left = max(0, left-result.Records.Size)
	}
	return respond
}

// status returns the status of a partition that has been read.
func (f *FetchResult) status() partitionStatus {
	if f.Err != nil {
		return partitionStatus{failed: true}
	}
	return partitionStatus{
		size:           f.Records.Size,
		redirected:     f.Diverging || f.Redirected,
		highWatermark:  f.HighWatermark,
		logStartOffset: f.LogStartOffset,

		followersNeedHighWatermark: f.replica != nil && f.replica.followersNeedHighWatermark(),
	}
}

// followersNeedHighWatermark reports whether the followers must learn of a new high watermark at once.
//
// The producers of a diskless partition wait for it at a follower. And if the ISR is minimal, the next leader cannot
// advance the high watermark. The records of the last MaxWait would then be invisible until another replica has
// returned. That can still happen to the last few records, or if several replicas stop at once.
func (r *Replica) followersNeedHighWatermark() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.Log().Mode().UploadsFirst || r.core.HasMinimalISR(r.Log().Config().MinInSyncReplicas)
}

// readPartition reads the records of one partition of a fetch. r points to the cached Replica of the partition. If that
// is nil, readPartition looks up the Replica and caches it.
func (m *Manager) readPartition(
	params *FetchParams, w *FetchPartition, r **Replica, left int, minOne bool,
) FetchResult {
	switch {
	case w.Err != nil:
		return errorResult(w.Err)
	case *r == nil:
		if t := m.Image().Topic(w.TopicPartition.Topic); t != nil && !w.TopicID.IsZero() && w.TopicID != t.ID {
			return errorResult(kerr.InconsistentTopicID)
		}
		var err error
		if *r, err = m.Replica(w.TopicPartition); err != nil {
			return errorResult(err)
		}
	}
	fetched, err := (*r).readRecords(params, w, left, minOne)
	if err != nil {
		return errorResult((*r).routedError(params, err))
	}
	return fetched
}

// ReadAsLeader reads records for a consumer in the given leader epoch, without waiting. It reads at most maxBytes, but
// at least one batch if any is available. It returns the same errors as a fetch.
func (r *Replica) ReadAsLeader(
	epoch kafka.LeaderEpoch, isolation Isolation, offset kafka.Offset, maxBytes int,
) (FetchResult, error) {
	w := FetchPartition{
		Offset:             offset,
		MaxBytes:           maxBytes,
		CurrentLeaderEpoch: epoch,
		LastFetchedEpoch:   kafka.NoLeaderEpoch,
	}
	params := FetchParams{Replica: kafka.NoNode, Isolation: isolation, LeaderOnly: true}
	return r.readRecords(&params, &w, maxBytes, true)
}

// readRecords validates the request and reads at most left bytes from the log. If minOne is true, it returns the first
// batch even if that batch exceeds the limit.
func (r *Replica) readRecords(params *FetchParams, w *FetchPartition, left int, minOne bool) (FetchResult, error) {
	if err := r.Log().Offline(); err != nil {
		return FetchResult{}, err
	}
	f, end, err := r.prepareRead(params, w)
	if err != nil || f.Diverging || f.Redirected {
		return f, err
	}
	// A follower may still get the records from the page cache, and can then replace this leader.
	if err := r.checkDisk(); err != nil && !params.fromFollower() {
		return FetchResult{}, err
	}
	maxBytes := min(left, w.MaxBytes)
	if params.readsRemote() {
		err = r.readForConsumer(&f, RemoteRead{
			From: w.Offset, UpTo: end, MaxBytes: maxBytes, MinOne: minOne,
			WithAborted: params.Isolation == ReadCommitted, Reader: params.Reader,
		})
	} else {
		read := (*storage.Log).Read
		if params.ForRepair || f.catchingUp {
			// Differs from Kafka: a leader verifies the batches that it sends to a follower outside the ISR. In Kafka,
			// such a follower copies a damaged base offset or leader epoch, and retries a wrong checksum forever.
			read = (*storage.Log).ReadVerified
		}
		f.Records, err = read(r.Log(), w.Offset, maxBytes, end, minOne)
		f.EndsEarly = endsEarly(&f.Records, end)
	}
	switch {
	case params.ForRepair && errors.Is(err, storage.ErrDamaged):
		return FetchResult{}, kerr.CorruptMessage
	case err != nil:
		return FetchResult{}, err
	}
	return f, nil
}

// addAborted sets f.Aborted for records that were read from disk, if wanted is true. After an error it releases the
// records, because a read_committed consumer would otherwise see aborted ones.
func (r *Replica) addAborted(f *FetchResult, records *storage.Slice, from kafka.Offset, wanted bool) (err error) {
	if wanted && records.Size > 0 {
		if f.Aborted, err = r.Log().AbortedIn(records, from); err != nil {
			records.Release()
		}
	}
	return err
}

// endsEarly reports whether a log read stopped before the given end offset without reaching its size limit. This
// happens, for example, at the end of a segment. See FetchResult.EndsEarly.
func endsEarly(records *storage.Slice, end kafka.Offset) bool {
	return records.Size > 0 && records.UpperBound < end
}

// prepareRead does the part of a read that needs r.mu. It validates the request, and returns a result without records
// and the offset up to which records may be read.
func (r *Replica) prepareRead(params *FetchParams, w *FetchPartition) (f FetchResult, end kafka.Offset, err error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if err := r.checkFetch(params, w); err != nil {
		return FetchResult{}, 0, err
	}
	f = FetchResult{
		HighWatermark:    r.Log().HighWatermark(),
		LastStableOffset: r.Log().LastStableOffset(),
		LogStartOffset:   r.Log().LogStartOffset(),
		leaderEnd:        r.Log().LogEndOffset(),
		leaderEpoch:      r.core.LeaderEpoch(),
		replica:          r,
		throttle:         r.leaderThrottle(params),
		catchingUp:       params.fromFollower() && !r.core.InISR(params.Replica),
	}
	if w.LastFetchedEpoch >= 0 {
		err = r.checkDivergence(w, &f)
		if f.Diverging && w.Offset > f.leaderEnd && r.actsAsLeaderLocked(params) {
			err = ErrOutsideFollowerLog // This log may only be behind.
		}
	}
	if params.Rack != "" || params.RoutedRack != "" {
		f.ReadReplica, f.Redirected = r.redirectLocked(params, w.Offset)
	}
	f.catchUp = r.catchUpOf(params.Replica)
	if f.catchUp != nil && err == nil && !f.Diverging {
		f.catchUp.advance(w.Offset, f.leaderEnd)
	}
	end, f.retryAfter = r.fetchEndLocked(params, w)
	return f, end, err
}

// preferredReadReplica returns an in-sync follower in the given rack whose log covers the offset. It returns false if
// there is none, or if this node is in that rack itself.
//
// The equivalent in Apache Kafka is RackAwareReplicaSelector.
func (r *Replica) preferredReadReplica(rack string, offset kafka.Offset) (kafka.NodeID, bool) {
	image := r.manager.Image()
	inRack := func(id kafka.NodeID) bool {
		b := image.Broker(id)
		return b != nil && !b.Fenced && b.Rack != nil && *b.Rack == rack && !image.IsDemoted(id)
	}
	if inRack(r.manager.options.NodeID) {
		return kafka.NoNode, false
	}
	return r.core.ReadReplica(offset, inRack)
}

// checkFetch returns an error if the fetch must be rejected because of its topic ID, its epochs or this node's role.
// The caller must hold r.mu.
func (r *Replica) checkFetch(params *FetchParams, w *FetchPartition) error {
	if !w.TopicID.IsZero() && !r.topicID.IsZero() && w.TopicID != r.topicID {
		return kerr.InconsistentTopicID
	}
	if err := r.checkReadable(w.CurrentLeaderEpoch, r.needsLeaderLocked(params)); err != nil {
		return err
	}
	if !params.fromFollower() {
		return nil
	}
	if r.manager.isEpochSuperseded(params.Replica, params.ReplicaEpoch) {
		return kerr.NotLeaderForPartition // The follower has restarted since it sent this fetch (KIP-903).
	}
	return r.core.CheckFollower(params.Replica, w.CurrentLeaderEpoch)
}

func (p *FetchParams) fromFollower() bool { return p.Replica >= 0 }

// ReadEnd returns the exclusive end offset for reads at the given isolation level.
func (r *Replica) ReadEnd(isolation Isolation) kafka.Offset {
	switch isolation {
	case ReadCommitted:
		return r.Log().LastStableOffset()
	case ReadLogEnd:
		return r.Log().LogEndOffset()
	default:
		return r.Log().HighWatermark()
	}
}

// checkDivergence sets f.Diverging if the client's last fetched epoch has a lower end offset in this log than in the
// client's log. The client then has records that were never committed, and must truncate them (KIP-595).
func (r *Replica) checkDivergence(w *FetchPartition, f *FetchResult) error {
	epoch, end := r.Log().EndOffsetForEpoch(w.LastFetchedEpoch)
	if epoch == kafka.NoLeaderEpoch || end == kafka.UnknownOffset {
		return kafka.Errorf(kerr.OffsetOutOfRange,
			"the last fetched epoch %d of %v is unknown to this broker", w.LastFetchedEpoch, w.TopicPartition)
	}
	if start := r.Log().LogStartOffset(); w.Offset < start {
		return kafka.Errorf(kerr.OffsetOutOfRange, "offset %d is below the log start offset %d of %v",
			w.Offset, start, w.TopicPartition)
	}
	if epoch < w.LastFetchedEpoch || end < w.Offset {
		f.Diverging = true
		f.DivergingEpoch = epoch
		f.DivergingEnd = end
	}
	return nil
}

// markIdlePartitions makes the fetch session skip each partition that has nothing new for the client, until that
// partition changes. It subscribes to the partition's changes first and then checks the partition again. This order
// ensures that it misses no change made after the partition was read.
func (f *Fetch) markIdlePartitions() {
	if f.Session == nil {
		return
	}
	for i, r := range f.replicas {
		w, got := &f.Partitions[i], &f.Results[i]
		current := fetchsession.SentState{HighWatermark: got.HighWatermark, LogStartOffset: got.LogStartOffset}
		if r == nil || got.Err != nil || got.Diverging || got.Redirected || got.Records.Size > 0 || got.Pending ||
			w.LastSent != current {
			continue
		}
		if f.fromFollower() && w.Offset < got.leaderEnd {
			continue // A throttle withholds the records, and its end does not count as a change.
		}
		f.Session.Watch(i, &r.sessions)
		status := f.probePartition(r, w, 1)
		isSent := status.highWatermark == w.LastSent.HighWatermark || !f.RespondOnOffsetChange
		if status.size == 0 && isSent && !status.awaitsFetch && !f.shouldRespond(w, status, 0) {
			got.idle = f.Session.MarkIdle(i)
		}
	}
}

// recordFollowerFetch records the follower's fetch offsets as its log end offsets. It skips partitions that failed or
// that the follower must truncate first.
func (f *Fetch) recordFollowerFetch() {
	if !f.fromFollower() {
		return
	}
	now := f.manager.now()
	f.recordRequest(now)
	for i, r := range f.replicas {
		if r != nil && f.Results[i].Err == nil && !f.Results[i].Diverging {
			r.onFollowerFetch(&f.FetchParams, &f.Partitions[i], &f.Results[i], now, &f.wakeups)
		}
	}
	f.wakeups.flush(nil)
}

func (r *Replica) onFollowerFetch(
	params *FetchParams, w *FetchPartition, got *FetchResult, now time.Time, wakeups *fetchWakeups,
) {
	r.mu.Lock()
	r.core.RecordFollowerFetch(partition.Fetch{
		Replica: params.Replica, BrokerEpoch: params.ReplicaEpoch, LeaderEpoch: got.leaderEpoch,
		Offset: w.Offset, LogStartOffset: w.LogStartOffset, Idle: got.idle,
	}, got.leaderEnd, now)
	r.manager.isr.add(r, r.core.ProposeExpand(params.Replica, r.Log().HighWatermark(), r.limits()))
	wait := r.core.BeginJoin(params.Replica, r.limits(), now)
	r.mu.Unlock()
	if wait > 0 {
		// The high watermark now waits for this follower to join the ISR. Recompute it after the deadline, in case the
		// follower never fetches again.
		time.AfterFunc(wait, r.advanceHighWatermark)
	}
	if moved, _ := r.moveHighWatermark(); moved {
		wakeups.add(r)
	}
	r.waiting.deletes.Check()
}

// probePartitions checks the partitions of a long poll and reports whether it should respond now. It runs on the
// goroutine that changed one of the partitions, for example by appending to it.
func (f *Fetch) probePartitions() bool {
	// An idle fetch responds to every change, even one that yields no records. The follower may have left the ISR, for
	// example, and only its next fetch can bring it back.
	switch {
	case !f.syncWithSession(), f.idle && len(f.Partitions) > 0:
		return true
	}
	size := 0
	for i, r := range f.replicas {
		if r != nil && f.Session != nil {
			f.Session.Watch(i, &r.sessions)
		}
		w := &f.Partitions[i]
		status := f.probePartition(r, w, f.MinBytes-size)
		if f.shouldRespond(w, status, size) {
			return true
		}
		size += status.size
	}
	return false
}

// probePartition checks whether a waiting fetch has something to return for a partition. It does not keep any records.
// The replica r is nil if this node does not host the partition or w.Err is set.
//
// It stops counting the available bytes at about the limit given by enough, so the returned size may be too low.
func (f *Fetch) probePartition(r *Replica, w *FetchPartition, enough int) partitionStatus {
	if r == nil || r.Log().Offline() != nil {
		return partitionStatus{failed: true}
	}
	r.mu.RLock()
	err := r.checkFetch(&f.FetchParams, w)
	end, _ := r.fetchEndLocked(&f.FetchParams, w)
	status := partitionStatus{awaitsFetch: f.fromFollower() && r.core.AwaitsFetchFrom(f.Replica)}
	r.mu.RUnlock()
	status.followersNeedHighWatermark = r.followersNeedHighWatermark()
	status.highWatermark = r.Log().HighWatermark()
	status.logStartOffset = r.Log().LogStartOffset()
	switch {
	case err != nil, w.Offset < status.logStartOffset, w.Offset > r.Log().LogEndOffset():
		return partitionStatus{failed: true}
	case end <= w.Offset:
		return status
	case w.Offset < r.Log().LocalLogStartOffset() && !f.readsRemote():
		return partitionStatus{failed: true}
	case w.Offset < r.Log().LocalLogStartOffset():
		return f.probeRemote(r, w, 0, status) // Any offloaded batch ends the wait.
	case f.readsRemote() && r.isReferenced(w.Offset):
		return f.probeRemote(r, w, max(enough, 1), status)
	case enough <= 1, f.shouldRespond(w, status, 0):
		// The fetch will respond regardless of how many bytes are available, so do not read the log to count them.
		status.size = 1
		return status
	}
	slice, err := r.Log().Read(w.Offset, min(w.MaxBytes, enough), end, true)
	if err != nil {
		return partitionStatus{failed: true}
	}
	defer slice.Release()
	status.size = slice.Size
	status.endsEarly = endsEarly(&slice, end)
	return status
}
