package share

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/share/sharestate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Options configures a Service. All fields are required.
type Options struct {
	NodeID   kafka.NodeID
	Replicas *replica.Manager
	// Brokers says how other brokers are reached.
	Brokers peer.Options
	// CreateTopic returns when this node knows the topic. configs are names and values in turn.
	CreateTopic func(ctx context.Context, topic string, configs ...string) error
	// Config, GroupConfig and TopicConfig give what is in force, and are cheap.
	Config      func() *config.Broker
	GroupConfig func(group string) *config.Group
	TopicConfig func(topic string) *config.Topic
	Logger      *slog.Logger
}

// Partition names a partition as share groups do.
type Partition struct {
	TopicID   kafka.UUID
	Partition int32
}

// Resolve returns its name, UNKNOWN_TOPIC_ID, or its name and UNKNOWN_TOPIC_OR_PARTITION.
func (p Partition) Resolve(image *metadata.Image) (kafka.TopicPartition, error) {
	topic := image.TopicByID(p.TopicID)
	if topic == nil {
		return kafka.TopicPartition{}, kerr.UnknownTopicID
	}
	tp := kafka.TopicPartition{Topic: topic.Name, Partition: p.Partition}
	if topic.Partition(p.Partition) == nil {
		return tp, kerr.UnknownTopicOrPartition
	}
	return tp, nil
}

func (p Partition) of(group string) sharestate.Key {
	return sharestate.Key{Group: group, TopicID: p.TopicID, Partition: p.Partition}
}

// Service is this broker's part in share groups. Its errors are the protocol's. Safe for concurrent
// use; Run must be running.
type Service struct {
	Stats Stats

	opts        Options
	coordinator *Coordinator
	persister   *Persister
	// producer writes dead letters; clients has it and those of the persister.
	producer *peer.Client
	clients  []*peer.Client

	// mu guards the fields below, and what sessions and partitions say it does. No partition's lock is
	// taken under it.
	mu         sync.Mutex
	sessions   map[Member]*session
	partitions map[sharestate.Key]*partition
	// stopped says that nothing is added to tasks.
	stopped bool
	tasks   sync.WaitGroup
}

// NewService returns a Service without sessions, which coordinates nothing.
func NewService(opts Options) *Service {
	s := &Service{opts: opts, sessions: map[Member]*session{}, partitions: map[sharestate.Key]*partition{}}
	connect := func(name string) *peer.Client {
		o := opts.Brokers
		o.ClientID = fmt.Sprintf("%s-client-%d", name, opts.NodeID)
		s.clients = append(s.clients, peer.New(o))
		return s.clients[len(s.clients)-1]
	}
	s.coordinator = newCoordinator(&s.opts, &s.Stats)
	s.persister, s.producer = newPersister(&s.opts, s.coordinator, connect), connect("ShareGroupDLQ")
	return s
}

// Coordinator gives what answers the persisters of other brokers.
func (s *Service) Coordinator() *Coordinator { return s.coordinator }

// Persister returns the way to all share coordinators.
func (s *Service) Persister() *Persister { return s.persister }

// Run serves until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	s.tasks.Go(func() { s.coordinator.keepPruned(ctx) })
	err := s.coordinator.runtime.Run(ctx)
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	for _, p := range s.all() {
		p.end(kerr.NotLeaderForPartition)
	}
	for _, c := range s.clients {
		c.Close()
	}
	s.tasks.Wait()
	return err
}

// Follow takes over new metadata, after the replicas.
func (s *Service) Follow(delta *metadata.Delta, image *metadata.Image) {
	s.coordinator.runtime.Follow(delta, image)
	for _, c := range s.clients {
		c.Disconnect(func(node kafka.NodeID) bool { // Its partitions have other leaders, who are to be asked now.
			b := image.Broker(node)
			return b == nil || b.Fenced
		})
	}
	if len(delta.Topics()) == 0 {
		return
	}
	for _, p := range s.all() {
		if _, epoch, leads := p.replica.Leadership(); !leads || epoch != p.leaderEpoch {
			p.end(kerr.NotLeaderForPartition)
		}
	}
}

func (s *Service) all() []*partition {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.partitions))
}

// led returns the replica of a partition that this broker leads.
func (s *Service) led(topicID kafka.UUID, tp kafka.TopicPartition) (*replica.Replica, kafka.LeaderEpoch, error) {
	r, err := s.opts.Replicas.Replica(tp)
	if err != nil {
		return nil, kafka.NoLeaderEpoch, err
	}
	_, epoch, leads := r.Leadership()
	if !leads || r.TopicID() != topicID {
		return nil, kafka.NoLeaderEpoch, kerr.NotLeaderForPartition
	}
	return r, epoch, nil
}
