package fetchsession

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/base/purgatory"
	"moldau.dev/moldau/internal/kafka"
)

// Key identifies a partition within a session. It uses the topic ID, or the topic name if the session does not use
// topic IDs.
type Key struct {
	TopicID   kafka.UUID
	Topic     string
	Partition int32
}

// Partition holds a client's fetch parameters for one partition.
type Partition struct {
	Key
	FetchOffset        kafka.Offset
	MaxBytes           int32
	CurrentLeaderEpoch kafka.LeaderEpoch
	LastFetchedEpoch   kafka.LeaderEpoch
	// LogStartOffset is the follower's log start offset, or kafka.UnknownOffset for a consumer.
	LogStartOffset kafka.Offset
	// LastSent is the state that the session last sent to the client. Cache.Begin sets it.
	LastSent SentState
}

// SentState is the partition state that a session last sent to its client. The offsets are kafka.UnknownOffset if none
// were sent.
type SentState struct {
	HighWatermark, LogStartOffset kafka.Offset
	// Failed is true if the last response for the partition was an error.
	Failed bool
}

var nothingSent = SentState{HighWatermark: kafka.UnknownOffset, LogStartOffset: kafka.UnknownOffset}

// Session is the fetch session of one client. Other packages use it only as the purgatory key under which the client's
// long poll waits (see Watchers). Session.mu and Cache.mu are never held at the same time.
type Session struct {
	// Waiting holds the client's long poll.
	Waiting purgatory.List

	id           int32
	principal    string
	privileged   bool
	usesTopicIDs bool
	created      time.Time
	// lastUsed is the time of the last request, as a duration since created.
	lastUsed atomic.Int64
	// cachedSize is the number of partitions. It is guarded by Cache.mu.
	cachedSize int

	mu    sync.Mutex
	epoch int32
	byKey map[Key]*entry
	// root is the sentinel of the circular list of active partitions. root.next is fetched first.
	root    entry
	numIdle int
	closed  bool
	// wakeOnClose is the argument of the last successful Fetch.WaitIdle, or nil.
	wakeOnClose func(*Session)
}

// entry is one partition of a session.
type entry struct {
	Partition
	session *Session
	// prev and next link the list of partitions that the session's fetches must read. They are nil while fetches skip
	// this partition because it has not changed.
	prev, next *entry
	// watches is the list of fetch sessions that are notified when the partition changes. It is nil unless this session
	// is in the list. prevWatcher and nextWatcher are the list's links, and are guarded by the list's lock.
	watches                  *Watchers
	prevWatcher, nextWatcher *entry
}

func newSession(id int32, r Request, now time.Time) *Session {
	s := &Session{
		id:           id,
		principal:    r.Principal,
		privileged:   r.FromReplica,
		usesTopicIDs: r.UsesTopicIDs,
		created:      now,
		cachedSize:   len(r.Partitions),
		epoch:        1,
		byKey:        make(map[Key]*entry, len(r.Partitions)),
	}
	s.root.prev = &s.root
	s.root.next = &s.root
	s.update(r.Partitions, nil)
	return s
}

// Compare orders sessions by their IDs.
func (s *Session) Compare(other *Session) int { return cmp.Compare(s.id, other.id) }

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
			w.LastSent = e.LastSent
			if w.CurrentLeaderEpoch != e.CurrentLeaderEpoch {
				// A follower discards responses from an older leader epoch, so send the offsets again.
				w.LastSent = nothingSent
			}
			e.Partition = w
			s.activate(e)
			continue
		}
		w.LastSent = nothingSent
		e := &entry{Partition: w, session: s}
		s.byKey[w.Key] = e
		s.pushBack(e)
	}
	for _, key := range forgotten {
		if e, ok := s.byKey[key]; ok {
			s.activate(e)
			e.unwatch()
			delete(s.byKey, key)
			e.unlink()
		}
	}
}

// begin applies an incremental Fetch request to the session and sets the partitions that f must read. If the request
// removes all partitions from the session, f proceeds without a session.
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
	f.session = s
	f.epoch = s.epoch
	f.size = len(s.byKey)
	s.listActive(f)
	return nil
}

// listActive sets the partitions that the fetch must read. These are the session's partitions, except for the unchanged
// ones.
func (s *Session) listActive(f *Fetch) {
	clear(f.all)
	f.all = f.all[:0]
	for e := s.root.next; e != &s.root; e = e.next {
		f.all = append(f.all, e.Partition)
	}
	f.partitions = f.all
}

// close unregisters the session from the change notifications of all its partitions. A long poll that uses the session
// ends at its deadline, or now if it has called Fetch.WaitIdle. The caller must hold no lock.
func (s *Session) close() {
	s.mu.Lock()
	s.closed = true
	for _, e := range s.byKey {
		e.unwatch()
	}
	wake := s.wakeOnClose
	s.mu.Unlock()
	if wake != nil {
		wake(s)
	}
}

// activate marks a partition as changed, so that the session's fetches stop skipping it.
func (s *Session) activate(e *entry) {
	if e.prev == nil {
		s.numIdle--
		s.pushBack(e)
	}
}

func (s *Session) pushBack(e *entry) {
	e.prev = s.root.prev
	e.next = &s.root
	e.prev.next = e
	s.root.prev = e
}

func (e *entry) unlink() {
	e.prev.next = e.next
	e.next.prev = e.prev
	e.prev = nil
	e.next = nil
}
