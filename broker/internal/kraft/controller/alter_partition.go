package controller

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// AlterPartition applies the ISR changes that partition leaders request (KIP-497). STALE_BROKER_EPOCH rejects the whole
// request, and all other errors are per partition. NEW_LEADER_ELECTED means that the change was made, but completed a
// reassignment that moved the leadership away from the broker, or that the successor that it named was elected.
func (c *Core) AlterPartition(_ time.Time, req *kmsg.AlterPartitionRequest) Result {
	resp := kmsg.NewPtrAlterPartitionResponse()
	resp.Version = req.Version
	if len(req.Topics) == 0 { // An AlterPartition request without partitions succeeds regardless of the broker epoch.
		return Result{Response: resp}
	}
	broker, err := c.checkBrokerEpoch(kafka.NodeID(req.BrokerID), kafka.BrokerEpoch(req.BrokerEpoch))
	if err != nil {
		return Result{Err: err}
	}
	edits := partitionEdits{core: c}
	for i := range req.Topics {
		t := &req.Topics[i]
		topic := c.image.TopicByID(t.TopicID)
		if topic == nil && req.Version < 2 {
			topic = c.image.Topic(t.Topic)
		}
		rt := kmsg.NewAlterPartitionResponseTopic()
		rt.Topic = t.Topic
		rt.TopidID = t.TopicID
		for j := range t.Partitions {
			p := kmsg.NewAlterPartitionResponseTopicPartition()
			p.Partition = t.Partitions[j].Partition
			err := edits.edit(topic, p.Partition, func(c *Core) (metadata.Record, error) {
				if topic == nil {
					return nil, kerr.UnknownTopicID
				}
				return c.alterPartition(broker.ID, c.image.TopicByID(topic.ID), &t.Partitions[j], &p)
			})
			p.ErrorCode = protocol.Code(err)
			rt.Partitions = append(rt.Partitions, p)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return Result{Records: append(edits.records, c.restoreMinISR(edits.records)...), Response: resp}
}

// alterPartition returns the record for the change of one partition, or nil if nothing changes. It also fills in the
// partition's response.
func (c *Core) alterPartition(
	broker kafka.NodeID, topic *metadata.Topic,
	req *kmsg.AlterPartitionRequestTopicPartition, resp *kmsg.AlterPartitionResponseTopicPartition,
) (metadata.Record, error) {
	partition := topic.Partition(req.Partition)
	isr := requestedISR(req)
	if err := c.checkAlterPartition(broker, partition, req, isr); err != nil {
		c.log.Debug("Rejecting AlterPartition",
			"broker", broker, "partition", partitionName(topic.Name, req.Partition), "isr", isr, "error", err)
		if errors.Is(err, kerr.IneligibleReplica) {
			return c.bumpPartitionEpoch(topic, req.Partition, isr), err
		}
		return nil, err
	}
	p := c.newPartitionChange(topic, req.Partition, partition)
	if state := c.brokers[broker]; state == nil || state.metadataOffset < c.minISROffset {
		// The partition leader may not have seen the latest min.insync.replicas yet, and could commit records with a
		// smaller ISR. Assume a minimum of 1, so that replicas that leave the ISR do not become eligible leader
		// replicas (ELR).
		p.minISR = 1
	}
	p.isr = make([]kafka.NodeID, len(isr))
	for i, member := range isr {
		p.isr[i] = kafka.NodeID(member.BrokerID)
	}
	p.recovery = metadata.LeaderRecoveryState(req.LeaderRecoveryState)
	const maxSuccessorSize = 16
	if id, ok := extension.GetJSON[kafka.NodeID](&req.UnknownTags, extension.SuccessorTag, maxSuccessorSize); ok {
		p.successor = id
	}
	record := p.record()
	if record == nil {
		fillAlterPartition(resp, partition)
		return nil, nil
	}
	changed, err := partition.Merge(record)
	if err != nil {
		return nil, kafka.Errorf(kerr.UnknownServerError, "%v", err)
	}
	if record.Leader != metadata.LeaderUnchanged && record.Leader != broker {
		return record, kerr.NewLeaderElected
	}
	fillAlterPartition(resp, changed)
	return record, nil
}

// bumpPartitionEpoch returns a record that increments the partition epoch after the controller has rejected an ISR
// expansion. After the rejection, the leader commits records without the rejected replica. The new epoch ensures that a
// delayed duplicate of the AlterPartition request cannot add that replica later. bumpPartitionEpoch returns nil if the
// requested ISR has a stale broker epoch, because such a request can never succeed.
//
// Differs from Kafka: rejecting an AlterPartition request with INELIGIBLE_REPLICA may increment the partition epoch, so
// that a delayed duplicate of the request fails. Kafka accepts the duplicate once the broker is unfenced, which puts a
// replica that is missing committed records into the ISR.
func (c *Core) bumpPartitionEpoch(
	topic *metadata.Topic, id int32, isr []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR,
) metadata.Record {
	for _, member := range isr {
		b := c.image.Broker(kafka.NodeID(member.BrokerID))
		if member.BrokerEpoch != -1 && (b == nil || member.BrokerEpoch != int64(b.Epoch)) {
			return nil
		}
	}
	r := metadata.NewPartitionChange(c.metadataVersion().PartitionVersion(), id, topic.ID)
	r.ISR = topic.Partition(id).ISR
	return r
}

func fillAlterPartition(resp *kmsg.AlterPartitionResponseTopicPartition, p *metadata.Partition) {
	resp.LeaderID = int32(p.Leader)
	resp.LeaderEpoch = int32(p.LeaderEpoch)
	resp.ISR = int32s(p.ISR)
	resp.LeaderRecoveryState = int8(p.LeaderRecoveryState)
	resp.PartitionEpoch = int32(p.PartitionEpoch)
}

// requestedISR returns the ISR that an AlterPartition request proposes, as pairs of broker ID and broker epoch.
// Requests before version 3 have no broker epochs, so it fills in -1, which disables the epoch check.
func requestedISR(req *kmsg.AlterPartitionRequestTopicPartition) []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR {
	if len(req.NewISR) == 0 {
		return req.NewEpochISR
	}
	isr := make([]kmsg.AlterPartitionRequestTopicPartitionNewEpochISR, len(req.NewISR))
	for i, id := range req.NewISR {
		isr[i] = kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{BrokerID: id, BrokerEpoch: -1}
	}
	return isr
}

func (c *Core) checkAlterPartition(
	broker kafka.NodeID, p *metadata.Partition,
	req *kmsg.AlterPartitionRequestTopicPartition, isr []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR,
) error {
	recovery := metadata.LeaderRecoveryState(req.LeaderRecoveryState)
	switch {
	case p == nil:
		return kerr.UnknownTopicOrPartition
	case req.LeaderEpoch > int32(p.LeaderEpoch) || req.PartitionEpoch > int32(p.PartitionEpoch):
		// The partition leader has newer metadata than this controller, so this controller is no longer the active one.
		return kerr.NotController
	case req.LeaderEpoch < int32(p.LeaderEpoch):
		return kerr.FencedLeaderEpoch
	case broker != p.Leader:
		return kerr.InvalidRequest
	case req.PartitionEpoch < int32(p.PartitionEpoch):
		return kerr.InvalidUpdateVersion
	case !validISR(p, isr):
		return kerr.InvalidRequest
	case recovery != metadata.LeaderRecovered && recovery != metadata.LeaderRecovering:
		return kerr.InvalidRequest
	case recovery == metadata.LeaderRecovering && (len(isr) > 1 || p.LeaderRecoveryState == metadata.LeaderRecovered):
		return kerr.InvalidRequest
	}
	for _, member := range isr {
		b := c.image.Broker(kafka.NodeID(member.BrokerID))
		switch {
		case b == nil, !b.IsActive(), member.BrokerEpoch != -1 && member.BrokerEpoch != int64(b.Epoch):
			return kerr.IneligibleReplica
		}
	}
	return nil
}

// validISR reports whether the ISR contains the leader, only replicas, and no duplicates.
func validISR(p *metadata.Partition, isr []kmsg.AlterPartitionRequestTopicPartitionNewEpochISR) bool {
	seen := map[int32]bool{}
	for _, member := range isr {
		if seen[member.BrokerID] || !slices.Contains(p.Replicas, kafka.NodeID(member.BrokerID)) {
			return false
		}
		seen[member.BrokerID] = true
	}
	return seen[int32(p.Leader)]
}

// AssignReplicasToDirs records the log directories of a broker's replicas (KIP-858). Replicas in an offline directory
// leave the ISRs.
func (c *Core) AssignReplicasToDirs(_ time.Time, req *kmsg.AssignReplicasToDirsRequest) Result {
	if !c.metadataVersion().DirectoriesSupported() {
		return reject(kerr.UnsupportedVersion, "Directory assignment is not supported yet.")
	}
	broker, err := c.checkBrokerEpoch(kafka.NodeID(req.BrokerID), kafka.BrokerEpoch(req.BrokerEpoch))
	if err != nil {
		return Result{Err: err}
	}
	resp := kmsg.NewPtrAssignReplicasToDirsResponse()
	resp.Version = req.Version
	edits := partitionEdits{core: c}
	offline := map[metadata.Replica]bool{}
	for _, d := range req.Directories {
		rd := kmsg.NewAssignReplicasToDirsResponseDirectory()
		rd.ID = d.ID
		for _, t := range d.Topics {
			rt := kmsg.NewAssignReplicasToDirsResponseDirectoryTopic()
			rt.TopicID = t.TopicID
			for _, p := range t.Partitions {
				rp := kmsg.NewAssignReplicasToDirsResponseDirectoryTopicPartition()
				rp.Partition = p.Partition
				err := edits.edit(c.image.TopicByID(t.TopicID), p.Partition, func(c *Core) (metadata.Record, error) {
					return c.assignDirectory(broker, t.TopicID, p.Partition, d.ID)
				})
				if err == nil && !broker.HasOnlineDirectory(d.ID) {
					offline[metadata.Replica{TopicID: t.TopicID, Partition: p.Partition}] = true
				}
				rp.ErrorCode = protocol.Code(err)
				rt.Partitions = append(rt.Partitions, rp)
			}
			rd.Topics = append(rd.Topics, rt)
		}
		resp.Directories = append(resp.Directories, rd)
	}
	records := edits.records
	if len(offline) > 0 {
		next := edits.apply()
		records = append(records, next.partitionChanges(
			leadershipChange{remove: []kafka.NodeID{broker.ID}},
			next.replicasWhere(broker.ID, func(p topicPartition) bool {
				return offline[metadata.Replica{TopicID: p.topic.ID, Partition: p.id}]
			}),
		)...)
	}
	return Result{Records: records, Response: resp}
}

func (c *Core) assignDirectory(
	b *metadata.Broker, topicID kafka.UUID, id int32, dir kafka.UUID,
) (metadata.Record, error) {
	topic := c.image.TopicByID(topicID)
	if topic == nil {
		return nil, kerr.UnknownTopicID
	}
	partition := topic.Partition(id)
	switch {
	case partition == nil:
		return nil, kerr.UnknownTopicOrPartition
	case !partition.HasReplica(b.ID):
		return nil, kerr.NotLeaderForPartition
	}
	p := c.newPartitionChange(topic, id, partition)
	if dir != kafka.LostDirectory {
		p.distrustReappearedLog(b.ID)
	}
	p.directories[b.ID] = dir
	if record := p.record(); record != nil {
		return record, nil
	}
	return nil, nil
}
