package records

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// refreshDelay is the time that the other brokers get to learn the new leaders. A client that receives the old
	// leaders would not ask again.
	refreshDelay = 100 * time.Millisecond
	// refreshPeriod is how long clients are prompted. After that, most of their own timeouts have expired.
	refreshPeriod = 30 * time.Second
	// A broker prompts promptBurst connections at once, and then one per promptInterval. Otherwise the TLS handshakes
	// and Metadata requests of many clients could overload a cluster that has just lost a broker.
	promptBurst    = 100
	promptInterval = 2 * time.Millisecond
	// The brokers close the connections of librdkafka's producers in turnCount turns, which are turnInterval apart.
	turnCount    = 6
	turnInterval = 500 * time.Millisecond
)

// These are the software names with which the clients identify themselves (KIP-511).
const (
	franzGo    = "kgo"
	javaClient = "apache-kafka-java"
)

// Refresher prompts clients to refresh their metadata after a frozen broker has been fenced, or a sick one has been
// demoted. The zero value is ready to use, and it is safe for concurrent use.
//
// The protocol cannot push metadata to a client, and a frozen broker sends no errors. The other brokers therefore cause
// a harmless failure after which the client requests metadata. ADR 13 explains the choice for each client:
//
//	Java, franz-go  A Fetch request of a session fails with FETCH_SESSION_TOPIC_ID_ERROR. The connection stays open.
//	franz-go        Any other Produce or Fetch connection is closed.
//	librdkafka      The connection is closed. For a producer that is repeated, see turnsOf.
//
// Closing a connection causes no duplicates, because the broker responds to every request that it has read. The Java
// producer would gain little, because it waits for its requests to the frozen broker in any case.
//
// A connection that has carried acks=0 is never closed, because the client would not notice that its unread requests
// are discarded. librdkafka sets acks per topic, so the current request does not show whether the connection also
// carries acks=0.
//
// Differs from Kafka: after a broker that hangs has been fenced, the other brokers prompt clients to request metadata,
// so that they find the new leaders. They reset the fetch sessions of Java and franz-go consumers with
// FETCH_SESSION_TOPIC_ID_ERROR, and close the connections of franz-go producers and of librdkafka 2.10 or later. With
// Kafka, these clients wait for their request timeouts.
type Refresher struct {
	// current is nil if there has been no recent failover.
	current atomic.Pointer[failover]
	// busyUntil is the time at which the prompts so far would end if they were promptInterval apart, or nil. It spans
	// failovers, because the brokers of a rack are fenced one by one.
	busyUntil atomic.Pointer[time.Time]
}

// failover describes one fencing of a frozen broker. It is immutable.
type failover struct {
	// fencedAt is the time from which this broker's Metadata responses have the new leaders.
	fencedAt time.Time
	// turns holds the times of this broker's turns in ascending order, relative to the first prompt.
	turns []time.Duration
}

// Begin starts to prompt the clients of the broker self, each at its next Produce or Fetch request. image is the
// metadata in which the frozen broker is fenced.
func (r *Refresher) Begin(self kafka.NodeID, image *metadata.Image) {
	var survivors []kafka.NodeID
	for b := range image.Brokers() {
		if !b.Fenced && !image.IsDemoted(b.ID) {
			survivors = append(survivors, b.ID)
		}
	}
	r.current.Store(&failover{fencedAt: time.Now(), turns: turnsOf(self, survivors)})
}

// turnsOf returns the times at which the broker self closes the connections of librdkafka's producers.
//
// When a connection closes, librdkafka sends one Metadata request on a random other connection, which may be the one to
// the frozen broker. The brokers take turns. If they all closed their connections at once, only the one to the frozen
// broker would be left. In a small cluster a broker has several turns, so that the client has turnCount attempts. If
// only one broker is left, it has no turns, because the client has no other live broker to ask.
func turnsOf(self kafka.NodeID, survivors []kafka.NodeID) []time.Duration {
	rank := slices.Index(survivors, self)
	if rank < 0 || len(survivors) == 1 {
		return nil
	}
	var turns []time.Duration
	for turn := rank % turnCount; turn < turnCount; turn += len(survivors) {
		turns = append(turns, time.Duration(turn)*turnInterval)
	}
	return turns
}

