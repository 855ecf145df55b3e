package topics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/base/loglimit"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// maxCreating is the maximum number of topics that can be queued for background creation.
const maxCreating = 1000

// Creator creates missing topics automatically. It creates topics that clients request (auto.create.topics.enable), and
// internal topics with their required configs. It is safe for concurrent use.
type Creator struct {
	controller channel.Controller
	config     *config.Static
	logger     *slog.Logger
	queue      chan creation

	mu      sync.Mutex // mu guards the following fields.
	waiting map[string]struct{}
	// failed maps a topic name to the error from the last attempt to create the topic in the background. It has at most
	// maxCreating entries.
	failed map[string]failure
}

type failure struct {
	at  time.Time
	err error
}

// failureBackoff is how long EnqueueWithSettings waits after a failure before it tries to create the topic again.
const failureBackoff = 10 * time.Second

// creation is a set of topics to create on behalf of one caller.
type creation struct {
	caller channel.Caller
	topics []kmsg.CreateTopicsRequestTopic
}

func (w creation) names() (names []string) {
	for _, t := range w.topics {
		names = append(names, t.Topic)
	}
	return names
}

// NewCreator returns a Creator. Topics that are queued by Enqueue are created only while Run is running.
func NewCreator(controller channel.Controller, static *config.Static, logger *slog.Logger) *Creator {
	return &Creator{
		controller: controller, config: static, logger: logger,
		queue: make(chan creation, maxCreating), waiting: map[string]struct{}{}, failed: map[string]failure{},
	}
}

// Create creates the topics and waits until they appear in this node's metadata. An existing topic is not an error.
// Create attempts all topics and returns the first error.
func (c *Creator) Create(ctx context.Context, caller channel.Caller, names ...string) error {
	w := creation{caller: caller}
	for _, name := range names {
		w.topics = append(w.topics, DefaultSettings(c.config, name))
	}
	return c.create(ctx, w)
}

func (c *Creator) create(ctx context.Context, w creation) error {
	names := w.names()
	if len(names) == 0 {
		return nil
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = req.MaxVersion()
	req.TimeoutMillis = int32(c.config.Broker.RequestTimeout.Milliseconds())
	req.Topics = w.topics
	resp, err := c.controller.Forward(ctx, w.caller, req)
	if err != nil {
		return fmt.Errorf("create topics %v: %w", names, err)
	}
	created, ok := resp.(*kmsg.CreateTopicsResponse)
	if !ok {
		return fmt.Errorf("create topics %v: unexpected response type %T from the controller", names, resp)
	}
	for _, t := range created.Topics {
		err := kafka.ResponseError(t.ErrorCode, t.ErrorMessage)
		if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return fmt.Errorf("create topic %q: %w", t.Topic, err)
		}
	}
	return nil
}

// Enqueue queues topics for background creation on behalf of caller, and skips those that are already queued. It never
// blocks. Topics beyond the maxCreating limit are dropped, because clients that need them will retry.
func (c *Creator) Enqueue(caller channel.Caller, names ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := creation{caller: caller}
	for _, name := range names {
		if c.reserveLocked(name) {
			w.topics = append(w.topics, DefaultSettings(c.config, name))
		}
	}
	c.queueLocked(w)
}

// EnqueueWithSettings is like Enqueue, but the caller specifies the settings of the topics. If the last attempt to
// create one of them failed, EnqueueWithSettings returns that error, and does not retry that topic until failureBackoff
// has passed.
func (c *Creator) EnqueueWithSettings(caller channel.Caller, topics []kmsg.CreateTopicsRequestTopic) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := creation{caller: caller}
	for _, t := range topics {
		last := c.failed[t.Topic]
		err = cmp.Or(err, last.err)
		if time.Since(last.at) >= failureBackoff && c.reserveLocked(t.Topic) {
			w.topics = append(w.topics, t)
		}
	}
	c.queueLocked(w)
	return err
}

func (c *Creator) reserveLocked(name string) bool {
	if _, ok := c.waiting[name]; ok || len(c.waiting) >= maxCreating {
		return false
	}
	c.waiting[name] = struct{}{}
	return true
}

func (c *Creator) queueLocked(w creation) {
	if len(w.topics) > 0 {
		// The channel send cannot block. At most maxCreating topics are pending and each entry has at least one topic,
		// so the channel's capacity of maxCreating is enough.
		c.queue <- w
	}
}

