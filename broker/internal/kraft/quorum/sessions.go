package quorum

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/internal/kafka"
)

// A controller that is overloaded or stalled must not take its own delay for the failure of brokers. Fencing them would
// cause more work, and so more delay. Two rules prevent that: a heartbeat renews its session when it arrives, however
// long it then waits in the queue, and the time of a stall does not count against any session.

// heartbeatArrivals holds the broker heartbeats and registrations that have arrived since the core last ran.
type heartbeatArrivals struct {
	mu       sync.Mutex // Guards the fields below.
	byBroker map[kafka.NodeID]heartbeatArrival
	restarts map[kafka.NodeID]*kmsg.BrokerRegistrationRequest
}

type heartbeatArrival struct {
	epoch       kafka.BrokerEpoch
	at          time.Time
	endsSession bool
}

// RecordHeartbeat notes that a heartbeat of a broker has arrived, before its operation is queued. It does not block.
//
// In Apache Kafka: BrokerHeartbeatTracker.
func (q *Quorum) RecordHeartbeat(req *kmsg.BrokerHeartbeatRequest) {
	broker := kafka.NodeID(req.BrokerID)
	arrival := heartbeatArrival{kafka.BrokerEpoch(req.BrokerEpoch), q.o.Now(), controller.EndsSession(req)}
	if b := q.Metadata.Image().Broker(broker); b == nil || b.Epoch != arrival.epoch {
		return
	}
	a := &q.arrivals
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byBroker == nil {
		a.byBroker = map[kafka.NodeID]heartbeatArrival{}
	}
	a.byBroker[broker] = arrival
}

// RecordRestart notes that a registration has arrived, before its operation is queued. It does not block.
func (q *Quorum) RecordRestart(req *kmsg.BrokerRegistrationRequest) {
	broker := kafka.NodeID(req.BrokerID)
	if q.Metadata.Image().Broker(broker) == nil {
		return
	}
	a := &q.arrivals
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.restarts == nil {
		a.restarts = map[kafka.NodeID]*kmsg.BrokerRegistrationRequest{}
	}
	a.restarts[broker] = req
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
		if arrival.endsSession {
			q.core().ExpectSessionEnd(broker, arrival.epoch)
		} else {
			q.core().RenewSession(broker, arrival.epoch, arrival.at)
		}
	}
	for _, r := range q.arrivals.restarts {
		q.core().ExpectRestart(r)
	}
	clear(q.arrivals.restarts)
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
