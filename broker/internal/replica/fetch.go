package replica

import (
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

// Isolation says up to where a fetcher may read.
type Isolation int8

const (
	// ReadUncommitted reads up to the high watermark.
	ReadUncommitted Isolation = iota
	// ReadCommitted reads up to the last stable offset.
	ReadCommitted
	// ReadLogEnd reads everything: followers do.
	ReadLogEnd
)

// FetchParams are a fetch request's settings for all its partitions.
type FetchParams struct {
	// Replica is the follower that fetches, or kafka.NoNode for a consumer.
	Replica      kafka.NodeID
	ReplicaEpoch kafka.BrokerEpoch
	Isolation    Isolation
	// LeaderOnly refuses to answer as a follower: for followers, and consumers
	// that do not know of follower fetching (before version 11).
	LeaderOnly bool
	// Rack is where a consumer is that is to read from a replica nearby, if there is one (KIP-392).
	Rack string
	// TellNews answers at once if a high watermark or log start offset is not what the
	// fetcher was told last.
	TellNews bool
	MaxWait  time.Duration
	MinBytes int
	MaxBytes int
}

// Wanted is what is fetched from one partition.
type Wanted struct {
	TopicPartition kafka.TopicPartition
	// TopicID makes sure that a topic which has been deleted and created again is
	// not taken for the old one; the zero id skips.
	TopicID            kafka.UUID
	Offset             kafka.Offset
	MaxBytes           int
	CurrentLeaderEpoch kafka.LeaderEpoch
	// LastFetchedEpoch asks the leader to notice divergence (KIP-595); -1 skips.
	LastFetchedEpoch kafka.LeaderEpoch
	LogStartOffset   kafka.Offset
	// Told is what the fetcher knows from its session, for FetchParams.TellNews.
	Told fetchsession.Told
	// Err skips reading: the partition is answered with this error. It ends no wait for
	// the others: they may be refused again and again.
	Err error
}

// Fetched is the answer for one partition. When Err is nil and Records is not
// empty, the caller releases Records.
type Fetched struct {
	Err              error
	HighWatermark    kafka.Offset
	LastStableOffset kafka.Offset
	LogStartOffset   kafka.Offset
	Records          storage.Slice
	// EndsEarly is set when more records are readable than one read can return, whatever its size limit. This
	// happens at the end of a segment. A fetch does not wait for MinBytes then, because Records would not grow.
	EndsEarly bool
	// Aborted lists aborted transactions among the records for ReadCommitted; nil otherwise.
	Aborted []producerstate.AbortedTxn
	// Diverging is set when the follower's log differs from ours: no records.
	Diverging      bool
	DivergingEpoch kafka.LeaderEpoch
	DivergingEnd   kafka.Offset

	// Redirected says that the consumer is to read from ReadReplica: no records.
	Redirected  bool
	ReadReplica kafka.NodeID

	// leaderEnd is the log's end from before it was read, leaderEpoch that in which the
	// fetch was accepted.
	leaderEnd   kafka.Offset
	leaderEpoch kafka.LeaderEpoch
	// settled says that nothing is to be decided about the follower that fetches, rests that its
	// session leaves the partition out until it changes.
	settled, rests bool
	// stats are the topic's; nil after an error.
	stats *TopicStats
	// throttle is what the records count against when they are sent; mostly nil.
	throttle *throttle
}

func failed(err error) Fetched {
	return Fetched{
		Err: err, HighWatermark: kafka.UnknownOffset, LastStableOffset: kafka.UnknownOffset, LogStartOffset: kafka.UnknownOffset,
	}
}

// Fetch is one fetch from several partitions. Its memory may be used again for
// another one.
type Fetch struct {
	FetchParams
	// Consumer is who fetches, unless a follower does.
	Consumer fetchstats.Fetcher
	Wanted   []Wanted
	// Results has the answer for each of Wanted, to be let go of with Release.
	Results []Fetched
	// Done is called once, when AwaitFetch has an answer; Freed is called once when the
	// Fetch is not used any more, which may be later. Neither may block.
	Done, Freed func()
	// Session is the fetcher's, if it has one. Then Again is called, while the fetch waits,
	// to have Wanted be what is to be looked at now; false says that a later request of the
	// session has overtaken this one.
	Session *fetchsession.Fetch
	Again   func() bool

	manager  *Manager
	replicas []*Replica
	wait     purgatory.Operation
	watched  []any // What wait watches: the session, or else the replicas.
}

// Fetch reads from the partitions in order, at most MaxBytes in all but at least
// one batch from the first that has any. It returns false if there is less than
// MinBytes, and MaxWait to wait for more in: then there are no results, and AwaitFetch
// is to be called.
func (m *Manager) Fetch(f *Fetch) bool {
	f.manager = m
	if f.Session != nil {
		m.fetches.Check(f.Session.Session()) // The client waits no more for what it asked before.
	}
	f.lookup()
	size, tell := f.read()
	f.consumerFetched()
	f.rest()
	f.followersFetched()
	if tell || size >= f.MinBytes || f.MaxWait <= 0 || !f.mayGetMore() {
		return true
	}
	f.Release()
	return false
}

// mayGetMore reports whether there is anything to wait for.
func (f *Fetch) mayGetMore() bool {
	return f.Session != nil && f.Session.Resting() || slices.ContainsFunc(f.Wanted, func(w Wanted) bool { return w.Err == nil })
}

// AwaitFetch calls Done when there are MinBytes, something is to be told (an error, a
// new leader), or MaxWait is over, counted from now: on the goroutine of whoever
// has brought that about, or on the caller's.
func (m *Manager) AwaitFetch(f *Fetch) {
	if f.wait.TryComplete == nil {
		f.wait.TryComplete, f.wait.OnExpire, f.wait.Freed = f.tryComplete, f.expire, f.Freed
	}
	f.wait.Deadline = m.now().Add(f.MaxWait)
	f.watched = f.watched[:0]
	if f.Session != nil {
		f.watched = append(f.watched, f.Session.Session())
	} else {
		for _, r := range f.replicas {
			if r != nil {
				f.watched = append(f.watched, r)
			}
		}
	}
	m.fetches.Watch(&f.wait, f.watched...)
}

// Hurry has Done called soon, with what there is. It may be called from before
// AwaitFetch until Done begins, under a lock that Done takes, too.
func (m *Manager) Hurry(f *Fetch) { m.fetches.Hurry(&f.wait) }

func (f *Fetch) tryComplete() bool {
	if !f.ready() {
		return false
	}
	f.complete()
	return true
}

func (f *Fetch) expire() {
	f.again()
	f.complete()
}

func (f *Fetch) complete() {
	f.lookup()
	f.read()
	f.Done()
}

// again has a fetch in a session look at what has changed there since. It returns false if
// the fetch has been overtaken.
func (f *Fetch) again() bool {
	if f.Session == nil {
		return true
	}
	if !f.Again() {
		return false
	}
	f.lookup()
	return true
}

// Release lets go of the results' records.
func (f *Fetch) Release() {
	for i := range f.Results {
		f.Results[i].Records.Release()
	}
}

func (f *Fetch) lookup() {
	f.replicas = slices.Grow(f.replicas[:0], len(f.Wanted))[:len(f.Wanted)]
	f.manager.mu.RLock()
	defer f.manager.mu.RUnlock()
	for i := range f.Wanted {
		f.replicas[i] = nil
		if f.Wanted[i].Err == nil {
			f.replicas[i] = f.manager.replicas[f.Wanted[i].TopicPartition]
		}
	}
}

// read reads from every partition. tell says that there is something to answer at
// once, whatever the number of bytes.
func (f *Fetch) read() (size int, tell bool) {
	f.Results = slices.Grow(f.Results[:0], len(f.Wanted))[:len(f.Wanted)]
	left := f.MaxBytes
	for i := range f.Wanted {
		result := f.manager.readOne(f.FetchParams, &f.Wanted[i], &f.replicas[i], left, size == 0)
		size += result.Records.Size
		left = max(0, left-result.Records.Size)
		tell = tell || result.Err != nil && f.Wanted[i].Err == nil || result.Diverging || result.Redirected ||
			result.Err == nil && f.hasNews(&f.Wanted[i], result.HighWatermark, result.LogStartOffset)
		f.Results[i] = result
	}
	return size, tell
}

func (p *FetchParams) hasNews(w *Wanted, highWatermark, logStartOffset kafka.Offset) bool {
	return p.TellNews && (highWatermark != w.Told.HighWatermark || logStartOffset != w.Told.LogStartOffset)
}

// readOne reads from one partition; a replica that was not known yet is filled in.
func (m *Manager) readOne(params FetchParams, w *Wanted, r **Replica, left int, minOne bool) Fetched {
	switch {
	case w.Err != nil:
		return failed(w.Err)
	case *r == nil:
		if t := m.image.Load().Topic(w.TopicPartition.Topic); t != nil && !w.TopicID.IsZero() && w.TopicID != t.ID {
			return failed(kerr.InconsistentTopicID)
		}
		var err error
		if *r, err = m.Replica(w.TopicPartition); err != nil {
			return failed(err)
		}
	}
	fetched, err := (*r).read(params, w, left, minOne)
	if err != nil {
		return failed(err)
	}
	return fetched
}

// ReadAsLeader reads for a consumer in that leader epoch, without waiting: up to maxBytes, but at
// least one batch if there is one. The errors are those of a fetch.
func (r *Replica) ReadAsLeader(epoch kafka.LeaderEpoch, isolation Isolation, offset kafka.Offset, maxBytes int) (Fetched, error) {
	w := Wanted{Offset: offset, MaxBytes: maxBytes, CurrentLeaderEpoch: epoch, LastFetchedEpoch: kafka.NoLeaderEpoch}
	return r.read(FetchParams{Replica: kafka.NoNode, Isolation: isolation, LeaderOnly: true}, &w, maxBytes, true)
}

func (r *Replica) read(params FetchParams, w *Wanted, left int, minOne bool) (Fetched, error) {
	if err := r.Log().Offline(); err != nil {
		return Fetched{}, err
	}
	f, end, err := r.readable(params, w)
	if err != nil || f.Diverging || f.Redirected {
		return f, err
	}
	read := (*storage.Log).ReadForConsumer
	if params.fromFollower() {
		read = (*storage.Log).Read
	}
	slice, err := read(r.Log(), w.Offset, min(left, w.MaxBytes), end, minOne)
	if err != nil {
		return Fetched{}, err
	}
	f.Records, f.EndsEarly = slice, endsEarly(&slice, end)
	if params.Isolation == ReadCommitted && slice.Size > 0 {
		if f.Aborted, err = r.Log().AbortedIn(&slice, w.Offset); err != nil {
			f.Records.Release()
			return Fetched{}, err // Without them aborted records would show.
		}
	}
	return f, nil
}

// endsEarly reports whether a read up to the offset end cannot reach it; see Fetched.EndsEarly.
func endsEarly(records *storage.Slice, end kafka.Offset) bool {
	return records.Size > 0 && records.UpperBound < end
}

// readable returns an answer without records, and up to where there are some to read: all
// that the lock is needed for.
func (r *Replica) readable(params FetchParams, w *Wanted) (f Fetched, end kafka.Offset, err error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if err := r.checkFetch(params, w); err != nil {
		return Fetched{}, 0, err
	}
	f = Fetched{
		HighWatermark: r.Log().HighWatermark(), LastStableOffset: r.Log().LastStableOffset(), LogStartOffset: r.Log().LogStartOffset(),
		leaderEnd: r.Log().LogEndOffset(), leaderEpoch: r.core.LeaderEpoch(), stats: r.stats, throttle: r.leaderThrottle(params),
		settled: !params.fromFollower() || r.core.Settled(params.Replica),
	}
	if w.LastFetchedEpoch >= 0 {
		err = r.checkDivergence(w, &f)
	}
	if params.Rack != "" && r.core.IsLeader() {
		f.ReadReplica, f.Redirected = r.nearby(params.Rack, w.Offset)
	}
	return f, r.fetchEndLocked(params, w), err
}

// nearby returns a replica in the rack that has the record; none if this node is there itself.
//
// In Apache Kafka: RackAwareReplicaSelector.
func (r *Replica) nearby(rack string, offset kafka.Offset) (kafka.NodeID, bool) {
	image := r.manager.image.Load()
	isThere := func(id kafka.NodeID) bool {
		b := image.Broker(id)
		return b != nil && !b.Fenced && b.Rack != nil && *b.Rack == rack
	}
	if isThere(r.manager.options.NodeID) {
		return kafka.NoNode, false
	}
	return r.core.ReadReplica(offset, isThere)
}

// checkFetch refuses what may not be read at all.
func (r *Replica) checkFetch(params FetchParams, w *Wanted) error {
	if !w.TopicID.IsZero() && !r.topicID.IsZero() && w.TopicID != r.topicID {
		return kerr.InconsistentTopicID
	}
	if err := r.checkReadable(w.CurrentLeaderEpoch, params.LeaderOnly); err != nil {
		return err
	}
	if !params.fromFollower() {
		return nil
	}
	if r.manager.superseded(params.Replica, params.ReplicaEpoch) {
		return kerr.NotLeaderForPartition // The fetch of a broker that has restarted since (KIP-903).
	}
	return r.core.CheckFollower(params.Replica, w.CurrentLeaderEpoch)
}

func (p *FetchParams) fromFollower() bool { return p.Replica >= 0 }

// ReadEnd is the offset below which a fetcher may read.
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

// checkDivergence notices that the fetcher's last epoch ended earlier in our log: it
// has records that were never committed and must truncate (KIP-595).
func (r *Replica) checkDivergence(w *Wanted, f *Fetched) error {
	epoch, end := r.Log().EndOffsetForEpoch(w.LastFetchedEpoch)
	if epoch == kafka.NoLeaderEpoch || end == kafka.UnknownOffset {
		return kafka.Errorf(kerr.OffsetOutOfRange,
			"the epoch %d last fetched from %v is not known here", w.LastFetchedEpoch, w.TopicPartition)
	}
	if start := r.Log().LogStartOffset(); w.Offset < start {
		return kafka.Errorf(kerr.OffsetOutOfRange, "offset %d is below %d, the start of %v", w.Offset, start, w.TopicPartition)
	}
	if epoch < w.LastFetchedEpoch || end < w.Offset {
		f.Diverging, f.DivergingEpoch, f.DivergingEnd = true, epoch, end
	}
	return nil
}

// rest has the session leave out, until they change, the partitions of which there is nothing
// to tell and, if a follower fetches, nothing to decide.
func (f *Fetch) rest() {
	if f.Session == nil {
		return
	}
	for i, r := range f.replicas {
		w, got := &f.Wanted[i], &f.Results[i]
		told := fetchsession.Told{HighWatermark: got.HighWatermark, LogStartOffset: got.LogStartOffset}
		if r == nil || got.Err != nil || got.Diverging || got.Redirected || got.Records.Size > 0 || !got.settled || w.Told != told {
			continue
		}
		f.Session.Watch(i, &r.sessions)
		if size, tell := r.available(f.FetchParams, w, 1); size == 0 && !tell {
			got.rests = f.Session.Rest(i)
		}
	}
}

// followersFetched lets the leaders know how far a follower is: as far as it
// fetches from, unless it has to truncate first.
func (f *Fetch) followersFetched() {
	if !f.fromFollower() {
		return
	}
	now := f.manager.now()
	for i, r := range f.replicas {
		if r != nil && f.Results[i].Err == nil && !f.Results[i].Diverging {
			r.followerFetched(f.FetchParams, &f.Wanted[i], &f.Results[i], now)
		}
	}
}

func (r *Replica) followerFetched(params FetchParams, w *Wanted, got *Fetched, now time.Time) {
	r.mu.Lock()
	r.core.FollowerFetched(partition.Fetch{
		Replica: params.Replica, BrokerEpoch: params.ReplicaEpoch, LeaderEpoch: got.leaderEpoch,
		Offset: w.Offset, LogStartOffset: w.LogStartOffset, Rests: got.rests,
	}, got.leaderEnd, now)
	r.manager.isr.add(r, r.core.ProposeExpand(params.Replica, r.Log().HighWatermark(), r.limits()))
	wait := r.core.BeginJoin(params.Replica, r.limits(), now)
	r.mu.Unlock()
	if wait > 0 {
		time.AfterFunc(wait, r.advance) // In case the follower does not fetch again.
	}
	r.advance()
	r.manager.deletes.Check(r)
}

// ready reports whether the fetch would be answered now. It is called whenever a
// high watermark or leader changes, on the goroutine that changed it.
func (f *Fetch) ready() bool {
	if !f.again() {
		return true
	}
	size := 0
	for i, r := range f.replicas {
		switch w := &f.Wanted[i]; {
		case r != nil && f.Session != nil:
			f.Session.Watch(i, &r.sessions)
		case r != nil:
		case w.Err == nil, f.Session != nil && !w.Told.Failed:
			return true // It is somewhere else by now, or gone.
		default:
			continue
		}
		n, tell := r.available(f.FetchParams, &f.Wanted[i], f.MinBytes-size)
		if tell {
			return true
		}
		if size += n; size >= f.MinBytes {
			return true
		}
	}
	return false
}

// available returns the bytes that could be read, at most about enough of them.
// tell is set when waiting is useless: there is an error or news, or the records are in an older segment.
func (r *Replica) available(params FetchParams, w *Wanted, enough int) (size int, tell bool) {
	if r.Log().Offline() != nil {
		return 0, true
	}
	r.mu.RLock()
	err, end := r.checkFetch(params, w), r.fetchEndLocked(params, w)
	r.mu.RUnlock()
	switch {
	case err != nil, params.hasNews(w, r.Log().HighWatermark(), r.Log().LogStartOffset()):
		return 0, true
	case w.Offset < r.Log().LogStartOffset() || w.Offset > r.Log().LogEndOffset():
		return 0, true
	case end <= w.Offset:
		return 0, false
	case enough <= 1:
		return 1, false
	}
	slice, err := r.Log().Read(w.Offset, min(w.MaxBytes, enough), end, true)
	if err != nil {
		return 0, true
	}
	defer slice.Release()
	return slice.Size, endsEarly(&slice, end)
}
