package controller

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// AlterPartitionReassignments starts, changes and cancels reassignments of partitions to other brokers (KIP-455). The
// new replicas are added first, and the old ones are removed once the new ones are in sync. Each partition has its own
// error in the response. If the request carries a private call, that call runs instead.
func (c *Core) AlterPartitionReassignments(now time.Time, req *kmsg.AlterPartitionAssignmentsRequest) Result {
	if result, isCall := c.dispatchCall(now, kafka.NoNode, req); isCall {
		return result
	}
	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	resp.Version = req.Version
	if len(req.Topics) == 0 {
		// As in Apache Kafka, the response to an empty request does not echo AllowReplicationFactorChange.
		resp.ErrorMessage = kmsg.StringPtr("")
		return Result{Response: resp}
	}
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	allowChange := req.AllowReplicationFactorChange || req.Version < 1
	edits := partitionEdits{core: c}
	for _, t := range req.Topics {
		rt := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		rt.Topic = t.Topic
		for i := range t.Partitions {
			partition := &t.Partitions[i]
			err := edits.edit(c.image.Topic(t.Topic), partition.Partition, func(c *Core) (metadata.Record, error) {
				return c.reassign(t.Topic, partition, allowChange)
			})
			p := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			p.Partition = partition.Partition
			p.ErrorCode = protocol.Code(err)
			p.ErrorMessage = protocol.Message(err)
			rt.Partitions = append(rt.Partitions, p)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return Result{Records: edits.records, Response: resp, Atomic: true}.checkRecordLimit()
}

func (c *Core) reassign(
	name string, req *kmsg.AlterPartitionAssignmentsRequestTopicPartition, allowChange bool,
) (metadata.Record, error) {
	topic := c.image.Topic(name)
	if topic == nil {
		return nil, kafka.Errorf(kerr.UnknownTopicOrPartition, "Unable to find a topic named %s.", name)
	}
	partition := topic.Partition(req.Partition)
	if partition == nil {
		return nil, kafka.Errorf(kerr.UnknownTopicOrPartition, "Unable to find partition %s:%d.", name, req.Partition)
	}
	p := c.newPartitionChange(topic, req.Partition, partition)
	var err error
	if req.Replicas == nil {
		err = c.cancelReassignment(topic, p)
	} else {
		err = c.changeReassignment(p, nodeIDs(req.Replicas), allowChange)
		if err == nil {
			err = c.checkReplicaCount(topic, partition, len(req.Replicas))
		}
	}
	if err != nil {
		return nil, err
	}
	if record := p.record(); record != nil {
		return record, nil
	}
	return nil, nil
}

// changeReassignment starts a reassignment of a partition to target, replacing any reassignment in progress. Replicas
// to be removed stay at the end of the replica list until the new ones are in sync. Replicas that the earlier
// reassignment was adding and that are not in target are removed immediately, unless they are the only ones in sync.
//
// Differs from Kafka: a new reassignment fully replaces one in progress. If the new target adds no replicas or removes
// none, Kafka keeps the AddingReplicas or RemovingReplicas of the earlier reassignment. The reassignment then never
// completes, or removes replicas that are in the target.
func (c *Core) changeReassignment(p *partitionChange, target []kafka.NodeID, allowChange bool) error {
	if err := c.checkAssignment(target, 0, p.partition.Replicas...); err != nil {
		return err
	}
	if !allowChange {
		if current := len(without(p.partition.Replicas, p.partition.RemovingReplicas...)); current != len(target) {
			return kafka.Errorf(kerr.InvalidReplicationFactor, "The replication factor is changed from %d to %d",
				current, len(target))
		}
	}
	p.reassignTo(target)
	return nil
}

// reassignTo sets the state with which a reassignment to target starts (see changeReassignment).
func (p *partitionChange) reassignTo(target []kafka.NodeID) {
	original := without(p.partition.Replicas, p.partition.AddingReplicas...)
	keep := slices.Concat(target, original)
	if isr := without(p.isr, without(p.isr, keep...)...); len(isr) > 0 {
		p.isr = isr
	} else {
		keep = p.partition.Replicas
	}
	removing := without(p.partition.Replicas, target...)
	removing = sorts.Sorted(slices.Values(without(removing, without(removing, keep...)...)))
	p.replicas = slices.Concat(target, removing)
	p.removing = removing
	p.adding = sorts.Sorted(slices.Values(without(target, original...)))
}

// cancelReassignment restores the original replicas. If only added replicas are in sync, that requires an unclean
// election.
func (c *Core) cancelReassignment(topic *metadata.Topic, p *partitionChange) error {
	if !p.partition.IsReassigning() {
		return kerr.NoReassignmentInProgress
	}
	p.replicas = without(p.partition.Replicas, p.partition.AddingReplicas...)
	p.isr = without(p.partition.ISR, p.partition.AddingReplicas...)
	p.removing = nil
	p.adding = nil
	unclean := c.uncleanElectionEnabled(topic.Name)
	if len(p.isr) == 0 {
		switch {
		case len(p.replicas) == 0:
			return kafka.Errorf(kerr.InvalidReplicaAssignment,
				"Invalid replica assignment: addingReplicas contains all replicas.")
		case !unclean:
			return kafka.Errorf(kerr.InvalidReplicaAssignment,
				"Unable to revert partition assignment for %s:%d because it would require an unclean leader election.",
				topic.Name, p.id)
		}
		if !p.elrEnabled {
			// None of the replicas from before the reassignment is in sync, so force the first one into the ISR. With
			// ELR enabled, the ISR stays empty instead, so that the replica with the most complete log is elected.
			p.isr = p.replicas[:1]
		}
	}
	return nil
}

// ListPartitionReassignments lists the reassignments in progress, for all topics or for the requested ones. It produces
// no records. If the request carries a private call, that call runs instead.
func (c *Core) ListPartitionReassignments(now time.Time, req *kmsg.ListPartitionReassignmentsRequest) Result {
	if result, isCall := c.dispatchCall(now, kafka.NoNode, req); isCall {
		return result
	}
	resp := kmsg.NewPtrListPartitionReassignmentsResponse()
	resp.Version = req.Version
	if req.Topics == nil {
		for _, p := range c.partitionsOf(roleReassigning, c.hosts()...) {
			if n := len(resp.Topics); n == 0 || resp.Topics[n-1].Topic != p.topic.Name {
				resp.Topics = append(resp.Topics, kmsg.ListPartitionReassignmentsResponseTopic{Topic: p.topic.Name})
			}
			addReassignment(&resp.Topics[len(resp.Topics)-1], p.id, p.Partition)
		}
	}
	for _, t := range req.Topics {
		topic, listed := c.image.Topic(t.Topic), kmsg.ListPartitionReassignmentsResponseTopic{Topic: t.Topic}
		for _, id := range t.Partitions {
			if p := partitionOrNil(topic, id); p != nil && p.IsReassigning() {
				addReassignment(&listed, id, p)
			}
		}
		if len(listed.Partitions) > 0 {
			resp.Topics = append(resp.Topics, listed)
		}
	}
	return Result{Response: resp}
}

func addReassignment(topic *kmsg.ListPartitionReassignmentsResponseTopic, id int32, partition *metadata.Partition) {
	p := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
	p.Partition = id
	p.Replicas = int32s(partition.Replicas)
	p.AddingReplicas = int32s(partition.AddingReplicas)
	p.RemovingReplicas = int32s(partition.RemovingReplicas)
	topic.Partitions = append(topic.Partitions, p)
}
