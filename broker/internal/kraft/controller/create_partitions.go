package controller

import (
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// CreatePartitions adds partitions to topics. Each topic has its own error in
// the response.
func (c *Core) CreatePartitions(_ time.Time, req *kmsg.CreatePartitionsRequest) Result {
	count := map[string]int{}
	for _, t := range req.Topics {
		count[t.Topic]++
	}
	resp := kmsg.NewPtrCreatePartitionsResponse()
	resp.Version = req.Version
	var records []metadata.Record
	for i := range req.Topics {
		name := req.Topics[i].Topic
		if count[name] == 0 {
			continue
		}
		t := kmsg.NewCreatePartitionsResponseTopic()
		t.Topic = name
		err := new(c.image.MirroredTopic(name)).CheckWritable(name)
		if count[name] > 1 {
			err = kafka.Errorf(kerr.InvalidRequest, "Duplicate topic name.")
			count[name] = 0
		} else if err == nil {
			var created []metadata.Record
			created, err = c.createPartitions(&req.Topics[i])
			records = append(records, created...)
		}
		t.ErrorCode = protocol.Code(err)
		t.ErrorMessage = protocol.Message(err)
		resp.Topics = append(resp.Topics, t)
	}
	result := Result{Records: records, Response: resp, Atomic: true}.checkRecordLimit()
	if req.ValidateOnly {
		result.Records = nil
	}
	return result
}

func (c *Core) createPartitions(t *kmsg.CreatePartitionsRequestTopic) ([]metadata.Record, error) {
	topic := c.image.Topic(t.Topic)
	if topic == nil {
		return nil, kerr.UnknownTopicOrPartition
	}
	have := topic.NumPartitions()
	additional := int(t.Count) - have
	switch {
	case t.Topic == kafka.RemoteLogMetadataTopic && c.options.Config.Broker.Store.Enabled:
		return nil, kafka.Errorf(kerr.PolicyViolation, "The topic lists the segments in the object store. "+
			"It cannot get more partitions, because the brokers would read its records in the wrong order.")
	case additional > 0 && c.image.IsDelayTopic(t.Topic):
		return nil, kafka.Errorf(kerr.PolicyViolation, "A delay topic cannot get more partitions, because a key would "+
			"no longer replace or cancel its waiting record. Create another delay topic for the same target.")
	case additional == 0:
		return nil, kafka.Errorf(kerr.InvalidPartitions, "Topic already has %d partition(s).", have)
	case additional < 0:
		return nil, kafka.Errorf(kerr.InvalidPartitions,
			"The topic %s currently has %d partition(s); %d would not be an increase.", t.Topic, have, t.Count)
	case t.Assignment != nil && len(t.Assignment) != additional:
		return nil, kafka.Errorf(kerr.InvalidReplicaAssignment,
			"Attempted to add %d additional partition(s), but only %d assignment(s) were specified.",
			additional, len(t.Assignment))
	case additional > maxRecordsPerOperation:
		return nil, kafka.Errorf(kerr.PolicyViolation, "Unable to perform excessively large batch operation.")
	}
	first := topic.Partition(0)
	if first == nil || first.ReplicationFactor() > math.MaxInt16 {
		return nil, kafka.Errorf(kerr.UnknownServerError, "Invalid state: topic %s appears to have no partitions.",
			t.Topic)
	}
	// Differs from Kafka: while the first partition of a topic is being reassigned, new partitions get the replication
	// factor that it will have afterwards. Kafka counts both its old and its new replicas.
	assignments, err := c.assignNewPartitions(t, have, additional, first.ReplicationFactor())
	if err != nil {
		return nil, err
	}
	if err := c.checkPartitionCount(topic, int(t.Count)); err != nil {
		return nil, err
	}
	if err := c.checkMutationQuota(t.Topic, additional); err != nil {
		return nil, err
	}
	records := make([]metadata.Record, len(assignments))
	epoch := c.firstLeaderEpoch(topic)
	for i, a := range assignments {
		r := c.newPartitionRecord(topic.ID, int32(have+i), a)
		r.LeaderEpoch = epoch
		records[i] = r
	}
	return records, nil
}

// firstLeaderEpoch returns the leader epoch of a partition that is added to a topic.
//
// In a restored cluster, the old cluster may have added the same partition after the restore point, and sinks may have
// its records. The new partition must not reuse their epochs, so it starts where the restore has put the others. The
// same holds after a mirror's failover.
func (c *Core) firstLeaderEpoch(topic *metadata.Topic) kafka.LeaderEpoch {
	if c.image.Restore().Stage == 0 && c.image.MirroredTopic(topic.Name).State == "" {
		return 0
	}
	return topic.Partition(0).LeaderEpoch
}

func (c *Core) assignNewPartitions(
	t *kmsg.CreatePartitionsRequestTopic, have, additional, replicationFactor int,
) ([]newAssignment, error) {
	if t.Assignment == nil {
		placed, err := newPlacer(c.options.Rand, c.image).place(additional, replicationFactor)
		if err != nil {
			return nil, err
		}
		return c.withISRs(placed, replicationFactor)
	}
	assignments := make([]newAssignment, len(t.Assignment))
	for i, a := range t.Assignment {
		assignment, err := c.manualAssignment(a.Replicas, replicationFactor, int32(have+i))
		if err != nil {
			return nil, err
		}
		assignments[i] = assignment
	}
	return assignments, nil
}
