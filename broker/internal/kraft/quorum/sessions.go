package quorum

import (
	"sync"
	"time"

	"moldau.dev/moldau/internal/kafka"
)

// A controller that is overloaded or stalled must not take its own delay for the failure of brokers. Fencing them would
// cause more work, and so more delay. Two rules prevent that: a heartbeat renews its session when it arrives, however
// long it then waits in the queue, and the time of a stall does not count against any session.

// heartbeatArrivals holds the broker heartbeats that have arrived since the core last ran.
type heartbeatArrivals struct {
	mu       sync.Mutex // Guards byBroker.
	byBroker map[kafka.NodeID]heartbeatArrival
}

type heartbeatArrival struct {
	epoch kafka.BrokerEpoch
	at    time.Time
}

// RecordHeartbeat notes that a heartbeat of a broker has arrived, before its operation is queued. It does not block.
//
// In Apache Kafka: BrokerHeartbeatTracker.
func (q *Quorum) RecordHeartbeat(broker kafka.NodeID, epoch kafka.BrokerEpoch) {
	if b := q.Metadata.Image().Broker(broker); b == nil || b.Epoch != epoch {
		return
	}
	a := &q.arrivals
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byBroker == nil {
		a.byBroker = map[kafka.NodeID]heartbeatArrival{}
	}
	a.byBroker[broker] = heartbeatArrival{epoch: epoch, at: q.o.Now()}
}

// updateSessions renews the sessions of the brokers whose heartbeats have arrived, and extends all sessions by the time
// for which this controller was stalled. It returns the current time, and must be called before the core runs.
//
// Core.Tick is never scheduled more than Core.MaxTickInterval ahead. If it is overdue, the controller has been unable
// to process heartbeats since it was due, because the process was paused, an fsync was slow, or the disk was full.
// Sessions are extended only by the overdue time, so the session of a dead broker still expires on a controller that is
// always busy.
func (q *Quorum) updateSessions() time.Time {
	q.arrivals.mu.Lock()
	for broker, arrival := range q.arrivals.byBroker {
		q.core().RenewSession(broker, arrival.epoch, arrival.at)
	}
	clear(q.arrivals.byBroker)
	q.arrivals.mu.Unlock()

	now := q.o.Now()
	if overdue := now.Sub(q.nextTick); overdue > 0 {
		q.core().ExtendSessions(now, overdue)
		q.nextTick = now
	}
	return now
}

// scheduleTick schedules the next call of Core.Tick for the given time, but at most Core.MaxTickInterval from now. That
// limit lets the controller detect a stall of its own process from an overdue Tick.
func (q *Quorum) scheduleTick(now, at time.Time) {
	q.nextTick = now.Add(min(at.Sub(now), q.core().MaxTickInterval()))
}
