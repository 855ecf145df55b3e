package lifecycle

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// HasStaleMetadata reports whether this broker has been unable to apply new metadata for a whole session timeout. Such
// a broker would never learn of partitions that are assigned to it, so it requests to be fenced. It cannot see the
// fencing either and still considers itself a leader, so it must not serve clients.
//
// Differs from Kafka: a broker that cannot write its metadata log stops serving clients, and recovers when it can write
// again. A Kafka broker exits.
func (l *Lifecycle) HasStaleMetadata() bool { return l.stale.Load() }

// RefusesClients reports whether HasStaleMetadata or MissesDemotion is true.
func (l *Lifecycle) RefusesClients() bool { return l.HasStaleMetadata() || l.MissesDemotion() }

// demotionGrace is how long a demoted broker may take to apply the metadata that shows its demotion. It is longer
// than the time by which the leaders can notice a hung data disk before the broker itself does.
const demotionGrace = 1500 * time.Millisecond

type awaitedOffset struct {
	offset   kafka.Offset
	deadline time.Time
	// isReported is set once the missed deadline has triggered a heartbeat.
	isReported atomic.Bool
}

// ExpectDemotion records that the metadata at an offset shows this broker as demoted. It does not block.
func (l *Lifecycle) ExpectDemotion(offset kafka.Offset) {
	if a := atomicptr.Load(&l.awaited); a == nil || l.o.Metadata.PublishedOffset() >= a.offset {
		atomicptr.Store(&l.awaited, &awaitedOffset{offset: offset, deadline: time.Now().Add(demotionGrace)})
	} else if l.MissesDemotion() && !a.isReported.Swap(true) {
		l.TriggerHeartbeat()
	}
}

// MissesDemotion reports whether this broker is demoted, but cannot apply that metadata, for example because its disk
// hangs. Like a broker with stale metadata, it then refuses clients and requests to be fenced. It would otherwise tell
// the clients that it still leads its partitions.
func (l *Lifecycle) MissesDemotion() bool {
	a := atomicptr.Load(&l.awaited)
	if a == nil {
		return false
	}
	if l.o.Metadata.PublishedOffset() >= a.offset {
		atomicptr.CompareAndSwap(&l.awaited, a, nil)
		return false
	}
	return time.Now().After(a.deadline)
}

func (l *Lifecycle) checkMetadata() {
	if l.o.StallError == nil {
		return
	}
	switch err := l.o.StallError(); {
	case err == nil:
		l.stalledSince = time.Time{}
		if l.stale.Swap(false) {
			l.o.Logger.Info("The broker is applying metadata again and serves clients")
		}
	case l.stalledSince.IsZero():
		l.stalledSince = time.Now()
	case time.Since(l.stalledSince) >= l.o.SessionTimeout && !l.stale.Swap(true):
		l.o.Logger.Error(
			"The broker cannot apply new metadata, and hands its partitions and clients to other brokers until it can",
			"err", err, "hint", stallHint(err))
	}
}

func stallHint(err error) string {
	if errors.Is(err, kerr.KafkaStorageError) || vfs.Classify(err) == vfs.Full {
		return "enlarge the disk of the metadata log or free space on it; no restart is needed"
	}
	return "check the active controller and the network between it and this broker; no restart is needed"
}
