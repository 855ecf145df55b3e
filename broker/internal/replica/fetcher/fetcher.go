package fetcher

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/internal/kafka"
)

// Key names a partition in requests and answers.
type Key struct {
	TopicID   kafka.UUID
	Partition int32
}

// State is what the leader has to know of the follower's log.
type State struct {
	LogEndOffset   kafka.Offset
	LogStartOffset kafka.Offset
	// LastFetchedEpoch is the leader epoch of the last record, kafka.NoLeaderEpoch if
	// there is none.
	LastFetchedEpoch kafka.LeaderEpoch
}

// Partition is what a request says of a partition.
type Partition struct {
	Key
	LeaderEpoch kafka.LeaderEpoch
	State
}

// Request is what to fetch. The partitions belong to the leader's session from then on,
// those that are forgotten do not any more.
type Request struct {
	SessionID, SessionEpoch int32
	Partitions              []Partition
	Forgotten               []Key
}

// Fetcher fetches partitions from one leader, one request at a time. It belongs to its
// shell, which guards it.
type Fetcher struct {
	// backoff is the longest pause of a partition that fails.
	backoff    time.Duration
	partitions map[Key]*partition
	// order has the partitions for requests that name them all; those before first have
	// had their turn last time.
	order []*partition
	first int
	// changed are those of which the leader's session may know something else.
	changed []*partition
	// paused are those that pause, the first to go on first. An entry counts only while
	// its partition still has that time.
	paused []pause

	sessionID, sessionEpoch int32
	members                 int // Partitions in the leader's session.
	refusals                int
	refusedUntil            time.Time
}

type partition struct {
	place    int // In order.
	followed bool
	wanted   Partition
	// told is what the leader's session has, if inSession.
	told      Partition
	inSession bool
	changed   bool
	failures  int
	resumes   time.Time // Zero unless it pauses.
}

type pause struct {
	until     time.Time
	partition *partition
}

// New returns a Fetcher of no partitions. backoff is replica.fetch.backoff.ms.
func New(backoff time.Duration) *Fetcher {
	return &Fetcher{backoff: backoff, partitions: map[Key]*partition{}}
}

// Follow has a partition fetched from where its log ends, in the name of that leader
// epoch. It changes nothing if that is the case already.
func (f *Fetcher) Follow(key Key, epoch kafka.LeaderEpoch, state State) {
	p := f.partitions[key]
	if p == nil {
		p = &partition{place: len(f.order)}
		f.partitions[key] = p
		f.order = append(f.order, p)
	}
	if p.followed && p.wanted.LeaderEpoch >= epoch {
		return
	}
	p.followed, p.wanted = true, Partition{Key: key, LeaderEpoch: epoch, State: state}
	p.failures, p.resumes = 0, time.Time{}
	f.change(p)
}

// Unfollow ends the fetches of a partition.
func (f *Fetcher) Unfollow(key Key) {
	if p := f.partitions[key]; p != nil && p.followed {
		p.followed = false
		f.change(p)
	}
}

// Suspend is Unfollow after a step for an answer: it changes nothing if the partition is followed
// under a newer leader epoch by now.
func (f *Fetcher) Suspend(asked Partition) {
	if p := f.partitions[asked.Key]; p != nil && p.wanted.LeaderEpoch == asked.LeaderEpoch {
		f.Unfollow(asked.Key)
	}
}

// Throttle leaves a partition out of the requests for a while, unless it pauses anyway.
func (f *Fetcher) Throttle(key Key, now time.Time, wait time.Duration) {
	if p := f.partitions[key]; p != nil && p.followed && !p.resumes.After(now) {
		f.pauseUntil(p, now.Add(wait))
	}
}

func (f *Fetcher) change(p *partition) {
	if !p.changed {
		p.changed = true
		f.changed = append(f.changed, p)
	}
}

// Next returns the request to send now; ok is false if there is nothing to fetch until
// Resumes, or until Follow.
func (f *Fetcher) Next(now time.Time) (r Request, ok bool) {
	if now.Before(f.refusedUntil) {
		return Request{}, false
	}
	f.refusedUntil = time.Time{}
	f.resume(now)
	r = Request{SessionID: f.sessionID, SessionEpoch: f.sessionEpoch}
	for _, p := range f.changed {
		p.changed = false
		if f.sessionEpoch != fetchsession.InitialEpoch {
			f.tell(&r, p)
		}
		if !p.followed {
			f.drop(p)
		}
	}
	clear(f.changed)
	f.changed = f.changed[:0]
	if f.sessionEpoch == fetchsession.InitialEpoch {
		f.tellAll(&r)
	}
	if f.members == 0 {
		f.forgetSession()
		return Request{}, false
	}
	return r, true
}

// resume ends the pauses that are over.
func (f *Fetcher) resume(now time.Time) {
	over := 0
	for over < len(f.paused) && !now.Before(f.paused[over].until) {
		if p := f.paused[over].partition; p.resumes.Equal(f.paused[over].until) {
			p.resumes = time.Time{}
			f.change(p)
		}
		over++
	}
	f.paused = slices.Delete(f.paused, 0, over)
}

// tell has the request say what the leader's session does not know of the partition.
func (f *Fetcher) tell(r *Request, p *partition) {
	switch fetched := p.fetched(); {
	case fetched && !p.inSession:
		f.members++
		fallthrough
	case fetched && p.told != p.wanted:
		p.told, p.inSession = p.wanted, true
		r.Partitions = append(r.Partitions, p.wanted)
	case !fetched && p.inSession:
		f.members--
		p.inSession = false
		r.Forgotten = append(r.Forgotten, p.wanted.Key)
	}
}

