package records

import (
	"context"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/api/routing"
	"moldau.dev/moldau/broker/internal/coordinator/share"
	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/schema/validation"
)

// Handlers serves the record APIs. Its fields must not change after serving begins.
type Handlers struct {
	Replicas    *replica.Manager
	Sessions    *fetchsession.Cache
	Shares      *share.Service
	TopicConfig func(topic string) *config.Topic
	ProducerIDs *ProducerIDs
	Features
	// Refresher, if not nil, prompts clients to refresh their metadata after a frozen broker has been fenced.
	Refresher *Refresher
	// Inspector returns the schema ID validator. It is called only for topics that have schema validation enabled.
	Inspector func() (validation.Inspector, error)
	// FetchMaxBytes is the value of fetch.max.bytes.
	FetchMaxBytes int
	// RemoteListOffsetsTimeout returns remote.list.offsets.request.timeout.ms.
	RemoteListOffsetsTimeout func() time.Duration
	// Router, if not nil, keeps the clients of diskless topics in their racks.
	Router *routing.Router
	// RackAware directs consumers to a replica in their own rack. It is enabled by replica.selector.class.
	RackAware bool
	Logger    *slog.Logger
	// CountError, if not nil, records error metrics for Produce and Fetch responses. n is the number of times that code
	// occurs in one response. It is also called for code 0 (no error).
	CountError func(key int16, fromFollower bool, code int16, n int)
	// VerifyTransaction checks that the partitions of a write belong to the producer's transaction, and
	// InitTransactions serves InitProducerId for a transactional ID. Package txn implements both.
	VerifyTransaction func(ctx context.Context, w *txn.Write, done func())
	InitTransactions  func(
		ctx context.Context, req txnstate.Request, opts txn.InitOptions,
	) (assigned, kept txnstate.Producer, err error)
}

func (h *Handlers) image() *metadata.Image { return h.Replicas.Image() }

func (h *Handlers) countError(key kmsg.Key, fromFollower bool, code int16, n int) {
	if h.CountError != nil && n > 0 {
		h.CountError(int16(key), fromFollower, code, n)
	}
}

// codeOf returns the error code for a partition's error. It logs errors that map to UNKNOWN_SERVER_ERROR, because that
// code hides the cause from the client.
func (h *Handlers) codeOf(key kmsg.Key, tp kafka.TopicPartition, err error) int16 {
	code := protocol.Code(err)
	if code == kerr.UnknownServerError.Code {
		h.Logger.Error("Request failed", "api", protocol.KeyName(key.Int16()), "partition", tp.String(), "error", err)
	}
	return code
}

// leaderHint returns the partition's leader, with its endpoint for the client's listener, and the leader epoch
// (KIP-951). ok is false if there is no leader or no such endpoint. If there is no leader, the node ID is -1.
// The leader is the one that Metadata names to this client.
func (h *Handlers) leaderHint(
	tp kafka.TopicPartition, rc *request.Context,
) (leader node, epoch kafka.LeaderEpoch, ok bool) {
	image := h.image()
	p := image.Partition(tp)
	if p == nil {
		return node{id: kafka.NoNode}, kafka.NoLeaderEpoch, false
	}
	view := h.Router.ViewOf(rc, image)
	leader = node{id: view.Leader(tp.Topic, p)}
	epoch = p.LeaderEpoch
	b := image.Broker(leader.id)
	if b == nil {
		return leader, epoch, false
	}
	endpoint, ok := rc.Endpoint(b)
	leader.host = endpoint.Host
	leader.port = int32(endpoint.Port)
	leader.rack = b.Rack
	return leader, epoch, ok
}

// topicOf returns the name of a topic that a request identifies by name or by ID. It returns UNKNOWN_TOPIC_ID if the ID
// is unknown.
func topicOf(image *metadata.Image, byID bool, name string, id kafka.UUID) (string, error) {
	if !byID {
		return name, nil
	}
	topic := image.TopicByID(id)
	if topic == nil {
		return "", kerr.UnknownTopicID
	}
	return topic.Name, nil
}

func millis(ms int32) time.Duration { return time.Duration(ms) * time.Millisecond }
