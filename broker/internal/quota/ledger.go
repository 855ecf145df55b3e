package quota

import (
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/base/percpu"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/quota/rate"
	"moldau.dev/moldau/internal/base/atomicptr"
)

const (
	// maxAccounts limits the number of clients whose usage is tracked separately for one kind of quota. Above half of
	// the limit, the new client IDs of each user share one usage entry. At the limit, all new clients share one entry.
	maxAccounts = 100_000
	// maxNameBytes is the length to which user names and client IDs are truncated when their quota usage is tracked.
	maxNameBytes = 256
	others       = "(others)"
	// sweepInterval is how often the usage records of inactive clients are removed. logInterval is the minimum time
	// between log messages about the same throttled clients.
	sweepInterval = time.Minute
	logInterval   = 10 * time.Minute
)

// throttleWindows is the period over which throttle times are averaged, as with Kafka's default metrics.num.samples and
// metrics.sample.window.ms. The quota windows would be too short: they can expire while the client is still throttled.
var throttleWindows = rate.Windows{Number: 2, Size: 30 * time.Second}

// ledger holds the configured quotas of one kind, such as all produce quotas, and tracks their usage. Clients that
// share a quota share one entry in accounts.
type ledger struct {
	kind    Kind
	windows rate.Windows
	logger  *slog.Logger
	bounds  atomicptr.Of[rate.Bounds] // bounds holds the configured quotas of one kind, or is nil if none is set.

	waited atomic.Int64 // waited is the total throttle time in nanoseconds.

	mu       percpu.RWMutex // mu guards the following fields. It is acquired before account.mu.
	accounts map[rate.Client]*account
	sweptAt  time.Time
}

type account struct {
	// mu guards all fields. Its holder must read the clock under it, because a Rate resets when time goes backward.
	mu     sync.Mutex
	bound  float64 // bound is the quota that was configured when usage was last recorded in this account.
	used   *rate.Rate
	bucket rate.Bucket
	// waits counts how often the clients that share this quota were throttled. waited is the sum of their throttle
	// times in milliseconds. Both are nil until a client is throttled for the first time.
	waits, waited *rate.Rate
	loggedAt      time.Time
}

func (a *account) record(now time.Time, n int64) time.Duration {
	a.used.Record(now, n)
	return a.used.ThrottleTime(now, a.bound)
}

func (l *ledger) entityOf(q *metadata.ClientQuota) rate.Entity {
	e := rate.Entity{UserMatch: rate.Absent, ClientIDMatch: rate.Absent}
	for _, part := range q.Entity {
		name, match := &e.User, &e.UserMatch
		if part.Type == metadata.QuotaClientID {
			name = &e.ClientID
			match = &e.ClientIDMatch
		}
		*match = rate.Default
		if part.Name != nil {
			*name = *part.Name
			*match = rate.Exact
		}
	}
	if l.kind != Connection || e.UserMatch != rate.Exact {
		return e
	}
	if ip, err := netip.ParseAddr(e.User); err == nil {
		e.User = ip.Unmap().WithZone("").String()
	} else {
		l.logger.Warn("Ignoring a connection quota that is set for a host name",
			"host", e.User, "hint", "set the quota for the host's IP addresses: moldau quotas set --ip")
	}
	return e
}

func (l *ledger) set(bounds rate.Bounds) {
	if len(bounds) > 0 {
		atomicptr.Store(&l.bounds, &bounds)
		return
	}
	atomicptr.Store(&l.bounds, nil)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.accounts = nil
}

func (l *ledger) find(c rate.Client) (e rate.Entity, sharers rate.Client, bound float64, ok bool) {
	if bounds := atomicptr.Load(&l.bounds); bounds != nil {
		return bounds.Find(c)
	}
	return e, sharers, 0, false
}

func (l *ledger) charge(c rate.Client, use func(a *account, now time.Time) time.Duration) time.Duration {
	entity, sharers, bound, ok := l.find(c)
	if !ok {
		return 0
	}
	a := l.account(truncateClient(sharers))
	a.mu.Lock()
	now := time.Now()
	a.bound = bound
	wait := (use(a, now) + time.Millisecond - 1).Truncate(time.Millisecond)
	shouldLog := wait > 0 && l.recordThrottleLocked(a, now, wait)
	a.mu.Unlock()
	if shouldLog {
		l.logThrottle(truncateClient(c), entity, bound, wait)
	}
	return wait
}

// truncateClient truncates the user name and client ID and makes them valid UTF-8, so that they can be stored and
// displayed.
func truncateClient(c rate.Client) rate.Client {
	short := func(name string) string { return strings.ToValidUTF8(name[:min(len(name), maxNameBytes)], "?") }
	return rate.Client{User: short(c.User), ClientID: short(c.ClientID)}
}

