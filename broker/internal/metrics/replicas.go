package metrics

import (
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// replicaInfo is a snapshot of one local replica.
type replicaInfo struct {
	tp        kafka.TopicPartition
	partition string // partition is the partition number as a label value.
	log       *storage.Log

	leads, underReplicated, underMinISR, atMinISR, reassigning, preferred bool

	replicas, inSync int
	// leader is the broker that a follower fetches from, and lag is the number of committed records that the follower
	// is missing.
	leader kafka.NodeID
	lag    int64
}

// writeReplicas writes the metrics of the local replicas and their logs, and returns the number of omitted partitions.
func (x *Exporter) writeReplicas(e *exposition, replicas *replica.Manager, logs *storage.Manager) (omitted int) {
	all := x.snapshotReplicas(replicas)
	counted := map[id]int{offlineReplicaCount: replicas.NumOffline()}
	for i := range all {
		h := &all[i]
		counted[partitionCount]++
		count := func(which id, is bool) {
			if is {
				counted[which]++
			}
		}
		count(leaderCount, h.leads)
		count(underReplicatedPartitions, h.underReplicated)
		count(underMinISRPartitionCount, h.underMinISR)
		count(atMinISRPartitionCount, h.atMinISR)
		count(reassigningPartitions, h.reassigning)
		count(offlineReplicaCount, h.log.Offline() != nil)
		counted[producerIDCount] += h.log.NumProducers()
	}
	for _, which := range []id{
		leaderCount, partitionCount, offlineReplicaCount, underReplicatedPartitions, underMinISRPartitionCount,
		atMinISRPartitionCount, reassigningPartitions, producerIDCount,
	} {
		e.writeSingle(which, float64(counted[which]))
	}
	e.writeSingle(failedISRUpdates, float64(replicas.FailedISRUpdates()))
	e.begin(maxLag)
	e.sample(float64(replicas.MaxLag()), "Replica")
	leader, follower, alterLogDirs := replicas.ThrottledRates()
	e.writeSingle(leaderReplicationRate, leader)
	e.writeSingle(followerReplicationRate, follower)
	e.writeSingle(alterLogDirsRate, alterLogDirs)
	sent, received := replicas.MoveRates()
	e.begin(moveRate)
	e.sample(sent, "sent")
	e.sample(received, "received")
	e.begin(purgatorySize)
	waiting := replicas.PurgatorySizes()
	for _, name := range []string{"Produce", "Fetch", "DeleteRecords"} {
		e.sample(float64(waiting[name]), name)
	}
	writeDirSizes(e, logs, all)
	if limit := x.options.Limits.Partitions; len(all) > limit {
		omitted = len(all) - limit
		all = all[:limit]
	}
	writePartitions(e, all, x.options.NodeID)
	return omitted
}

// snapshotReplicas returns a snapshot of the local replicas, sorted by partition.
func (x *Exporter) snapshotReplicas(replicas *replica.Manager) []replicaInfo {
	image := replicas.Image()
	all := make([]replicaInfo, 0, 64)
	for _, r := range replicas.Replicas() {
		h := replicaInfo{
			tp:        r.TopicPartition(),
			partition: itoa(int(r.TopicPartition().Partition)),
			log:       r.Log(),
			leader:    kafka.NoNode,
			lag:       r.Lag(),
		}
		p := image.Partition(h.tp)
		if p != nil {
			h.leader = p.Leader
		}
		if p != nil && p.Leader == x.options.NodeID {
			minISR := min(h.log.Config().MinInSyncReplicas, len(p.Replicas)-p.SpareReplicas())
			h.leads = true
			h.underReplicated = len(p.ISR) < len(p.Replicas)-len(p.AddingReplicas)
			h.underMinISR = len(p.ISR) < minISR
			h.atMinISR = len(p.ISR) == minISR
			h.reassigning = p.IsReassigning()
			h.preferred = p.HasPreferredLeader()
			h.replicas = len(p.Replicas)
			h.inSync = len(p.ISR)
		}
		all = append(all, h)
	}
	sorts.SortFunc(all, func(a, b replicaInfo) int { return a.tp.Compare(b.tp) })
	return all
}

func writePartitions(e *exposition, all []replicaInfo, self kafka.NodeID) {
	each := func(which id, value func(h *replicaInfo) (v float64, ok bool)) {
		e.begin(which)
		for i := range all {
			if v, ok := value(&all[i]); ok {
				e.sample(v, all[i].tp.Topic, all[i].partition)
			}
		}
	}
	each(logSize, func(h *replicaInfo) (float64, bool) { return float64(h.log.Size()), true })
	each(logStartOffset, func(h *replicaInfo) (float64, bool) { return float64(h.log.LogStartOffset()), true })
	each(logEndOffset, func(h *replicaInfo) (float64, bool) { return float64(h.log.LogEndOffset()), true })
	each(numLogSegments, func(h *replicaInfo) (float64, bool) { return float64(h.log.NumSegments()), true })
	each(lastStableOffsetLag, func(h *replicaInfo) (float64, bool) {
		return float64(max(h.log.HighWatermark()-h.log.LastStableOffset(), 0)), h.leads
	})
	each(underReplicated, func(h *replicaInfo) (float64, bool) { return boolToFloat(h.underReplicated), h.leads })
	each(underMinISR, func(h *replicaInfo) (float64, bool) { return boolToFloat(h.underMinISR), h.leads })
	each(atMinISR, func(h *replicaInfo) (float64, bool) { return boolToFloat(h.atMinISR), h.leads })
	each(replicasCount, func(h *replicaInfo) (float64, bool) { return float64(h.replicas), h.leads })
	each(inSyncReplicasCount, func(h *replicaInfo) (float64, bool) { return float64(h.inSync), h.leads })
	each(partitionCurrentOffset, func(h *replicaInfo) (float64, bool) {
		return float64(h.log.HighWatermark()), h.leads
	})
	each(partitionOldestOffset, func(h *replicaInfo) (float64, bool) {
		return float64(h.log.LogStartOffset()), h.leads
	})
	each(partitionLeader, func(h *replicaInfo) (float64, bool) { return float64(self), h.leads })
	each(partitionLeaderIsPreferred, func(h *replicaInfo) (float64, bool) { return boolToFloat(h.preferred), h.leads })
	e.begin(consumerLag)
	for i := range all {
		if h := &all[i]; !h.leads && h.leader != kafka.NoNode {
			// The client ID label imitates the name of Kafka's replica fetcher thread.
			e.sample(float64(h.lag), "ReplicaFetcherThread-0-"+itoa(int(h.leader)), h.tp.Topic, h.partition)
		}
	}
}

func boolToFloat(is bool) float64 {
	if is {
		return 1
	}
	return 0
}
