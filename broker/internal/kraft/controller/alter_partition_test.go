package controller

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// A log directory gets a new directory ID if its meta.properties was lost. The partitions in that directory stay
// offline until the broker assigns them to the new ID.
func TestLeaderIsElectedAfterDirectoryIDChange(t *testing.T) {
	b := newHarness(t)
	b.start(1)
	b.operations()["create-topics"](`{"Topics": [{"Topic": "t", "NumPartitions": 1, "ReplicationFactor": 1}]}`)
	leader := func() kafka.NodeID { return b.core.Image().Topic("t").Partition(0).Leader }
	renamed := kafka.UUID{0: 9, 1: 'D', 15: 255}
	b.now = b.now.Add(time.Minute) // Let the session of the previous incarnation expire.
	b.register(1, 2, func(req *kmsg.BrokerRegistrationRequest) { req.LogDirs = [][16]byte{renamed} })
	b.heartbeat(1, nil)
	if leader() != kafka.NoNode {
		t.Fatalf("%d leads from an unknown directory", leader())
	}
	req := kmsg.NewPtrAssignReplicasToDirsRequest()
	req.BrokerID, req.BrokerEpoch = 1, int64(b.core.Image().Broker(1).Epoch)
	req.Directories = []kmsg.AssignReplicasToDirsRequestDirectory{{
		ID: renamed,
		Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{
			TopicID:    b.core.Image().Topic("t").ID,
			Partitions: []kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{{}},
		}},
	}}
	b.do(func() Result { return b.core.AssignReplicasToDirs(b.now, req) })
	if leader() != 1 {
		t.Errorf("got leader %d, want 1", leader())
	}
}

func TestLeaderCanResignOnlyInFavorOfAnInSyncReplica(t *testing.T) {
	b := newHarness(t)
	b.start(3)
	b.operations()["create-topics"](`{"Topics": [{"Topic": "t", "NumPartitions": -1, "ReplicationFactor": -1,
		"ReplicaAssignment": [{"Partition": 0, "Replicas": [1, 2, 3]}]}]}`)
	resign := func(successor kafka.NodeID) kafka.NodeID {
		topic := b.core.Image().Topic("t")
		p := kmsg.NewAlterPartitionRequestTopicPartition()
		p.LeaderEpoch = int32(topic.Partition(0).LeaderEpoch)
		p.PartitionEpoch = int32(topic.Partition(0).PartitionEpoch)
		p.NewISR = []int32{1, 3}
		extension.PutJSON(&p.UnknownTags, extension.SuccessorTag, successor)
		req := kmsg.NewPtrAlterPartitionRequest()
		req.Version, req.BrokerID, req.BrokerEpoch = 2, 1, int64(b.core.Image().Broker(1).Epoch)
		req.Topics = []kmsg.AlterPartitionRequestTopic{
			{TopicID: topic.ID, Partitions: []kmsg.AlterPartitionRequestTopicPartition{p}},
		}
		b.do(func() Result { return b.core.AlterPartition(b.now, req) })
		return b.core.Image().Topic("t").Partition(0).Leader
	}
	if leader := resign(2); leader != 1 {
		t.Errorf("the leader is %d after it named a replica outside the ISR, want 1", leader)
	}
	if leader := resign(3); leader != 3 {
		t.Errorf("the leader is %d after it named the in-sync replica 3", leader)
	}
}
