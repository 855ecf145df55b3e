package balancer

import (
	"slices"
	"strconv"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

const (
	// maxActionsPerStep limits the work of one Step, so that other operations of the controller are not delayed.
	maxActionsPerStep = 500
	// A partition below smallSize bytes is copied in an instant, so smallPerSlot of them count as one move toward
	// moldau.balancer.max.moves.per.broker.
	smallSize    = 4 << 20
	smallPerSlot = 20
	// A move is reported as stalled if the size of its new replica has not changed for noProgressTime.
	noProgressTime = 5 * time.Minute
)

// progress records when the size of a move's new replica last changed.
type progress struct {
	copied int64
	at     time.Time
}

// trackProgress updates b.progress and b.motionless. It skips the moves that have another known obstacle, and those
// whose target does not report sizes.
func (b *Balancer) trackProgress(now time.Time) {
	previous, reported := b.progress, b.motionless
	b.progress = map[partitionKey]progress{}
	b.motionless = nil
	for _, key := range b.index.movingKeys() {
		p := b.index.moving[key]
		if p.Leader == kafka.NoNode || p.SpareReplicas() == 0 {
			continue
		}
		if target := b.brokerState(p.AddingReplicas[0]); !target.supportsReports || !target.offlineSince.IsZero() {
			continue
		}
		last, ok := previous[key]
		if copied := b.loads.of(key).copied; !ok || copied != last.copied {
			last = progress{copied, now}
		}
		b.progress[key] = last
		if hasLasted(last.at, now, noProgressTime) {
			topic := b.image.TopicByID(key.topicID)
			b.motionless.add(p.MoveReason, p.RemovingReplicas[0], noProgress, topic.Name, key.id)
		}
	}
	b.logNewStalls(reported, b.motionless)
}

// mayStart reports whether moves with the given reason may start now.
func (b *Balancer) mayStart(reason metadata.MoveReason) bool {
	switch {
	case reason == metadata.MoveDecommission:
		return true
	case b.settings.Paused || b.settings.Mode == config.BalancerOff:
		return false
	case reason == metadata.MoveMissingBroker || reason == metadata.MoveFullDisk:
		return b.repairsWait == ""
	default:
		return b.optionalWait == ""
	}
}

// cost returns how much of a broker's capacity for moves the copy of a partition uses.
func (b *Balancer) cost(key partitionKey) int {
	if load := b.loads.of(key); load.known && load.size < smallSize {
		return 1
	}
	return smallPerSlot
}

// startMoves removes the steps that can start now from the queue, and returns them. A move uses capacity of the broker
// that receives the replica and of the leader, which sends it.
func (b *Balancer) startMoves(now time.Time) []Action {
	used := map[kafka.NodeID]int{}
	for key, partition := range b.index.moving {
		if partition.Leader == kafka.NoNode {
			continue // This move copies nothing, and its leader may never return.
		}
		used[partition.Leader] += b.cost(key)
		for _, id := range partition.AddingReplicas {
			used[id] += b.cost(key)
		}
		if partition.MoveReason == metadata.MoveFullDisk {
			for _, id := range partition.RemovingReplicas {
				b.brokerState(id).sheddingAt = now
			}
		}
	}
	capacity := b.settings.MaxMovesPerBroker * smallPerSlot
	var actions []Action
	b.plan.queue = slices.DeleteFunc(b.plan.queue, func(s step) bool {
		if len(actions) == maxActionsPerStep || !b.mayStart(s.reason) || used[s.target] >= capacity {
			return false
		}
		topic := b.image.TopicByID(s.key.topicID)
		partition := topic.Partition(s.key.id)
		switch {
		case !b.isReady(s, partition), s.target != kafka.NoNode && used[partition.Leader] >= capacity:
			return false
		}
		if s.target != kafka.NoNode {
			used[s.target] += b.cost(s.key)
			used[partition.Leader] += b.cost(s.key)
		}
		b.recordStart(now, s, topic)
		actions = append(actions, Action{topic, s.key.id, convert[kafka.NodeID](s.to), s.reason})
		return true
	})
	return actions
}

// isReady reports whether the partition's earlier steps are complete, and whether the step's target can copy now.
func (b *Balancer) isReady(s step, partition *metadata.Partition) bool {
	isNext := slices.EqualFunc(s.from, partition.Replicas, func(a int32, b kafka.NodeID) bool { return a == int32(b) })
	_, proposed := b.proposed[s.key]
	return isNext && !proposed && !partition.IsReassigning() &&
		(s.target == kafka.NoNode || b.brokerState(s.target).unreadySince.IsZero())
}

func (b *Balancer) recordStart(now time.Time, s step, topic *metadata.Topic) {
	b.proposed[s.key] = struct{}{}
	b.plan.queuedBytes -= s.bytes
	b.started[s.reason]++
	if partitions := b.loads[s.key.topicID]; int(s.key.id) < len(partitions) {
		partitions[s.key.id].copied = 0
	}
	if s.reason == metadata.MoveSize || s.reason == metadata.MoveTraffic || s.reason == metadata.MoveFullDisk {
		b.restingUntil[s.key] = now.Add(restTime)
	}
	b.options.Logger.Info("The balancer moves a partition",
		"partition", partitionName(topic.Name, s.key.id), "reason", s.reason.String(), "from", s.from, "to", s.to)
}

// cancelStuckMoves returns the actions that cancel the balancer's moves whose target can no longer take the replica.
// The next plan chooses another target.
func (b *Balancer) cancelStuckMoves(now time.Time) []Action {
	var actions []Action
	for _, key := range b.index.movingKeys() {
		partition := b.index.moving[key]
		// The cancellation must leave a replica in sync.
		if len(partition.AddingReplicas) == 0 || partition.Leader == kafka.NoNode ||
			slices.Contains(partition.ISR, partition.AddingReplicas[0]) {
			continue
		}
		cause := b.whyUnusable(now, partition, partition.AddingReplicas[0])
		if cause == "" {
			continue
		}
		topic := b.image.TopicByID(key.topicID)
		b.options.Logger.Warn("The balancer cancels a move", "partition", partitionName(topic.Name, key.id),
			"target", partition.AddingReplicas[0], "cause", cause)
		b.proposed[key] = struct{}{}
		actions = append(actions, Action{Topic: topic, Partition: key.id})
		if len(actions) == maxActionsPerStep {
			break
		}
	}
	return actions
}

// whyUnusable tells why a broker cannot finish its new replica of a partition. It returns "" if the broker can.
func (b *Balancer) whyUnusable(now time.Time, partition *metadata.Partition, id kafka.NodeID) string {
	registration := b.index.brokers[id]
	dir, _ := partition.Directory(id)
	switch v := b.broker(id); {
	case registration == nil:
		return "the target is no longer registered"
	case v.decommissioning:
		return "the target is being decommissioned"
	case v.missing || hasLasted(b.brokerState(id).offlineSince, now, graceTime):
		return "the target is offline"
	case v.full:
		return "the disk of the target is full"
	case !registration.HasOnlineDirectory(dir):
		return "the log directory of the new replica has failed"
	default:
		return ""
	}
}

func partitionName(topic string, id int32) string { return topic + "-" + strconv.Itoa(int(id)) }
