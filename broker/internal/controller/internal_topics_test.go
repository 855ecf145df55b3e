package controller

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

// grownTransactionLog creates the transaction log on one broker, and lets more brokers join and catch up. It checks
// after each step that the log accepts writes.
func grownTransactionLog(t *testing.T, brokers int32, overrides ...string) *bench {
	t.Helper()
	overrides = append(overrides, "transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2")
	b := newBench(t, overrides...)
	b.start(1)
	b.operations()["create-topics"](`{"Topics": [{"Topic": "__transaction_state", "NumPartitions": 2,
		"ReplicationFactor": 3, "Configs": [{"Name": "min.insync.replicas", "Value": "2"}]}]}`)
	for id := int32(2); id <= brokers; id++ {
		b.register(id, 1, nil)
		b.heartbeat(id, nil)
		b.expectWritableTransactionLog()
		topic := b.image.Topic(kafka.TransactionStateTopic)
		for index, p := range topic.Partitions() {
			change := []kmsg.AlterPartitionRequestTopicPartition{{
				Partition: index, LeaderEpoch: int32(p.LeaderEpoch), PartitionEpoch: int32(p.PartitionEpoch),
				NewISR: int32s(p.Replicas),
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
	return b
}

func (b *bench) expectWritableTransactionLog() {
	b.t.Helper()
	topic := b.image.Topic(kafka.TransactionStateTopic)
	for id, p := range topic.Partitions() {
		if minISR := b.core.effectiveMinISR(topic); p.Leader == kafka.NoNode || len(p.ISR) < minISR {
			b.t.Fatalf("partition %d with a minimum ISR of %d: %s", id, minISR, show(p))
		}
	}
}

func TestTransactionLogOutlivesTrialBrokers(t *testing.T) {
	for brokers := int32(2); brokers <= 4; brokers++ {
		b := grownTransactionLog(t, brokers)
		for id := kafka.NodeID(2); id <= kafka.NodeID(brokers); id++ {
			b.kill(id)
			b.expectWritableTransactionLog()
		}
	}
}

func TestTransactionLogOfARealClusterSurvivesAnyBroker(t *testing.T) {
	for brokers, wantMinISR := range map[int32]int{2: 1, 3: 2} {
		for victim := range kafka.NodeID(brokers) {
			b := grownTransactionLog(t, brokers, "default.replication.factor=3")
			b.kill(victim + 1)
			b.expectWritableTransactionLog()
			if minISR := b.core.effectiveMinISR(b.image.Topic(kafka.TransactionStateTopic)); minISR != wantMinISR {
				t.Errorf("%d brokers: min.insync.replicas is %d, want %d", brokers, minISR, wantMinISR)
			}
		}
	}
}
