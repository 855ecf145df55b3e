package controller

import (
	"slices"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// leadershipChange describes a change of the state of brokers that affects the partitions with a replica on them.
type leadershipChange struct {
	// remove holds the sorted IDs of the brokers that must leave all ISRs and stop leading partitions.
	remove []kafka.NodeID
	// add holds brokers that are being unfenced. They may become partition leaders although the metadata image still
	// shows them as fenced.
	add []kafka.NodeID
	// unclean holds brokers that stopped without a clean shutdown. They may have lost acknowledged records, so they
	// leave the ISRs and ELRs.
	unclean []kafka.NodeID
}

func (l *leadershipChange) removes(id kafka.NodeID) bool {
	_, found := slices.BinarySearch(l.remove, id)
	return found
}

// partitionChanges returns the records that apply the change to the partitions.
func (c *Core) partitionChanges(change leadershipChange, partitions []topicPartition) []metadata.Record {
	leaves := func(id kafka.NodeID) bool { return change.removes(id) || slices.Contains(change.unclean, id) }
	live := func(id kafka.NodeID) bool { return !leaves(id) && (slices.Contains(change.add, id) || c.isActive(id)) }
	// A broker whose successor waits to register would leave the ELR soon anyway. Doing that now saves a record.
	hasCrashed := func(id kafka.NodeID) bool {
		if slices.Contains(change.unclean, id) {
			return true
		}
		return c.hasCrashed(id) && !live(id)
	}
	var records []metadata.Record
	for _, partition := range partitions {
		p := c.newPartitionChange(partition.topic, partition.id, partition.Partition)
		p.isLive = live
		p.uncleanShutdown = filter(partition.Replicas, hasCrashed)
		p.isr = filter(partition.ISR, not(leaves))
		if r := p.record(); r != nil {
			records = append(records, r)
		}
	}
	return records
}

// replicasWhere returns the partitions that have a replica on the broker and for which keep is true, sorted by topic
// name and ID.
func (c *Core) replicasWhere(id kafka.NodeID, keep func(topicPartition) bool) []topicPartition {
	var found []topicPartition
	for p := range c.search(id, roleReplica) {
		if keep(p) {
			found = append(found, p)
		}
	}
	return sortPartitions(found)
}

// leaveISRs returns the records that remove brokers from all ISRs, at most one per partition. It also retries the
// elections for the brokers' leaderless partitions, which may have been waiting for a log report. ids must be sorted.
func (c *Core) leaveISRs(ids ...kafka.NodeID) []metadata.Record {
	change := leadershipChange{remove: ids}
	var affected []topicPartition
	for _, id := range ids {
		for p := range c.search(id, roleReplica) {
			isFirst := p.Replicas[slices.IndexFunc(p.Replicas, change.removes)] == id
			if isFirst && (p.Leader == kafka.NoNode || slices.ContainsFunc(p.ISR, change.removes)) {
				affected = append(affected, p)
			}
		}
	}
	return c.partitionChanges(change, sortPartitions(affected))
}

func inISROrELR(p topicPartition, id kafka.NodeID) bool {
	return slices.Contains(p.ISR, id) || slices.Contains(p.ELR, id)
}

// fenceBrokers returns the records that remove the brokers from all ISRs and then fence them. It sorts ids.
func (c *Core) fenceBrokers(ids ...kafka.NodeID) []metadata.Record {
	sorts.Sort(ids)
	records := c.leaveISRs(ids...)
	for _, id := range ids {
		records = append(records, &metadata.BrokerRegistrationChangeRecord{
			BrokerID:    id,
			BrokerEpoch: c.image.Broker(id).Epoch,
			Fenced:      metadata.Fence,
		})
	}
	return records
}

// unfenceBroker returns the records that unfence the broker and elect leaders for leaderless partitions. For a new
// broker, they may also add replicas to internal topics that have too few.
func (c *Core) unfenceBroker(b *metadata.Broker) []metadata.Record {
	records := []metadata.Record{
		&metadata.BrokerRegistrationChangeRecord{BrokerID: b.ID, BrokerEpoch: b.Epoch, Fenced: metadata.Unfence},
	}
	records = append(records, c.partitionChanges(
		leadershipChange{add: []kafka.NodeID{b.ID}},
		c.partitionsOf(roleLeaderless, b.ID),
	)...)
	if c.image.AcceptsReplicas(b) && !c.hasRole(b.ID, roleReplica) && c.reliesOnSeveralBrokers() {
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
	return append(records, c.leaveISRs(b.ID)...)
}

// removeIncarnation returns the records that remove a restarted broker from the ISRs that its previous incarnation was
// in. If the broker may have lost data, they also remove it from the ELRs. directories holds the log directory IDs in
// the new registration.
//
// Differs from Kafka: even after a clean shutdown, a replica does not stay eligible to lead if the broker returns
// without its log directory, because the replica then starts empty.
func (c *Core) removeIncarnation(id kafka.NodeID, clean bool, directories []kafka.UUID) []metadata.Record {
	restarted := metadata.Broker{Directories: directories}
	mayHaveLostData := func(p topicPartition) bool {
		dir, _ := p.Directory(id)
		return c.tracksELR(p.Partition) && (!clean || !restarted.HasOnlineDirectory(dir))
	}
	electable := c.replicasWhere(id, func(p topicPartition) bool { return inISROrELR(p, id) })
	var incomplete, inSync []topicPartition
	for _, p := range electable {
		if mayHaveLostData(p) {
			incomplete = append(incomplete, p)
		} else if slices.Contains(p.ISR, id) {
			inSync = append(inSync, p)
		}
	}
	return slices.Concat(
		c.partitionChanges(leadershipChange{unclean: []kafka.NodeID{id}}, incomplete),
		c.partitionChanges(leadershipChange{remove: []kafka.NodeID{id}}, inSync))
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
		leadershipChange{remove: []kafka.NodeID{b.ID}},
		c.replicasWhere(b.ID, func(p topicPartition) bool {
			dir, isReplica := p.Directory(b.ID)
			return isReplica && slices.Contains(lost, dir)
		}),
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
