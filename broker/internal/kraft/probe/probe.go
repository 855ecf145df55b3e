// Package probe defines how a node asks a controller who it is and which cluster it belongs to. Controllers use the
// response to form a cluster (see package membership), and to convert a static quorum to a dynamic one.
//
// The request and the response are a tagged field of DescribeCluster on the controller listener, so the listener's TLS,
// SASL and ACL settings apply. Apache Kafka ignores the field.
package probe

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/record"
)

// maxStateSize is the maximum size in bytes of an encoded State.
const maxStateSize = 1 << 20

// State is a controller's description of itself. It is encoded as JSON, so fields may be added but not renamed.
type State struct {
	NodeID kafka.NodeID `json:"nodeId"`
	// DirectoryID is the ID of the metadata log directory. It may be zero for a Candidate that is not Empty.
	DirectoryID kafka.UUID `json:"directoryId"`
	// Endpoints are the advertised controller listeners.
	Endpoints []record.VoterEndpoint `json:"endpoints"`
	// ClusterID is empty for a Candidate that has no stored or configured ID.
	ClusterID string `json:"clusterId,omitempty"`

	// Candidate is set if the controller has no metadata log. The fields below it are then zero.
	Candidate *Candidate `json:"candidate,omitempty"`

	// Voters is the latest voter set that the controller knows.
	Voters       []record.Voter `json:"voters,omitempty"`
	KRaftVersion int16          `json:"kraftVersion"`
	HasLeader    bool           `json:"hasLeader"`

	// Legacy is true if the controller has ignored the tagged field, as Apache Kafka does. Only ClusterID is then set.
	Legacy bool `json:"-"`
}

// Candidate describes a controller that has no metadata log, and waits to join or to create a cluster.
type Candidate struct {
	// Servers is controller.quorum.bootstrap.servers in sorted order. OwnServers holds the entries that the controller
	// recognizes as its own address.
	Servers    []string `json:"servers"`
	OwnServers []string `json:"ownServers"`
	// Empty is true if the log directories have never been used in a cluster.
	Empty bool `json:"empty"`
	// Ready is true if the controller has listened long enough for the nodes of an existing cluster, and has heard
	// from none.
	Ready bool `json:"ready"`
}

// Controller returns the state of the controller at address.
func Controller(ctx context.Context, peers peer.Options, address string) (State, error) {
	resp, err := peer.DoOnce(ctx, peers, address, NewRequest())
	if err != nil {
		return State{}, err
	}
	return StateOf(resp.(*kmsg.DescribeClusterResponse))
}

// NewRequest returns the request that asks a controller for its State.
func NewRequest() *kmsg.DescribeClusterRequest {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.Version = req.MaxVersion()
	req.EndpointType = kafka.EndpointController
	extension.PutJSON(&req.UnknownTags, extension.ControllerStateTag, true)
	return req
}

// IsRequested reports whether req asks for the State.
func IsRequested(req *kmsg.DescribeClusterRequest) bool {
	asks, _ := extension.GetJSON[bool](&req.UnknownTags, extension.ControllerStateTag, maxStateSize)
	return asks
}

// AddTo adds the state to a response.
func (s State) AddTo(resp *kmsg.DescribeClusterResponse) {
	extension.PutJSON(&resp.UnknownTags, extension.ControllerStateTag, s)
}

// StateOf returns the state in the response to a request from NewRequest, or the error of the response.
func StateOf(resp *kmsg.DescribeClusterResponse) (State, error) {
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return State{}, err
	}
	s, ok := extension.GetJSON[State](&resp.UnknownTags, extension.ControllerStateTag, maxStateSize)
	if !ok {
		s = State{ClusterID: resp.ClusterID, Legacy: true}
	}
	if s.ClusterID == "" && s.Candidate == nil {
		return State{}, errors.New("the response has no cluster ID")
	}
	return s, nil
}

// IsRunning reports whether the controller belongs to a cluster that has a leader. A new node takes the ID of a cluster
// only then, because a cluster that has never elected a leader may still be abandoned.
func (s State) IsRunning() bool { return s.HasLeader || s.Legacy }
