package browse

import (
	"context"
	"runtime"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/time/rate"

	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/pause"
)

// MaxReaders is the maximum number of open readers per Browser.
const MaxReaders = 256

const (
	// NormalSize limits the size in bytes of a fetch response and of a decompressed batch.
	NormalSize = 4 << 20
	// largeSize is a higher limit for oversized batches, which only one reader at a time may use.
	largeSize = 256 << 20
	// leaseTimeout limits how long a request waits for its turn to fetch an oversized batch or to compare two topics.
	leaseTimeout        = 15 * time.Second
	admissionsPerSecond = 200
	// largeLeaseTime limits how long a reader may keep the exclusive lease for fetching oversized batches while another
	// client waits for it. It is shorter than leaseTimeout, so that the waiting client does not time out.
	largeLeaseTime = 10 * time.Second
	// maxComparisons is the maximum number of concurrent topic comparisons. It is 2 so that one client's long
	// comparison does not block another client. With a limit of 1, fairness would require letting one client cancel
	// another client's comparison.
	maxComparisons = 2
	// comparisonLeaseTime is how long a comparison is safe from being canceled for a client that has none. Without this
	// limit, two clients could keep all others from comparing topics.
	comparisonLeaseTime = time.Minute
)

// Browser enforces process-wide limits on reading topics: throughput, CPU use and the number of open readers. It is
// safe for concurrent use.
type Browser struct {
	// Background, if not nil, paces the scans, except for those with Query.IsForeground. Set it before the
	// first use.
	Background *admission.Controller
	// MaxComparedKeys is the maximum number of record keys that Compare holds in memory at a time. Zero means 800,000.
	// Set it before the first use.
	MaxComparedKeys int

	quota, admissionRate *rate.Limiter
	// admissionQueue orders waiting reads so that all clients get a fair share of admissionRate, the rate limit for new
	// reads. The rate limiter alone is FIFO, so one client could starve the others.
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
		comparisons: fair.NewPool(fair.Limit{
			Name: "topic comparisons", Size: maxComparisons, Revocable: true, TimeSlice: comparisonLeaseTime,
		}),
		largeBatches: fair.NewPool(fair.Limit{
			Name: "reads of large batches", Size: 1, Revocable: true, TimeSlice: largeLeaseTime,
		}),
	}
	if bytesPerSecond > 0 {
		b.quota = rate.NewLimiter(rate.Limit(bytesPerSecond), int(min(bytesPerSecond, largeSize)))
	}
	return b
}

// Admit waits until the rate limit allows a new read. Call it before connecting to the cluster, because connecting is
// expensive. It returns a *fair.Error if the limit on open Readers prevents the client identified by ctx from opening
// another one.
func (b *Browser) Admit(ctx context.Context) error {
	lease, err := b.admissionQueue.Acquire(ctx, 1)
	if err != nil {
		return err
	}
	defer lease.Release()
	arrival := b.admissionRate.Reserve()
	if err := pause.For(ctx, arrival.Delay()); err != nil {
		// Return the token to the rate limiter. Otherwise canceled requests would delay all later reads.
		arrival.Cancel()
		return err
	}
	reader, err := b.readers.TryAcquire(fair.FromContext(ctx), 1)
	reader.Release()
	return err
}

// compute runs the CPU-intensive function work, and limits how many such calls run concurrently. work must call its
// argument for each record. compute returns the error from work, or the error from ctx. If background is not nil,
// compute then pauses as that demands. It has released its CPU slot by then, so other readers do not wait for that.
//
// It first waits for a CPU slot, and only then waits for the read throughput quota. CPU slots are shared fairly among
// clients, so this order also shares the quota fairly. Otherwise one client with many readers could far exceed the
// quota and delay all other clients.
func (b *Browser) compute(ctx context.Context, background *admission.Controller, work func(func()) error) error {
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
	w := background.Begin(admission.Search)
	defer w.End(ctx)
	defer lease.Release()
	return work(w.Yield)
}

// charge deducts size bytes from the read throughput quota that all readers share. It returns the earliest time at
// which the quota allows another read. The bytes stay deducted even if the reader is closed.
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
	client, err := connect(kgo.BrokerMaxReadBytes(NormalSize), kgo.FetchMaxBytes(fetchSize))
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
