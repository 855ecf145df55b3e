package fetchsession

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Session ids and epochs with a meaning of their own.
const (
	// NoSession is the session id of a fetch outside of any session.
	NoSession int32 = 0
	// InitialEpoch asks for a full fetch and, if there is room, a new session.
	InitialEpoch int32 = 0
	// FinalEpoch asks for a full fetch and closes the session named.
	FinalEpoch int32 = -1
)

// evictionAge is how long a session must have existed, or been idle, before
// another one may take its place.
const evictionAge = 2 * time.Minute

// maxPartitions bounds those of a session. Who wants more names them in each request.
//
// Differs from Kafka: a session grows with each request, whether there are such
// partitions or not, until the smallest fetch takes more memory than the node has.
const maxPartitions = 100_000

// maxConsumed bounds the partitions of all consumers' sessions together: it takes no right to have some.
const maxConsumed = 10 * maxPartitions

// Cache holds the fetch sessions of a broker. It is safe for concurrent use.
type Cache struct {
	mu sync.Mutex
	// slots is max.incremental.fetch.session.cache.slots.
	slots int
	// consumed is maxConsumed, but in tests.
	consumed int
	sessions map[int32]*Session
	// evictions counts sessions that lost their place.
	evictions int64
}

// NewCache returns a cache of that many sessions.
func NewCache(slots int) *Cache {
	return &Cache{slots: slots, consumed: maxConsumed, sessions: make(map[int32]*Session)}
}

// Stats counts sessions, the partitions in them, and evictions so far.
func (c *Cache) Stats() (sessions, partitions int, evictions int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.sessions {
		partitions += s.cachedSize
	}
	return len(c.sessions), partitions, c.evictions
}

// Request is the part of a fetch request that sessions are about.
type Request struct {
	SessionID, Epoch int32
	// Principal is who asks.
	//
	// Differs from Kafka: a fetch session is found only by the principal that has begun it, and is a
	// follower's only with CLUSTER_ACTION. There who guesses its id can close it, or learn its topics.
	Principal string
	// UsesTopicIDs tells that partitions are named by topic id (version 13 and up).
	UsesTopicIDs bool
	// FromReplica tells that the fetcher is a follower: its session is privileged.
	FromReplica bool
	// Partitions are those named in the request, in order.
	Partitions []Partition
	// Forgotten are those to drop from the session.
	Forgotten []Key
}

// Begin has f, which is new or was reset, be what a request fetches. Its errors stand at
// the top of the response: FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH,
// FETCH_SESSION_TOPIC_ID_ERROR.
func (c *Cache) Begin(f *Fetch, r Request, now time.Time) error {
	f.cache, f.request = c, r
	if r.Epoch == InitialEpoch || r.Epoch == FinalEpoch {
		f.nameOnce()
		if s := c.find(&r); s != nil {
			c.close(s.id)
		}
		f.mayCreate = r.Epoch == InitialEpoch
		return nil
	}
	s := c.find(&r)
	if s == nil {
		return kerr.FetchSessionIDNotFound
	}
	// Without the cache's lock: a session may have many partitions.
	if err := s.begin(f); err != nil {
		return err
	}
	if f.session == nil {
		f.nameOnce()
		c.close(s.id)
		return nil
	}
	if f.size > maxPartitions || r.hasLongName() || !c.use(s, f.size, now) {
		c.close(s.id)
		return kerr.FetchSessionIDNotFound
	}
	return nil
}

// hasLongName reports whether a name is longer than any topic's, and so not to be kept.
func (r *Request) hasLongName() bool {
	const longest = 249
	return !r.UsesTopicIDs && slices.ContainsFunc(r.Partitions, func(p Partition) bool { return len(p.Topic) > longest })
}

func (c *Cache) find(r *Request) *Session {
	if r.SessionID == NoSession {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.sessions[r.SessionID]; s != nil && s.principal == r.Principal {
		return s
	}
	return nil
}

// use notes that a session has so many partitions now, unless there is no room for them.
func (c *Cache) use(s *Session, size int, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.hasRoomLocked(s.privileged, size-s.cachedSize) {
		return false
	}
	s.lastUsed, s.cachedSize = now, size
	return true
}

// hasRoomLocked reports whether there may be n more partitions.
func (c *Cache) hasRoomLocked(privileged bool, n int) bool {
	if privileged || n <= 0 {
		return true
	}
	for _, s := range c.sessions {
		if !s.privileged {
			n += s.cachedSize
		}
	}
	return n <= c.consumed
}

func (c *Cache) close(id int32) {
	c.mu.Lock()
	s := c.sessions[id]
	delete(c.sessions, id)
	c.mu.Unlock()
	if s != nil {
		s.close()
	}
}

// create returns the request a session if there is room; nil otherwise.
func (c *Cache) create(r Request, now time.Time) *Session {
	if len(r.Partitions) > maxPartitions || r.hasLongName() {
		return nil
	}
	var evicted *Session
	defer func() {
		if evicted != nil {
			evicted.close()
		}
	}()
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.sessions) >= c.slots || !c.hasRoomLocked(r.FromReplica, len(r.Partitions)) {
		if evicted = c.evictFor(r.FromReplica, len(r.Partitions), now); evicted == nil || !c.hasRoomLocked(r.FromReplica, len(r.Partitions)) {
			return nil
		}
	}
	id := NoSession
	for id == NoSession || c.sessions[id] != nil {
		id = rand.Int32N(math.MaxInt32-1) + 1
	}
	s := newSession(id, r, now)
	c.sessions[id] = s
	return s
}

// evictFor makes room for a session of that size: an idle one goes first, else
// the smallest one that is old enough, unless it outranks the newcomer.
func (c *Cache) evictFor(privileged bool, size int, now time.Time) *Session {
	var victim *Session
	for _, s := range c.sessions {
		idle := now.Sub(s.lastUsed) > evictionAge
		if idle {
			victim = s
			break
		}
		old := now.Sub(s.created) > evictionAge
		if !old && (!privileged || s.privileged) {
			continue
		}
		outranked := !s.privileged && privileged || s.privileged == privileged && s.cachedSize < size
		if outranked && (victim == nil || s.lessThan(victim)) {
			victim = s
		}
	}
	if victim != nil {
		delete(c.sessions, victim.id)
		c.evictions++
	}
	return victim
}

// NextEpoch follows an epoch: after the largest comes 1, since 0 and -1 have a
// meaning of their own.
func NextEpoch(epoch int32) int32 {
	if epoch == math.MaxInt32 {
		return 1
	}
	return epoch + 1
}
