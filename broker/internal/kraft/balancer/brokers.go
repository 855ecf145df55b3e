package balancer

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// graceTime is how long a broker may be offline or lagging before the balancer plans without it. Until then, moves to
// the broker only wait, so that a restart neither discards copied data nor skews the placement.
const graceTime = time.Minute

// brokerState is what the balancer remembers about a broker.
type brokerState struct {
	// offlineSince is when this controller first saw the broker offline. unreadySince is when it first saw the broker
	// offline, lagging, demoted or admitted to stop. They are zero if the broker is not in that condition.
	offlineSince, unreadySince time.Time
	// supportsReports is true if the broker's last heartbeat showed that it can send load reports. heardFrom is false
	// if this controller has not received a heartbeat yet.
	heardFrom, supportsReports bool
	// firstReportAt and reportedAt are the times of the broker's first and last load report to this controller.
	firstReportAt, reportedAt time.Time
	disks                     []disk
	// sheddingAt is the last time at which the balancer was moving a replica off a full disk of the broker.
	sheddingAt time.Time
}

// broker holds the properties of a broker that a plan depends on.
type broker struct {
	id   kafka.NodeID
	rack string
	// eligible is true if a plan may put replicas on the broker.
	eligible        bool
	decommissioning bool
	// missing is true if the broker has replicas and has been offline for moldau.balancer.replace.after.ms. outage is
	// true instead if too many brokers are offline to replace any of them.
	missing, outage bool
	// full is true if a log directory of the broker needs relief.
	full bool
}

func (b *Balancer) brokerState(id kafka.NodeID) *brokerState {
	state := b.brokerStates[id]
	if state == nil {
		state = &brokerState{}
		b.brokerStates[id] = state
	}
	return state
}

// broker returns the properties of a broker, which are all false if it is unknown.
func (b *Balancer) broker(id kafka.NodeID) broker {
	i, found := slices.BinarySearchFunc(b.brokers, id, func(v broker, id kafka.NodeID) int {
		return cmp.Compare(v.id, id)
	})
	if !found {
		return broker{id: id}
	}
	return b.brokers[i]
}

// updateBrokers recomputes b.brokers, and marks the plan as outdated if they have changed.
func (b *Balancer) updateBrokers(now time.Time) {
	b.stopping = kafka.NoNode
	if admission := b.image.StopAdmission(); admission != nil {
		b.stopping = admission.NodeID
	}
	ids := b.brokerIDs()
	brokers := make([]broker, len(ids))
	offline, remaining := 0, 0
	for i, id := range ids {
		brokers[i] = b.examine(now, id)
		if brokers[i].decommissioning != b.broker(id).decommissioning {
			b.brokersChangedAt = now
		}
		switch isOffline := !b.brokerState(id).offlineSince.IsZero(); {
		case brokers[i].decommissioning, isOffline && b.index.replicas[id] == 0:
		case isOffline:
			offline++
			remaining++
		default:
			remaining++
		}
	}
	// The loss of a third of the brokers is more likely the outage of a zone or a network. Rebuilding all their
	// replicas would overload the other brokers.
	if offline > 1 && offline*3 >= remaining {
		for i := range brokers {
			brokers[i].outage = brokers[i].missing
			brokers[i].missing = false
		}
	}
	if !slices.Equal(brokers, b.brokers) {
		b.brokers = brokers
		b.outdated = true
	}
	for id := range b.brokerStates {
		if _, exists := slices.BinarySearch(ids, id); !exists {
			delete(b.brokerStates, id)
		}
	}
}

// brokerIDs returns the registered brokers and all others that have replicas, sorted by ID.
func (b *Balancer) brokerIDs() []kafka.NodeID {
	ids := make([]kafka.NodeID, 0, len(b.index.brokers))
	for id := range b.index.brokers {
		ids = append(ids, id)
	}
	for id, n := range b.index.replicas {
		if n > 0 && b.index.brokers[id] == nil {
			ids = append(ids, id)
		}
	}
	sorts.Sort(ids)
	return ids
}

