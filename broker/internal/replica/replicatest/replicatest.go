// Package replicatest runs real replicas on memfs, for the tests of the packages that are built on them.
package replicatest

import (
	"context"
	"errors"
	"hash/crc32"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// NodeID is the ID of every Broker.
const NodeID kafka.NodeID = 1

// Broker is the only broker of a cluster without a network or a controller. Each topic has one partition with one
// replica, so a record is committed when it is appended. Only the test's goroutine may change the metadata.
type Broker struct {
	Replicas *replica.Manager
	// FS holds the logs.
	FS *memfs.FS

	t        testing.TB
	defaults *config.Broker

	mu      sync.Mutex // mu guards configs.
	configs map[string]*config.Topic
}

// Start returns a Broker without topics, which stops at the end of the test.
func Start(t testing.TB) *Broker {
	static, _, err := config.Load(config.Sources{Defaults: config.Defaults()})
	must.OK(t, err)
	b := &Broker{FS: memfs.New(), t: t, defaults: static.Broker, configs: map[string]*config.Topic{}}
	const brokerEpoch = 1
	logger := slog.New(slog.DiscardHandler)
	logs := must.Get(storage.Open(t.Context(), storage.Options{
		FS: b.FS, Dirs: []string{"/data"}, ConfigFor: b.Config, Logger: logger,
	}))(t)
	b.Replicas = replica.New(replica.Options{
		NodeID: NodeID, Logs: logs, Logger: logger, ReplicaLagTimeMax: time.Hour, Controller: noController{},
		BrokerEpoch: func() kafka.BrokerEpoch { return brokerEpoch },
	})
	var running sync.WaitGroup
	running.Go(func() { _ = b.Replicas.Run(t.Context()) }) // It ends only with the test.
	t.Cleanup(func() {
		running.Wait()
		must.OK(t, logs.Close(context.Background(), brokerEpoch))
	})
	b.Apply(&metadata.RegisterBrokerRecord{BrokerID: NodeID, BrokerEpoch: brokerEpoch})
	return b
}

// TopicID returns the ID that Create assigns to a topic.
func TopicID(topic string) kafka.UUID {
	sum := crc32.ChecksumIEEE([]byte(topic))
	return kafka.UUID{1, byte(sum), byte(sum >> 8), byte(sum >> 16), byte(sum >> 24)}
}

// Config returns the settings of a topic.
func (b *Broker) Config(topic string) *config.Topic {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c := b.configs[topic]; c != nil {
		return c
	}
	return b.defaults.TopicDefaults
}

// Create creates a topic, and returns its replica, which leads in the given epoch. The replica sees the further
// records together with the topic.
func (b *Broker) Create(
	topic string, settings map[string]string, epoch kafka.LeaderEpoch, further ...metadata.Record,
) *replica.Replica {
	b.mu.Lock()
	b.configs[topic] = b.defaults.ResolveTopic(settings)
	b.mu.Unlock()
	self := []kafka.NodeID{NodeID}
	b.Apply(append([]metadata.Record{
		&metadata.TopicRecord{Name: topic, TopicID: TopicID(topic)},
		&metadata.PartitionRecord{
			TopicID: TopicID(topic), Replicas: self, ISR: self, Leader: NodeID, LeaderEpoch: epoch,
			Directories: make([]kafka.UUID, 1),
		},
	}, further...)...)
	return must.Get(b.Replicas.Replica(kafka.TopicPartition{Topic: topic}))(b.t)
}

// Elect starts the next leader epoch of a topic. leader is NodeID or kafka.NoNode.
func (b *Broker) Elect(topic string, leader kafka.NodeID) {
	change := metadata.NewPartitionChange(0, 0, TopicID(topic))
	change.Leader = leader
	b.Apply(change)
}

// Apply changes the metadata.
func (b *Broker) Apply(records ...metadata.Record) {
	image := b.Replicas.Image()
	delta := metadata.NewDelta(image)
	for _, r := range records {
		must.OK(b.t, delta.Replay(r))
	}
	b.Replicas.Apply(delta, delta.Apply(image.Offset()+kafka.Offset(len(records)), 1))
}

type noController struct{}

var errNoController = errors.New("the test has no controller")

func (noController) AlterPartition(context.Context, *kmsg.AlterPartitionRequest) (*kmsg.AlterPartitionResponse, error) {
	return nil, errNoController
}

func (noController) AssignReplicasToDirs(
	context.Context, *kmsg.AssignReplicasToDirsRequest,
) (*kmsg.AssignReplicasToDirsResponse, error) {
	return nil, errNoController
}
