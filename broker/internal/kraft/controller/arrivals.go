package controller

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// After a full outage, every broker ends the session of its previous incarnation and registers again. One by one, these
// requests would change a partition up to twice for each replica, and every broker would have to replay all those
// records. The caller therefore announces the requests as they arrive. The first of them to run then does the work of
// all that wait. Brokers that start only after their sessions have expired save less.

// EndsSession reports whether a heartbeat is the last one of its incarnation.
func EndsSession(req *kmsg.BrokerHeartbeatRequest) bool { return req.WantFence && req.WantShutdown }

// ExpectSessionEnd announces a heartbeat for which EndsSession is true. The broker's session ends at once.
func (c *Core) ExpectSessionEnd(id kafka.NodeID, epoch kafka.BrokerEpoch) {
	if state := c.brokers[id]; state != nil && state.epoch == epoch {
		state.lastContact = time.Time{}
	}
}

// ExpectRestart announces a registration. If it shows that the registered incarnation has crashed, that incarnation may
// leave the ELRs as soon as it is fenced.
//
// That costs availability if the registration then fails, and can lose records if the broker cannot report its logs. So
// the request counts only if it comes from one of the broker's log directories, and nothing but the old session keeps
// it from succeeding.
func (c *Core) ExpectRestart(req *kmsg.BrokerRegistrationRequest) {
	b := c.image.Broker(kafka.NodeID(req.BrokerID))
	if b == nil || b.IncarnationID == req.IncarnationID || followsCleanShutdown(req, b) {
		return
	}
	isRegistered := func(dir [16]byte) bool { return slices.Contains(b.Directories, dir) }
	if slices.ContainsFunc(req.LogDirs, isRegistered) && c.checkRegistration(time.Time{}, req, nil) == nil {
		c.brokerState(b).crashed = true
	}
}

// followsCleanShutdown reports whether a registration shows that the incarnation b has shut down cleanly.
func followsCleanShutdown(req *kmsg.BrokerRegistrationRequest, b *metadata.Broker) bool {
	return req.Version >= 3 && kafka.BrokerEpoch(req.PreviousBrokerEpoch) == b.Epoch
}

func (c *Core) hasCrashed(id kafka.NodeID) bool {
	state := c.brokers[id]
	return state != nil && state.crashed
}