// examine updates the timers of a broker and returns its properties.
func (b *Balancer) examine(now time.Time, id kafka.NodeID) broker {
	registration, state := b.index.brokers[id], b.brokerState(id)
	online := registration != nil && registration.IsActive()
	track := func(since *time.Time, holds bool) {
		if !holds {
			*since = time.Time{}
		} else if since.IsZero() {
			*since = now
		}
	}
	track(&state.offlineSince, !online)
	isDemoted := b.image.IsDemoted(id)
	track(&state.unreadySince, !online || b.index.lagging[id] > 0 || id == b.stopping || isDemoted)

	v := broker{id: id, rack: rackOf(registration), decommissioning: b.image.IsDecommissioning(id)}
	absent := b.settings.ReplaceAfter >= 0 && hasLasted(state.offlineSince, now, b.settings.ReplaceAfter)
	v.missing = absent && !v.decommissioning && b.index.replicas[id] > 0
	v.eligible = registration != nil && registration.HasUncordonedDirectory() && !v.decommissioning && !absent &&
		!isDemoted && !hasLasted(state.unreadySince, now, graceTime)
	for i := range state.disks {
		state.disks[i].updateFull(b.settings.DiskMaxPercent)
		if online && state.disks[i].full {
			v.full = true
		}
	}
	return v
}

// hasLasted reports whether a condition that began at since has lasted for d. since is zero if it does not hold.
func hasLasted(since, now time.Time, d time.Duration) bool {
	return !since.IsZero() && now.Sub(since) >= d
}

// updateWaits recomputes why moves are postponed. When optional moves become possible, they need a new plan, because
// the old one may be based on old sizes.
func (b *Balancer) updateWaits(now time.Time) {
	b.repairsWait = b.unsupportedBroker()
	wait := b.repairsWait
	if disturbance := b.disturbance(now); disturbance != "" {
		b.disturbedAt = now
		wait = cmp.Or(wait, disturbance)
	}
	if left := b.settings.Delay - now.Sub(b.disturbedAt); wait == "" && left > 0 {
		wait = "the cluster must be stable for another " + human.Duration(left.Truncate(time.Second)+time.Second)
	}
	if wait == "" {
		wait = b.missingReport()
	}
	if wait == "" && b.optionalWait != "" {
		b.outdated = true
	}
	b.optionalWait = wait
}

// unsupportedBroker describes a running broker that cannot report its load or throttle the balancer's moves.
func (b *Balancer) unsupportedBroker() string {
	for _, v := range b.brokers {
		switch state := b.brokerState(v.id); {
		case !state.offlineSince.IsZero() || state.supportsReports:
		case state.heardFrom:
			return fmt.Sprintf("broker %d runs Apache Kafka", v.id)
		default:
			return fmt.Sprintf("broker %d has not contacted the new active controller yet", v.id)
		}
	}
	return ""
}

// disturbance describes a temporary condition under which optional moves would add to the trouble.
func (b *Balancer) disturbance(now time.Time) string {
	for _, v := range b.brokers {
		state := b.brokerState(v.id)
		switch {
		case state.unreadySince.IsZero() || b.index.replicas[v.id] == 0:
		case state.offlineSince.IsZero() && v.id == b.stopping:
			return fmt.Sprintf("broker %d is restarting", v.id)
		case state.offlineSince.IsZero() && b.image.IsDemoted(v.id):
			return fmt.Sprintf("broker %d is demoted", v.id)
		case state.offlineSince.IsZero():
			return fmt.Sprintf("broker %d has %s out of sync", v.id, human.Count(b.index.lagging[v.id], "replica"))
		case v.missing || v.decommissioning:
		case v.outage || b.settings.ReplaceAfter < 0 || b.settings.Mode == config.BalancerOff:
			return fmt.Sprintf("broker %d is offline", v.id)
		default:
			left := b.settings.ReplaceAfter - now.Sub(state.offlineSince)
			return fmt.Sprintf("broker %d is offline, and counts as missing in %s",
				v.id, human.Duration(left.Truncate(time.Second)+time.Second))
		}
	}
	if n := b.index.userMoves; n > 0 {
		return fmt.Sprintf("other reassignments are moving %s", human.Count(n, "partition"))
	}
	return ""
}

// missingReport describes a running broker that has not reported its load since the brokers last changed.
func (b *Balancer) missingReport() string {
	for _, v := range b.brokers {
		if state := b.brokerState(v.id); state.offlineSince.IsZero() && state.reportedAt.Before(b.brokersChangedAt) {
			return fmt.Sprintf("broker %d has not reported its load yet", v.id)
		}
	}
	return ""
}
