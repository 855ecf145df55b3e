package fetchsession

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
)

// Fetch is one fetch request under way. It belongs to the request's goroutine, and its
// memory can be used for another one, see Reset.
type Fetch struct {
	cache      *Cache
	request    Request
	session    *Session
	epoch      int32
	size       int // Partitions of the session, with those that rest.
	mayCreate  bool
	partitions []Partition

	// Memory for what Partitions and Finish return.
	all     []Partition
	include []bool
	// seen has the places of the partitions that a request without session names.
	seen map[Key]int
}

// keepSeen is how many partitions a map has at most that is kept: to clear it takes as
// long as the largest request did, whatever the next one is.
const keepSeen = 100

// Reset lets go of everything but memory, before another Cache.Begin. What Partitions
// and Finish have returned is not valid any more.
func (f *Fetch) Reset() {
	clear(f.all)
	if len(f.seen) > keepSeen {
		f.seen = nil
	}
	clear(f.seen)
	*f = Fetch{all: f.all[:0], include: f.include[:0], seen: f.seen}
}

// nameOnce has the request fetch each partition once, as a session does: of those that it
// names again the last mention counts. Otherwise a small request could wait for one
// partition a hundred thousand times, and hold up everybody who writes there.
func (f *Fetch) nameOnce() {
	if f.seen == nil {
		f.seen = make(map[Key]int, len(f.request.Partitions))
	}
	once := f.request.Partitions[:0]
	for _, p := range f.request.Partitions {
		if i, again := f.seen[p.Key]; again {
			once[i] = p
			continue
		}
		f.seen[p.Key] = len(once)
		once = append(once, p)
	}
	f.request.Partitions, f.partitions = once, once
}

// Incremental tells, until Finish, whether the client has a session already: then it
// knows what Told says.
func (f *Fetch) Incremental() bool { return f.session != nil }

// Partitions lists what to read, in the order in which the response's byte
// limit is to be spent: of a session all that does not rest. The caller does not modify it.
func (f *Fetch) Partitions() []Partition { return f.partitions }

// Result is what a response would say of one partition.
type Result struct {
	Failed     bool
	HasRecords bool
	// Redirected tells of a preferred read replica or a diverging epoch.
	Redirected     bool
	HighWatermark  kafka.Offset
	LogStartOffset kafka.Offset
}

// Finish decides which partitions go into the response. results are parallel to
// Partitions; include[i] is false for a partition the client need not hear of.
// It fails with INVALID_FETCH_SESSION_EPOCH when another request has used the
// session meanwhile: the client sent the same request twice.
func (f *Fetch) Finish(results []Result, now time.Time) (sessionID int32, include []bool, err error) {
	f.include = slices.Grow(f.include[:0], len(results))[:len(results)]
	include = f.include
	if f.session == nil {
		for i := range include {
			include[i] = true
		}
		if f.mayCreate {
			f.session = f.cache.create(f.request, now)
		}
		if f.session == nil {
			return NoSession, include, nil
		}
		f.session.mu.Lock()
		defer f.session.mu.Unlock()
		for i := range results {
			f.note(i, &results[i])
		}
		return f.session.id, include, nil
	}
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	if f.session.epoch != f.epoch {
		return f.session.id, nil, kerr.InvalidFetchSessionEpoch
	}
	for i := range results {
		include[i] = f.note(i, &results[i])
	}
	return f.session.id, include, nil
}

// Withhold ends a fetch of which the client is told nothing, instead of Finish: the next one of its
// session looks at these partitions again. No session is begun.
func (f *Fetch) Withhold() (sessionID int32) {
	if f.session == nil {
		return NoSession
	}
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	for i := range f.partitions {
		if e := f.entry(i); e != nil {
			f.session.rouse(e)
		}
	}
	return f.session.id
}

// note remembers what the client is told and says whether it has to be told.
func (f *Fetch) note(i int, r *Result) bool {
	e, ok := f.session.byKey[f.partitions[i].Key]
	if !ok {
		return false
	}
	told := Told{HighWatermark: r.HighWatermark, LogStartOffset: r.LogStartOffset}
	news := r.Failed || r.HasRecords || r.Redirected || e.Told != told
	if e.Told = told; r.Failed || r.Redirected {
		e.Told = toldNothing // The client takes no more from such an answer.
	}
	e.Told.Failed = r.Failed
	if r.HasRecords {
		f.session.rouse(e)
		e.unlink()
		f.session.pushBack(e)
	}
	return news
}
