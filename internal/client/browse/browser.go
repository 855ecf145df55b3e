package browse

import (
	"context"
	"runtime"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/time/rate"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/pause"
)

// MaxReaders is how many readers of a browser may be open.
const MaxReaders = 256

const (
	// usualSize bounds, in bytes, a response and an unpacked batch, and largeSize those of the one
	// reader whose turn it is to have large ones.
	usualSize, largeSize = 4 << 20, 256 << 20
	// turnTimeout is how long to wait for what only one may do at a time.
	turnTimeout       = 15 * time.Second
	arrivalsPerSecond = 200
	// largeTurnTime is how long a reader may keep a large batch while another client waits. It is below turnTimeout.
	largeTurnTime = 10 * time.Second
	// maxComparisons is the smallest pool in which one client can neither block nor stop the comparison of another.
	// A time limit would let any client stop all long comparisons.
	maxComparisons = 2
)

// Browser is what all reads of a process share. It is safe for concurrent use.
type Browser struct {
	// Index remembers where keys are not.
	Index Index

	quota, arrivals *rate.Limiter
	// admitting is the queue in front of arrivals, which by itself would serve clients in order of arrival.
	admitting                             *fair.Pool
	readers, processors, large, comparing *fair.Pool
}

// New returns a browser whose readers together go through so many bytes a second; 0 is any number.
func New(bytesPerSecond int64) *Browser {
	b := &Browser{
		arrivals:   rate.NewLimiter(arrivalsPerSecond, arrivalsPerSecond/20),
		admitting:  fair.NewPool(fair.Limit{Name: "new reads", Size: 1}),
		readers:    fair.NewPool(fair.Limit{Name: "reads", Size: MaxReaders, Revocable: true}),
		processors: fair.NewPool(fair.Limit{Name: "record scans", Size: int64(max(1, runtime.GOMAXPROCS(0)/4))}),
		comparing:  fair.NewPool(fair.Limit{Name: "topic comparisons", Size: maxComparisons, Revocable: true}),
		large: fair.NewPool(fair.Limit{
			Name: "reads of large batches", Size: 1, Revocable: true, Turn: largeTurnTime,
		}),
	}
	if bytesPerSecond > 0 {
		b.quota = rate.NewLimiter(rate.Limit(bytesPerSecond), int(min(bytesPerSecond, largeSize)))
	}
	return b
}

// Admit limits the rate of new reads, before they incur the cost of their connections. It returns a *fair.Error if
// the client of ctx would not get a reader.
func (b *Browser) Admit(ctx context.Context) error {
	turn, err := b.admitting.Acquire(ctx, 1)
	if err != nil {
		return err
	}
	defer turn.Release()
	arrival := b.arrivals.Reserve()
	if err := pause.For(ctx, arrival.Delay()); err != nil {
		arrival.Cancel() // Otherwise requests that are abandoned at once would delay all later reads.
		return err
	}
	reader, err := b.readers.TryAcquire(fair.FromContext(ctx), 1)
	reader.Release()
	return err
}

// compute runs work on records, whose cost clients choose, on the browser's share of the
// processors. The error is that of work, or of ctx.
//
// The work starts only when the quota has no debt, so the fair queue for the processors also divides the quota.
// Otherwise all readers of one client could add to the debt at once, and other clients would wait for the sum.
func (b *Browser) compute(ctx context.Context, work func() error) error {
	turn, err := b.processors.Acquire(ctx, 1)
	if err != nil {
		return err
	}
	defer turn.Release()
	if debt := time.Until(b.pay(0)); debt > 0 {
		if err := pause.For(ctx, debt); err != nil {
			return err
		}
	}
	return work()
}

// pay takes bytes that have been read from the quota, and tells when the next may be read. The
// debt stays if the reader goes.
func (b *Browser) pay(size int) time.Time {
	now := time.Now()
	if b.quota == nil {
		return now
	}
	for ; size > b.quota.Burst(); size -= b.quota.Burst() {
		b.quota.ReserveN(now, b.quota.Burst())
	}
	return now.Add(b.quota.ReserveN(now, size).DelayFrom(now))
}

func awaitTurn(ctx context.Context, pool *fair.Pool) (*fair.Lease, error) {
	ctx, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	return pool.Acquire(ctx, 1)
}

// Conn is one user's way to the cluster, for one reader at a time.
type Conn struct {
	// Client may be used for other requests.
	Client *kgo.Client

	browser *Browser
	large   *kgo.Client
	connect func(...kgo.Opt) (*kgo.Client, error)
}

// Connect makes a connection of the clients that a function gives. The caller closes it.
func (b *Browser) Connect(connect func(...kgo.Opt) (*kgo.Client, error)) (*Conn, error) {
	client, err := connect(kgo.BrokerMaxReadBytes(usualSize), kgo.FetchMaxBytes(fetchSize))
	if err != nil {
		return nil, err
	}
	return &Conn{Client: client, browser: b, connect: connect}, nil
}

// Close closes the clients.
func (c *Conn) Close() {
	c.Client.Close()
	if c.large != nil {
		c.large.Close()
	}
}
