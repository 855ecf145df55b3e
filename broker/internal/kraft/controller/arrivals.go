package controller

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

// After a full outage, every broker ends the session of its previous incarnation and registers again. One by one, these
// requests would change each partition five times, and every broker would have to replay all those records. The caller
// therefore announces the requests as they arrive. The first of them to run then does the work of all that wait.

// EndsSession reports whether a heartbeat is the last one of its incarnation.
func EndsSession(req *kmsg.BrokerHeartbeatRequest) bool { return req.WantFence && req.WantShutdown }

// ExpectSessionEnd announces a heartbeat for which EndsSession is true. The broker's session ends at once.
func (c *Core) ExpectSessionEnd(id kafka.NodeID, epoch kafka.BrokerEpoch) {
	if state := c.brokers[id]; state != nil && state.epoch == epoch {
		state.lastContact = time.Time{}
	}
}

// Restart describes a process that asks to register as a broker.
type Restart struct {
	Broker      kafka.NodeID
	Incarnation kafka.UUID
	// CleanEpoch is the broker epoch of the last clean shutdown, or -1.
	CleanEpoch kafka.BrokerEpoch
}

// RestartOf returns the facts of a registration request that ExpectRestart needs.
func RestartOf(req *kmsg.BrokerRegistrationRequest) Restart {
	r := Restart{Broker: kafka.NodeID(req.BrokerID), Incarnation: req.IncarnationID, CleanEpoch: -1}
	if req.Version >= 3 {
		r.CleanEpoch = kafka.BrokerEpoch(req.PreviousBrokerEpoch)
	}
	return r
}

// ExpectRestart announces a registration. If it shows that the registered incarnation has crashed, that incarnation may
// leave the ELRs as soon as it is fenced. A false announcement loses no records: the election for a leaderless
// partition then compares the logs instead of relying on the ELR.
func (c *Core) ExpectRestart(r Restart) {
	if b := c.image.Broker(r.Broker); b != nil && b.IncarnationID != r.Incarnation && b.Epoch != r.CleanEpoch {
		c.brokerState(b).crashed = true
	}
}

func (c *Core) hasCrashed(id kafka.NodeID) bool {
	state := c.brokers[id]
	return state != nil && state.crashed
}
