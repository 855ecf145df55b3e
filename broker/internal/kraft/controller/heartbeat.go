package controller

import (
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/loadreport"
	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// brokerState is the active controller's soft state for a broker. It is never replicated, so a new active controller
// starts without it.
type brokerState struct {
	epoch kafka.BrokerEpoch
	// lastContact is when the broker's session was last renewed, or zero if it has no session.
	lastContact time.Time
	// metadataOffset is the metadata offset that the broker last reported, or -1.
	metadataOffset kafka.Offset
	// registrationOffset is the offset of the broker's registration record. The broker is unfenced only after it has
	// applied the metadata up to this offset.
	registrationOffset kafka.Offset
	// shutdownOffset is the metadata offset that every active broker must reach before this broker may stop. It is -1
	// unless this broker is in controlled shutdown.
	shutdownOffset kafka.Offset
	// reports describes the broker's partition logs, for electing the most complete replica. It includes the broker's
	// reports up to the number lastReport, unless their partitions have changed since. noLogReports is set if the last
	// heartbeat showed that the broker does not support such reports.
	reports      map[logreport.Key]*storedReport
	lastReport   int64
	noLogReports bool
	// crashed is set if another incarnation has asked to register without reporting a clean shutdown of this one, and
	// the controller has processed no regular heartbeat of this one since.
	crashed bool
}

// brokerState returns the soft state of a registered broker. It creates the state if there is none for this broker
// epoch.
func (c *Core) brokerState(b *metadata.Broker) *brokerState {
	state := c.brokers[b.ID]
	if state == nil || state.epoch != b.Epoch {
		state = &brokerState{
			epoch:              b.Epoch,
			metadataOffset:     -1,
			registrationOffset: kafka.Offset(b.Epoch),
			shutdownOffset:     -1,
		}
		c.brokers[b.ID] = state
	}
	return state
}

// sessionTimeout returns broker.session.timeout.ms.
func (c *Core) sessionTimeout() time.Duration { return c.options.Config.Broker.BrokerSessionTimeout }

func (s *brokerState) expiryTime(timeout time.Duration) time.Time { return s.lastContact.Add(timeout) }

// hasSession reports whether the broker has sent a heartbeat within the session timeout.
func (c *Core) hasSession(b *metadata.Broker, now time.Time) bool {
	state := c.brokerState(b)
	return !state.lastContact.IsZero() && !now.After(state.expiryTime(c.sessionTimeout()))
}

// isActive reports whether the broker may lead partitions and join ISRs.
func (c *Core) isActive(id kafka.NodeID) bool {
	b := c.image.Broker(id)
	return b != nil && b.IsActive()
}

// checkBrokerEpoch returns the broker's registration, or STALE_BROKER_EPOCH if the broker was unregistered or replaced
// by a newer incarnation.
func (c *Core) checkBrokerEpoch(id kafka.NodeID, epoch kafka.BrokerEpoch) (*metadata.Broker, error) {
	b := c.image.Broker(id)
	switch {
	case b == nil:
		return nil, kafka.Errorf(kerr.StaleBrokerEpoch, "No broker registration found for broker id %d", id)
	case b.Epoch != epoch:
		return nil, kafka.Errorf(kerr.StaleBrokerEpoch, "Expected broker epoch %d, but got broker epoch %d",
			b.Epoch, epoch)
	}
	return b, nil
}

// controlState is a broker's state in the heartbeat state machine.
type controlState int8

const (
	stateFenced controlState = iota
	stateUnfenced
	stateControlledShutdown
	stateShutdownNow
)

// Heartbeat is a heartbeat request whose reports have been decoded.
type Heartbeat struct {
	req                  *kmsg.BrokerHeartbeatRequest
	logs                 logreport.Batch
	load                 *loadreport.Report
	sendsLogs, sendsLoad bool
	err                  error // The reason why the reports are malformed, or nil.
}

// DecodeHeartbeat prepares a request for Core.BrokerHeartbeat. It needs no Core, so large reports do not delay other
// operations.
func DecodeHeartbeat(req *kmsg.BrokerHeartbeatRequest) *Heartbeat {
	h := &Heartbeat{req: req}
	h.logs, h.sendsLogs, h.err = logreport.Extract(req)
	if h.err == nil {
		h.load, h.sendsLoad, h.err = loadreport.Extract(req)
	}
	return h
}

// BrokerHeartbeat renews a broker's session and updates the broker's state. It returns STALE_BROKER_EPOCH if the broker
// has been replaced.
//
// A broker stays fenced until it has applied its own registration record, and is then unfenced. A broker in controlled
// shutdown may stop once it leads no partition and all other brokers have seen the leader changes.
func (c *Core) BrokerHeartbeat(now time.Time, h *Heartbeat) Result {
	req := h.req
	b, err := c.checkBrokerEpoch(kafka.NodeID(req.BrokerID), kafka.BrokerEpoch(req.BrokerEpoch))
	if err != nil {
		return Result{Err: err}
	}
	if h.err != nil {
		return reject(kerr.InvalidRequest, "%v", h.err)
	}
	state := c.brokerState(b)
	state.lastContact = now
	state.crashed = state.crashed && EndsSession(req)
	current, next := c.nextControlState(b, state, req)

	// Apply the heartbeat's reports about the broker's partition logs first, so that the broker is not elected leader
	// of a partition whose log it has just lost.
	var records []metadata.Record
	if h.sendsLogs {
		records = c.applyLogReports(now, b.ID, h.logs)
	} else if next == stateUnfenced {
		records = c.applyMissingLogReports(b.ID)
	}
	if current != next {
		switch after := c.withRecords(records...); next {
		case stateFenced, stateShutdownNow:
			if !b.Fenced {
				records = append(records, after.fenceBrokers(c.withExpiredSessions(now, b.ID)...)...)
			}
		case stateUnfenced:
			records = append(records, after.unfenceBroker(b)...)
			c.scheduleLeadershipReturn(now, b.ID)
		case stateControlledShutdown:
			records = append(records, after.beginControlledShutdown(b)...)
		}
	}
	if len(req.OfflineLogDirs) > 0 {
		records = append(records, c.withRecords(records...).markDirectoriesOffline(b, req.OfflineLogDirs)...)
	}
	records = append(records, c.cordonDirectories(b, req.CordonedLogDirs)...)

	fenced := next == stateFenced || next == stateShutdownNow
	state.metadataOffset = kafka.Offset(req.CurrentMetadataOffset)
	switch {
	case next == stateShutdownNow:
		// Differs from Kafka: a broker's session ends as soon as its controlled shutdown is complete, so that the
		// restarted broker can register without waiting for the session to expire.
		state.lastContact = time.Time{}
		state.shutdownOffset = -1
		delete(c.leadershipReturns, b.ID) // A clean shutdown does not count as a failure.
	case fenced:
		state.shutdownOffset = -1
	case next == stateControlledShutdown && state.shutdownOffset < 0:
		state.shutdownOffset = c.nextOffset + kafka.Offset(len(records)) - 1
	}
	resp := kmsg.NewPtrBrokerHeartbeatResponse()
	resp.Version = req.Version
	resp.IsCaughtUp = kafka.Offset(req.CurrentMetadataOffset) >= state.registrationOffset
	resp.IsFenced = fenced
	resp.ShouldShutdown = next == stateShutdownNow
	if h.sendsLogs && state.lastReport > 0 {
		logreport.Acknowledge(resp)
	}
	if c.balancer.Heartbeat(now, c.image, b.ID, h.sendsLoad, h.load) && next == stateUnfenced {
		loadreport.Request(resp)
	}
	return Result{Records: records, Response: resp}
}

func (c *Core) nextControlState(
	b *metadata.Broker, state *brokerState, req *kmsg.BrokerHeartbeatRequest,
) (current, next controlState) {
	switch {
	case state.shutdownOffset >= 0 && !b.Fenced:
		if c.hasRole(b.ID, roleLeader) || state.shutdownOffset > c.lowestActiveOffset() {
			return stateControlledShutdown, stateControlledShutdown
		}
		return stateControlledShutdown, stateShutdownNow
	case b.Fenced && req.WantShutdown:
		return stateFenced, stateShutdownNow
	case b.Fenced:
		// An incarnation that has started a controlled shutdown is never unfenced again.
		if !req.WantFence && !b.InControlledShutdown &&
			kafka.Offset(req.CurrentMetadataOffset) >= state.registrationOffset {
			return stateFenced, stateUnfenced
		}
		return stateFenced, stateFenced
	case req.WantFence && !req.WantShutdown:
		if c.image.IsDemoted(b.ID) && c.risksUncleanElection(b.ID) {
			return stateUnfenced, stateUnfenced // A demotion must not cause an unclean election.
		}
		return stateUnfenced, stateFenced
	case !req.WantShutdown:
		return stateUnfenced, stateUnfenced
	case req.WantFence || !c.hasRole(b.ID, roleLeader):
		return stateUnfenced, stateShutdownNow
	default:
		return stateUnfenced, stateControlledShutdown
	}
}

// lowestActiveOffset returns the lowest metadata offset that any active broker has reported.
func (c *Core) lowestActiveOffset() kafka.Offset {
	lowest := kafka.Offset(math.MaxInt64)
	for b := range c.image.Brokers() {
		if state := c.brokerState(b); !b.Fenced && state.shutdownOffset < 0 {
			lowest = min(lowest, state.metadataOffset)
		}
	}
	return lowest
}

// expireSessions fences the brokers whose sessions have expired.
func (c *Core) expireSessions(now time.Time) []metadata.Record {
	return c.fenceBrokers(c.withExpiredSessions(now)...)
}

// withExpiredSessions ends the sessions that have expired, and appends the brokers that must be fenced to ids. After a
// full outage, a partition then changes once and not once per replica.
//
// Without eligible leader replicas, the last member of an ISR must stay in it. The result then has at most one broker.
//
// Differs from Kafka: brokers whose sessions have ended by the same time are fenced together, which shortens the
// recovery from the loss of a rack and from a full outage. Kafka fences one broker at a time. Brokers that freeze are
// still fenced one by one.
func (c *Core) withExpiredSessions(now time.Time, ids ...kafka.NodeID) []kafka.NodeID {
	for b := range c.image.Brokers() {
		if len(ids) > 0 && !c.image.ELREnabled() {
			break
		}
		if !c.hasSession(b, now) && c.endSession(b, "its session has timed out") {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// Incarnation identifies one registration of a broker.
type Incarnation struct {
	ID    kafka.NodeID
	Epoch kafka.BrokerEpoch
}

// EndSession fences a broker whose process is known to have exited. It returns STALE_BROKER_EPOCH if epoch belongs to
// an earlier registration. If the broker is in fact alive, its next heartbeat unfences it.
//
// others have exited too, and wait for their own calls. If withExpiredSessions could fence them together with this
// broker, EndSession does so. Every node then passes over the partitions once, instead of once for each broker.
//
// Differs from Kafka: failover begins as soon as a broker's process is known to have exited. In Kafka, the partitions
// of a crashed broker have no leader until broker.session.timeout.ms has passed, even though its port refuses
// connections.
func (c *Core) EndSession(id kafka.NodeID, epoch kafka.BrokerEpoch, others ...Incarnation) Result {
	b, err := c.checkBrokerEpoch(id, epoch)
	if err != nil {
		return Result{Err: err}
	}
	const reason = "its process has exited"
	if !c.endSession(b, reason) {
		return Result{}
	}
	ids := []kafka.NodeID{id}
	for _, other := range others {
		b, err := c.checkBrokerEpoch(other.ID, other.Epoch)
		if err == nil && c.image.ELREnabled() && !slices.Contains(ids, b.ID) && c.endSession(b, reason) {
			ids = append(ids, b.ID)
		}
	}
	return Result{Records: c.fenceBrokers(ids...)}
}

// endSession ends a broker's session, and reports whether the caller has to fence the broker.
func (c *Core) endSession(b *metadata.Broker, reason string) (mustFence bool) {
	state := c.brokerState(b)
	state.lastContact = time.Time{}
	state.shutdownOffset = -1
	if b.Fenced {
		return false
	}
	if state.crashed {
		reason = "it has restarted after a crash"
	}
	c.log.Info("Fencing broker", "broker", b.ID, "epoch", b.Epoch, "reason", reason)
	return true
}

// nextExpiry returns the earliest time at which a session expires, if any broker has a session.
func (c *Core) nextExpiry() (at time.Time, ok bool) {
	for b := range c.image.Brokers() {
		state := c.brokerState(b)
		if state.lastContact.IsZero() {
			continue
		}
		if end := state.expiryTime(c.sessionTimeout()); !ok || end.Before(at) {
			at = end
			ok = true
		}
	}
	return at, ok
}
