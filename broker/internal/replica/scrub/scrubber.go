package scrub

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/base/throttle"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/scrubtag"
)

// Options configures a Scrubber. All fields are required.
type Options struct {
	NodeID kafka.NodeID
	Logs   *storage.Manager
	// FS holds the log directories.
	FS vfs.FS
	// Config returns the current settings. Call Scrubber.Reconfigure when they change.
	Config func() *config.ScrubSettings
	// Image returns the metadata that this broker's replicas have applied.
	Image func() *metadata.Image
	// Brokers reads the records of other replicas.
	Brokers *peer.Client
	// AlterPartition sends a request to the active controller.
	AlterPartition func(context.Context, *kmsg.AlterPartitionRequest) (*kmsg.AlterPartitionResponse, error)
	// BrokerEpoch returns the epoch of this broker's registration.
	BrokerEpoch func() kafka.BrokerEpoch
	// OnRepaired is called after a segment of a log has been repaired.
	OnRepaired func(*storage.Log)
	Logger     *slog.Logger
	// Admission paces the scrub, but no repair. It may be nil.
	Admission *admission.Controller
}

// Scrubber verifies and repairs the logs of a broker. It is safe for concurrent use.
type Scrubber struct {
	options  Options
	throttle throttle.Throttle
	// wakeScans and wakeRepairs tell the two goroutines that they may have work.
	wakeScans, wakeRepairs chan struct{}
	bytesRead              atomic.Int64
	// saveMu serializes the writes of the checkpoint. It is acquired before mu.
	saveMu sync.Mutex
	// saved is the content of the checkpoint file. It is guarded by saveMu.
	saved []byte

	// mu guards the fields below. It is a leaf lock, because storage reports suspects with its locks held.
	mu sync.Mutex
	// schedule is the state of the periodic scrub, and interrupt stops that scrub while it runs.
	schedule  schedule
	interrupt context.CancelFunc
	// requested holds the replicas that an operator has asked to verify. The first one is being verified.
	requested []request
	progress  scrubtag.Progress
	// suspects holds the segments in which a reader has met corrupt data, and the time at which each was verified. The
	// time is zero until then.
	suspects map[segmentKey]time.Time
	// cases holds the damaged segments.
	cases map[segmentKey]*repairCase
	// repaired holds the most recent repairs, oldest first, and numRepaired counts all of them.
	repaired    []scrubtag.Damage
	numRepaired int64
}

// segmentKey identifies a segment by its base offset.
type segmentKey struct {
	log  *storage.Log
	base kafka.Offset
}

// New returns a Scrubber. It does no work until Run is called.
func New(o Options) *Scrubber {
	s := &Scrubber{
		options:     o,
		throttle:    throttle.New(),
		wakeScans:   make(chan struct{}, 1),
		wakeRepairs: make(chan struct{}, 1),
		interrupt:   func() {},
		suspects:    map[segmentKey]time.Time{},
		cases:       map[segmentKey]*repairCase{},
	}
	o.Logs.OnSuspectedDamage(s.suspect)
	return s
}

// Run verifies and repairs logs until ctx is done. It must return before the logs are closed.
func (s *Scrubber) Run(ctx context.Context) error {
	s.loadCheckpoint()
	var wg sync.WaitGroup
	wg.Go(func() { s.runRepairs(ctx) })
	s.runScans(ctx)
	wg.Wait()
	s.saveCheckpoint()
	return nil
}

// Reconfigure notifies the Scrubber that its settings may have changed.
func (s *Scrubber) Reconfigure() {
	if !s.options.Config().ScrubEnable {
		s.mu.Lock()
		s.interrupt()
		s.mu.Unlock()
	}
	notify(s.wakeScans)
}

func notify(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default: // A wake-up is already pending.
	}
}

// await blocks until ctx is done, wake is notified, or the time is reached. A zero time is never reached.
func await(ctx context.Context, wake <-chan struct{}, until time.Time) {
	var due <-chan time.Time
	if !until.IsZero() {
		due = time.After(time.Until(until))
	}
	select {
	case <-ctx.Done():
	case <-wake:
	case <-due:
	}
}
