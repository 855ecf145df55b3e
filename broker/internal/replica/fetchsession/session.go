package fetchsession

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
)

// Key names a partition within a session: by topic id, or by name when the
// session does not use topic ids.
type Key struct {
	TopicID   kafka.UUID
	Topic     string
	Partition int32
}

// Partition is what a client wants of one partition.
type Partition struct {
	Key
	FetchOffset        kafka.Offset
	MaxBytes           int32
	CurrentLeaderEpoch kafka.LeaderEpoch
	LastFetchedEpoch   kafka.LeaderEpoch
	// LogStartOffset is a follower's own; kafka.UnknownOffset for consumers.
	LogStartOffset kafka.Offset
	// Told is what the client knows from the session; Begin fills it in.
	Told Told
}

// Told is what a session has last told of a partition, kafka.UnknownOffset for nothing.
type Told struct {
	HighWatermark, LogStartOffset kafka.Offset
	// Failed says that it was an error.
	Failed bool
}

var toldNothing = Told{HighWatermark: kafka.UnknownOffset, LogStartOffset: kafka.UnknownOffset}

// Session is one client's memory; to others it is the name of whom to wake, see Watchers.
// Its lock and the cache's are not held together.
type Session struct {
	id           int32
	principal    string
	privileged   bool
	usesTopicIDs bool
	created      time.Time
	// lastUsed and cachedSize are guarded by the cache's lock.
	lastUsed   time.Time
	cachedSize int

	mu    sync.Mutex
	epoch int32
	byKey map[Key]*entry
	// root is that of the ring of partitions that do not rest: root.next is fetched first.
	root    entry
	resting int
	closed  bool
}

// entry is one partition of a session.
type entry struct {
	Partition
	session *Session
	// prev and next are nil while the partition rests.
	prev, next *entry
	// watches is what will wake the partition, or nil. Its lock guards the places there.
	watches                  *Watchers
	prevWatcher, nextWatcher *entry
}

func newSession(id int32, r Request, now time.Time) *Session {
	s := &Session{
		id: id, principal: r.Principal, privileged: r.FromReplica, usesTopicIDs: r.UsesTopicIDs, created: now, lastUsed: now,
		cachedSize: len(r.Partitions), epoch: 1, byKey: make(map[Key]*entry, len(r.Partitions)),
	}
	s.root.prev, s.root.next = &s.root, &s.root
	s.update(r.Partitions, nil)
	return s
}

func (s *Session) lessThan(other *Session) bool {
	switch {
	case s.privileged != other.privileged:
		return !s.privileged
	case s.cachedSize != other.cachedSize:
		return s.cachedSize < other.cachedSize
	default:
		return s.id < other.id
	}
}

func (s *Session) update(wanted []Partition, forgotten []Key) {
	for _, w := range wanted {
		if e, ok := s.byKey[w.Key]; ok {
			if w.Told = e.Told; w.CurrentLeaderEpoch != e.CurrentLeaderEpoch {
				w.Told = toldNothing // A follower ignores what it was told in the name of an older one.
			}
			e.Partition = w
			s.rouse(e)
			continue
		}
		w.Told = toldNothing
		e := &entry{Partition: w, session: s}
		s.byKey[w.Key] = e
		s.pushBack(e)
	}
	for _, key := range forgotten {
		if e, ok := s.byKey[key]; ok {
			s.rouse(e)
			e.unwatch()
			delete(s.byKey, key)
			e.unlink()
		}
	}
}

// begin takes in a request and has f fetch what it wants; without a session if
// nothing is left in it.
func (s *Session) begin(f *Fetch) error {
	r := &f.request
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.epoch != r.Epoch:
		return kerr.InvalidFetchSessionEpoch
	case s.usesTopicIDs != r.UsesTopicIDs:
		return kerr.FetchSessionTopicIDError
	}
	s.update(r.Partitions, r.Forgotten)
	if len(s.byKey) == 0 {
		return nil
	}
	s.epoch = NextEpoch(s.epoch)
	f.session, f.epoch, f.size = s, s.epoch, len(s.byKey)
	s.list(f)
	return nil
}

// list has f look at the partitions that do not rest.
func (s *Session) list(f *Fetch) {
	clear(f.all)
	f.all = f.all[:0]
	for e := s.root.next; e != &s.root; e = e.next {
		f.all = append(f.all, e.Partition)
	}
	f.partitions = f.all
}

// close lets go of what the session watches. A fetch that waits in it hears of nothing more,
// and ends when its time is over.
func (s *Session) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, e := range s.byKey {
		e.unwatch()
	}
}

// rouse ends the rest of a partition.
func (s *Session) rouse(e *entry) {
	if e.prev == nil {
		s.resting--
		s.pushBack(e)
	}
}

func (s *Session) pushBack(e *entry) {
	e.prev, e.next = s.root.prev, &s.root
	e.prev.next, s.root.prev = e, e
}

func (e *entry) unlink() {
	e.prev.next, e.next.prev = e.next, e.prev
	e.prev, e.next = nil, nil
}
