package records

import (
	"context"
	"log/slog"
	"time"

	"moldau.dev/moldau/internal/schema/validation"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/broker/internal/share"
	"moldau.dev/moldau/broker/internal/txn"
	"moldau.dev/moldau/broker/internal/txn/txnstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Handlers serve the data APIs. Their fields are set once, before serving.
type Handlers struct {
	Replicas    *replica.Manager
	Sessions    *fetchsession.Cache
	Shares      *share.Service
	ProducerIDs *ProducerIDs
	// Inspector gives who judges schema ids. It is called only for topics that check them.
	Inspector func() (validation.Inspector, error)
	// FetchMaxBytes is fetch.max.bytes.
	FetchMaxBytes int
	// RackAware has consumers read from a replica in their rack, as replica.selector.class says.
	RackAware bool
	Logger    *slog.Logger
	// CountError is told how often an error code stands in a response to Produce or
	// Fetch, 0 included; it may be nil.
	CountError func(key int16, fromFollower bool, code int16, n int)
	// VerifyTransaction is txn.Service.Verify, and InitTransactions its InitProducerID.
	VerifyTransaction func(ctx context.Context, w *txn.Write, done func())
	InitTransactions  func(ctx context.Context, req txnstate.Request, timeoutMs int32) (txnstate.Producer, error)
}

func (h *Handlers) image() *metadata.Image { return h.Replicas.Image() }

func (h *Handlers) countError(key kmsg.Key, fromFollower bool, code int16, n int) {
	if h.CountError != nil && n > 0 {
		h.CountError(int16(key), fromFollower, code, n)
	}
}

// codeOf returns the code for an error of a partition. One that tells the client nothing is for
// the log.
func (h *Handlers) codeOf(key kmsg.Key, tp kafka.TopicPartition, err error) int16 {
	code := protocol.Code(err)
	if code == kerr.UnknownServerError.Code {
		h.Logger.Error("Request failed", "api", protocol.KeyName(key.Int16()), "partition", tp.String(), "error", err)
	}
	return code
}

// leaderHint names the partition's leader and where the client reaches it
// (KIP-951). ok is false when there is no leader; the node -1 and the epoch say so
// to the client then.
func (h *Handlers) leaderHint(tp kafka.TopicPartition, rc *request.Context) (leader node, epoch kafka.LeaderEpoch, ok bool) {
	image := h.image()
	p := image.Partition(tp)
	if p == nil {
		return node{id: kafka.NoNode}, kafka.NoLeaderEpoch, false
	}
	leader, epoch = node{id: p.Leader}, p.LeaderEpoch
	b := image.Broker(p.Leader)
	if b == nil {
		return leader, epoch, false
	}
	endpoint, ok := rc.Endpoint(b)
	leader.host, leader.port, leader.rack = endpoint.Host, int32(endpoint.Port), b.Rack
	return leader, epoch, ok
}

// topicOf returns the name of a topic, which some versions name by id. The error is
// UNKNOWN_TOPIC_ID for an id that is not known.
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
