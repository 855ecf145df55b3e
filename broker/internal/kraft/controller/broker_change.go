package controller

import (
	"slices"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// leadershipChange describes a change of a broker's state that affects the partitions with a replica on it. Fields that
// do not apply are kafka.NoNode.
type leadershipChange struct {
	// remove is the ID of a broker that must leave all ISRs and stop leading partitions.
	remove kafka.NodeID
	// add is the ID of a broker that is being unfenced. That broker may become a partition leader although the metadata
	// image still shows it as fenced.
	add kafka.NodeID
	// unclean is a broker that stopped without a clean shutdown. It may have lost acknowledged records, so it leaves
	// the ISRs and ELRs.
	unclean kafka.NodeID
}

// partitionChanges returns the records that apply the change to each partition for which affected returns true, ordered
// by topic and partition.
func (c *Core) partitionChanges(change leadershipChange, affected func(*metadata.Partition) bool) []metadata.Record {
	live := func(id kafka.NodeID) bool {
		return id != change.remove && id != change.unclean && (id == change.add || c.isActive(id))
	}
	var records []metadata.Record
	for topic := range c.image.Topics() {
		for id, partition := range topic.Partitions() {
			if !affected(partition) {
				continue
			}
			p := c.newPartitionChange(topic, id, partition)
			p.isLive = live
			p.uncleanShutdown = change.unclean
			p.isr = without(partition.ISR, change.remove, change.unclean)
			if r := p.record(); r != nil {
				records = append(records, r)
			}
		}
	}
	return records
}

func inISR(id kafka.NodeID) func(*metadata.Partition) bool {
	return func(p *metadata.Partition) bool { return slices.Contains(p.ISR, id) }
}

// isLeaderlessOn reports whether a partition has no leader, and has a replica on the broker. Its election may be
// waiting for that broker. The state of other brokers has no influence on the election.
func isLeaderlessOn(p *metadata.Partition, id kafka.NodeID) bool {
	return p.Leader == kafka.NoNode && p.HasReplica(id)
}

// inISROrLeaderless returns a predicate for the broker's partitions that have it in their ISR or have no leader.
func inISROrLeaderless(id kafka.NodeID) func(*metadata.Partition) bool {
	return func(p *metadata.Partition) bool { return slices.Contains(p.ISR, id) || isLeaderlessOn(p, id) }
}

func inISROrELR(id kafka.NodeID) func(*metadata.Partition) bool {
	return func(p *metadata.Partition) bool { return slices.Contains(p.ISR, id) || slices.Contains(p.ELR, id) }
}

// fenceBroker returns the records that remove the broker from all ISRs and then fence it.
func (c *Core) fenceBroker(b *metadata.Broker) []metadata.Record {
	records := c.partitionChanges(leadershipChange{remove: b.ID, add: kafka.NoNode, unclean: kafka.NoNode},
		inISROrLeaderless(b.ID))
	return append(records, &metadata.BrokerRegistrationChangeRecord{
		BrokerID:    b.ID,
		BrokerEpoch: b.Epoch,
		Fenced:      metadata.Fence,
	})
}

// unfenceBroker returns the records that unfence the broker and elect leaders for leaderless partitions. For a new
// broker, they may also add replicas to internal topics that have too few.
func (c *Core) unfenceBroker(b *metadata.Broker) []metadata.Record {
	records := []metadata.Record{
		&metadata.BrokerRegistrationChangeRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch, Fenced: metadata.Unfence},
	}
	records = append(records, c.partitionChanges(
		leadershipChange{remove: kafka.NoNode, add: b.ID, unclean: kafka.NoNode},
		func(p *metadata.Partition) bool { return isLeaderlessOn(p, b.ID) },
	)...)
	if c.image.AcceptsReplicas(b) && !c.brokersWithReplicas()[b.ID] && c.reliesOnSeveralBrokers() {
		// The unfenced broker hosts no replicas yet, so add replicas on it for the internal topics that have fewer than
		// their configured replication factor.
		records = append(records, c.withRecords(records...).growInternalTopics()...)
	}
	return records
}

// beginControlledShutdown returns the records that move leadership away from a broker that is still running.
func (c *Core) beginControlledShutdown(b *metadata.Broker) []metadata.Record {
	var records []metadata.Record
	if !b.InControlledShutdown {
		records = append(records, &metadata.BrokerRegistrationChangeRecord{
			BrokerID:             b.ID,
			BrokerEpoch:          b.Epoch,
			InControlledShutdown: true,
		})
	}
	return append(records, c.partitionChanges(leadershipChange{remove: b.ID, add: kafka.NoNode, unclean: kafka.NoNode},
		inISROrLeaderless(b.ID))...)
}

