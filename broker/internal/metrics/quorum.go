package metrics

import (
	"math"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// MetadataStats counts changes of the metadata. It is safe for concurrent use.
// The zero value is ready to use.
type MetadataStats struct {
	unclean, shrinks, expands atomic.Int64
}

// RecordDelta counts the unclean elections in a metadata change, and the ISR changes of the partitions that this node
// leads. self is this node's ID.
func (s *MetadataStats) RecordDelta(delta *metadata.Delta, self kafka.NodeID) {
	for _, change := range delta.Topics() {
		if change.Old == nil || change.New == nil || change.Old.ID != change.New.ID {
			continue
		}
		for _, id := range change.Partitions {
			after := change.New.Partition(id)
			switch {
			case after == nil, after.Leader != self && after.LeaderRecoveryState != metadata.LeaderRecovering:
				continue
			}
			if before := change.Old.Partition(id); before != nil {
				s.recordPartitionChange(before, after, self)
			}
		}
	}
}

func (s *MetadataStats) recordPartitionChange(before, after *metadata.Partition, self kafka.NodeID) {
	// Count a change to the leader recovery state RECOVERING as an unclean election, because nothing else sets that
	// state.
	if before.LeaderRecoveryState != metadata.LeaderRecovering &&
		after.LeaderRecoveryState == metadata.LeaderRecovering {
		s.unclean.Add(1)
	}
	switch {
	case after.Leader != self || before.Leader != self:
	case len(after.ISR) < len(before.ISR):
		s.shrinks.Add(1)
	case len(after.ISR) > len(before.ISR):
		s.expands.Add(1)
	}
}

// clusterCounts holds the cluster-wide partition and broker counts of the last scrape.
type clusterCounts struct {
	offline, imbalanced int
	active, fenced      int
	// topics is ordered by name.
	topics []topicCounts
}

type topicCounts struct {
	topic               *metadata.Topic
	offline, imbalanced int
}

func countPartitions(topic *metadata.Topic) topicCounts {
	c := topicCounts{topic: topic}
	for _, p := range topic.Partitions() {
		if p.Leader == kafka.NoNode || p.LeaderRecoveryState == metadata.LeaderRecovering {
			c.offline++
		}
		if !p.HasPreferredLeader() {
			c.imbalanced++
		}
	}
	return c
}

// update recomputes the counts. It reads the partitions of a topic only if the topic or its position has changed.
func (c *clusterCounts) update(image *metadata.Image) {
	previous := c.topics
	*c = clusterCounts{topics: make([]topicCounts, 0, image.NumTopics())}
	for t := range image.Topics() {
		var counts topicCounts
		if i := len(c.topics); i < len(previous) && previous[i].topic == t {
			counts = previous[i]
		} else {
			counts = countPartitions(t)
		}
		c.topics = append(c.topics, counts)
		c.offline += counts.offline
		c.imbalanced += counts.imbalanced
	}
	for b := range image.Brokers() {
		if b.Fenced {
			c.fenced++
		} else {
			c.active++
		}
	}
}

// Raft provides a node's view of the controller quorum, as a voter or as an observer.
type Raft interface {
	// Leader returns the quorum leader and its epoch. The leader is kafka.NoNode if it is unknown.
	Leader() (kafka.NodeID, kafka.LeaderEpoch)
	HighWatermark() kafka.Offset
	LogEndOffset() kafka.Offset
	Voters() []record.Voter
}

// writeRaft writes the metrics about this node's replication of the metadata log.
func (x *Exporter) writeRaft(e *exposition, raft Raft, metadata *loader.Loader) {
	e.writeSingle(raftVoters, float64(len(raft.Voters())))
	leader, epoch := raft.Leader()
	e.writeSingle(raftCurrentLeader, float64(leader))
	e.writeSingle(raftCurrentEpoch, float64(epoch))
	e.writeSingle(raftHighWatermark, float64(raft.HighWatermark()))
	e.writeSingle(raftLogEndOffset, float64(raft.LogEndOffset()))
	published := metadata.PublishedOffset()
	e.writeSingle(lastAppliedRecordOffset, float64(published))
	e.writeSingle(metadataLag, float64(max(metadata.Image().Offset()-published, 0)))
	e.writeSingle(isrShrinks, float64(x.shrinks.Load()))
	e.writeSingle(isrExpands, float64(x.expands.Load()))
}

// writeController writes the metrics of an active or standby controller.
func (x *Exporter) writeController(e *exposition, q *quorum.Quorum) {
	image := q.Metadata.Image()
	x.cluster.update(image)
	e.writeSingle(activeControllerCount, boolToFloat(q.IsActive()))
	e.writeSingle(activeBrokerCount, float64(x.cluster.active))
	e.writeSingle(fencedBrokerCount, float64(x.cluster.fenced))
	writeDecommissions(e, image)
	writeDemotions(e, image)
	e.writeSingle(globalTopicCount, float64(image.NumTopics()))
	e.writeSingle(globalPartitionCount, float64(image.NumPartitions()))
	e.writeSingle(offlinePartitionsCount, float64(x.cluster.offline))
	e.writeSingle(preferredReplicaImbalanceCount, float64(x.cluster.imbalanced))
	e.writeSingle(uncleanLeaderElections, float64(x.unclean.Load()))
	x.writeRuleRejections(e)
	e.writeSingle(controllerAppliedOffset, float64(q.Metadata.PublishedOffset()))
	e.writeSingle(controllerCommittedOffset, float64(q.HighWatermark()-1))
	x.raft.write(e, q.Stats(), x.options.Now(), q.IsActive())
	if q.IsActive() {
		x.writeCluster(e, image)
		writeBalancer(e, q.BalancerStats())
	}
}

// writeCluster writes the cluster-wide metrics that kafka_exporter provides.
func (x *Exporter) writeCluster(e *exposition, image *metadata.Image) {
	e.writeSingle(brokers, float64(x.cluster.active+x.cluster.fenced))
	e.begin(brokerInfo)
	for b := range image.Brokers() {
		for _, at := range b.Endpoints[:min(1, len(b.Endpoints))] {
			e.sample(1, itoa(int(b.ID)), kafka.HostPort(at.Host, at.Port))
		}
	}
	e.begin(topicPartitions)
	shown := 0
	for t := range image.Topics() {
		shown++
		if shown > x.options.Limits.Topics {
			break
		}
		e.sample(float64(t.NumPartitions()), t.Name)
	}
}

// raftSnapshot holds the quorum statistics from the previous scrape.
type raftSnapshot struct {
	at   time.Time
	last quorum.Stats
}

// write writes the quorum metrics. Rates and latencies cover the time since the previous call.
func (m *raftSnapshot) write(e *exposition, now quorum.Stats, at time.Time, active bool) {
	e.begin(raftCurrentState)
	e.sample(1, now.State)
	e.writeSingle(raftCurrentVote, float64(now.Vote))
	perSecond := func(n int64) float64 {
		if span := at.Sub(m.at); !m.at.IsZero() && span > 0 {
			return float64(n) / span.Seconds()
		}
		return 0
	}
	e.writeSingle(raftAppendRecordsRate, perSecond(now.AppendedRecords-m.last.AppendedRecords))
	e.writeSingle(raftFetchRecordsRate, perSecond(now.FetchedRecords-m.last.FetchedRecords))
	writeLatency(e, raftCommitLatencyAvg, raftCommitLatencyMax, m.last.Commits, now.Commits)
	writeLatency(e, raftElectionLatencyAvg, raftElectionLatencyMax, m.last.Elections, now.Elections)
	lag := at.Sub(now.LastApplied)
	if active {
		lag = 0
	}
	e.writeSingle(lastAppliedRecordLag, float64(max(lag.Milliseconds(), 0)))
	e.writeSingle(lastAppliedRecordTimestamp, float64(now.LastApplied.UnixMilli()))
	e.writeSingle(metadataErrorCount, float64(now.MetadataErrors))
	m.at = at
	m.last = now
}

func writeLatency(e *exposition, average, longest id, last, now quorum.Latency) {
	mean, most := math.NaN(), math.NaN()
	if n := now.Count - last.Count; n > 0 {
		mean = (now.Total - last.Total).Seconds() * 1000 / float64(n)
		most = now.Max.Seconds() * 1000
	}
	e.writeSingle(average, mean)
	e.writeSingle(longest, most)
}
