package controller

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// The controller admits a node to stop if three conditions hold: no other node is admitted, every partition keeps
// enough in-sync replicas, and the quorum keeps its majority.
//
// The first condition covers the time in which an admitted node still looks healthy. The admission is therefore a
// metadata record, and the node learns of it only after the commit. Its timeout is soft state, which a new active
// controller starts again. A failover can thus extend an admission, but never shorten it.
//
// The admission ends when the node has restarted and caught up, or after admissionTimeout. A node that is still down at
// that time is in no ISR and is not a responsive voter, so the other two conditions take over.
//
// The leaders keep a demoted broker out of the ISRs, so a node could wait for it forever. If nothing else is in the
// way, the node gets a pending admission. The leaders then add the demoted broker, and a later request succeeds.
// A pending admission ends after stopRequestTimeout without a request.

const (
	// admissionTimeout is how long an admitted node that has not come back keeps other nodes from stopping. It is
	// longer than a controlled shutdown may take.
	admissionTimeout = time.Minute
	// stopRequestTimeout is how long a node counts as terminating after it has last asked to stop.
	stopRequestTimeout = 5 * time.Second
	// voterSilenceTimeout is how long a voter counts as alive after it was last caught up.
	voterSilenceTimeout = 3 * time.Second
	// maxNamedPartitions limits the partitions that a decision names.
	maxNamedPartitions = 3
)

// stopState is the active controller's soft state for admitting nodes to stop.
type stopState struct {
	activeSince time.Time
	// admissionExpiry is when the admission in the metadata ends at the latest.
	admissionExpiry time.Time
	// requests holds the latest request of each terminating node.
	requests map[kafka.NodeID]stopRequest
	// caughtUp holds the time at which each other voter last had all committed records.
	caughtUp map[kafka.NodeID]time.Time
}

type stopRequest struct {
	at          time.Time
	incarnation kafka.UUID
}

// newStopState returns the state of a controller that has become active at now.
func newStopState(now time.Time) stopState {
	return stopState{
		activeSince:     now,
		admissionExpiry: now.Add(admissionTimeout),
		requests:        map[kafka.NodeID]stopRequest{},
		caughtUp:        map[kafka.NodeID]time.Time{},
	}
}

// RecordVoterCaughtUp records that a voter has confirmed at now that it has all committed records.
func (c *Core) RecordVoterCaughtUp(now time.Time, id kafka.NodeID) {
	if c.active && slices.Contains(c.voters, id) {
		c.stops.caughtUp[id] = now
	}
}

// MayStop decides whether a node may stop, and admits it if so. The response is an operations.StopDecision. A node that
// is already admitted is checked again, and its admission is renewed. MayStop returns BROKER_ID_NOT_REGISTERED for an
// unknown node, unless that node is terminating.
func (c *Core) MayStop(now time.Time, args operations.MayStopArgs) Result {
	id := kafka.NodeID(args.NodeID)
	// A terminating node may never have registered. In any other request, an unknown ID is a typing mistake, and the
	// caller would take a positive decision as the permission to stop another node.
	if !args.Terminating && !slices.Contains(c.knownNodes(), id) {
		return Result{Err: unknownNodeError(id)}
	}
	d := operations.StopDecision{NodeID: args.NodeID, MayStop: true, Obstacles: []string{}, Notes: []string{}}
	isVoter := slices.Contains(c.voters, id)
	if args.Terminating && !args.DryRun && (isVoter || c.image.Broker(id) != nil) {
		c.stops.requests[id] = stopRequest{at: now, incarnation: c.incarnationOf(id)}
		if c.isClusterStopping(now) {
			d.ClusterStopping = true
			d.Notes = append(d.Notes, "every live node of the cluster is stopping")
			return Result{Response: d}
		}
	}
	if !isVoter && (c.image.Broker(id) == nil || !c.hasRole(id, roleReplica)) {
		d.Notes = append(d.Notes, fmt.Sprintf("node %d is not a voter and has no replicas", id))
		return Result{Response: d}
	}
	current := c.image.StopAdmission()
	isAdmitted := current != nil && current.NodeID == id && !current.IsPending // The node may already be stopping.
	other := current
	if other != nil && (other.NodeID == id || c.hasEnded(now, other)) {
		other = nil
	}
	if other != nil && !other.IsPending {
		d.Obstacles = append(d.Obstacles, c.describeAdmission(other))
	}
	needsOnlyDemoted := c.checkPartitionsWithout(now, id, &d)
	if isVoter {
		c.checkQuorumWithout(now, id, &d)
	}
	d.MayStop = len(d.Obstacles) == 0
	admission := &metadata.StopAdmission{NodeID: id, Incarnation: c.incarnationOf(id), Terminating: args.Terminating}
	switch {
	case args.DryRun:
		return Result{Response: d}
	case d.MayStop:
		// Write the record even for a renewal. Its commit proves that this controller was still active when it decided.
		c.log.Info("Admitting a node to stop", "node", id)
		c.stops.admissionExpiry = now.Add(admissionTimeout)
	case needsOnlyDemoted && len(d.Obstacles) == 1 && other == nil && !isAdmitted:
		admission.IsPending = true
		c.stops.admissionExpiry = now.Add(stopRequestTimeout)
		if current != nil && *current == *admission {
			return Result{Response: d}
		}
	default:
		return Result{Response: d}
	}
	return Result{Records: []metadata.Record{metadata.StopAdmissionRecord(admission)}, Response: d}
}

