package metrics

import (
	"cmp"
	"errors"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/security/authn"
	"moldau.dev/moldau/internal/base/sorts"
)

// maxSoftware limits the distinct client software names and versions that get their own series, because clients choose
// these values.
const maxSoftware = 50

// ConnectionStats counts connections by listener. It is safe for concurrent use.
// The zero value is ready to use.
type ConnectionStats struct {
	// mu guards listeners. It is taken once per connection event, and no other lock is acquired while it is held.
	mu        sync.Mutex
	listeners map[string]*listenerStats
}

type listenerStats struct {
	created, rejected             int64
	authenticated, failed         int64
	reauthenticated, failedReauth int64
	legacy, expired               int64
	closed                        [network.NumCloseReasons]int64
	blocked                       time.Duration
}

func (s *ConnectionStats) update(listener string, f func(l *listenerStats)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.listeners[listener]
	if l == nil {
		if s.listeners == nil {
			s.listeners = make(map[string]*listenerStats)
		}
		l = new(listenerStats)
		s.listeners[listener] = l
	}
	f(l)
}

// RegisterListener registers a listener, so that its series exist before its first connection.
func (s *ConnectionStats) RegisterListener(name string) { s.update(name, func(*listenerStats) {}) }

// ConnectionOpened counts an accepted connection.
func (s *ConnectionStats) ConnectionOpened(c *network.Conn) {
	s.update(c.Listener, func(l *listenerStats) { l.created++ })
}

// ConnectionClosed counts a closed connection by the reason for closing it.
func (s *ConnectionStats) ConnectionClosed(c *network.Conn, reason network.CloseReason) {
	s.update(c.Listener, func(l *listenerStats) { l.closed[reason]++ })
}

// ConnectionRefused counts a connection that was rejected immediately after it was accepted.
func (s *ConnectionStats) ConnectionRefused(listener string) {
	s.update(listener, func(l *listenerStats) { l.rejected++ })
}

// Authenticated counts the outcome of a connection's TLS handshake or first SASL login.
func (s *ConnectionStats) Authenticated(listener string, err error) {
	s.update(listener, func(l *listenerStats) {
		if err == nil {
			l.authenticated++
		} else {
			l.failed++
		}
	})
}

// Login counts the result of a SASL authentication or re-authentication, or the expiry of a session.
func (s *ConnectionStats) Login(e authn.Event) {
	if !e.Reauthentication {
		s.Authenticated(e.Conn.Listener, e.Err)
	}
	s.update(e.Conn.Listener, func(l *listenerStats) {
		switch {
		case errors.Is(e.Err, authn.ErrExpired):
			l.expired++
		case e.Reauthentication && e.Err != nil:
			l.failedReauth++
		case e.Reauthentication:
			l.reauthenticated++
		case e.Legacy && e.Err == nil:
			l.legacy++
		}
	})
}

// AcceptorBlocked adds to the time during which a listener did not accept connections.
func (s *ConnectionStats) AcceptorBlocked(listener string, d time.Duration) {
	s.update(listener, func(l *listenerStats) { l.blocked += d })
}

func (l *listenerStats) closedTotal() (n int64) {
	for _, closed := range l.closed {
		n += closed
	}
	return n
}

