package controller

import (
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// These are the election types of the ElectLeaders API (KIP-460).
const (
	electionPreferred int8 = 0
	electionUnclean   int8 = 1
)

// ElectLeaders runs a preferred or an unclean election for partitions. If the request selects all topics (nil), the
// response omits the partitions that need no election.
func (c *Core) ElectLeaders(_ time.Time, req *kmsg.ElectLeadersRequest) Result {
	resp := kmsg.NewPtrElectLeadersResponse()
	resp.Version = req.Version
	if req.Topics != nil && len(req.Topics) == 0 {
		// An ElectLeaders request without partitions succeeds even if its election type is invalid.
		return Result{Response: resp}
	}
	if req.ElectionType != electionPreferred && req.ElectionType != electionUnclean {
		return reject(kerr.InvalidRequest, "Unknown election type %d", req.ElectionType)
	}
	topics := req.Topics
	if topics == nil {
		topics = c.allPartitions()
	}
	edits := partitionEdits{core: c}
	for _, t := range topics {
		rt := kmsg.NewElectLeadersResponseTopic()
		rt.Topic = t.Topic
		for _, id := range t.Partitions {
			err := edits.edit(c.image.Topic(t.Topic), id, func(c *Core) (metadata.Record, error) {
				return c.electLeader(t.Topic, id, req.ElectionType)
			})
			if req.Topics == nil && errors.Is(err, kerr.ElectionNotNeeded) {
				continue
			}
			p := kmsg.NewElectLeadersResponseTopicPartition()
			p.Partition = id
			p.ErrorCode = protocol.Code(err)
			p.ErrorMessage = protocol.Message(err)
			rt.Partitions = append(rt.Partitions, p)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return Result{Records: edits.records, Response: resp}.checkRecordLimit()
}

func (c *Core) allPartitions() []kmsg.ElectLeadersRequestTopic {
	all := []kmsg.ElectLeadersRequestTopic{}
	for topic := range c.image.Topics() {
		t := kmsg.NewElectLeadersRequestTopic()
		t.Topic = topic.Name
		for id := range topic.Partitions() {
			t.Partitions = append(t.Partitions, id)
		}
		all = append(all, t)
	}
	return all
}

func (c *Core) electLeader(name string, id int32, electionType int8) (metadata.Record, error) {
	topic := c.image.Topic(name)
	if topic == nil {
		return nil, kafka.Errorf(kerr.UnknownTopicOrPartition, "No such topic as %s", name)
	}
	partition := topic.Partition(id)
	if partition == nil {
		return nil, kafka.Errorf(kerr.UnknownTopicOrPartition, "No such partition as %s", partitionName(name, id))
	}
	p := c.newPartitionChange(topic, id, partition)
	needed := !partition.HasPreferredLeader()
	failed := kerr.PreferredLeaderNotAvailable
	p.election = electPreferred
	if electionType == electionUnclean {
		needed = partition.Leader == kafka.NoNode
		failed = kerr.EligibleLeadersNotAvailable
		p.election = electUnclean
		p.acceptsEmptyLog = true
	}
	if !needed {
		return nil, kafka.Errorf(kerr.ElectionNotNeeded, "Leader election not needed for topic partition.")
	}
	record := p.record()
	if record == nil {
		if id, ok := p.newRecovery().findOfflineLog(); ok && electionType == electionUnclean {
			return nil, kafka.Errorf(failed, "Broker %d cannot open its log, which may have records. If its disk has "+
				"failed, repair the disk or remove it from log.dirs, and restart the broker.", id)
		}
		if preferred := partition.Replicas[0]; electionType != electionUnclean && c.image.IsDemoted(preferred) {
			return nil, kafka.Errorf(failed, "The preferred leader, broker %d, is demoted.", preferred)
		}
		return nil, withDefaultMessage(failed)
	}
	return record, nil
}

// withDefaultMessage returns an error whose message is the standard description of the code. Use it where Kafka sends
// that description to clients.
func withDefaultMessage(code *kerr.Error) error {
	// Some descriptions in package kerr lack Kafka's final period.
	return kafka.Errorf(code, "%s.", strings.TrimSuffix(code.Description, "."))
}