// incarnationOf returns the ID of the node's most recently registered process, or zero if it is not registered.
func (c *Core) incarnationOf(id kafka.NodeID) kafka.UUID {
	if b := c.image.Broker(id); b != nil {
		return b.IncarnationID
	}
	if controller := c.image.Controller(id); controller != nil {
		return controller.IncarnationID
	}
	return kafka.UUID{}
}

// isClusterStopping reports whether every live node is terminating. Waiting is then pointless, because no node will
// come back. A node counts as live in case of doubt, such as just after a controller failover.
func (c *Core) isClusterStopping(now time.Time) bool {
	a := c.image.StopAdmission()
	isTerminating := func(id kafka.NodeID) bool {
		if a != nil && a.NodeID == id && a.Terminating && a.Incarnation == c.incarnationOf(id) {
			return true
		}
		r, ok := c.stops.requests[id]
		return ok && now.Sub(r.at) < stopRequestTimeout && r.incarnation == c.incarnationOf(id)
	}
	for b := range c.image.Brokers() {
		if c.hasSession(b, now) && !isTerminating(b.ID) {
			return false
		}
	}
	for _, id := range c.voters {
		isLive := id == c.options.NodeID || now.Sub(c.stops.activeSince) < voterSilenceTimeout ||
			now.Sub(c.stops.caughtUp[id]) < voterSilenceTimeout
		if isLive && !isTerminating(id) {
			return false
		}
	}
	return true
}

// hasEnded reports whether the admission has expired, or its node has restarted and caught up.
func (c *Core) hasEnded(now time.Time, a *metadata.StopAdmission) bool {
	switch id := a.NodeID; {
	case !now.Before(c.stops.admissionExpiry):
		return true
	case c.incarnationOf(id) == a.Incarnation, slices.Contains(c.voters, id) && !c.isVoterCaughtUp(now, id):
		return false
	default:
		return c.image.Broker(id) == nil || c.isBrokerCaughtUp(id)
	}
}

// endAdmission returns the record that deletes an admission which has ended, or nil. Without that record, the next
// active controller could put the admission into force again.
func (c *Core) endAdmission(now time.Time) []metadata.Record {
	if a := c.image.StopAdmission(); a == nil || !c.hasEnded(now, a) {
		return nil
	}
	return []metadata.Record{metadata.StopAdmissionRecord(nil)}
}

func (c *Core) describeAdmission(a *metadata.StopAdmission) string {
	if c.incarnationOf(a.NodeID) == a.Incarnation {
		return fmt.Sprintf("node %d was allowed to stop and has not restarted yet", a.NodeID)
	}
	return fmt.Sprintf("node %d has restarted and is still catching up", a.NodeID)
}

// isBrokerCaughtUp reports whether the broker is active and has joined all ISRs that it can join.
func (c *Core) isBrokerCaughtUp(id kafka.NodeID) bool {
	if !c.isActive(id) {
		return false
	}
	if c.image.IsDemoted(id) {
		return true // The leaders keep it out of the ISRs.
	}
	b := c.image.Broker(id)
	for p := range c.search(id, roleOutOfSync) {
		if p.IsLagging(b) {
			return false
		}
	}
	return true
}

// isVoterCaughtUp reports whether the voter has had all committed records within the last election timeout.
func (c *Core) isVoterCaughtUp(now time.Time, id kafka.NodeID) bool {
	return id == c.options.NodeID ||
		now.Sub(c.stops.caughtUp[id]) < c.options.Config.Broker.ControllerQuorumElectionTimeout
}