// removeIncarnation returns the records that remove a restarted broker from the ISRs that its previous incarnation was
// in. If the broker may have lost data, they also remove it from the ELRs. directories holds the log directory IDs in
// the new registration.
//
// Differs from Kafka: even after a clean shutdown, a replica does not stay eligible to lead if the broker returns
// without its log directory, because the replica then starts empty.
func (c *Core) removeIncarnation(id kafka.NodeID, clean bool, directories []kafka.UUID) []metadata.Record {
	restarted := metadata.Broker{Directories: directories}
	mayHaveLostData := func(p *metadata.Partition) bool {
		dir, _ := p.Directory(id)
		return c.tracksELR(p) && (!clean || !restarted.HasOnlineDirectory(dir))
	}
	return slices.Concat(
		c.partitionChanges(leadershipChange{remove: kafka.NoNode, add: kafka.NoNode, unclean: id},
			func(p *metadata.Partition) bool { return inISROrELR(id)(p) && mayHaveLostData(p) }),
		c.partitionChanges(leadershipChange{remove: id, add: kafka.NoNode, unclean: kafka.NoNode},
			func(p *metadata.Partition) bool { return inISR(id)(p) && !mayHaveLostData(p) }))
}

// markDirectoriesOffline returns the records for log directories that have failed on a broker. Their replicas leave the
// ISRs.
func (c *Core) markDirectoriesOffline(b *metadata.Broker, offline [][16]byte) []metadata.Record {
	if !c.metadataVersion().DirectoriesSupported() {
		return nil
	}
	var lost, online []kafka.UUID
	for _, dir := range b.Directories {
		if slices.Contains(offline, [16]byte(dir)) {
			lost = append(lost, dir)
		} else {
			online = append(online, dir)
		}
	}
	if len(lost) == 0 {
		return nil
	}
	records := c.partitionChanges(
		leadershipChange{remove: b.ID, add: kafka.NoNode, unclean: kafka.NoNode},
		func(p *metadata.Partition) bool {
			dir, isReplica := p.Directory(b.ID)
			return isReplica && slices.Contains(lost, dir)
		},
	)
	c.log.Warn("Log directories of a broker are offline", "broker", b.ID, "offline", lost, "online", online)
	return append(records, &metadata.BrokerRegistrationChangeRecord{
		BrokerID:    b.ID,
		BrokerEpoch: b.Epoch,
		LogDirs:     online,
	})
}

// cordonDirectories returns the record that updates which log directories accept no new replicas. cordoned is nil if
// the broker does not know its cordoned directories yet.
func (c *Core) cordonDirectories(b *metadata.Broker, cordoned [][16]byte) []metadata.Record {
	if !c.metadataVersion().CordoningSupported() || cordoned == nil {
		return nil
	}
	dirs := make([]kafka.UUID, len(cordoned))
	for i, dir := range cordoned {
		dirs[i] = dir
	}
	if b.CordonedDirectories != nil && sameDirectories(dirs, b.CordonedDirectories) {
		return nil
	}
	return []metadata.Record{&metadata.BrokerRegistrationChangeRecord{
		BrokerID:        b.ID,
		BrokerEpoch:     b.Epoch,
		CordonedLogDirs: dirs,
	}}
}

func sameDirectories(a, b []kafka.UUID) bool {
	contained := func(in []kafka.UUID) func(kafka.UUID) bool {
		return func(dir kafka.UUID) bool { return slices.Contains(in, dir) }
	}
	return !slices.ContainsFunc(a, not(contained(b))) && !slices.ContainsFunc(b, not(contained(a)))
}

func not[T any](f func(T) bool) func(T) bool { return func(v T) bool { return !f(v) } }

// defaultDirectory returns the log directory ID for a new replica on the broker.
func (c *Core) defaultDirectory(id kafka.NodeID) kafka.UUID {
	b := c.image.Broker(id)
	switch {
	case !c.metadataVersion().DirectoriesSupported():
		return kafka.MigratingDirectory
	case b == nil:
		return kafka.UnassignedDirectory
	default:
		return newReplicaDirectory(b.Directories)
	}
}

// newReplicaDirectory returns the directory ID for a new replica on a broker with the given directories. If there are
// several, the replica stays unassigned until the broker chooses one and reports it.
func newReplicaDirectory(directories []kafka.UUID) kafka.UUID {
	switch len(directories) {
	case 0:
		return kafka.MigratingDirectory
	case 1:
		return directories[0]
	default:
		return kafka.UnassignedDirectory
	}
}
