package fetchsession

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/base/percpu"
)

// These session IDs and epochs have a special meaning.
const (
	// NoSession is the session ID of a fetch without a session.
	NoSession int32 = 0
	// InitialEpoch requests a full fetch and, if the cache has space, a new session.
	InitialEpoch int32 = 0
	// FinalEpoch requests a full fetch and closes the given session.
	FinalEpoch int32 = -1
)

// evictionAge is how long a session must have existed or been unused before another session may evict it.
const evictionAge = 2 * time.Minute

// refusalPeriod is how long a full cache remembers that it had no session to evict. A consumer without a session asks
// for one in every request, and each attempt would otherwise visit all sessions while it blocks all other fetches.
const refusalPeriod = time.Second

// maxPartitions limits the partitions of one session. A client that fetches more must send full requests.
//
// Differs from Kafka: the number of partitions in a fetch session is limited. In Kafka, each request can add partitions
// to a session, even partitions that do not exist, until a small fetch needs more memory than the broker has.
const maxPartitions = 100_000

// maxConsumerPartitions limits the total number of partitions in all consumer sessions, because creating a session
// requires no permission.
const maxConsumerPartitions = 10 * maxPartitions

// Cache holds the fetch sessions of a broker. It is safe for concurrent use.
type Cache struct {
	// mu guards the fields below. A request locks it for writing only if it creates, resizes or closes a session.
	mu percpu.RWMutex
	// slots is max.incremental.fetch.session.cache.slots.
	slots int
	// consumerLimit limits the total number of partitions in all consumer sessions. It is maxConsumerPartitions, except
	// in tests.
	consumerLimit int
	sessions      map[int32]*Session
	// evictions counts the evicted sessions.
	evictions int64
	// Until refuseUntil, consumers with at most refusedSize partitions get no session. See refusalPeriod.
	refuseUntil time.Time
	refusedSize int
}

// NewCache returns a cache that holds at most the given number of sessions.
func NewCache(slots int) *Cache {
	return &Cache{slots: slots, consumerLimit: maxConsumerPartitions, sessions: make(map[int32]*Session)}
}

// Stats returns the number of sessions, the total number of partitions in them, and the number of evictions so far.
func (c *Cache) Stats() (sessions, partitions int, evictions int64) {
	defer c.mu.RLock().RUnlock()
	for _, s := range c.sessions {
		partitions += s.cachedSize
	}
	return len(c.sessions), partitions, c.evictions
}

// Request holds the fields of a fetch request that concern sessions.
type Request struct {
	SessionID, Epoch int32
	// Principal is the authenticated user that sent the request.
	//
	// Differs from Kafka: only the principal that created a fetch session can use it, and a follower session requires
	// CLUSTER_ACTION. In Kafka, any client that guesses a session ID can close the session or learn its topics.
	Principal string
	// UsesTopicIDs is true if partitions are identified by topic ID (version 13 and later).
	UsesTopicIDs bool
	// FromReplica is true if the request comes from a follower, whose session is privileged.
	FromReplica bool
	// Partitions are the partitions listed in the request, in order.
	Partitions []Partition
	// Forgotten are the partitions to remove from the session.
	Forgotten []Key
}

