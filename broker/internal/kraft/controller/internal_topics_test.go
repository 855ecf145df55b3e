package controller

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// grownTransactionLog creates __transaction_state on one broker, and then adds brokers and brings their new replicas
// into the ISR.
func grownTransactionLog(t *testing.T, brokers int32, overrides ...string) *harness {
	t.Helper()
	overrides = append(overrides, "transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2")
	b := newHarness(t, overrides...)
	b.start(1)
	b.operations()["create-topics"](`{"Topics": [{"Topic": "__transaction_state", "NumPartitions": 2,
		"ReplicationFactor": 3, "Configs": [{"Name": "min.insync.replicas", "Value": "2"}]}]}`)
	for id := int32(2); id <= brokers; id++ {
		b.join(id)
	}
	return b
}

func (b *harness) transactionLog() *metadata.Topic { return b.image.Topic(kafka.TransactionStateTopic) }

func (b *harness) join(id int32) {
	b.register(id, 1, nil)
	b.heartbeat(id, nil)
	b.catchUp()
}

// catchUp adds the replicas on active brokers to the ISRs of __transaction_state. It checks that the topic remains
// writable after each step.
func (b *harness) catchUp() {
	b.do(func() Result {
		r, _ := b.core.Tick(b.now)
		return r
	})
	b.expectWritableTransactionLog()
	topic := b.transactionLog()
	for index, p := range topic.Partitions() {
		change := []kmsg.AlterPartitionRequestTopicPartition{{
			Partition: index, LeaderEpoch: int32(p.LeaderEpoch), PartitionEpoch: int32(p.PartitionEpoch),
			NewISR: int32s(filter(p.Replicas, b.core.isActive)),
		}}
		b.do(func() Result {
			return b.core.AlterPartition(b.now, &kmsg.AlterPartitionRequest{
				Version: 2, BrokerID: int32(p.Leader), BrokerEpoch: int64(b.image.Broker(p.Leader).Epoch),
				Topics: []kmsg.AlterPartitionRequestTopic{{TopicID: topic.ID, Partitions: change}},
			})
		})
		b.expectWritableTransactionLog()
	}
}

func (b *harness) expectWritableTransactionLog() {
	b.t.Helper()
	for id, p := range b.transactionLog().Partitions() {
		if minISR := b.core.effectiveMinISR(b.transactionLog()); p.Leader == kafka.NoNode || len(p.ISR) < minISR {
			b.t.Fatalf("partition %d with a minimum ISR of %d: %s", id, minISR, show(p))
		}
	}
}

func (b *harness) expectTransactionLog(replicas, minISR int) {
	b.t.Helper()
	p := b.transactionLog().Partition(0)
	got := b.core.effectiveMinISR(b.transactionLog())
	if len(p.Replicas) != replicas || got != minISR {
		b.t.Errorf("want %d replicas and a minimum ISR of %d, got %d: %s", replicas, minISR, got, show(p))
	}
}

func TestTransactionLogStaysWritableAfterAddedBrokersLeave(t *testing.T) {
	for _, stopping := range orders {
		b := grownTransactionLog(t, 3)
		for _, id := range stopping {
			b.kill(kafka.NodeID(id))
		}
		b.register(1, 2, nil)
		b.heartbeat(1, nil)
		b.expectWritableTransactionLog()
	}
}

func TestTransactionLogGainsReplicasWhenFirstReplicatedTopicIsCreated(t *testing.T) {
	b := grownTransactionLog(t, 3)
	b.operations()["create-topics"](`{"Topics": [{"Topic": "t", "NumPartitions": 1, "ReplicationFactor": 3}]}`)
	b.catchUp()
	b.expectTransactionLog(3, 2)
}

func TestRemoteLogMetadataGainsReplicasWhenSecondBrokerGetsPartitions(t *testing.T) {
	b := grownTransactionLog(t, 1)
	create := b.operations()["create-topics"]
	create(`{"Topics": [{"Topic": "__remote_log_metadata", "NumPartitions": 1, "ReplicationFactor": 3}]}`)
	want := func(replicas int) {
		t.Helper()
		if p := b.image.Topic(kafka.RemoteLogMetadataTopic).Partition(0); len(p.Replicas) != replicas {
			t.Errorf("want %d replicas: %s", replicas, show(p))
		}
	}
	b.join(2)
	b.join(3)
	want(1)
	create(`{"Topics": [{"Topic": "t", "NumPartitions": 3, "ReplicationFactor": 1}]}`)
	b.catchUp()
	want(3)
}

func TestTransactionLogWithAddedReplicasSurvivesLossOfAnyBroker(t *testing.T) {
	for brokers, minISR := range map[int32]int{2: 1, 3: 2} {
		for victim := range kafka.NodeID(brokers) {
			b := grownTransactionLog(t, brokers, "default.replication.factor=3")
			b.kill(victim + 1)
			b.expectWritableTransactionLog()
			b.expectTransactionLog(int(brokers), minISR)
		}
	}
}

func TestInternalTopicMinISRIsRestoredOnlyWhenISRExceedsIt(t *testing.T) {
	b := grownTransactionLog(t, 2, "default.replication.factor=3")
	b.kill(2)
	b.join(3)
	b.expectTransactionLog(3, 1)
	b.heartbeat(2, nil)
	b.catchUp()
	b.expectTransactionLog(3, 2)
}

func TestInternalTopicKeepsOperatorMinISRWhenReplicasAreAdded(t *testing.T) {
	b := grownTransactionLog(t, 2, "default.replication.factor=3")
	b.operations()["incremental"](`{"Resources": [{"ResourceType": "TOPIC", "ResourceName": "__transaction_state",
		"Configs": [{"Name": "min.insync.replicas", "Value": "1"}]}]}`)
	b.join(3)
	b.expectTransactionLog(3, 1)
}
