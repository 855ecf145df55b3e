package controller

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/kraft/balancer"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// resetBalancer discards the soft state of the balancer.
func (c *Core) resetBalancer() {
	c.balancer = balancer.New(balancer.Options{Config: c.options.Config, IsPinned: c.isPinned, Logger: c.log})
}

// isPinned reports whether the balancer's optional moves would do harm to a topic. An internal topic that has yet to
// grow must keep all its partitions on the same brokers (see growInternalTopics).
func (c *Core) isPinned(topic *metadata.Topic) bool {
	first := topic.Partition(0)
	return first != nil && c.isInternalTopic(topic.Name) &&
		slices.ContainsFunc(c.internalTopics(), func(t internalTopic) bool {
			return t.name == topic.Name && first.ReplicationFactor() < t.replicationFactor
		})
}

// awaitShare returns the record that tells the balancer to give a registering broker its share of the replicas. It
// returns nil if the broker is already registered or the cluster has no partitions.
func (c *Core) awaitShare(id kafka.NodeID) []metadata.Record {
	if c.image.Broker(id) != nil || c.image.NumPartitions() == 0 {
		return nil
	}
	return []metadata.Record{metadata.AwaitShareRecord(id)}
}

// balance returns the records that start and cancel the balancer's moves.
//
// Differs from Kafka: the controller reassigns partitions by itself to fill new brokers, replace missing brokers,
// repair rack violations and relieve full disks, unless moldau.balancer.mode is off. Kafka moves a partition only on
// request.
func (c *Core) balance(now time.Time) []metadata.Record {
	actions, records := c.balancer.Step(now, c.image)
	for _, action := range actions {
		record, err := c.moveRecord(action)
		if err != nil {
			c.log.Error("The balancer has planned an invalid move",
				"partition", partitionName(action.Topic.Name, action.Partition), "err", err)
		} else if record != nil {
			records = append(records, record)
		}
	}
	return records
}

// moveRecord returns the record that carries out an action of the balancer, or nil if the action changes nothing.
func (c *Core) moveRecord(action balancer.Action) (*metadata.PartitionChangeRecord, error) {
	partition := action.Topic.Partition(action.Partition)
	p := c.newPartitionChange(action.Topic, action.Partition, partition)
	if action.Replicas == nil {
		if err := c.cancelReassignment(action.Topic, p); err != nil {
			return nil, err
		}
		return p.record(), nil
	}
	if len(without(action.Replicas, partition.Replicas...)) == 0 {
		p.replicas = action.Replicas
		p.election = electPreferred
		return p.record(), nil
	}
	// The target may still have a replica on a broker that is no longer registered, which a client could not request.
	p.reassignTo(action.Replicas)
	record := p.record()
	record.MoveReason = action.Reason
	return record, nil
}

// DescribeBalancer returns the balancer's moves and what prevents further moves. It produces no records.
func (c *Core) DescribeBalancer(now time.Time, _ struct{}) Result {
	return Result{Response: c.balancer.Status(now, c.image)}
}

// PlanBalancer returns the moves that the balancer would start. It produces no records, and returns INVALID_REQUEST for
// an unknown mode.
func (c *Core) PlanBalancer(now time.Time, req operations.BalancerPlanRequest) Result {
	if !slices.Contains([]string{"", config.BalancerOff, config.BalancerAuto, config.BalancerContinuous}, req.Mode) {
		return reject(kerr.InvalidRequest, "The mode %q is unknown. Use off, auto or continuous.", req.Mode)
	}
	return Result{Response: c.balancer.DryRun(now, c.image, req.Mode)}
}

// BalancerStats returns the balancer's metrics as of the last Tick.
func (c *Core) BalancerStats() balancer.Stats { return c.balancer.Stats() }
