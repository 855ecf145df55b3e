package fetcher

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka"
)

// Key identifies a partition in requests and responses.
type Key struct {
	TopicID   kafka.UUID
	Partition int32
}

// State is the state of the follower's log that is sent to the leader.
type State struct {
	LogEndOffset   kafka.Offset
	LogStartOffset kafka.Offset
	// LastFetchedEpoch is the leader epoch of the last record, kafka.NoLeaderEpoch if
	// there is none.
	LastFetchedEpoch kafka.LeaderEpoch
}

// Partition is the entry for one partition in a fetch request.
type Partition struct {
	Key
	LeaderEpoch kafka.LeaderEpoch
	State
}

// Request is a fetch request. It adds or updates Partitions in the leader's session, and removes the Forgotten
// partitions from it.
type Request struct {
	SessionID, SessionEpoch int32
	Partitions              []Partition
	Forgotten               []Key
}

// IsUnchanged reports whether the request leaves the leader's session as it is. The previous response then had no
// records.
func (r *Request) IsUnchanged() bool {
	return r.SessionEpoch != fetchsession.InitialEpoch && len(r.Partitions) == 0 && len(r.Forgotten) == 0
}

// Fetcher tracks the partitions that are fetched from one leader, with one request in flight at a time. It is not safe
// for concurrent use.
type Fetcher struct {
	// maxBackoff is the longest pause of a partition that fails.
	maxBackoff time.Duration
	partitions map[Key]*partition
	// order is the order of the partitions in a full request, starting at index first. The start rotates so that no
	// partition is starved.
	order []*partition
	first int
	// changed holds the partitions whose fetch state may differ from the state in the leader's fetch session. They are
	// the candidates for the next incremental Fetch request.
	changed []*partition
	// paused holds the partitions that are temporarily not fetched, sorted by the time at which they resume. An entry
	// is obsolete if its time no longer equals the partition's resumeAt field.
	paused []pause

	sessionID, sessionEpoch int32
	sessionSize             int  // sessionSize is the number of partitions in the leader's fetch session.
	isNewSession            bool // isNewSession is true if the last response has created the session.
	rejections              int
	retryAt                 time.Time
}

type partition struct {
	index    int // index is the partition's position in the order in which a full fetch request lists partitions.
	followed bool
	desired  Partition
	// sent is the partition's fetch state as last sent to the leader, which keeps it in the fetch session. It is valid
	// only if inSession is true.
	sent      Partition
	inSession bool
	changed   bool
	failures  int
	resumeAt  time.Time // resumeAt is the time at which fetching the partition resumes, or zero if it is not paused.
}

type pause struct {
	until     time.Time
	partition *partition
}

// New returns a Fetcher without partitions. maxBackoff is replica.fetch.backoff.ms.
func New(maxBackoff time.Duration) *Fetcher {
	return &Fetcher{maxBackoff: maxBackoff, partitions: map[Key]*partition{}}
}

// Follow starts fetching a partition from the end of its log in the given leader epoch. It does nothing if the
// partition is already followed in that epoch or a later one.
func (f *Fetcher) Follow(key Key, epoch kafka.LeaderEpoch, state State) {
	p := f.partitions[key]
	if p == nil {
		p = &partition{index: len(f.order)}
		f.partitions[key] = p
		f.order = append(f.order, p)
	}
	if p.followed && p.desired.LeaderEpoch >= epoch {
		return
	}
	p.followed = true
	p.desired = Partition{Key: key, LeaderEpoch: epoch, State: state}
	p.failures = 0
	p.resumeAt = time.Time{}
	f.markChanged(p)
}

// Unfollow stops fetching a partition. The response to the request in flight is ignored for it, even if it is followed
// again. Another fetcher may have changed its log in the meantime.
func (f *Fetcher) Unfollow(key Key) {
	if p := f.partitions[key]; p != nil && p.followed {
		p.followed = false
		p.sent.LeaderEpoch = kafka.NoLeaderEpoch
		f.markChanged(p)
	}
}

// Suspend stops fetching the partition. It does nothing if the partition's leader epoch is no longer
// requested.LeaderEpoch.
func (f *Fetcher) Suspend(requested Partition) {
	if p := f.partitions[requested.Key]; p != nil && p.desired.LeaderEpoch == requested.LeaderEpoch {
		f.Unfollow(requested.Key)
	}
}

// Throttle omits a partition from requests for the given duration, unless it is already paused.
func (f *Fetcher) Throttle(key Key, now time.Time, wait time.Duration) {
	if p := f.partitions[key]; p != nil && p.followed && !p.resumeAt.After(now) {
		f.pauseUntil(p, now.Add(wait))
	}
}

