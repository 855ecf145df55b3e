package topics

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/loglimit"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/internal/config"
	"moldau.dev/moldau/internal/kafka"
)

// maxCreating bounds how many topics wait to be created in the background.
const maxCreating = 1000

// Creator creates topics that are needed and missing: those that clients ask
// for (auto.create.topics.enable) and the cluster's own, with the configs that
// they must have. It may be used from any goroutine.
type Creator struct {
	controller peer.Controller
	config     *config.Static
	logger     *slog.Logger
	queue      chan wish

	mu      sync.Mutex // Guards waiting.
	waiting map[string]struct{}
}

// wish are the topics that one request lacked.
type wish struct {
	caller peer.Caller
	names  []string
}

// NewCreator returns a Creator. Request needs Run to have an effect.
func NewCreator(controller peer.Controller, static *config.Static, logger *slog.Logger) *Creator {
	return &Creator{
		controller: controller, config: static, logger: logger,
		queue: make(chan wish, maxCreating), waiting: map[string]struct{}{},
	}
}

// Create creates the topics and returns when this node knows of them. Topics
// that exist are fine. The error is that of the first topic that could not be
// created; all are tried.
func (c *Creator) Create(ctx context.Context, caller peer.Caller, names ...string) error {
	if len(names) == 0 {
		return nil
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = req.MaxVersion()
	req.TimeoutMillis = int32(c.config.Broker.RequestTimeout.Milliseconds())
	for _, name := range names {
		req.Topics = append(req.Topics, Describe(c.config, name))
	}
	resp, err := c.controller.Forward(ctx, caller, req)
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
func (c *Creator) Request(caller peer.Caller, names ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := wish{caller: caller}
	for _, name := range names {
		if _, ok := c.waiting[name]; !ok && len(c.waiting) < maxCreating {
			c.waiting[name] = struct{}{}
			w.names = append(w.names, name)
		}
	}
	if len(w.names) > 0 {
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
			if err := c.Create(ctx, w.caller, w.names...); err != nil && ctx.Err() == nil {
				attrs := []any{"topics", loglimit.Source(strings.Join(w.names, ",")), "error", err}
				if errors.Is(err, kerr.InvalidReplicationFactor) {
					attrs = append(attrs, "cure", "start more brokers, or lower default.replication.factor")
				}
				c.logger.Warn("Auto topic creation failed", attrs...)
			}
			c.mu.Lock()
			for _, name := range w.names {
				delete(c.waiting, name)
			}
			c.mu.Unlock()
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
