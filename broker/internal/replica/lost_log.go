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

// openLog returns the log of a replica. One that this node has lost, with its disk or its directory,
// begins empty and is copied from the leader.
//
// Differs from Kafka: a replica that has lost its log stays offline until another one leads. There
// it may be elected as the last known leader, and all others then cut their logs to its empty one.
// It also stays offline until the controller has taken it out of the ELR, which its log report causes.
func (m *Manager) openLog(tp kafka.TopicPartition, topicID kafka.UUID, p *metadata.Partition, isNew bool) (*storage.Log, error) {
	logs, self := m.options.Logs, m.options.NodeID
	dir, _ := p.Directory(self)
	elsewhere := slices.ContainsFunc(p.Replicas, func(id kafka.NodeID) bool {
		theirs, _ := p.Directory(id)
		return id != self && theirs != kafka.LostDirectory
	})
	switch {
	case isNew:
		return logs.Create(tp, topicID, m.dirOfNew(tp, dir))
	case !elsewhere || !logs.Lost(tp, topicID, dir):
		return logs.Resume(tp, topicID, dir)
	case p.Leader == self || p.Leader == kafka.NoNode || slices.Contains(p.ELR, self):
		return nil, kafka.Errorf(kerr.KafkaStorageError, "the log of %v is in none of log.dirs any more, and no other replica leads that it could be copied from: "+
			"start the other replicas or bring back its disk; 'moldau cluster status' shows what is missing", tp)
	}
	return logs.Resume(tp, topicID, kafka.UnassignedDirectory)
}

// disownOffline has other replicas lead, and commit, without those of this node that have no usable
// log: the controller is told that they are in a lost directory. It is called as long as there are any.
func (m *Manager) disownOffline(ctx context.Context) {
	image, self := m.image.Load(), m.options.NodeID
	lost := kmsg.AssignReplicasToDirsRequestDirectory{ID: kafka.LostDirectory}
	for tp := range m.offline.all() {
		p := image.Partition(tp)
		if p == nil || len(p.Replicas) == 1 || !isCountedOn(p, self) || len(lost.Topics) == maxAssignments {
			continue
		}
		lost.Topics = append(lost.Topics, kmsg.AssignReplicasToDirsRequestDirectoryTopic{
			TopicID: image.Topic(tp.Topic).ID, Partitions: []kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{{Partition: tp.Partition}},
		})
	}
	if len(lost.Topics) > 0 {
		req := m.assignRequest(nil)
		req.Directories = append(req.Directories, lost)
		_, _ = m.options.Controller.AssignReplicasToDirs(ctx, req) // The metadata tell whether to say it again.
	}
}

// isCountedOn reports whether a partition needs a node's replica to commit, or may elect it later. In
// the second case the loss must be stored in the metadata, because the node forgets it when it restarts.
func isCountedOn(p *metadata.Partition, id kafka.NodeID) bool {
	if p.Leader != kafka.NoNode {
		return slices.Contains(p.ISR, id)
	}
	dir, _ := p.Directory(id)
	return dir != kafka.LostDirectory && slices.Contains(p.RecoveryCandidates(), id)
}