// checkPartitionsWithout adds an obstacle to d if a partition needs the broker in its ISR. It reports whether demoted
// brokers without symptoms could remove that obstacle by joining the ISRs.
//
// A partition must keep its minimum ISR. If it has too few replicas for that even when all of them are in sync, it must
// only keep one in-sync replica. If it has no other replica, waiting cannot help.
func (c *Core) checkPartitionsWithout(now time.Time, id kafka.NodeID, d *operations.StopDecision) (needsDemoted bool) {
	canJoin := filter(c.image.DemotedNodes(), func(id kafka.NodeID) bool {
		return c.isActive(id) && !c.hasSymptoms(now, id)
	})
	needsOthers := false
	var blocking, neverSafe []string
	var awaited []kafka.NodeID
	for _, p := range c.partitionsOf(roleReplica, id) {
		isAdding := slices.Contains(p.AddingReplicas, id)
		switch {
		case p.Leader == kafka.NoNode, !slices.Contains(p.ISR, id) && !isAdding:
			continue
		}
		isr := without(p.ISR, id)
		if isAdding {
			// The broker may still join the ISR before it stops, and thereby complete the reassignment.
			isr = union(without(isr, p.RemovingReplicas...), without(p.AddingReplicas, id))
		}
		// Count the replicas that the partition will have when a reassignment in progress is complete.
		others := without(without(p.Replicas, p.RemovingReplicas...), id)
		minISR := c.effectiveMinISR(p.topic)
		required := minISR
		if len(others) < minISR {
			required = min(len(others), 1)
		}
		switch inSync := len(isr); {
		case inSync < required:
			blocking = append(blocking, partitionName(p.topic.Name, p.id))
			outside := without(others, p.ISR...)
			awaited = union(awaited, outside)
			joining := len(outside) - len(without(outside, canJoin...))
			needsOthers = needsOthers || inSync+joining < required
		case inSync < minISR && !isAdding:
			neverSafe = append(neverSafe, partitionName(p.topic.Name, p.id))
		}
	}
	if len(blocking) > 0 {
		sorts.Sort(awaited)
		why := "not in sync: " + describeNodeList("broker", awaited)
		if demoted := filter(awaited, c.image.IsDemoted); len(demoted) > 0 && needsOthers {
			why += "; demoted: " + describeNodeList("broker", demoted)
		} else if len(demoted) > 0 {
			why += "; a demoted broker joins the ISRs while a node is waiting to stop"
		}
		d.Obstacles = append(d.Obstacles, fmt.Sprintf("%s would have too few in-sync replicas (%s)",
			describePartitionList(blocking), why))
	}
	if len(neverSafe) > 0 {
		d.Notes = append(d.Notes, fmt.Sprintf("%s will reject writes with acks=all while the node is down, "+
			"because the replication factor is not above min.insync.replicas", describePartitionList(neverSafe)))
	}
	return len(blocking) > 0 && !needsOthers
}

// checkQuorumWithout adds an obstacle to d unless the other voters that are caught up form a majority.
func (c *Core) checkQuorumWithout(now time.Time, id kafka.NodeID, d *operations.StopDecision) {
	majority := len(c.voters)/2 + 1
	others := without(c.voters, id)
	if len(others) < majority {
		d.Notes = append(d.Notes,
			"no controller will be active while the node is down, because the quorum has fewer than three voters")
		return
	}
	behind := filter(others, func(voter kafka.NodeID) bool { return !c.isVoterCaughtUp(now, voter) })
	if len(others)-len(behind) < majority {
		d.Obstacles = append(d.Obstacles, fmt.Sprintf(
			"the metadata quorum would lose its majority (down or not caught up: %s)",
			describeNodeList("voter", behind)))
	}
}

// describePartitionList returns a phrase such as "partition a-0" or "partitions a-0, a-1, a-2 and 5 more".
func describePartitionList(names []string) string {
	switch n := len(names); {
	case n == 1:
		return "partition " + names[0]
	case n <= maxNamedPartitions:
		return "partitions " + strings.Join(names, ", ")
	default:
		return fmt.Sprintf("partitions %s and %d more",
			strings.Join(names[:maxNamedPartitions], ", "), n-maxNamedPartitions)
	}
}

// describeNodeList returns a phrase such as "broker 1" or "brokers 1, 2".
func describeNodeList(role string, ids []kafka.NodeID) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = fmt.Sprint(id)
	}
	if len(ids) > 1 {
		role += "s"
	}
	return role + " " + strings.Join(names, ", ")
}