// Begin initializes f, which must be new or reset, with the partitions that the request fetches. It returns one of the
// top-level errors FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH and FETCH_SESSION_TOPIC_ID_ERROR if the
// request does not match its session.
func (c *Cache) Begin(f *Fetch, r Request, now time.Time) error {
	f.cache = c
	f.request = r
	if r.Epoch == InitialEpoch || r.Epoch == FinalEpoch {
		f.deduplicate()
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
	// Update the session without holding the cache's lock, because this can take long for a session with many
	// partitions.
	if err := s.begin(f); err != nil {
		return err
	}
	if f.session == nil {
		f.deduplicate()
		c.close(s.id)
		return nil
	}
	if f.size > maxPartitions || r.hasLongName() || !c.touch(s, f.size, now) {
		c.close(s.id)
		return kerr.FetchSessionIDNotFound
	}
	return nil
}

// hasLongName reports whether the request has a topic name that exceeds the maximum length. Such names are not stored
// in a session.
func (r *Request) hasLongName() bool {
	const longest = 249
	return !r.UsesTopicIDs &&
		slices.ContainsFunc(r.Partitions, func(p Partition) bool { return len(p.Topic) > longest })
}

func (c *Cache) find(r *Request) *Session {
	if r.SessionID == NoSession {
		return nil
	}
	defer c.mu.RLock().RUnlock()
	if s := c.sessions[r.SessionID]; s != nil && s.principal == r.Principal {
		return s
	}
	return nil
}

// touch updates the session's size and last-use time. It returns false if the session cache has no space for the new
// number of partitions.
func (c *Cache) touch(s *Session, size int, now time.Time) bool {
	s.lastUsed.Store(int64(now.Sub(s.created)))
	reading := c.mu.RLock()
	unchanged := size == s.cachedSize
	reading.RUnlock()
	if unchanged {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.hasRoomLocked(s.privileged, size-s.cachedSize) {
		return false
	}
	s.cachedSize = size
	return true
}

// hasRoomLocked reports whether the cache has space for n more partitions.
func (c *Cache) hasRoomLocked(privileged bool, n int) bool {
	if privileged || n <= 0 {
		return true
	}
	for _, s := range c.sessions {
		if !s.privileged {
			n += s.cachedSize
		}
	}
	return n <= c.consumerLimit
}

func (c *Cache) close(id int32) {
	c.mu.Lock()
	s := c.sessions[id]
	delete(c.sessions, id)
	c.refuseUntil = time.Time{}
	c.mu.Unlock()
	if s != nil {
		s.close()
	}
}

// create creates a session for the request. It returns nil if the cache has no space.
func (c *Cache) create(r Request, now time.Time) *Session {
	if len(r.Partitions) > maxPartitions || r.hasLongName() || c.refuses(&r, now) {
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
		evicted = c.evictFor(r.FromReplica, len(r.Partitions), now)
		if evicted == nil && !r.FromReplica && len(c.sessions) >= c.slots {
			c.refuseUntil = now.Add(refusalPeriod)
			c.refusedSize = len(r.Partitions)
		}
		if evicted == nil || !c.hasRoomLocked(r.FromReplica, len(r.Partitions)) {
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

// refuses reports whether r gets no session, because the cache has recently had no slot for a session with at least as
// many partitions. It never refuses a follower.
func (c *Cache) refuses(r *Request, now time.Time) bool {
	defer c.mu.RLock().RUnlock()
	return !r.FromReplica && len(r.Partitions) <= c.refusedSize && now.Before(c.refuseUntil)
}

// evictFor evicts a session to make space for a new session with size partitions. It returns the evicted session, or
// nil if no session may be evicted. The rules are:
//   - A session that has been unused for evictionAge is evicted first.
//   - Otherwise the session with the lowest priority is evicted, if its priority is below that of the new session.
//     Follower sessions have priority over consumer sessions, and then larger sessions over smaller ones.
//   - A session younger than evictionAge is evicted only to replace a consumer session with a follower session.
func (c *Cache) evictFor(privileged bool, size int, now time.Time) *Session {
	var victim *Session
	for _, s := range c.sessions {
		age := now.Sub(s.created)
		idle := age-time.Duration(s.lastUsed.Load()) > evictionAge
		if idle {
			victim = s
			break
		}
		old := age > evictionAge
		if !old && (!privileged || s.privileged) {
			continue
		}
		hasLowerPrivilege := !s.privileged && privileged
		isSmallerPeer := s.privileged == privileged && s.cachedSize < size
		outranked := hasLowerPrivilege || isSmallerPeer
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

// NextEpoch returns the session epoch that follows epoch. It wraps from math.MaxInt32 to 1, because 0 and -1 are
// reserved.
func NextEpoch(epoch int32) int32 {
	if epoch == math.MaxInt32 {
		return 1
	}
	return epoch + 1
}
