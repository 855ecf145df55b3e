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

// MaxReaders is the maximum number of open readers per Browser.
const MaxReaders = 256

const (
	// normalSize limits the size in bytes of a fetch response and of a decompressed batch. largeSize is the limit for
	// the single reader that holds the large-batch lease.
	normalSize, largeSize = 4 << 20, 256 << 20
	// leaseTimeout is the maximum wait for the large-batch lease or a comparison lease.
	leaseTimeout        = 15 * time.Second
	admissionsPerSecond = 200
	// largeLeaseTime is how long a reader may keep a large batch while another client waits. It is less than
	// leaseTimeout.
	largeLeaseTime = 10 * time.Second
	// maxComparisons is the number of topic comparisons that may run at a time. With two slots, one client can neither
	// block nor cancel the comparison of another. A single slot with a time limit would let any client cancel all long
	// comparisons.
	maxComparisons = 2
)

// Browser holds the limits that all reads of a process share. It is safe for concurrent use.
type Browser struct {
	quota, admissionRate *rate.Limiter
	// admissionQueue is a fair queue in front of admissionRate, which alone would serve clients in FIFO order.
	admissionQueue                           *fair.Pool
	readers, cpus, largeBatches, comparisons *fair.Pool
}

// New returns a Browser whose readers together scan at most bytesPerSecond. Zero means no limit.
func New(bytesPerSecond int64) *Browser {
	b := &Browser{
		admissionRate:  rate.NewLimiter(admissionsPerSecond, admissionsPerSecond/20),
		admissionQueue: fair.NewPool(fair.Limit{Name: "new reads", Size: 1}),
		readers:        fair.NewPool(fair.Limit{Name: "reads", Size: MaxReaders, Revocable: true}),
		cpus:           fair.NewPool(fair.Limit{Name: "record scans", Size: int64(max(1, runtime.GOMAXPROCS(0)/4))}),
		comparisons:    fair.NewPool(fair.Limit{Name: "topic comparisons", Size: maxComparisons, Revocable: true}),
		largeBatches: fair.NewPool(fair.Limit{
			Name: "reads of large batches", Size: 1, Revocable: true, TimeSlice: largeLeaseTime,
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
	lease, err := b.admissionQueue.Acquire(ctx, 1)
	if err != nil {
		return err
	}
	defer lease.Release()
	arrival := b.admissionRate.Reserve()
	if err := pause.For(ctx, arrival.Delay()); err != nil {
		arrival.Cancel() // Return the rate limiter's token, or abandoned requests would delay all later reads.
		return err
	}
	reader, err := b.readers.TryAcquire(fair.FromContext(ctx), 1)
	reader.Release()
	return err
}

// compute runs work, whose cost depends on client input, within the Browser's share of the CPUs. It returns the error
// of work or of ctx.
//
// The work starts only when the quota has no debt, so the fair queue for the CPUs also divides the quota. Otherwise all
// readers of one client could add to the debt at once, and other clients would wait for the sum.
func (b *Browser) compute(ctx context.Context, work func() error) error {
	lease, err := b.cpus.Acquire(ctx, 1)
	if err != nil {
		return err
	}
	defer lease.Release()
	if debt := time.Until(b.charge(0)); debt > 0 {
		if err := pause.For(ctx, debt); err != nil {
			return err
		}
	}
	return work()
}

// charge deducts size bytes from the quota and returns the earliest time for the next read. The debt remains after the
// reader is closed.
func (b *Browser) charge(size int) time.Time {
	now := time.Now()
	if b.quota == nil {
		return now
	}
	for ; size > b.quota.Burst(); size -= b.quota.Burst() {
		b.quota.ReserveN(now, b.quota.Burst())
	}
	return now.Add(b.quota.ReserveN(now, size).DelayFrom(now))
}

func acquireLease(ctx context.Context, pool *fair.Pool) (*fair.Lease, error) {
	ctx, cancel := context.WithTimeout(ctx, leaseTimeout)
	defer cancel()
	return pool.Acquire(ctx, 1)
}

// Conn is one user's connection to the cluster. It supports one Reader at a time.
type Conn struct {
	// Client is the underlying Kafka client. The caller may use it for other requests.
	Client *kgo.Client

	browser     *Browser
	largeClient *kgo.Client
	connect     func(...kgo.Opt) (*kgo.Client, error)
}

// Connect returns a Conn that creates its clients with the given function. The caller must close the Conn.
func (b *Browser) Connect(connect func(...kgo.Opt) (*kgo.Client, error)) (*Conn, error) {
	client, err := connect(kgo.BrokerMaxReadBytes(normalSize), kgo.FetchMaxBytes(fetchSize))
	if err != nil {
		return nil, err
	}
	return &Conn{Client: client, browser: b, connect: connect}, nil
}

// Close closes the Kafka clients of the connection.
func (c *Conn) Close() {
	c.Client.Close()
	if c.largeClient != nil {
		c.largeClient.Close()
	}
}
