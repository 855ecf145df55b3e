package share

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/config"
)

// Options configures a Service. All fields are required.
type Options struct {
	NodeID   kafka.NodeID
	Replicas *replica.Manager
	// Brokers configures the connections to other brokers.
	Brokers peer.Options
	// CreateTopic creates a topic and waits until it is in this node's metadata. configs holds alternating names and
	// values.
	CreateTopic func(ctx context.Context, topic string, configs ...string) error
	// Config, GroupConfig and TopicConfig return the effective configuration. They must be cheap to call.
	Config      func() *config.Broker
	GroupConfig func(group string) *config.Group
	TopicConfig func(topic string) *config.Topic
	// Decide authorizes an action without logging it.
	Decide func(acl.Action) acl.Decision
	Logger *slog.Logger
}

// Partition identifies a partition by topic ID, as the share group APIs do.
type Partition struct {
	TopicID   kafka.UUID
	Partition int32
}

// Resolve returns the partition with its topic name. It returns UNKNOWN_TOPIC_ID if the topic does not exist. If only
// the partition does not exist, it returns the name together with UNKNOWN_TOPIC_OR_PARTITION.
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

func (p Partition) stateKey(group string) sharestate.Key {
	return sharestate.Key{Group: group, TopicID: p.TopicID, Partition: p.Partition}
}

// Service implements share consumption on this broker. Its methods return Kafka protocol errors. It is safe for
// concurrent use, and Run must be running.
type Service struct {
	Stats Stats

	opts        Options
	coordinator *Coordinator
	persister   *Persister
	// producer is the client that writes to dead-letter topics. clients lists all inter-broker clients, including
	// producer.
	producer *peer.Client
	clients  []*peer.Client

	// mu guards the fields below, and the fields of session and partition that are documented as such. A partition's
	// lock must not be acquired while mu is held.
	mu         sync.Mutex
	sessions   map[Member]*session
	partitions map[sharestate.Key]*partition
	// stopped is set when the service shuts down. No new goroutines are started after that.
	stopped bool
	tasks   sync.WaitGroup
}

// NewService returns a Service that has no sessions and coordinates no partitions yet.
func NewService(opts Options) *Service {
	s := &Service{opts: opts, sessions: map[Member]*session{}, partitions: map[sharestate.Key]*partition{}}
	connect := func(name string) *peer.Client {
		o := opts.Brokers
		o.ClientID = fmt.Sprintf("%s-client-%d", name, opts.NodeID)
		s.clients = append(s.clients, peer.New(o))
		return s.clients[len(s.clients)-1]
	}
	s.coordinator = newCoordinator(&s.opts, &s.Stats)
	s.persister = newPersister(&s.opts, s.coordinator, connect)
	s.producer = connect("ShareGroupDLQ")
	return s
}

// Coordinator returns this broker's share coordinator, which serves the share state requests of other brokers.
func (s *Service) Coordinator() *Coordinator { return s.coordinator }

// Persister returns the client for all share coordinators in the cluster.
func (s *Service) Persister() *Persister { return s.persister }

// Run runs the share coordinator and the background tasks until ctx is done.
func (s *Service) Run(ctx context.Context) error {
	s.tasks.Go(func() { s.coordinator.pruneLoop(ctx) })
	err := s.coordinator.runtime.Run(ctx)
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	for _, p := range s.allPartitions() {
		p.cancel(kerr.NotLeaderForPartition)
	}
	for _, c := range s.clients {
		c.Close()
	}
	s.tasks.Wait()
	return err
}

// Follow applies a metadata update. The replica manager must have applied it first.
func (s *Service) Follow(delta *metadata.Delta, image *metadata.Image) {
	s.coordinator.runtime.Follow(delta, image)
	for _, c := range s.clients {
		// Disconnect from fenced brokers, so that requests go to the new partition leaders.
		c.Disconnect(func(node kafka.NodeID) bool {
			b := image.Broker(node)
			return b == nil || b.Fenced
		})
	}
	if len(delta.Topics()) == 0 {
		return
	}
	for _, p := range s.allPartitions() {
		if _, epoch, leads := p.replica.Leadership(); !leads || epoch != p.leaderEpoch {
			p.cancel(kerr.NotLeaderForPartition)
		}
	}
}

func (s *Service) allPartitions() []*partition {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.partitions))
}

// leaderReplica returns the replica and leader epoch of a partition, or an error if this broker does not lead it.
func (s *Service) leaderReplica(
	topicID kafka.UUID, tp kafka.TopicPartition,
) (*replica.Replica, kafka.LeaderEpoch, error) {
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
