package quota

import (
	"log/slog"
	"math"
	"net/netip"
	"strings"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/base/percpu"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/quota/rate"
	"moldau.dev/moldau/internal/base/atomicptr"
)

// Kind is the type of resource that a quota limits.
type Kind uint8

// These constants list the resources that a quota can limit.
const (
	Produce Kind = iota
	Fetch
	Request
	Mutation
	Connection
	kinds
)

// String returns the config key of the quota, such as producer_byte_rate.
func (k Kind) String() string {
	return [kinds]string{
		"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate",
		"connection_creation_rate",
	}[k]
}

// unit returns the factor that converts a configured quota value to the unit in which usage is measured. For
// request_percentage, this is 1% of a second in nanoseconds.
func (k Kind) unit() float64 {
	if k == Request {
		return float64(time.Second / 100)
	}
	return 1
}

// Manager tracks quota usage and computes throttle times. It is safe for concurrent use and never blocks. A nil Manager
// behaves as if no quotas were set, but Follow must not be called on it. Throttle times are whole milliseconds and fit
// into a response's int32 field.
type Manager struct {
	ledgers [kinds]ledger
	exempt  percpu.Values[exemptTime]
}

// exemptTime holds the nanoseconds that one CPU has spent on requests to which no quota applies.
type exemptTime struct {
	mu   sync.Mutex // mu guards used. No other lock is acquired while it is held.
	used *rate.Rate // used is nil before the first such request.
}

// New returns a Manager with no quotas configured. clients holds the quota.window.* settings for client quotas.
// mutations holds the controller.quota.window.* settings for the controller mutation quota.
func New(clients, mutations rate.Windows, logger *slog.Logger) *Manager {
	m := new(Manager)
	for k := range kinds {
		m.ledgers[k] = ledger{kind: k, windows: clients, logger: logger}
	}
	m.ledgers[Mutation].windows = mutations
	return m
}

// Follow applies the quotas in a metadata image. New quotas also apply to usage that was recorded earlier.
func (m *Manager) Follow(image *metadata.Image) {
	for k := range kinds {
		bounds := rate.Bounds{}
		for q := range image.ClientQuotas() {
			if value := q.Values[k.String()]; value > 0 {
				bounds[m.ledgers[k].entityOf(q)] = min(value, math.MaxInt64) * k.unit()
			}
		}
		m.ledgers[k].set(bounds)
	}
}

// ClientOf returns the quota identity for a principal, such as User:alice, and a client ID.
func ClientOf(principal, clientID string) rate.Client {
	return rate.Client{User: principal[strings.IndexByte(principal, ':')+1:], ClientID: clientID}
}

// Has reports whether any quota of the given kind is set.
func (m *Manager) Has(k Kind) bool { return m != nil && atomicptr.Load(&m.ledgers[k].bounds) != nil }

// charge records a client's usage against its quota of the given kind and returns the throttle time. The callback
// updates the client's usage and computes that time. charge returns 0 if the client has no such quota.
func (m *Manager) charge(k Kind, c rate.Client, use func(a *account, now time.Time) time.Duration) time.Duration {
	if !m.Has(k) {
		return 0
	}
	return m.ledgers[k].charge(c, use)
}

// RecordProduce records a produce request of size bytes and returns the throttle time.
func (m *Manager) RecordProduce(c rate.Client, size int) time.Duration {
	return m.charge(Produce, c, func(a *account, now time.Time) time.Duration { return a.record(now, int64(size)) })
}

// FetchMaxBytes returns the maximum number of bytes that the client's quota allows in one fetch response.
func (m *Manager) FetchMaxBytes(c rate.Client) int {
	if m.Has(Fetch) {
		if _, _, bound, ok := m.ledgers[Fetch].find(c); ok {
			return int(min(bound*m.ledgers[Fetch].windows.MinPeriod().Seconds(), math.MaxInt32))
		}
	}
	return math.MaxInt32
}

// RecordFetch charges a fetch response to the client's quota and returns the throttle time. records and overhead are
// the sizes in bytes of the records and of the rest of the response. If the response would exceed the quota, it is not
// charged, and withheld is true to tell the caller not to send the records.
//
// Differs from Kafka: a batch that is larger than the fetch quota allows in one response is sent once the client is
// within its quota. Kafka withholds such a batch forever.
func (m *Manager) RecordFetch(c rate.Client, records, overhead int) (wait time.Duration, withheld bool) {
	wait = m.charge(Fetch, c, func(a *account, now time.Time) time.Duration {
		oversize := float64(records) > a.bound*m.ledgers[Fetch].windows.MinPeriod().Seconds()
		due := a.used.PerSecond(now) == 0
		if !due && oversize {
			due = a.used.ThrottleTime(now, a.bound) == 0
		}
		wait := a.record(now, int64(records+overhead))
		withheld = wait > 0 && !due
		if withheld {
			a.used.Record(now, -int64(records+overhead))
		}
		return wait
	})
	return wait, withheld
}