func (f *Fetcher) markChanged(p *partition) {
	if !p.changed {
		p.changed = true
		f.changed = append(f.changed, p)
	}
}

// HasChanges reports whether a partition was added, removed or changed since the last call of Next.
func (f *Fetcher) HasChanges() bool { return len(f.changed) > 0 }

// Next returns the next request to send. ok is false if there is nothing to fetch until NextResumeTime, or until the
// next call of Follow.
func (f *Fetcher) Next(now time.Time) (r Request, ok bool) {
	if now.Before(f.retryAt) {
		return Request{}, false
	}
	f.retryAt = time.Time{}
	f.resume(now)
	r = Request{SessionID: f.sessionID, SessionEpoch: f.sessionEpoch}
	for _, p := range f.changed {
		p.changed = false
		if f.sessionEpoch != fetchsession.InitialEpoch {
			f.addToRequest(&r, p)
		}
		if !p.followed {
			f.drop(p)
		}
	}
	clear(f.changed)
	f.changed = f.changed[:0]
	if f.sessionEpoch == fetchsession.InitialEpoch {
		f.addAllToRequest(&r)
	}
	if f.sessionSize == 0 {
		f.forgetSession()
		return Request{}, false
	}
	return r, true
}

// resume reactivates the partitions whose pause has ended.
func (f *Fetcher) resume(now time.Time) {
	expired := 0
	for expired < len(f.paused) && !now.Before(f.paused[expired].until) {
		if p := f.paused[expired].partition; p.resumeAt.Equal(f.paused[expired].until) {
			p.resumeAt = time.Time{}
			f.markChanged(p)
		}
		expired++
	}
	f.paused = slices.Delete(f.paused, 0, expired)
}

// addToRequest adds the partition to the Fetch request if its fetch state differs from the state stored in the leader's
// fetch session.
func (f *Fetcher) addToRequest(r *Request, p *partition) {
	switch fetched := p.isActive(); {
	case fetched && !p.inSession:
		f.sessionSize++
		fallthrough
	case fetched && p.sent != p.desired:
		p.sent = p.desired
		p.inSession = true
		r.Partitions = append(r.Partitions, p.desired)
	case !fetched && p.inSession:
		f.sessionSize--
		p.inSession = false
		r.Forgotten = append(r.Forgotten, p.desired.Key)
	}
}

// addAllToRequest adds all active partitions to the request, to create a new session.
func (f *Fetcher) addAllToRequest(r *Request) {
	f.sessionSize = 0
	for i := range f.order {
		p := f.order[(f.first+i)%len(f.order)]
		p.inSession = false
		if p.isActive() {
			f.addToRequest(r, p)
		}
	}
}

// isActive reports whether the partition is followed and not paused.
func (p *partition) isActive() bool { return p.followed && p.resumeAt.IsZero() }

func (f *Fetcher) drop(p *partition) {
	last := f.order[len(f.order)-1]
	last.index = p.index
	f.order[p.index] = last
	f.order = slices.Delete(f.order, len(f.order)-1, len(f.order))
	delete(f.partitions, p.desired.Key)
	p.resumeAt = time.Time{}
}

// NextResumeTime returns the earliest time at which a paused partition may be fetched again. ok is false if no
// partition is paused.
func (f *Fetcher) NextResumeTime() (at time.Time, ok bool) {
	switch {
	case !f.retryAt.IsZero():
		return f.retryAt, true
	case len(f.paused) > 0:
		return f.paused[0].until, true
	}
	return time.Time{}, false
}

// RequestSucceeded records that the leader responded to the last request. sessionID is the ID in the response, which is
// fetchsession.NoSession if the leader keeps no session.
func (f *Fetcher) RequestSucceeded(sessionID int32) {
	f.rejections = 0
	f.retryAt = time.Time{}
	f.isNewSession = f.sessionEpoch == fetchsession.InitialEpoch && sessionID != fetchsession.NoSession
	if sessionID == fetchsession.NoSession {
		f.sessionID = sessionID
		f.sessionEpoch = fetchsession.InitialEpoch
		return
	}
	f.sessionID = sessionID
	f.sessionEpoch = fetchsession.NextEpoch(f.sessionEpoch)
}

// RequestLost records that the last request got no response, so the leader may or may not have processed it.
func (f *Fetcher) RequestLost() { f.forgetSession() }

// RequestRejected records that the leader rejected the last request with a top-level error. Usually the leader has lost
// the session, so a full request follows immediately. If the leader rejects that too, the fetcher backs off.
func (f *Fetcher) RequestRejected(now time.Time) {
	f.forgetSession()
	if f.rejections > 0 {
		f.retryAt = now.Add(f.backoffFor(f.rejections))
	}
	f.rejections++
}

