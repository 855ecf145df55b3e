package balancer

import (
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/placement"
)

// plan holds all moves that remain to be started.
type plan struct {
	// queue is ordered by urgency. A partition may have several steps, each starting from the result of the last one.
	queue []step
	// queuedBytes is the amount of data that the steps in queue copy.
	queuedBytes int64
	stalls      stalls
	// filled lists the brokers that are marked as awaiting their share, and have received it.
	filled []int32
	// scanned is true if making the plan required reading all partitions.
	scanned bool
}

// step is a planned move.
type step struct {
	key      partitionKey
	reason   metadata.MoveReason
	from, to []int32
	// target is the broker that gains a replica, or kafka.NoNode if only the preferred leader changes.
	target kafka.NodeID
	// bytes is the amount of data that the step copies, as far as it was known when the step was planned.
	bytes int64
}

// planner holds the state of one call of makePlan.
type planner struct {
	balancer  *Balancer
	placement *placement.Plan
	result    plan
	// draining holds the reason for each broker that must lose all its replicas.
	draining map[kafka.NodeID]metadata.MoveReason
}

// makePlan returns the moves that the cluster needs in the given mode, including those that must wait at present. It
// does not change the Balancer.
func (b *Balancer) makePlan(now time.Time, mode string) plan {
	p := &planner{balancer: b, draining: map[kafka.NodeID]metadata.MoveReason{}}
	on := mode != config.BalancerOff
	hasWork := mode == config.BalancerContinuous
	if on && !hasWork {
		hasWork = b.index.rackViolations > 0 || len(b.image.BrokersAwaitingShare()) > 0
	}
	for _, v := range b.brokers {
		switch {
		case v.decommissioning:
			p.draining[v.id] = metadata.MoveDecommission
		case v.missing && on:
			p.draining[v.id] = metadata.MoveMissingBroker
		case v.outage && on:
			p.result.stalls.addBroker(metadata.MoveMissingBroker, v.id, manyMissing, b.index.replicas[v.id])
		}
		needsRelief := v.full && on
		mustDrain := p.draining[v.id] != metadata.NoMoveReason && b.index.replicas[v.id] > 0
		hasWork = hasWork || needsRelief || mustDrain
	}
	if !hasWork {
		return p.result
	}
	p.result.scanned = true
	p.placement = placement.NewPlan(p.cluster())
	p.limitDisks(b.settings.DiskMaxPercent)
	p.evacuate(metadata.MoveDecommission)
	if !on {
		return p.result
	}
	p.evacuate(metadata.MoveMissingBroker)
	p.limitDisks(b.settings.DiskMaxPercent - optionalMargin)
	p.relieveDisks()
	if b.index.rackViolations > 0 {
		p.add(metadata.MoveRack, p.placement.SeparateRacks())
	}
	// Filling a broker evens out the number of replicas, which the continuous goals could undo. They wait for it.
	if filling := p.fillNewBrokers(); !filling && mode == config.BalancerContinuous {
		p.balanceLoad(now)
	}
	return p.result
}

// cluster returns the input for package placement. A partition that is being reassigned has its target replicas.
func (p *planner) cluster() placement.Cluster {
	c := placement.Cluster{Partitions: make([]placement.Partition, 0, p.balancer.image.NumPartitions())}
	for _, v := range p.balancer.brokers {
		c.Brokers = append(c.Brokers, placement.Broker{
			ID:       int32(v.id),
			Rack:     v.rack,
			Eligible: v.eligible,
			Draining: p.draining[v.id] != metadata.NoMoveReason,
		})
	}
	for topic := range p.balancer.image.Topics() {
		pinned := p.balancer.isExcluded(topic.Name) || p.balancer.options.IsPinned(topic)
		for id, partition := range topic.Partitions() {
			key := partitionKey{topic.ID, id}
			_, resting := p.balancer.restingUntil[key]
			load := p.balancer.loads.of(key)
			c.Partitions = append(c.Partitions, placement.Partition{
				Topic:    topic.Name,
				ID:       id,
				Replicas: convert[int32](targetOf(partition)),
				Fixed:    p.checkFixed(topic.Name, id, partition),
				Pinned:   pinned || resting,
				Size:     load.size,
				Traffic:  int64(load.traffic),
			})
		}
	}
	return c
}

// checkFixed reports whether a partition cannot be moved at present. If so, it adds a stall for each replica that must
// leave its broker.
func (p *planner) checkFixed(topic string, id int32, partition *metadata.Partition) bool {
	var cause obstacle
	switch {
	case partition.Leader == kafka.NoNode:
		cause = noLeader
	case partition.IsReassigning() && partition.MoveReason == metadata.NoMoveReason:
		cause = userMove
	default:
		return false
	}
	for _, broker := range partition.Replicas {
		if reason := p.draining[broker]; reason != metadata.NoMoveReason {
			p.result.stalls.add(reason, broker, cause, topic, id)
		}
	}
	return true
}

// isExcluded reports whether moldau.balancer.exclude.topics matches a topic.
func (b *Balancer) isExcluded(topic string) bool {
	return slices.ContainsFunc(b.settings.ExcludeTopics, func(pattern string) bool {
		prefix, isPrefix := strings.CutSuffix(pattern, "*")
		matchesPrefix := isPrefix && strings.HasPrefix(topic, prefix)
		return topic == pattern || matchesPrefix
	})
}

// limitDisks keeps the following steps from filling a disk beyond the given percentage.
func (p *planner) limitDisks(percent int) {
	for _, id := range p.placement.Eligible() {
		if room, known := p.balancer.room(kafka.NodeID(id), percent); known {
			p.placement.LimitBytes(id, room)
		}
	}
}

