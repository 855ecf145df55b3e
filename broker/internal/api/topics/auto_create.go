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

// maxCreating bounds how many topics wait to be created in the background.
const maxCreating = 1000

// Creator creates topics that are needed and missing: those that clients ask
// for (auto.create.topics.enable) and the cluster's own, with the configs that
// they must have. It may be used from any goroutine.
type Creator struct {
	controller channel.Controller
	config     *config.Static
	logger     *slog.Logger
	queue      chan wish

	mu      sync.Mutex // Guards what follows.
	waiting map[string]struct{}
	// failed has, for up to maxCreating topics, why they did not come in the background.
	failed map[string]failure
}

type failure struct {
	at  time.Time
	err error
}

// failureBackoff is how long RequestAs does not try again.
const failureBackoff = 10 * time.Second

// wish are the topics that one request lacked.
type wish struct {
	caller channel.Caller
	topics []kmsg.CreateTopicsRequestTopic
}

func (w wish) names() (names []string) {
	for _, t := range w.topics {
		names = append(names, t.Topic)
	}
	return names
}

// NewCreator returns a Creator. Request needs Run to have an effect.
func NewCreator(controller channel.Controller, static *config.Static, logger *slog.Logger) *Creator {
	return &Creator{
		controller: controller, config: static, logger: logger,
		queue: make(chan wish, maxCreating), waiting: map[string]struct{}{}, failed: map[string]failure{},
	}
}

// Create creates the topics and returns when this node knows of them. Topics
// that exist are fine. The error is that of the first topic that could not be
// created; all are tried.
func (c *Creator) Create(ctx context.Context, caller channel.Caller, names ...string) error {
	w := wish{caller: caller}
	for _, name := range names {
		w.topics = append(w.topics, Describe(c.config, name))
	}
	return c.create(ctx, w)
}

func (c *Creator) create(ctx context.Context, w wish) error {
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
		return fmt.Errorf("create topics %v: the controller answered with a %T", names, resp)
	}
	var first error
	for _, t := range created.Topics {
		code := kerr.TypedErrorForCode(t.ErrorCode)
		if code == nil || code == kerr.TopicAlreadyExists || first != nil {
			continue
		}
		message := code.Description
		if t.ErrorMessage != nil {
			message = *t.ErrorMessage
		}
		first = fmt.Errorf("create topic %q: %w", t.Topic, kafka.Errorf(code, "%s", message))
	}
	return first
}

// Request has the topics created in the background for that caller, each once however
// often it is asked for meanwhile. It never blocks; what goes beyond maxCreating topics is
// left out, since whoever needs them asks again.
func (c *Creator) Request(caller channel.Caller, names ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := wish{caller: caller}
	for _, name := range names {
		if c.reserveLocked(name) {
			w.topics = append(w.topics, Describe(c.config, name))
		}
	}
	c.queueLocked(w)
}

// RequestAs is Request for topics that the caller describes. The error is why the last attempt at
// one of them has failed; after that there is a pause.
func (c *Creator) RequestAs(caller channel.Caller, topics []kmsg.CreateTopicsRequestTopic) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := wish{caller: caller}
	for _, t := range topics {
		last := c.failed[t.Topic]
		if err = cmp.Or(err, last.err); time.Since(last.at) >= failureBackoff && c.reserveLocked(t.Topic) {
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

func (c *Creator) queueLocked(w wish) {
	if len(w.topics) > 0 {
		c.queue <- w // There is room: no more wishes wait than topics.
	}
}

// Run creates the topics that are requested, until ctx ends; it returns nil then.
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

func (c *Creator) finish(w wish, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.failed)+len(w.topics) > maxCreating {
		clear(c.failed)
	}
	for _, t := range w.topics {
		delete(c.waiting, t.Topic)
		if delete(c.failed, t.Topic); err != nil {
			c.failed[t.Topic] = failure{time.Now(), err}
		}
	}
}

// Describe describes a topic as it has to be, if nobody says otherwise. What the node's
// configuration does not set is left to the controller's.
func Describe(static *config.Static, name string) kmsg.CreateTopicsRequestTopic {
	b := static.Broker
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = name
	switch name {
	case kafka.ConsumerOffsetsTopic:
		t.NumPartitions, t.ReplicationFactor = int32(b.OffsetsTopicNumPartitions), b.OffsetsTopicReplicationFactor
		addConfigs(&t, "cleanup.policy", "compact", "compression.type", "producer", "segment.bytes", strconv.Itoa(b.OffsetsTopicSegmentBytes))
	case kafka.TransactionStateTopic:
		t.NumPartitions, t.ReplicationFactor = int32(b.TransactionStateLogNumPartitions), b.TransactionStateLogReplicationFactor
		addConfigs(&t, "unclean.leader.election.enable", "false", "compression.type", "uncompressed", "cleanup.policy", "compact",
			"min.insync.replicas", strconv.Itoa(b.TransactionStateLogMinISR), "segment.bytes", strconv.Itoa(b.TransactionStateLogSegmentBytes))
	case kafka.ShareGroupStateTopic:
		t.NumPartitions, t.ReplicationFactor = int32(b.ShareCoordinatorStateTopicNumPartitions), b.ShareCoordinatorStateTopicReplicationFactor
		addConfigs(&t, "cleanup.policy", "delete", "compression.type", "producer",
			"min.insync.replicas", strconv.Itoa(int(b.ShareCoordinatorStateTopicMinISR)),
			"segment.bytes", strconv.Itoa(b.ShareCoordinatorStateTopicSegmentBytes), "retention.ms", "-1")
	case b.AuditTopic:
		t.NumPartitions, t.ReplicationFactor = 1, b.OffsetsTopicReplicationFactor
		addConfigs(&t, "cleanup.policy", "delete", "retention.ms", "-1", "retention.bytes", fmt.Sprint(b.AuditMaxBytes),
			"segment.bytes", fmt.Sprint(min(b.AuditMaxBytes/10, 1<<30)), "max.message.bytes", fmt.Sprint(1<<20))
	default:
		t.NumPartitions, t.ReplicationFactor = -1, -1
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

// addConfigs adds name and value pairs.
func addConfigs(t *kmsg.CreateTopicsRequestTopic, pairs ...string) {
	for i := 0; i+1 < len(pairs); i += 2 {
		entry := kmsg.NewCreateTopicsRequestTopicConfig()
		entry.Name, entry.Value = pairs[i], &pairs[i+1]
		t.Configs = append(t.Configs, entry)
	}
}

// CreateOwn is Create for a topic that the broker itself writes to. configs are names and values in turn.
func (c *Creator) CreateOwn(ctx context.Context, name string, configs ...string) error {
	t := Describe(c.config, name)
	addConfigs(&t, configs...)
	return c.create(ctx, wish{topics: []kmsg.CreateTopicsRequestTopic{t}})
}