// RecordShareFetch charges a response of size bytes to the Fetch quota and returns the throttle time.
//
// Differs from Kafka: a share group member that exceeds its quota receives the records that it has acquired, and is
// throttled afterward. Kafka withholds the records, and they stay locked until the lock expires.
func (m *Manager) RecordShareFetch(c rate.Client, size int) time.Duration {
	return m.charge(Fetch, c, func(a *account, now time.Time) time.Duration { return a.record(now, int64(size)) })
}

// These constants estimate the time that a request spends in the network layer, outside its handler. They are based on
// the cost of system calls and copies on loopback. A real measurement would also include the time spent waiting for a
// slow client.
const (
	timePerRequest = 10 * time.Microsecond
	timePerKiB     = 500 * time.Nanosecond
)

// RecordRequest charges a request to the client's request quota and returns the throttle time. busy is the time spent
// in the handler, and size is the number of bytes transferred. The throttle time is capped at one quota window, so that
// a client is not penalized if the node's process was paused.
//
// other is the throttle time that another quota has already imposed on the request. The result is the longer of the two
// times. The request quota counts as having throttled the client only if its own time is longer.
func (m *Manager) RecordRequest(c rate.Client, busy time.Duration, size int, other time.Duration) time.Duration {
	return max(other, m.charge(Request, c, func(a *account, now time.Time) time.Duration {
		wait := min(a.record(now, int64(requestTime(busy, size))), m.ledgers[Request].windows.WindowSize())
		if wait <= other {
			return 0
		}
		return wait
	}))
}

func requestTime(busy time.Duration, size int) time.Duration {
	return busy + timePerRequest + time.Duration(size>>10)*timePerKiB
}

// RecordExempt records a request that is exempt from quotas. The arguments are those of RecordRequest. As in Kafka,
// nothing is recorded unless a request quota is set.
func (m *Manager) RecordExempt(busy time.Duration, size int) {
	if m.Has(Request) {
		e := percpu.Local(&m.exempt)
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.used == nil {
			e.used = rate.NewRate(m.ledgers[Request].windows)
		}
		e.used.Record(time.Now(), int64(requestTime(busy, size)))
	}
}

// ExemptPercentage returns the percentage of one CPU that exempt requests have recently used.
func (m *Manager) ExemptPercentage() (sum float64) {
	if m == nil {
		return 0
	}
	for e := range percpu.All(&m.exempt) {
		e.mu.Lock()
		if e.used != nil {
			sum += e.used.PerSecond(time.Now()) / Request.unit()
		}
		e.mu.Unlock()
	}
	return sum
}

// RecordMutation records the creation or deletion of partitions, and returns the time until the client is within its
// quota again.
func (m *Manager) RecordMutation(c rate.Client, partitions int) time.Duration {
	return m.charge(Mutation, c, func(a *account, now time.Time) time.Duration {
		return rate.RefillTime(a.bucket.Take(now, float64(partitions), a.bound, m.ledgers[Mutation].windows), a.bound)
	})
}

// TryRecordMutation records any number of partition mutations and returns 0 if the client is within its quota.
// Otherwise it records nothing and returns the time after which to retry.
func (m *Manager) TryRecordMutation(c rate.Client, partitions int) time.Duration {
	return m.charge(Mutation, c, func(a *account, now time.Time) time.Duration {
		windows := m.ledgers[Mutation].windows
		wait := rate.RefillTime(a.bucket.Take(now, 0, a.bound, windows), a.bound)
		if wait == 0 {
			a.bucket.Take(now, float64(partitions), a.bound, windows)
		}
		return wait
	})
}

// minConnectionHold is the shortest time for which a rejected connection is held. Kafka holds it about as long. With a
// shorter time, a client that reconnects at once could make twice as many attempts as its quota allows.
const minConnectionHold = 500 * time.Millisecond

// RecordConnection records a new connection from an IP address and returns 0. If the connection exceeds the address's
// connection rate quota, it is not recorded, and the result is how long to hold the connection before closing it.
func (m *Manager) RecordConnection(ip netip.Addr) time.Duration {
	if !m.Has(Connection) || !ip.IsValid() {
		return 0
	}
	return m.charge(Connection, rate.Client{User: ip.String()}, func(a *account, now time.Time) time.Duration {
		wait := a.record(now, 1)
		if wait > 0 {
			a.used.Record(now, -1)
			wait = max(wait, minConnectionHold)
		}
		return min(wait, m.ledgers[Connection].windows.WindowSize())
	})
}

// Usage is the recent usage of a quota by the clients that share it.
type Usage struct {
	rate.Client
	// Used is the usage in the unit of the quota. For Mutation, it is the number of remaining tokens.
	Used float64
	// Share is the fraction of the quota that is used. Above 1, the clients are throttled.
	Share float64
	// ThrottleTime is the mean of the throttle times of the last 30 to 60 seconds, or 0 if there were none.
	ThrottleTime time.Duration
}

// Usage returns the usage of one kind of quota for each set of clients that share it, in unspecified order, and the
// total throttle time since startup.
func (m *Manager) Usage(k Kind) (accounts []Usage, waited time.Duration) {
	if m == nil {
		return nil, 0
	}
	return m.ledgers[k].usage()
}