// forgetSession makes the next request a full Fetch request, which replaces the old fetch session on the leader.
func (f *Fetcher) forgetSession() { f.sessionEpoch = fetchsession.InitialEpoch }

// backoffFor returns the back-off after the given number of consecutive failures, which is at least 1. The first delay
// is short, because a follower often learns of a new leader just before that leader does.
func (f *Fetcher) backoffFor(failures int) time.Duration {
	return backoff.Policy{Min: f.maxBackoff / 32, Max: f.maxBackoff}.Delay(failures - 1)
}

// Step is the action that a follower takes for one partition of a fetch response, such as appending or truncating.
type Step int8

const (
	// Ignore means that the caller discards the partition's response, because the follower has stopped replicating the
	// partition, its leader epoch has changed since the request, or the next request asks for it again.
	Ignore Step = iota
	// Append means that the caller appends any records and adopts the leader's high watermark and log start offset.
	Append
	// Truncate means that the caller truncates the log to the offset at which it diverges from the leader's log.
	Truncate
	// LookUpLogStart means that the fetch offset is out of range, so the caller looks up the leader's log start offset.
	LookUpLogStart
	// Pause means that the leader returned an error. The partition is fetched again after a back-off, and the caller
	// does nothing.
	Pause
)

// HandlePartition returns the action to take for one partition of a fetch response, such as appending or truncating. It
// also returns that partition's entry in the Fetch request. Unless the action is Ignore or Pause, the caller must
// report its outcome with StepSucceeded or StepFailed.
func (f *Fetcher) HandlePartition(
	key Key, partitionErr error, diverging bool, now time.Time,
) (step Step, requested Partition) {
	p := f.partitions[key]
	if p == nil || !p.isActive() || !p.inSession || p.sent.LeaderEpoch != p.desired.LeaderEpoch {
		return Ignore, Partition{}
	}
	switch {
	case errors.Is(partitionErr, kerr.OffsetOutOfRange):
		return LookUpLogStart, p.sent
	case f.isNewSession && IsMetadataMismatch(partitionErr):
		// Keep the partition in the session, so that the next request can wait until the leader has the metadata.
		return Ignore, Partition{}
	case partitionErr != nil:
		f.pause(p, now)
		return Pause, p.sent
	case diverging:
		return Truncate, p.sent
	}
	return Append, p.sent
}

// IsMetadataMismatch reports whether a partition's error means that the leader and the follower have applied different
// metadata, which is expected for a moment after each change.
func IsMetadataMismatch(err error) bool {
	return slices.ContainsFunc([]error{
		kerr.NotLeaderForPartition, kerr.FencedLeaderEpoch, kerr.UnknownLeaderEpoch, kerr.UnknownTopicID,
		kerr.UnknownTopicOrPartition,
	}, func(mismatch error) bool { return errors.Is(err, mismatch) })
}

// StepSucceeded records the state of the follower's log after a fetch response for the partition was applied
// successfully.
func (f *Fetcher) StepSucceeded(requested Partition, state State) {
	p := f.partitions[requested.Key]
	if p == nil || !p.followed || p.desired.LeaderEpoch != requested.LeaderEpoch {
		return
	}
	p.failures = 0
	f.updateState(p, state)
}

// StepFailed records the state of the follower's log after a fetch response for the partition could not be applied, and
// pauses fetching the partition.
func (f *Fetcher) StepFailed(requested Partition, state State, now time.Time) {
	p := f.partitions[requested.Key]
	if p == nil || !p.followed || p.desired.LeaderEpoch != requested.LeaderEpoch {
		return
	}
	f.updateState(p, state)
	f.pause(p, now)
}

func (f *Fetcher) updateState(p *partition, state State) {
	if state != p.desired.State {
		p.desired.State = state
		// This partition has made progress, so list it last in the next full fetch request to avoid starving the
		// others.
		f.first = (p.index + 1) % len(f.order)
		f.markChanged(p)
	}
}

func (f *Fetcher) pause(p *partition, now time.Time) {
	p.failures++
	f.pauseUntil(p, now.Add(f.backoffFor(p.failures)))
}

func (f *Fetcher) pauseUntil(p *partition, until time.Time) {
	p.resumeAt = until
	i, _ := slices.BinarySearchFunc(f.paused, until, func(q pause, until time.Time) int {
		if q.until.After(until) {
			return 1
		}
		return -1
	})
	f.paused = slices.Insert(f.paused, i, pause{until: until, partition: p})
	f.markChanged(p)
}
