package controller

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// A decommission removes a node from the cluster. The request is stored as a metadata.Decommission, and the progress is
// derived from the rest of the metadata, so a new active controller continues where the previous one stopped:
//
//  1. From the moment that the request is stored, no new replica is placed on the node.
//  2. The balancer moves the node's replicas to other brokers.
//  3. The quorum removes the node's vote (see VoterToRemove).
//  4. Tick unregisters the broker and the controller, and marks the decommission as complete.
//
// A complete decommission stays in the metadata and keeps the node from registering again. It ends when it is canceled,
// or when a node with the same ID and new directories registers.
//
// This file handles the requests. decommission_steps.go has steps 3 and 4.

// maxDecommissions limits the number of stored decommissions. At the limit, the oldest complete one is forgotten.
const maxDecommissions = 256

// isDecommissioning reports whether the decommission of a node is in progress or complete.
func (c *Core) isDecommissioning(id kafka.NodeID) bool { return c.image.IsDecommissioning(id) }

// AlterDecommissions starts and cancels decommissions. The Response is an operations.DecommissionChanges.
//
// It returns BROKER_ID_NOT_REGISTERED for an unknown node, INVALID_REPLICATION_FACTOR if too few brokers would remain,
// and INVALID_REQUEST for a contradictory request.
func (c *Core) AlterDecommissions(now time.Time, req operations.DecommissionRequest) Result {
	start, cancel, err := c.selectDecommissions(req)
	if err != nil {
		return Result{Err: err}
	}
	changes := operations.DecommissionChanges{Started: []int32{}, Canceled: []int32{}}
	var records []metadata.Record
	for _, id := range cancel {
		if c.isDecommissioning(id) {
			changes.Canceled = append(changes.Canceled, int32(id))
			records = append(records, metadata.RemoveDecommissionRecord(id))
		}
	}
	records = append(records, c.cancelDrainMoves(cancel)...)
	for _, id := range start {
		if !c.isDecommissioning(id) {
			changes.Started = append(changes.Started, int32(id))
			d := metadata.Decommission{
				NodeID:     id,
				Started:    now.UTC(),
				Partitions: c.countRole(id, roleReplica),
				Voter:      slices.Contains(c.voters, id),
			}
			records = append(records, d.Record())
		}
	}
	next := c.withRecords(records...)
	if err := next.checkRemainingBrokers(nodeIDs(changes.Started)); err != nil {
		return Result{Err: err}
	}
	evictions, err := next.evictDecommissions(start)
	if err != nil {
		return Result{Err: err}
	}
	changes.Decommissions = slices.DeleteFunc(next.describeDecommissions(now), func(d operations.Decommission) bool {
		return !slices.Contains(start, kafka.NodeID(d.NodeID))
	})
	c.addMoveStalls(now, changes.Decommissions)
	if req.DryRun || len(records) == 0 {
		return Result{Response: changes}
	}
	c.log.Info("Changing decommissions", "started", changes.Started, "canceled", changes.Canceled)
	c.decommissions.nextStep = now
	for _, id := range changes.Canceled {
		delete(c.decommissions.drainedAt, kafka.NodeID(id))
	}
	return Result{Records: append(records, evictions...), Response: changes, Atomic: true}
}

// selectDecommissions returns the sorted IDs of the nodes that the request wants to leave and to stay.
func (c *Core) selectDecommissions(req operations.DecommissionRequest) (start, cancel []kafka.NodeID, err error) {
	known := sortedSet(append(c.knownNodes(), c.hosts()...))
	if len(req.Keep) == 0 {
		start = sortedSet(nodeIDs(req.Start))
		cancel = sortedSet(nodeIDs(req.Cancel))
		for _, id := range start {
			switch {
			case !slices.Contains(known, id):
				return nil, nil, unknownNodeError(id)
			case slices.Contains(cancel, id):
				return nil, nil, kafka.Errorf(kerr.InvalidRequest,
					"The request both starts and cancels the decommission of node %d.", id)
			}
		}
		return start, cancel, nil
	}
	if len(req.Start)+len(req.Cancel) > 0 {
		return nil, nil, kafka.Errorf(kerr.InvalidRequest, "A request that lists the nodes to keep may list no others.")
	}
	for _, id := range known {
		switch d := c.image.Decommission(id); {
		case slices.ContainsFunc(req.Keep, func(r operations.NodeRange) bool { return r.Contains(int32(id)) }):
			cancel = append(cancel, id)
		case d == nil || !d.IsComplete():
			start = append(start, id)
		}
	}
	return start, cancel, nil
}

