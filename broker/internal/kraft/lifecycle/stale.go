package lifecycle

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/vfs"
)

// HasStaleMetadata reports whether this broker has been unable to apply new metadata for a whole session timeout. Such
// a broker would never learn of partitions that are assigned to it, so it requests to be fenced. It cannot see the
// fencing either and still considers itself a leader, so it must not serve clients.
//
// Differs from Kafka: a broker that cannot write its metadata log stops serving clients, and recovers when it can write
// again. A Kafka broker exits.
func (l *Lifecycle) HasStaleMetadata() bool { return l.stale.Load() }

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
