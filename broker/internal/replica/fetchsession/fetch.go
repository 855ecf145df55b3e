package fetchsession

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
)

// Fetch is the session state of one fetch request in progress. It is not safe for concurrent use, and can be reused
// after Reset.
type Fetch struct {
	cache   *Cache
	request Request
	session *Session
	epoch   int32
	// size is the number of partitions in the session, including the unchanged ones that this fetch skips.
	size       int
	mayCreate  bool
	partitions []Partition

	// all and include back the slices that Partitions and Finish return, and are reused across requests.
	all     []Partition
	include []bool
	// seen maps the partitions of a full request to their index, to detect duplicates.
	seen map[Key]int
}

// maxReusedSeenSize is the maximum size at which the map for detecting duplicate partitions is reused. Clearing a map
// takes time proportional to its largest size, which would slow down all later requests.
const maxReusedSeenSize = 100

// Reset prepares f for another Cache.Begin and keeps its buffers. It invalidates the slices that Partitions and Finish
// have returned.
func (f *Fetch) Reset() {
	clear(f.all)
	if len(f.seen) > maxReusedSeenSize {
		f.seen = nil
	}
	clear(f.seen)
	*f = Fetch{all: f.all[:0], include: f.include[:0], seen: f.seen}
}

// deduplicate removes duplicate partitions from the request. As in a session, the last entry for a partition wins.
// Without this, a small request could watch one partition a hundred thousand times and slow down all of its producers.
func (f *Fetch) deduplicate() {
	if f.seen == nil {
		f.seen = make(map[Key]int, len(f.request.Partitions))
	}
	unique := f.request.Partitions[:0]
	for _, p := range f.request.Partitions {
		if i, duplicate := f.seen[p.Key]; duplicate {
			unique[i] = p
			continue
		}
		f.seen[p.Key] = len(unique)
		unique = append(unique, p)
	}
	f.request.Partitions = unique
	f.partitions = unique
}

// IsIncremental reports whether the request belongs to an existing session, in which case Partition.LastSent is
// meaningful. The result is valid until Finish.
func (f *Fetch) IsIncremental() bool { return f.session != nil }

// Partitions returns the partitions to read, in order. Earlier partitions have priority if the response size limit is
// reached. Idle partitions of a session are omitted. The caller must not modify the slice.
func (f *Fetch) Partitions() []Partition { return f.partitions }

// Result summarizes the response for one partition.
type Result struct {
	Failed     bool
	HasRecords bool
	// Redirected is true if the response has a preferred read replica or a diverging epoch.
	Redirected     bool
	HighWatermark  kafka.Offset
	LogStartOffset kafka.Offset
}

// Finish selects the partitions to include in the response. results must be parallel to Partitions, and include[i] is
// false if partition i has nothing new for the client. Finish returns INVALID_FETCH_SESSION_EPOCH if a later request
// has used the session in the meantime.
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
			f.recordResult(i, &results[i])
		}
		return f.session.id, include, nil
	}
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	if f.session.epoch != f.epoch {
		return f.session.id, nil, kerr.InvalidFetchSessionEpoch
	}
	for i := range results {
		include[i] = f.recordResult(i, &results[i])
	}
	return f.session.id, include, nil
}

// FinishEmpty is called instead of Finish if the response will contain no partitions. It returns the session ID, and
// never creates a session. The omitted partitions are read again by the session's next fetch.
func (f *Fetch) FinishEmpty() (sessionID int32) {
	if f.session == nil {
		return NoSession
	}
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	for i := range f.partitions {
		if e := f.entry(i); e != nil {
			f.session.activate(e)
		}
	}
	return f.session.id
}

// recordResult stores the state that is sent to the client for partition i, and reports whether the partition must be
// included in the response.
func (f *Fetch) recordResult(i int, r *Result) bool {
	e, ok := f.session.byKey[f.partitions[i].Key]
	if !ok {
		return false
	}
	sent := SentState{HighWatermark: r.HighWatermark, LogStartOffset: r.LogStartOffset}
	changed := r.Failed || r.HasRecords || r.Redirected || e.LastSent != sent
	e.LastSent = sent
	if r.Failed || r.Redirected {
		// Clients ignore the offsets in an error or redirect response, so they must be sent again later.
		e.LastSent = nothingSent
	}
	e.LastSent.Failed = r.Failed
	if r.HasRecords {
		f.session.activate(e)
		e.unlink()
		f.session.pushBack(e)
	}
	return changed
}