// knownNodes returns the sorted IDs of all nodes that are registered, vote or are decommissioned.
func (c *Core) knownNodes() []kafka.NodeID {
	ids := slices.Clone(c.voters)
	for b := range c.image.Brokers() {
		ids = append(ids, b.ID)
	}
	for controller := range c.image.Controllers() {
		ids = append(ids, controller.ID)
	}
	for _, d := range c.image.Decommissions() {
		ids = append(ids, d.NodeID)
	}
	return sortedSet(ids)
}

func unknownNodeError(id kafka.NodeID) error {
	return kafka.Errorf(kerr.BrokerIDNotRegistered, "The cluster has no node %d.", id)
}

func sortedSet(ids []kafka.NodeID) []kafka.NodeID {
	sorts.Sort(ids)
	return slices.Compact(ids)
}

// cancelDrainMoves returns the records that cancel the moves which a decommission of one of the nodes has started.
func (c *Core) cancelDrainMoves(nodes []kafka.NodeID) (records []metadata.Record) {
	stays := func(id kafka.NodeID) bool { return slices.Contains(nodes, id) }
	for _, partition := range c.partitionsOf(roleReassigning, c.hosts()...) {
		if partition.MoveReason != metadata.MoveDecommission ||
			!slices.ContainsFunc(partition.RemovingReplicas, stays) {
			continue
		}
		// Let the move finish if only its new replicas are in sync, because canceling it would lose records.
		if len(without(partition.ISR, partition.AddingReplicas...)) == 0 && len(partition.ISR) > 0 {
			continue
		}
		p := c.newPartitionChange(partition.topic, partition.id, partition.Partition)
		if c.cancelReassignment(partition.topic, p) != nil {
			continue
		}
		if r := p.record(); r != nil {
			records = append(records, r)
		}
	}
	return records
}

// checkRemainingBrokers returns an error if the brokers that stay cannot hold the replicas of the leaving nodes. Fenced
// brokers count, because they may return. The Core's metadata must include the decommissions of the leaving nodes.
func (c *Core) checkRemainingBrokers(leaving []kafka.NodeID) error {
	var staying []*metadata.Broker
	for b := range c.image.Brokers() {
		if !c.isDecommissioning(b.ID) {
			staying = append(staying, b)
		}
	}
	isBroker := func(id kafka.NodeID) bool { return c.image.Broker(id) != nil }
	if len(staying) == 0 && slices.ContainsFunc(leaving, isBroker) {
		return kafka.Errorf(kerr.InvalidReplicationFactor, "No broker would remain in the cluster.")
	}
	for _, p := range c.partitionsOf(roleReplica, leaving...) {
		usable := 0
		for _, b := range staying {
			if b.HasUncordonedDirectory() || p.HasReplica(b.ID) {
				usable++
			}
		}
		if needed := p.ReplicationFactor(); usable < needed {
			return kafka.Errorf(kerr.InvalidReplicationFactor,
				"Topic %s has a replication factor of %d, but only %d broker(s) would remain that can hold its "+
					"replicas.", p.topic.Name, needed, usable)
		}
	}
	return nil
}

// evictDecommissions returns the records that delete the oldest complete decommissions beyond maxDecommissions. It
// keeps those of the nodes in keep.
func (c *Core) evictDecommissions(keep []kafka.NodeID) (records []metadata.Record, err error) {
	all := c.image.Decommissions()
	excess := max(len(all)-maxDecommissions, 0)
	complete := slices.DeleteFunc(all, func(d *metadata.Decommission) bool {
		return !d.IsComplete() || slices.Contains(keep, d.NodeID)
	})
	if len(complete) < excess {
		return nil, kafka.Errorf(kerr.InvalidRequest, "At most %d nodes can be decommissioned at the same time.",
			maxDecommissions)
	}
	sorts.SortStableFunc(complete, func(a, b *metadata.Decommission) int { return a.Completed.Compare(b.Completed) })
	for _, d := range complete[:excess] {
		records = append(records, metadata.RemoveDecommissionRecord(d.NodeID))
	}
	return records, nil
}

