package controller

import (
	"slices"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// electionPolicy is the policy by which a partition change chooses the leader.
type electionPolicy int8

const (
	// electOnline keeps the current leader if it is still valid, and otherwise elects the first in-sync replica. If no
	// replica is in sync, it elects the replica with the most complete log. That election waits until it is certain
	// that no acknowledged record would be lost (see the recovery type).
	electOnline electionPolicy = iota
	// electPreferred elects the preferred (first) replica if possible, and otherwise behaves like electOnline.
	electPreferred
	// electUnclean allows an unclean election. If no replica is in sync, it elects the live replica with the most
	// complete log without waiting for brokers that are down.
	electUnclean
)

// partitionChange computes the single record that moves a partition to a target state. It completes a reassignment
// whose new replicas are in sync, maintains the eligible leader replicas (KIP-966), and elects a leader if the current
// one may not lead.
type partitionChange struct {
	core      *Core
	partition *metadata.Partition
	topic     string
	topicID   kafka.UUID
	id        int32
	version   metadata.MetadataVersion
	election  electionPolicy
	// isLive reports whether a broker will be unfenced and not in controlled shutdown after this change.
	isLive     func(kafka.NodeID) bool
	minISR     int
	elrEnabled bool
	// uncleanShutdown lists the brokers whose replicas may have lost data.
	uncleanShutdown []kafka.NodeID
	// successor is the replica that the leader has asked to elect in its place, or kafka.NoNode.
	successor kafka.NodeID
	// acceptsEmptyLog is true if an operator has requested an unclean election.
	acceptsEmptyLog bool
	// lastResort is the replica that giveUpLostLog has chosen as the leader, or kafka.NoNode.
	lastResort kafka.NodeID

	// The fields below hold the state that the partition will have after the change. newPartitionChange initializes
	// them to the partition's current state.
	isr, replicas, removing, adding []kafka.NodeID
	elr, lastKnownELR, formerISR    []kafka.NodeID
	recovery                        metadata.LeaderRecoveryState
	directories                     map[kafka.NodeID]kafka.UUID
}

// newPartitionChange returns a partitionChange whose target state is initialized to the partition's current state. Its
// record method returns nil unless the caller modifies the target state or the partition needs a leader election.
func (c *Core) newPartitionChange(topic *metadata.Topic, id int32, partition *metadata.Partition) *partitionChange {
	p := &partitionChange{
		core:         c,
		partition:    partition,
		topic:        topic.Name,
		topicID:      topic.ID,
		id:           id,
		version:      c.metadataVersion(),
		election:     electOnline,
		minISR:       c.effectiveMinISR(topic),
		isLive:       c.isActive,
		elrEnabled:   c.tracksELR(partition),
		successor:    kafka.NoNode,
		lastResort:   kafka.NoNode,
		isr:          partition.ISR,
		replicas:     partition.Replicas,
		removing:     partition.RemovingReplicas,
		adding:       partition.AddingReplicas,
		elr:          partition.ELR,
		lastKnownELR: partition.LastKnownELR,
		formerISR:    partition.FormerISR,
		recovery:     partition.LeaderRecoveryState,
		directories:  map[kafka.NodeID]kafka.UUID{},
	}
	for i, replica := range partition.Replicas {
		p.directories[replica] = partition.Directories[i]
	}
	if c.uncleanElectionEnabled(topic.Name) {
		p.election = electUnclean
	}
	return p
}

// tracksELR reports whether the controller maintains eligible leader replicas (ELR) for the partition. It does so for a
// partition with an empty ISR even if the ELR feature is disabled, because that partition can elect a leader only from
// its ELR.
func (c *Core) tracksELR(partition *metadata.Partition) bool {
	return c.image.ELREnabled() || len(partition.ISR) == 0
}

// canLead reports whether a broker may lead: it is live, and the log directory of its replica is online.
func (p *partitionChange) canLead(id kafka.NodeID) bool {
	broker := p.core.image.Broker(id)
	dir, isReplica := p.directories[id]
	return p.isLive(id) && broker != nil && isReplica && broker.HasOnlineDirectory(dir)
}

// record returns the record that makes the change, or nil if nothing changes.
func (p *partitionChange) record() *metadata.PartitionChangeRecord {
	r := metadata.NewPartitionChange(p.version.PartitionVersion(), p.id, p.topicID)
	p.completeReassignment()
	p.giveUpLostLog()
	p.updateELR()
	p.elect(r)
	if r.Leader == metadata.LeaderUnchanged && !containsAll(p.replicas, p.partition.Replicas) {
		// Bump the leader epoch, so that requests from a replica that was just removed from the partition are rejected.
		r.Leader = p.partition.Leader
	}
	p.setELR(r)
	// If ELR is disabled, never write an empty ISR. The last in-sync replica stays in it instead.
	if r.ISR == nil && (len(p.isr) > 0 || p.elrEnabled) && !slices.Equal(p.isr, p.partition.ISR) {
		r.ISR = notNil(p.isr)
	}
	if p.version.BumpsLeaderEpochOnISRShrink() && r.Leader == metadata.LeaderUnchanged &&
		r.ISR != nil && !containsAll(r.ISR, p.partition.ISR) {
		// Bump the leader epoch when the ISR shrinks, because brokers before version 3.6 rely on that (KAFKA-15021).
		r.Leader = p.partition.Leader
	}
	p.setAssignment(r)
	if p.recovery != p.partition.LeaderRecoveryState {
		r.LeaderRecoveryState = p.recovery
	}
	if isNoOp(r) {
		return nil
	}
	return r
}

func isNoOp(r *metadata.PartitionChangeRecord) bool {
	return r.ISR == nil && r.ELR == nil && r.LastKnownELR == nil && r.FormerISR == nil &&
		r.Leader == metadata.LeaderUnchanged &&
		r.Replicas == nil && r.RemovingReplicas == nil && r.AddingReplicas == nil &&
		r.LeaderRecoveryState == metadata.RecoveryUnchanged && r.Directories == nil
}

// updateELR updates the eligible leader replicas (ELR, KIP-966) for replicas that leave the ISR. While the ISR is below
// min.insync.replicas, nothing can be committed, so these replicas have all committed records and join the ELR. A
// replica that has crashed joins the last known ELR instead.
//
// Once the ISR reaches the minimum, the leader commits without them. They then move to FormerISR, the list of replicas
// that may hold acknowledged records which no leader has synced yet.
//
// Differs from Kafka: a replica that a reassignment removes also leaves the eligible leader replicas.
func (p *partitionChange) updateELR() {
	if !p.elrEnabled {
		return
	}
	left := union(p.elr, p.partition.ISR)
	p.elr = p.outsideISR(without(left, p.uncleanShutdown...))
	slices.Sort(p.elr)
	p.lastKnownELR = p.outsideISR(union(p.lastKnownELR, without(left, p.elr...)))
	if len(p.isr) >= p.minISR {
		p.clearELR()
	}
	if !containsAll(p.replicas, union(p.partition.ISR, p.partition.RecoveryCandidates())) {
		// A reassignment removes a replica that may be the only one to have synced some records. The replicas that left
		// FormerISR because of that sync matter again, until the next leader has synced its log.
		p.recallDroppedReplicas()
	}
}

// recallDroppedReplicas adds each replica that is in none of the lists to FormerISR, so that an election waits for it.
func (p *partitionChange) recallDroppedReplicas() {
	p.formerISR = union(p.formerISR, without(p.outsideISR(p.partition.Replicas), union(p.elr, p.lastKnownELR)...))
}

// outsideISR returns the brokers in list that are replicas of the partition but will not be in the ISR after the
// change.
func (p *partitionChange) outsideISR(list []kafka.NodeID) []kafka.NodeID {
	return filter(without(list, p.isr...), func(id kafka.NodeID) bool { return slices.Contains(p.replicas, id) })
}

// clearELR empties the ELR and the last known ELR. It moves their replicas to FormerISR, because they may hold
// acknowledged records that no partition leader has flushed to disk yet.
func (p *partitionChange) clearELR() {
	p.formerISR = union(p.formerISR, p.lastKnownELR, p.elr)
	p.elr = nil
	p.lastKnownELR = nil
}

func (p *partitionChange) elect(r *metadata.PartitionChangeRecord) {
	leader, unclean := p.electLeader()
	if leader == p.partition.Leader {
		return
	}
	r.Leader = leader
	switch {
	case leader == kafka.NoNode:
		// Put the last leader first in the last known ELR, where an Apache Kafka controller expects it if it takes over
		// this metadata.
		p.lastKnownELR = union([]kafka.NodeID{p.partition.Leader}, p.lastKnownELR)
	case unclean:
		// After an unclean election, the new leader may be missing committed records. The other replicas must truncate
		// to its log, so they are no longer eligible leader replicas.
		p.isr = []kafka.NodeID{leader}
		r.ISR = p.isr
		p.clearELR()
		if p.partition.LeaderRecoveryState != metadata.LeaderRecovering {
			r.LeaderRecoveryState = metadata.LeaderRecovering
		}
	case slices.Contains(p.elr, leader):
		p.isr = []kafka.NodeID{leader}
		if len(p.isr) >= p.minISR {
			// Differs from Kafka: if min.insync.replicas was lowered while the partition had no leader, the new leader
			// may commit records alone, so the other replicas leave the ELR.
			p.clearELR()
		}
	}
}

func (p *partitionChange) electLeader() (leader kafka.NodeID, unclean bool) {
	candidates := []kafka.NodeID{p.successor, p.partition.Leader}
	if p.election == electPreferred && len(p.replicas) > 0 {
		candidates = []kafka.NodeID{p.replicas[0], p.partition.Leader}
	}
	leader = p.firstEligible(slices.Concat(candidates, p.replicas))
	if leader != kafka.NoNode {
		return leader, false
	}
	recovery := p.newRecovery()
	switch {
	case p.lastResort != kafka.NoNode:
		log := p.core.log.With("partition", partitionName(p.topic, p.id), "leader", p.lastResort)
		if end := recovery.report(p.lastResort).LogEndOffset; end > 0 {
			log.Warn("Electing a replica whose log may be outdated", "end", end)
		} else {
			log.Warn("The partition starts with an empty log, because its running replicas have lost theirs")
		}
		return p.lastResort, true
	case p.election == electUnclean:
		leader = recovery.uncleanLeader()
	case p.elrEnabled && len(p.isr) == 0:
		leader, _ = recovery.safeLeader()
	}
	if leader != kafka.NoNode && len(p.replicas) > 1 {
		p.core.log.Info("Electing the most complete replica",
			"partition", partitionName(p.topic, p.id), "leader", leader,
			"logs", recovery.String(), "unclean", p.election == electUnclean)
		if len(recovery.members) > 0 && !slices.ContainsFunc(recovery.members, recovery.hasLog) {
			p.core.log.Warn("Acknowledged records may be lost, because no replica that had them all has a usable log",
				"partition", partitionName(p.topic, p.id), "leader", leader, "brokers", recovery.members)
		}
	}
	return leader, leader != kafka.NoNode
}

// firstEligible returns the first eligible candidate, or kafka.NoNode. It skips a demoted broker if another eligible
// candidate is preferred to it.
func (p *partitionChange) firstEligible(candidates []kafka.NodeID) kafka.NodeID {
	best := kafka.NoNode
	for _, id := range candidates {
		if p.isEligible(id) && (best == kafka.NoNode || p.core.image.Prefers(id, best)) {
			best = id
		}
		if best != kafka.NoNode && !p.core.image.IsDemoted(best) {
			break
		}
	}
	return best
}

// isEligible reports whether the replica has all committed records and may lead.
func (p *partitionChange) isEligible(replica kafka.NodeID) bool {
	inSync := slices.Contains(p.isr, replica)
	if len(p.isr) == 0 {
		inSync = slices.Contains(p.elr, replica)
	}
	return inSync && p.canLead(replica)
}

// setELR adds to a partition change record the fields ELR, LastKnownELR and FormerISR whose values have changed.
func (p *partitionChange) setELR(r *metadata.PartitionChangeRecord) {
	leader := r.Leader
	if leader == metadata.LeaderUnchanged {
		leader = p.partition.Leader
	}
	switch {
	case !p.elrEnabled, !p.core.image.ELREnabled() && leader != kafka.NoNode:
		p.elr = nil
		p.lastKnownELR = nil
		p.formerISR = nil
	}
	if leader != kafka.NoNode {
		// An eligible replica is in the last known ELR only as the last leader of a leaderless partition.
		p.lastKnownELR = without(p.lastKnownELR, p.elr...)
	}
	changed := func(wanted, current []kafka.NodeID) []kafka.NodeID {
		wanted = p.outsideISR(wanted)
		if !slices.Equal(wanted, current) {
			return notNil(wanted)
		}
		return nil
	}
	r.ELR = changed(p.elr, p.partition.ELR)
	r.LastKnownELR = changed(p.lastKnownELR, p.partition.LastKnownELR)
	r.FormerISR = changed(p.formerISR, p.partition.FormerISR)
}

func (p *partitionChange) setAssignment(r *metadata.PartitionChangeRecord) {
	if len(p.replicas) > 0 {
		if p.version.DirectoriesSupported() {
			dirs := make([]kafka.UUID, len(p.replicas))
			for i, replica := range p.replicas {
				dir, ok := p.directories[replica]
				if !ok {
					dir = p.core.defaultDirectory(replica)
				}
				dirs[i] = dir
			}
			if !slices.Equal(dirs, p.partition.Directories) {
				r.Directories = dirs
			}
		}
		if !slices.Equal(p.replicas, p.partition.Replicas) {
			r.Replicas = p.replicas
		}
	}
	if !slices.Equal(p.removing, p.partition.RemovingReplicas) {
		r.RemovingReplicas = notNil(p.removing)
	}
	if !slices.Equal(p.adding, p.partition.AddingReplicas) {
		r.AddingReplicas = notNil(p.adding)
	}
}

// completeReassignment drops the removed replicas once all added replicas are in sync. If the reassignment reduces the
// replication factor, all remaining replicas must be in sync, because completing it would otherwise shrink the ISR
// needlessly.
func (p *partitionChange) completeReassignment() {
	if len(p.removing) == 0 && len(p.adding) == 0 {
		return
	}
	isr := without(p.isr, p.removing...)
	replicas := without(p.replicas, p.removing...)
	switch {
	case len(isr) == 0, len(replicas) == 0, !containsAll(isr, p.adding),
		len(p.adding) < len(p.removing) && !containsAll(isr, replicas):
		return
	}
	p.isr = isr
	p.replicas = replicas
	p.removing = nil
	p.adding = nil
}

// without returns a copy of list without the given nodes.
func without(list []kafka.NodeID, nodes ...kafka.NodeID) []kafka.NodeID {
	kept := make([]kafka.NodeID, 0, len(list))
	for _, node := range list {
		if !slices.Contains(nodes, node) {
			kept = append(kept, node)
		}
	}
	return kept
}

// filter returns the nodes of list for which keep is true.
func filter(list []kafka.NodeID, keep func(kafka.NodeID) bool) []kafka.NodeID {
	return slices.DeleteFunc(slices.Clone(list), not(keep))
}

// union returns each node of the lists once, in the order of first appearance.
func union(lists ...[]kafka.NodeID) []kafka.NodeID {
	var all []kafka.NodeID
	for _, list := range lists {
		all = append(all, without(list, all...)...)
	}
	return all
}

func containsAll(list, nodes []kafka.NodeID) bool {
	return !slices.ContainsFunc(nodes, func(n kafka.NodeID) bool { return !slices.Contains(list, n) })
}

// notNil returns list, or an empty slice if list is nil. In a PartitionChangeRecord, a nil slice would mean
// "unchanged".
func notNil(list []kafka.NodeID) []kafka.NodeID {
	if list == nil {
		return []kafka.NodeID{}
	}
	return list
}