// write writes the counters of each listener and the current connection counts of the servers.
func (s *ConnectionStats) write(e *exposition, servers []*network.Server) {
	s.mu.Lock()
	listeners := make(map[string]listenerStats, len(s.listeners))
	for name, l := range s.listeners {
		listeners[name] = *l
	}
	s.mu.Unlock()
	names := sorts.SortedKeys(listeners)
	each := func(which id, value func(l *listenerStats) float64) {
		e.begin(which)
		for _, name := range names {
			l := listeners[name]
			e.sample(value(&l), name)
		}
	}
	total := totalOf(servers)
	e.begin(connectionCount)
	for _, name := range names {
		// Ask the servers for the number of open connections. The difference between the opened and closed counters
		// could become inaccurate over time.
		e.sample(float64(total.connections(name)), name)
	}
	each(connectionCreation, func(l *listenerStats) float64 { return float64(l.created) })
	each(connectionClose, func(l *listenerStats) float64 { return float64(l.closedTotal()) })
	each(connectionsRejected, func(l *listenerStats) float64 { return float64(l.rejected) })
	each(successfulReauthentication, func(l *listenerStats) float64 { return float64(l.reauthenticated) })
	each(failedReauthentication, func(l *listenerStats) float64 { return float64(l.failedReauth) })
	each(authenticationNoReauth, func(l *listenerStats) float64 { return float64(l.legacy) })
	each(expiredConnectionsKilled, func(l *listenerStats) float64 { return float64(l.expired) })
	var expired int64
	for _, l := range listeners {
		expired += l.expired
	}
	e.writeSingle(allExpiredConnectionsKilled, float64(expired))
	each(acceptorBlocked, func(l *listenerStats) float64 { return seconds(l.blocked) })
	each(successfulAuthentication, func(l *listenerStats) float64 { return float64(l.authenticated) })
	each(failedAuthentication, func(l *listenerStats) float64 { return float64(l.failed) })
	e.begin(connectionsClosed)
	for _, name := range names {
		l := listeners[name]
		for reason, n := range l.closed {
			e.sample(float64(n), name, network.CloseReason(reason).String())
		}
	}
	total.write(e)
}

// serversTotal is the sum of the statistics of all network servers.
type serversTotal struct {
	software        map[network.ListenerSoftware]int
	inFlight        int
	used, available int64
}

func totalOf(servers []*network.Server) serversTotal {
	total := serversTotal{software: make(map[network.ListenerSoftware]int)}
	for _, server := range servers {
		stats := server.Stats()
		total.inFlight += stats.InFlight
		total.used += stats.RequestBytes
		free := unboundedMemory
		if stats.MaxRequestBytes > 0 {
			free = max(stats.MaxRequestBytes-stats.RequestBytes, 0)
		}
		total.available += free
		if total.available < 0 {
			total.available = unboundedMemory
		}
		for kind, n := range stats.Software {
			if kind.Name == "" {
				kind.ClientSoftware = unknownSoftware
			}
			total.software[kind] += n
		}
	}
	return total
}

func (t *serversTotal) connections(listener string) (n int) {
	for kind, connections := range t.software {
		if kind.Listener == listener {
			n += connections
		}
	}
	return n
}

func (t *serversTotal) write(e *exposition) {
	e.writeSingle(requestsInFlight, float64(t.inFlight))
	e.writeSingle(memoryPoolUsed, float64(t.used))
	e.writeSingle(memoryPoolAvailable, float64(t.available))
	e.begin(connectionsBySoftware)
	for _, kind := range mostCommonSoftware(t.software) {
		e.sample(float64(t.software[kind]), kind.Name, kind.Version, kind.Listener)
	}
}

// unboundedMemory is the available memory that Kafka reports for a memory pool without a limit.
const unboundedMemory int64 = 1<<63 - 1

// unknownSoftware is the label value for clients that sent no software name, as in Kafka. otherSoftware is the label
// value for client software that exceeds the limit on series (maxSoftware). It is not a valid software name, so no
// client can report it.
var (
	unknownSoftware = network.ClientSoftware{Name: "unknown", Version: "unknown"}
	otherSoftware   = network.ClientSoftware{Name: "(others)", Version: "(others)"}
)

// mostCommonSoftware returns the most common client software versions. It adds the remaining ones to one otherSoftware
// entry per listener.
func mostCommonSoftware(software map[network.ListenerSoftware]int) []network.ListenerSoftware {
	kinds := sorts.SortedKeysFunc(software, func(a, b network.ListenerSoftware) int {
		return cmp.Or(software[b]-software[a], cmp.Compare(a.Name, b.Name), cmp.Compare(a.Version, b.Version),
			cmp.Compare(a.Listener, b.Listener))
	})
	if len(kinds) <= maxSoftware {
		return kinds
	}
	shown := kinds[:maxSoftware:maxSoftware]
	for _, kind := range kinds[maxSoftware:] {
		others := network.ListenerSoftware{Listener: kind.Listener, ClientSoftware: otherSoftware}
		if _, ok := software[others]; !ok {
			shown = append(shown, others)
		}
		software[others] += software[kind]
	}
	return shown
}