// account returns the account of a client, and creates it if necessary. A concurrent sweep can remove the account if it
// has no usage yet. The one request that the caller then charges to it is forgotten.
func (l *ledger) account(c rate.Client) *account {
	reading := l.mu.RLock()
	a := l.accounts[c]
	if a == nil && time.Since(l.sweptAt) < sweepInterval {
		a = l.accounts[l.ownerLocked(c)]
	}
	reading.RUnlock()
	if a != nil {
		return a
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sweepLocked()
	c = l.ownerLocked(c)
	if l.accounts == nil {
		l.accounts = map[rate.Client]*account{}
	}
	if l.accounts[c] == nil {
		l.accounts[rate.Client{
			User:     strings.Clone(c.User),
			ClientID: strings.Clone(c.ClientID),
		}] = &account{used: rate.NewRate(l.windows)}
	}
	return l.accounts[c]
}

// ownerLocked returns the key of the account that a client uses. See maxAccounts.
func (l *ledger) ownerLocked(c rate.Client) rate.Client {
	if len(l.accounts) >= maxAccounts/2 && l.accounts[c] == nil && c.ClientID != "" {
		c.ClientID = others
	}
	if len(l.accounts) >= maxAccounts && l.accounts[c] == nil {
		c = rate.Client{User: others, ClientID: others}
	}
	return c
}

func (l *ledger) sweepLocked() {
	if time.Since(l.sweptAt) >= sweepInterval {
		l.sweptAt = time.Now()
		maps.DeleteFunc(l.accounts, func(_ rate.Client, a *account) bool {
			u := l.usageOf(a)
			return u.Share <= 0 && u.ThrottleTime == 0
		})
	}
}

// recordThrottleLocked records that the clients sharing a quota were throttled, and reports whether this should be
// logged.
func (l *ledger) recordThrottleLocked(a *account, now time.Time, wait time.Duration) bool {
	if a.waits == nil {
		a.waits = rate.NewRate(throttleWindows)
		a.waited = rate.NewRate(throttleWindows)
	}
	a.waits.Record(now, 1)
	a.waited.Record(now, wait.Milliseconds())
	if l.waited.Add(int64(wait)) < 0 {
		l.waited.Store(0) // The total throttle time restarts at zero if it overflows.
	}
	if now.Sub(a.loggedAt) < logInterval {
		return false
	}
	a.loggedAt = now
	return true
}

func (l *ledger) logThrottle(c rate.Client, e rate.Entity, bound float64, wait time.Duration) {
	message := "Throttling a client that exceeds its quota"
	first := metadata.QuotaUser
	attrs := []any{"user", c.User, "client.id", c.ClientID}
	if l.kind == Connection {
		message = "Rejected a connection because its address exceeds the connection rate quota"
		first = metadata.QuotaIP
		attrs = []any{"address", c.User}
	}
	hint := fmt.Sprintf("to raise the quota: moldau quotas set%s%s %v=...",
		entityFlag(first, e.User, e.UserMatch), entityFlag(metadata.QuotaClientID, e.ClientID, e.ClientIDMatch), l.kind)
	//nolint:sloglint // The message is one of two constants.
	l.logger.Info(message,
		append(attrs, l.kind.String(), bound/l.kind.unit(), "throttle", wait.String(), "hint", hint)...)
}

// entityFlag formats one part of a quota entity as a command-line flag.
func entityFlag(entityType, name string, match rate.Match) string {
	switch match {
	case rate.Exact:
		return " --" + entityType + " '" + name + "'"
	case rate.Default:
		return " --default-" + entityType
	default:
		return ""
	}
}

func (l *ledger) usage() (all []Usage, waited time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sweepLocked()
	for c, a := range l.accounts {
		u := l.usageOf(a)
		u.Client = c
		all = append(all, u)
	}
	return all, time.Duration(l.waited.Load())
}

func (l *ledger) usageOf(a *account) (u Usage) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.bound == 0 {
		return u // The account is new, and its first request has yet to be charged.
	}
	now := time.Now()
	if l.kind == Mutation {
		u.Used = a.bucket.Take(now, 0, a.bound, l.windows)
		u.Share = 1 - u.Used/(a.bound*l.windows.Total().Seconds())
	} else {
		rate := a.used.PerSecond(now)
		u.Used = rate / l.kind.unit()
		u.Share = rate / a.bound
	}
	if a.waits != nil && a.waits.PerSecond(now) > 0 {
		u.ThrottleTime = time.Duration(a.waited.PerSecond(now) / a.waits.PerSecond(now) * float64(time.Millisecond))
	}
	return u
}