// promptProducer closes conn after its current requests if that is due.
func (r *Refresher) promptProducer(conn *network.Conn) {
	f, elapsed := r.pendingFor(conn)
	if f == nil {
		return
	}
	var due bool
	switch software := conn.Software(); {
	case software.Name == franzGo:
		due = f.openedBefore(conn, 0)
	case isRecentLibrdkafka(software):
		due = slices.ContainsFunc(f.turns, func(turn time.Duration) bool {
			return turn <= elapsed && f.openedBefore(conn, turn)
		})
	}
	if due && r.admit() {
		conn.Drain()
	}
}

// promptConsumer prompts the client of a Fetch request if that is due. It either returns an error for the whole
// request, or closes conn after its current requests. hasSession is true for an incremental request with topic IDs.
func (r *Refresher) promptConsumer(conn *network.Conn, hasSession bool) error {
	f, _ := r.pendingFor(conn)
	if f == nil || !f.openedBefore(conn, 0) {
		return nil
	}
	software := conn.Software()
	resets := hasSession && (software.Name == javaClient || software.Name == franzGo)
	closes := software.Name == franzGo || isRecentLibrdkafka(software)
	canPrompt := resets || closes
	if !canPrompt || !r.admit() {
		return nil
	}
	if resets {
		conn.PromptedAt = time.Now()
		return kerr.FetchSessionTopicIDError
	}
	conn.Drain()
	return nil
}

// pendingFor returns the failover that the client of conn may not know about, and the time since the prompts began. It
// returns nil if there is none, or if the client must not be prompted.
//
// A connection on which librdkafka has received new metadata stays open. librdkafka forgets the frozen broker after any
// Metadata response. If all its other connections were then closed, it would report that all brokers are down. The
// other clients are prompted in any case, because they may have requested other topics.
func (r *Refresher) pendingFor(conn *network.Conn) (*failover, time.Duration) {
	if r == nil {
		return nil, 0
	}
	f := r.current.Load()
	if f == nil {
		return nil, 0
	}
	elapsed := time.Since(f.fencedAt) - refreshDelay
	if elapsed > refreshPeriod {
		r.current.CompareAndSwap(f, nil)
		return nil, 0
	}
	if elapsed < 0 || conn.UsesAcksZero || conn.PromptedAt.After(f.fencedAt) {
		return nil, 0
	}
	if name := conn.Software().Name; name != javaClient && name != franzGo && conn.RefreshedAt.After(f.fencedAt) {
		return nil, 0
	}
	return f, elapsed
}

// openedBefore reports whether conn was opened before the given time, which is relative to the first prompt.
func (f *failover) openedBefore(conn *network.Conn, at time.Duration) bool {
	return conn.OpenedAt.Before(f.fencedAt.Add(refreshDelay + at))
}

// admit reports whether the rate limit permits another prompt, and counts the prompt if so.
func (r *Refresher) admit() bool {
	now, last := time.Now(), r.busyUntil.Load()
	var backlog time.Duration
	if last != nil {
		backlog = max(last.Sub(now), 0)
	}
	backlog += promptInterval
	// If a concurrent caller wins, this connection is prompted at its next request.
	return backlog <= promptBurst*promptInterval && r.busyUntil.CompareAndSwap(last, new(now.Add(backlog)))
}

// isRecentLibrdkafka reports whether the client is librdkafka 2.10 or later, or a binding that reports such a version.
// From that version on, librdkafka aborts its requests to a broker that the metadata no longer lists. An older producer
// would keep waiting for them, and without idempotence its later records could overtake them on the new leader.
func isRecentLibrdkafka(software network.ClientSoftware) bool {
	return request.IsLibrdkafkaSince(software, 2, 10)
}
