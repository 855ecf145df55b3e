package liveness

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

const (
	// maxPollWait is how long a controller holds a poll if it has no reason to probe the node.
	maxPollWait = 10 * time.Second
	// maxPayloadBytes limits the JSON of a poll and of its response.
	maxPayloadBytes = 64 << 10
)

// poll is the payload of a request that waits at a controller until the controller probes the sender.
type poll struct {
	Node kafka.NodeID `json:"node"`
	// BrokerEpoch is peer.NoBrokerEpoch if the node is only a controller, or must not be fenced for being silent.
	BrokerEpoch kafka.BrokerEpoch `json:"brokerEpoch"`
	// Unresponsive lists the brokers that have not responded to the sender's own probes.
	Unresponsive []kafka.NodeID `json:"unresponsive,omitempty"`
	// Report is nil unless the sender sees symptoms, or the voter has asked for it.
	Report *Report `json:"report,omitempty"`
}

// probe is the payload of the response to a poll.
type probe struct {
	// Suspects lists the brokers that the receiver, if it is a voter, should probe too.
	Suspects []kafka.NodeID `json:"suspects,omitempty"`
	// WantsReport asks for a Report in the next poll.
	WantsReport bool `json:"wantsReport,omitempty"`
	// DemotedOffset, if not 0, is an offset of the metadata log at which the receiver is demoted.
	DemotedOffset kafka.Offset `json:"demotedOffset,omitempty"`
	// Stopping indicates that the controller is shutting down and holds no more polls.
	Stopping bool `json:"stopping,omitempty"`
}

// request wraps the poll in a heartbeat of a broker that does not exist. A controller that does not know the tagged
// field therefore rejects the request without any effect.
func (p poll) request() *kmsg.BrokerHeartbeatRequest {
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.Version = req.MaxVersion()
	req.BrokerID = int32(kafka.NoNode)
	extension.PutJSON(&req.UnknownTags, extension.LivenessTag, p)
	return req
}

// IsPoll reports whether req is a poll for Monitor.Poll instead of a real heartbeat.
func IsPoll(req *kmsg.BrokerHeartbeatRequest) bool {
	return extension.Has(&req.UnknownTags, extension.LivenessTag)
}
