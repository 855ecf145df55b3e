package replica

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
)

// openLog opens or creates the log of a replica. If this node has lost the log together with its disk or directory,
// openLog creates an empty log, which is then replicated from the leader.
//
// Differs from Kafka: a replica that has lost its log stays offline until two conditions hold. Another replica must be
// the leader, and the controller must have removed this replica from the eligible leader replicas (ELR). In Kafka, the
// replica may be elected as the last known leader. All other replicas then truncate their logs to match its empty log.
//
// Differs from Kafka: if a replica is found in another log directory, and the former one is missing or has failed, the
// replica stays offline until another replica leads, or until an unclean election. Kafka may elect it, even if its log
// is older than the records that it has acknowledged.
func (m *Manager) openLog(
	tp kafka.TopicPartition, topicID kafka.UUID, p *metadata.Partition, isNew bool,
) (*storage.Log, error) {
	logs, self := m.options.Logs, m.options.NodeID
	dir, _ := p.Directory(self)
	hasOtherCopy := slices.ContainsFunc(p.Replicas, func(id kafka.NodeID) bool {
		otherDir, _ := p.Directory(id)
		return id != self && otherDir != kafka.LostDirectory
	})
	canReplicate := p.Leader != self && p.Leader != kafka.NoNode && !slices.Contains(p.ELR, self)
	isElectedWithoutLog := p.Leader == self && dir == kafka.UnassignedDirectory &&
		p.LeaderRecoveryState == metadata.LeaderRecovering
	if isNew {
		return logs.Create(tp, topicID, m.dirForNewReplica(tp, dir))
	}
	mayHaveNewerLog := hasOtherCopy || logs.IsDirUnavailable(dir)
	switch presence := logs.Locate(tp, topicID, dir).Presence; {
	case presence == storage.Ambiguous && !canReplicate:
		return nil, kafka.Errorf(kerr.KafkaStorageError, "the log of %v may be outdated, because it was last on a "+
			"disk that has failed (directory.id=%v in its meta.properties), and no other replica is the leader: "+
			"repair that disk, remove it from log.dirs, or start the other replicas", tp, dir)
	case presence == storage.Displaced && !canReplicate && mayHaveNewerLog:
		return nil, kafka.Errorf(kerr.KafkaStorageError, "the log of %v may be outdated, because it was last on "+
			"another disk (directory.id=%v in its meta.properties), and no other replica is the leader: restore "+
			"that disk or start the other replicas, or else accept the log with "+
			"'moldau partitions elect %s --unclean'", tp, dir, tp.Topic)
	case !hasOtherCopy || isElectedWithoutLog || presence != storage.Lost:
		log, err := logs.Resume(tp, topicID, dir)
		if err == nil && dir == kafka.LostDirectory && p.Leader == kafka.NoNode && log.IsLossless() {
			err = log.UnmarkLossless() // The log may be an old copy, whose mark no longer holds.
		}
		return log, err
	case !canReplicate:
		return nil, kafka.Errorf(kerr.KafkaStorageError, "the log of %v is missing from all log.dirs, and no other "+
			"replica is the leader, so it cannot be replicated: "+
			"start the other replicas or restore the disk; 'moldau cluster status' shows what is missing", tp)
	}
	return logs.Resume(tp, topicID, kafka.UnassignedDirectory)
}

// reportOfflineAsLost reports each replica without a usable log to the controller as being in a lost log directory
// (KIP-858). The other replicas can then elect a leader and commit records without it. It is called periodically while
// such replicas exist.
//
// A replica keeps its assigned directory if that is offline or missing. The controller knows this from the broker's
// registration, and only the directory's ID can later tell the right disk from an outdated one.
func (m *Manager) reportOfflineAsLost(ctx context.Context) {
	image, self := m.Image(), m.options.NodeID
	lost := kmsg.AssignReplicasToDirsRequestDirectory{ID: kafka.LostDirectory}
	for tp, state := range m.offline.all() {
		if state.isPostponed {
			continue
		}
		p := image.Partition(tp)
		if p == nil || len(p.Replicas) == 1 || !isRequiredOrElectable(p, self) || len(lost.Topics) == maxAssignments {
			continue
		}
		if dir, _ := p.Directory(self); m.options.Logs.IsDirUnavailable(dir) {
			continue
		}
		lost.Topics = append(lost.Topics, kmsg.AssignReplicasToDirsRequestDirectoryTopic{
			TopicID:    image.Topic(tp.Topic).ID,
			Partitions: []kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{{Partition: tp.Partition}},
		})
	}
	if len(lost.Topics) > 0 {
		req := m.newAssignRequest(nil)
		req.Directories = append(req.Directories, lost)
		// Ignore the error, because the offline replicas are reported to the controller again periodically.
		_, _ = m.options.Controller.AssignReplicasToDirs(ctx, req)
	}
}

// isRequiredOrElectable reports whether the given node is in the partition's ISR, or is a candidate for leader of a
// leaderless partition. If such a node loses its log, the loss must be stored in the cluster metadata. The node itself
// records the loss only in memory.
func isRequiredOrElectable(p *metadata.Partition, id kafka.NodeID) bool {
	if p.Leader != kafka.NoNode {
		return slices.Contains(p.ISR, id)
	}
	dir, _ := p.Directory(id)
	return dir != kafka.LostDirectory && slices.Contains(p.RecoveryCandidates(), id)
}