// tellAll has the request name all partitions, for a new session.
func (f *Fetcher) tellAll(r *Request) {
	f.members = 0
	for i := range f.order {
		p := f.order[(f.first+i)%len(f.order)]
		if p.inSession = false; p.fetched() {
			f.tell(r, p)
		}
	}
}

// fetched reports whether the partition is part of requests.
func (p *partition) fetched() bool { return p.followed && p.resumes.IsZero() }

func (f *Fetcher) drop(p *partition) {
	last := f.order[len(f.order)-1]
	last.place, f.order[p.place] = p.place, last
	f.order = slices.Delete(f.order, len(f.order)-1, len(f.order))
	delete(f.partitions, p.wanted.Key)
	p.resumes = time.Time{}
}

// Resumes tells when something that pauses goes on, if anything does.
func (f *Fetcher) Resumes() (at time.Time, ok bool) {
	switch {
	case !f.refusedUntil.IsZero():
		return f.refusedUntil, true
	case len(f.paused) > 0:
		return f.paused[0].until, true
	}
	return time.Time{}, false
}

// Answered takes note that the leader has answered the last request, in that session or,
// if it keeps none, fetchsession.NoSession.
func (f *Fetcher) Answered(sessionID int32) {
	f.refusals, f.refusedUntil = 0, time.Time{}
	if sessionID == fetchsession.NoSession {
		f.sessionID, f.sessionEpoch = sessionID, fetchsession.InitialEpoch
		return
	}
	f.sessionID, f.sessionEpoch = sessionID, fetchsession.NextEpoch(f.sessionEpoch)
}

// Lost takes note that the last request has no answer: the leader may have seen it or not.
func (f *Fetcher) Lost() { f.forgetSession() }

// Refused takes note that the leader has refused the last request as a whole. Mostly it
// has lost the session, and gets to hear all again at once; if it refuses that, too, there
// is a pause.
func (f *Fetcher) Refused(now time.Time) {
	f.forgetSession()
	if f.refusals > 0 {
		f.refusedUntil = now.Add(f.pauseAfter(f.refusals))
	}
	f.refusals++
}

// forgetSession has the next request name all partitions. It ends the old session.
func (f *Fetcher) forgetSession() { f.sessionEpoch = fetchsession.InitialEpoch }

// pauseAfter returns how long to pause after so many failures, the last one included. It
// begins short: a follower that hears of a new leader before that one itself is not to wait
// for a second.
func (f *Fetcher) pauseAfter(failures int) time.Duration {
	return min(f.backoff/32<<min(failures-1, 5), f.backoff)
}

// Step is what is to be done with the answer for a partition.
type Step int8

const (
	// Ignore it: the partition is not fetched any more, or under a newer leader epoch.
	Ignore Step = iota
	// Append its records, if there are any, and take over high watermark and log start offset.
	Append
	// Truncate the log to where it diverges from the leader's.
	Truncate
	// Locate the beginning of the leader's log: it has no record that follows ours.
	Locate
	// Pause says that nothing is to be done: the leader has refused, and the partition is
	// fetched again after a while.
	Pause
)

// Answer decides what is to be done with the answer for a partition. asked is what the
// leader has answered: in the name of which epoch, and from where. Unless the step is Ignore
// or Pause, Advanced or Failed must follow.
func (f *Fetcher) Answer(key Key, refusal error, diverging bool, now time.Time) (step Step, asked Partition) {
	p := f.partitions[key]
	if p == nil || !p.fetched() || !p.inSession || p.told.LeaderEpoch != p.wanted.LeaderEpoch {
		return Ignore, Partition{}
	}
	switch {
	case errors.Is(refusal, kerr.OffsetOutOfRange):
		return Locate, p.told
	case refusal != nil:
		f.pause(p, now)
		return Pause, p.told
	case diverging:
		return Truncate, p.told
	}
	return Append, p.told
}

// Advanced says how the log is after a step for an answer.
func (f *Fetcher) Advanced(asked Partition, state State) {
	p := f.partitions[asked.Key]
	if p == nil || !p.followed || p.wanted.LeaderEpoch != asked.LeaderEpoch {
		return
	}
	p.failures = 0
	f.move(p, state)
}

// Failed says how the log is after a step that failed, and has the partition pause.
func (f *Fetcher) Failed(asked Partition, state State, now time.Time) {
	p := f.partitions[asked.Key]
	if p == nil || !p.followed || p.wanted.LeaderEpoch != asked.LeaderEpoch {
		return
	}
	f.move(p, state)
	f.pause(p, now)
}

func (f *Fetcher) move(p *partition, state State) {
	if state != p.wanted.State {
		p.wanted.State = state
		f.first = (p.place + 1) % len(f.order) // The others come first.
		f.change(p)
	}
}

func (f *Fetcher) pause(p *partition, now time.Time) {
	p.failures++
	f.pauseUntil(p, now.Add(f.pauseAfter(p.failures)))
}

func (f *Fetcher) pauseUntil(p *partition, until time.Time) {
	p.resumes = until
	i, _ := slices.BinarySearchFunc(f.paused, until, func(q pause, until time.Time) int {
		if q.until.After(until) {
			return 1
		}
		return -1
	})
	f.paused = slices.Insert(f.paused, i, pause{until: until, partition: p})
	f.change(p)
}