// Run creates queued topics until ctx is canceled, and then returns nil.
func (c *Creator) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case w := <-c.queue:
			err := c.create(ctx, w)
			if err != nil && ctx.Err() == nil {
				attrs := []any{"topics", loglimit.Source(strings.Join(w.names(), ",")), "error", err}
				if errors.Is(err, kerr.InvalidReplicationFactor) {
					attrs = append(attrs, "hint", "start more brokers, or lower default.replication.factor")
				}
				c.logger.Warn("Auto topic creation failed", attrs...)
			}
			c.finish(w, err)
		}
	}
}

func (c *Creator) finish(w creation, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.failed)+len(w.topics) > maxCreating {
		clear(c.failed)
	}
	for _, t := range w.topics {
		delete(c.waiting, t.Topic)
		delete(c.failed, t.Topic)
		if err != nil {
			c.failed[t.Topic] = failure{time.Now(), err}
		}
	}
}

// DefaultSettings returns the default creation settings for a topic. Settings that this node's configuration does not
// specify are left to the controller's defaults.
func DefaultSettings(static *config.Static, name string) kmsg.CreateTopicsRequestTopic {
	b := static.Broker
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = name
	switch name {
	case kafka.ConsumerOffsetsTopic:
		t.NumPartitions = int32(b.OffsetsTopicNumPartitions)
		t.ReplicationFactor = b.OffsetsTopicReplicationFactor
		addConfigs(&t, "cleanup.policy", "compact", "compression.type", "producer", "segment.bytes",
			strconv.Itoa(b.OffsetsTopicSegmentBytes))
	case kafka.TransactionStateTopic:
		t.NumPartitions = int32(b.TransactionStateLogNumPartitions)
		t.ReplicationFactor = b.TransactionStateLogReplicationFactor
		addConfigs(&t, "unclean.leader.election.enable", "false", "compression.type", "uncompressed", "cleanup.policy",
			"compact",
			"min.insync.replicas", strconv.Itoa(b.TransactionStateLogMinISR), "segment.bytes",
			strconv.Itoa(b.TransactionStateLogSegmentBytes))
	case kafka.ShareGroupStateTopic:
		t.NumPartitions = int32(b.ShareCoordinatorStateTopicNumPartitions)
		t.ReplicationFactor = b.ShareCoordinatorStateTopicReplicationFactor
		addConfigs(&t, "cleanup.policy", "delete", "compression.type", "producer",
			"min.insync.replicas", strconv.Itoa(int(b.ShareCoordinatorStateTopicMinISR)),
			"segment.bytes", strconv.Itoa(b.ShareCoordinatorStateTopicSegmentBytes), "retention.ms", "-1")
	case kafka.RemoteLogMetadataTopic:
		t.NumPartitions = int32(b.Store.MetadataPartitions)
		t.ReplicationFactor = int16(b.Store.MetadataReplicationFactor)
		addConfigs(&t, "cleanup.policy", "delete", "retention.ms", "-1", "retention.bytes", "-1",
			"unclean.leader.election.enable", "false", "min.insync.replicas", strconv.Itoa(b.Store.MetadataMinISR))
	case b.AuditTopic:
		t.NumPartitions = 1
		t.ReplicationFactor = b.OffsetsTopicReplicationFactor
		addConfigs(&t, "cleanup.policy", "delete", "retention.ms", "-1", "retention.bytes", fmt.Sprint(b.AuditMaxBytes),
			"segment.bytes", fmt.Sprint(min(b.AuditMaxBytes/10, 1<<30)), "max.message.bytes", fmt.Sprint(1<<20))
	default:
		t.NumPartitions = -1
		t.ReplicationFactor = -1
		explicit := static.Explicit()
		if _, ok := explicit["num.partitions"]; ok {
			t.NumPartitions = int32(b.NumPartitions)
		}
		if _, ok := explicit["default.replication.factor"]; ok {
			t.ReplicationFactor = int16(b.DefaultReplicationFactor)
		}
	}
	return t
}

// addConfigs adds configs to a topic. pairs holds alternating names and values.
func addConfigs(t *kmsg.CreateTopicsRequestTopic, pairs ...string) {
	for i := 0; i+1 < len(pairs); i += 2 {
		entry := kmsg.NewCreateTopicsRequestTopicConfig()
		entry.Name = pairs[i]
		entry.Value = &pairs[i+1]
		t.Configs = append(t.Configs, entry)
	}
}

// CreateAsBroker creates a topic that the broker itself writes to, rather than one that a client requested. configs
// holds the topic configs as alternating names and values.
func (c *Creator) CreateAsBroker(ctx context.Context, name string, configs ...string) error {
	t := DefaultSettings(c.config, name)
	addConfigs(&t, configs...)
	return c.create(ctx, creation{topics: []kmsg.CreateTopicsRequestTopic{t}})
}
