package lifecycle

import "time"

// Stale reports whether the cluster's metadata have gone on without this broker for a session's time. It
// would be given partitions and never hear of them, so it asks to be fenced. It does not hear of that
// either, and takes itself for a leader still: it must not answer clients.
//
// Differs from Kafka: a broker that cannot write its metadata log ends there. Here it is back when it can.
func (l *Lifecycle) Stale() bool { return l.stale.Load() }

func (l *Lifecycle) checkMetadata() {
	if l.o.Stalled == nil {
		return
	}
	switch err := l.o.Stalled(); {
	case err == nil:
		l.stalledSince = time.Time{}
		if l.stale.Swap(false) {
			l.o.Logger.Info("The broker follows the metadata again, and lets clients in")
		}
	case l.stalledSince.IsZero():
		l.stalledSince = time.Now()
	case time.Since(l.stalledSince) >= l.o.SessionTimeout && !l.stale.Swap(true):
		l.o.Logger.Error("The broker cannot follow the metadata: it leaves its partitions and clients to the others until it can", "err", err,
			"hint", "if the disk of the metadata log is full, enlarge it or make space on it; no restart is needed")
	}
}