// add appends steps to the queue.
func (p *planner) add(reason metadata.MoveReason, changes []placement.Change) {
	p.result.queue = slices.Grow(p.result.queue, len(changes))
	for _, change := range changes {
		s := step{
			key:    partitionKey{p.balancer.image.Topic(change.Topic).ID, change.ID},
			reason: reason,
			from:   change.From,
			to:     change.To,
			target: kafka.NoNode,
		}
		if added := change.Added(); len(added) > 0 {
			s.target = kafka.NodeID(added[0])
			s.bytes = p.balancer.loads.of(s.key).size
		}
		p.result.queue = append(p.result.queue, s)
		p.result.queuedBytes += s.bytes
	}
}

// evacuate moves all replicas off the brokers that are drained for the given reason.
func (p *planner) evacuate(reason metadata.MoveReason) {
	var brokers []int32
	for _, v := range p.balancer.brokers {
		if p.draining[v.id] == reason {
			brokers = append(brokers, int32(v.id))
		}
	}
	if len(brokers) == 0 {
		return
	}
	steps, stranded := p.placement.Evacuate(brokers)
	p.add(reason, steps)
	for _, s := range stranded {
		cause := noBroker
		if s.NoRoom {
			cause = noRoom
		}
		p.result.stalls.add(reason, kafka.NodeID(s.Broker), cause, s.Topic, s.ID)
	}
}

func (p *planner) relieveDisks() {
	for _, v := range p.balancer.brokers {
		for _, d := range p.balancer.brokerState(v.id).disks {
			if v.full && !v.decommissioning && d.full {
				p.relieveDisk(v.id, d)
			}
		}
	}
}

// relieveDisk moves the largest replicas off a full disk until it is reliefMargin below the limit.
func (p *planner) relieveDisk(id kafka.NodeID, d disk) {
	isOnDisk := func(topic string, partition int32) bool {
		if len(p.balancer.index.brokers[id].Directories) < 2 {
			return true
		}
		dir, _ := p.balancer.image.Topic(topic).Partition(partition).Directory(id)
		return dir == d.ID
	}
	excess := d.excess(p.balancer.settings.DiskMaxPercent - reliefMargin)
	for key, partition := range p.balancer.index.moving {
		if slices.Contains(partition.RemovingReplicas, id) &&
			isOnDisk(p.balancer.image.TopicByID(key.topicID).Name, key.id) {
			excess -= p.balancer.loads.of(key).size
		}
	}
	// A target must have clearly more free space. This rules out brokers that share the file system, where a copy would
	// only use up the last free space.
	targets := slices.DeleteFunc(slices.Clone(p.placement.Eligible()), func(target int32) bool {
		free, known := p.balancer.room(kafka.NodeID(target), 100)
		return !known || free <= d.FreeBytes+d.FreeBytes/4
	})
	steps, left := p.placement.Shed(int32(id), excess, targets, func(candidate *placement.Partition) bool {
		return !p.balancer.isExcluded(candidate.Topic) && isOnDisk(candidate.Topic, candidate.ID)
	})
	p.add(metadata.MoveFullDisk, steps)
	if left > 0 && len(steps) == 0 {
		p.result.stalls.addBroker(metadata.MoveFullDisk, id, noRoom, 0)
	}
}

// fillNewBrokers moves replicas to the brokers that await their share. When no copies remain, it evens out the
// preferred leaders. It returns false if no eligible broker awaits its share.
func (p *planner) fillNewBrokers() bool {
	eligible := p.placement.Eligible()
	targets := slices.DeleteFunc(convert[int32](p.balancer.image.BrokersAwaitingShare()), func(id int32) bool {
		return !slices.Contains(eligible, id)
	})
	if len(targets) == 0 {
		return false
	}
	p.add(metadata.MoveNewBroker, p.placement.SpreadReplicas(eligible, targets))
	if !p.hasMoves() {
		p.add(metadata.MoveLeaderCount, p.placement.SpreadLeaders(targets))
	}
	if !p.hasMoves() {
		p.result.filled = slices.DeleteFunc(targets, func(id int32) bool {
			return !p.balancer.brokerState(kafka.NodeID(id)).unreadySince.IsZero()
		})
	}
	return true
}

// hasMoves reports whether any move is planned or in progress.
func (p *planner) hasMoves() bool { return len(p.result.queue) > 0 || len(p.balancer.index.moving) > 0 }

// balanceLoad plans the moves of the continuous mode.
func (p *planner) balanceLoad(now time.Time) {
	p.add(metadata.MoveReplicaCount, p.placement.SpreadTopics(float64(p.balancer.settings.TolerancePercent)/100))
	p.add(metadata.MoveSize, p.placement.SpreadSize(p.tolerance(metadata.MoveSize)))
	// A copy can change the preferred leader, so the leaders come last.
	if !p.hasMoves() && p.balancer.hasTrafficHistory(now) {
		p.add(metadata.MoveTraffic, p.placement.SpreadTraffic(p.tolerance(metadata.MoveTraffic)))
	}
}

// tolerance returns the tolerance for a goal. If the previous plan has steps left for that goal, the new plan continues
// their work even though the imbalance is no longer large enough to start.
func (p *planner) tolerance(reason metadata.MoveReason) placement.Tolerance {
	start := float64(p.balancer.settings.TolerancePercent) / 100
	if slices.ContainsFunc(p.balancer.plan.queue, func(s step) bool { return s.reason == reason }) {
		return placement.Tolerance{Start: start / 2, Stop: start / 2}
	}
	return placement.Tolerance{Start: start, Stop: start / 2}
}
