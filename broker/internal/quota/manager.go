package quota

import (
	"log/slog"
	"math"
	"net/netip"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/quota/rate"
)

// Kind is what a quota bounds.
type Kind uint8

// The kinds of quotas.
const (
	Produce Kind = iota
	Fetch
	Request
	Mutation
	Connection
	kinds
)

// String returns the key by which the quota is set.
func (k Kind) String() string {
	return [kinds]string{"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate", "connection_creation_rate"}[k]
}

// unit is how much of what is counted makes 1 of the quota: a percent of a second, in nanoseconds.
func (k Kind) unit() float64 {
	if k == Request {
		return float64(time.Second / 100)
	}
	return 1
}

// Manager is safe for concurrent use, and never blocks. To all but Follow a nil one is one
// without quotas. The times that it gives are whole milliseconds that fit a response.
type Manager struct{ ledgers [kinds]ledger }

// New returns a manager without quotas, with the windows of quota.window.* and of
// controller.quota.window.*.
func New(clients, mutations rate.Windows, logger *slog.Logger) *Manager {
	m := &Manager{}
	for k := range kinds {
		m.ledgers[k] = ledger{kind: k, windows: clients, logger: logger}
	}
	m.ledgers[Mutation].windows = mutations
	return m
}

// Follow takes over the quotas of an image. They hold for what was counted before, too.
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

// ClientOf gives whom the quotas of a principal (User:alice) and client id go by.
func ClientOf(principal, clientID string) rate.Client {
	return rate.Client{User: principal[strings.IndexByte(principal, ':')+1:], ClientID: clientID}
}

// Has reports whether anybody has a quota of that kind.
func (m *Manager) Has(k Kind) bool { return m != nil && m.ledgers[k].bounds.Load() != nil }

// charge has use count for the client, if it has a quota, and say how long it has to wait.
func (m *Manager) charge(k Kind, c rate.Client, use func(a *account, now time.Time) time.Duration) time.Duration {
	if !m.Has(k) {
		return 0
	}
	return m.ledgers[k].charge(c, use)
}

// Produce counts a request of so many bytes.
func (m *Manager) Produce(c rate.Client, size int) time.Duration {
	return m.charge(Produce, c, func(a *account, now time.Time) time.Duration { return a.record(now, int64(size)) })
}

// FetchMaxBytes returns the most that a client may be sent at once.
func (m *Manager) FetchMaxBytes(c rate.Client) int {
	if m.Has(Fetch) {
		if _, _, bound, ok := m.ledgers[Fetch].find(c); ok {
			return int(min(bound*m.ledgers[Fetch].windows.Shortest().Seconds(), math.MaxInt32))
		}
	}
	return math.MaxInt32
}

// Fetch counts a response with so many bytes of records, and so many around them. One that
// would exceed the quota is to be withheld, and is not counted.
//
// Differs from Kafka: a batch that is larger than all that the quota allows at once is sent
// when the client is within its quota, where Kafka withholds it for ever.
func (m *Manager) Fetch(c rate.Client, records, around int) (wait time.Duration, withheld bool) {
	wait = m.charge(Fetch, c, func(a *account, now time.Time) time.Duration {
		oversize := float64(records) > a.bound*m.ledgers[Fetch].windows.Shortest().Seconds()
		due := a.used.PerSecond(now) == 0 || oversize && a.used.ThrottleTime(now, a.bound) == 0
		wait := a.record(now, int64(records+around))
		if withheld = wait > 0 && !due; withheld {
			a.used.Record(now, -int64(records+around))
		}
		return wait
	})
	return wait, withheld
}

// ShareFetch counts a response of so many bytes to the quota of Fetch.
//
// Differs from Kafka: a member of a share group that exceeds its quota gets the records that it has
// acquired, and waits afterwards. There they are withheld, and stay locked until they expire.
func (m *Manager) ShareFetch(c rate.Client, size int) time.Duration {
	return m.charge(Fetch, c, func(a *account, now time.Time) time.Duration { return a.record(now, int64(size)) })
}

// What the network takes for a request beside its handler: about what system calls and copies cost
// on loopback. A clock would count the time for which the client does not read.
const (
	timePerRequest = 10 * time.Microsecond
	timePerKiB     = 500 * time.Nanosecond
)

// Request counts a request whose handler was busy for so long, and that moves so many bytes. The
// wait is a window at most, so that a pause of the node is not taken out on a client.
func (m *Manager) Request(c rate.Client, busy time.Duration, size int) time.Duration {
	return m.charge(Request, c, func(a *account, now time.Time) time.Duration {
		spent := busy + timePerRequest + time.Duration(size>>10)*timePerKiB
		return min(a.record(now, int64(spent)), m.ledgers[Request].windows.One())
	})
}

// Mutate counts partitions that are created or deleted, and gives when they are paid for.
func (m *Manager) Mutate(c rate.Client, partitions int) time.Duration {
	return m.charge(Mutation, c, func(a *account, now time.Time) time.Duration {
		return rate.PaidAfter(a.bucket.Take(now, float64(partitions), a.bound, m.ledgers[Mutation].windows), a.bound)
	})
}

// TryMutate counts the partitions, however many, and gives 0; or, while earlier ones are not paid
// for, counts nothing and gives when to try again.
func (m *Manager) TryMutate(c rate.Client, partitions int) time.Duration {
	return m.charge(Mutation, c, func(a *account, now time.Time) time.Duration {
		windows := m.ledgers[Mutation].windows
		wait := rate.PaidAfter(a.bucket.Take(now, 0, a.bound, windows), a.bound)
		if wait == 0 {
			a.bucket.Take(now, float64(partitions), a.bound, windows)
		}
		return wait
	})
}

// Connect counts a new connection and gives 0; or, if it is one too many, counts nothing and gives
// for how long it is to be held before it is closed.
func (m *Manager) Connect(ip netip.Addr) time.Duration {
	if !m.Has(Connection) || !ip.IsValid() {
		return 0
	}
	return m.charge(Connection, rate.Client{User: ip.String()}, func(a *account, now time.Time) time.Duration {
		wait := a.record(now, 1)
		if wait > 0 {
			a.used.Record(now, -1)
		}
		return min(wait, m.ledgers[Connection].windows.One())
	})
}

// Usage is what those who share a quota have lately used of it.
type Usage struct {
	rate.Client
	// Used is in the quota's own unit; of Mutation it is the tokens that are left.
	Used float64
	// Share is the part of the quota that is used: above 1 they are throttled.
	Share float64
	// ThrottleTime is the mean of their waits, 0 without any.
	ThrottleTime time.Duration
}

// Usage gives, in no order, the accounts of a kind, and the sum of all waits since the start.
func (m *Manager) Usage(k Kind) (accounts []Usage, waited time.Duration) {
	if m == nil {
		return nil, 0
	}
	return m.ledgers[k].usage()
}