// DescribeDecommissions returns the progress of all decommissions. The Response is an []operations.Decommission.
func (c *Core) DescribeDecommissions(now time.Time, _ struct{}) Result {
	described := c.describeDecommissions(now)
	c.addMoveStalls(now, described)
	return Result{Response: described}
}

// addMoveStalls adds the reasons why the balancer cannot move the replicas of the nodes. It must not be called on a
// copy from withRecords, because the balancer follows only the records that are replayed.
func (c *Core) addMoveStalls(now time.Time, described []operations.Decommission) {
	if !slices.ContainsFunc(described, func(d operations.Decommission) bool { return d.PartitionsLeft > 0 }) {
		return
	}
	for _, stall := range c.balancer.Stalls(now, c.image) {
		i := slices.IndexFunc(described, func(d operations.Decommission) bool { return d.NodeID == stall.Broker })
		if i < 0 || stall.Reason != metadata.MoveDecommission.String() {
			continue
		}
		partitions := strings.Join(stall.Examples, ", ")
		if more := stall.Partitions - len(stall.Examples); more > 0 {
			partitions += fmt.Sprintf(" and %d more", more)
		}
		described[i].Stalls = append(described[i].Stalls, operations.DecommissionStall{
			Reason: fmt.Sprintf("the replicas of %s cannot move, because %s", partitions, stall.Obstacle),
			Hint:   stall.Hint,
		})
	}
}

func (c *Core) describeDecommissions(now time.Time) []operations.Decommission {
	all := c.image.Decommissions()
	described := make([]operations.Decommission, len(all))
	for i, d := range all {
		status, replicas := &described[i], c.countRole(d.NodeID, roleReplica)
		*status = operations.Decommission{
			NodeID:           int32(d.NodeID),
			Phase:            operations.DecommissionUnregistering,
			Started:          d.Started,
			Completed:        d.Completed,
			Voter:            slices.Contains(c.voters, d.NodeID),
			Partitions:       max(d.Partitions, replicas),
			PartitionsLeft:   replicas,
			PartitionsMoving: c.countRole(d.NodeID, roleRemoving),
			Stalls:           []operations.DecommissionStall{},
		}
		switch {
		case d.IsComplete():
			status.Phase = operations.DecommissionComplete
			continue
		case status.PartitionsLeft > 0:
			status.Phase = operations.DecommissionMovingReplicas
		case status.Voter:
			status.Phase = operations.DecommissionRemovingVote
		}
		// Report a vote that cannot be removed while the replicas still move, so that the operator can act early.
		// A new active controller first has to hear from the other voters.
		settled := len(c.voters) == 1 || c.kraftVersion == 0 || now.Sub(c.stops.activeSince) >= voterSilenceTimeout
		if stall, ok := c.voteStall(now, d.NodeID); ok && status.Voter && settled {
			status.Stalls = append(status.Stalls, stall)
		}
	}
	return described
}

// admitNode decides whether a node with the given directories may register. It returns POLICY_VIOLATION if the node has
// been decommissioned. If a new node reuses the ID, it returns the record that ends its predecessor's decommission.
func (c *Core) admitNode(id kafka.NodeID, directories []kafka.UUID) ([]metadata.Record, error) {
	switch d := c.image.Decommission(id); {
	case d == nil || !d.IsComplete():
		return nil, nil // A node may restart while its replicas are moved.
	case d.AppliesTo(directories...):
		return nil, kafka.Errorf(kerr.PolicyViolation, "Node %d has been decommissioned.", id)
	default:
		c.log.Info("A new node takes the ID of a decommissioned node", "node", id)
		return []metadata.Record{metadata.RemoveDecommissionRecord(id)}, nil
	}
}

// CheckNewVoter returns POLICY_VIOLATION if a decommission keeps the controller with the given ID and metadata log
// directory from becoming a voter.
func (c *Core) CheckNewVoter(id kafka.NodeID, directory kafka.UUID) error {
	if d := c.image.Decommission(id); d != nil && d.AppliesTo(directory) {
		return kafka.Errorf(kerr.PolicyViolation,
			"Node %d cannot become a voter until its decommission is canceled.", id)
	}
	return nil
}
