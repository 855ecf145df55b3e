package controllers

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Handlers serve the APIs of controllers. Their fields are set once, before serving.
type Handlers struct {
	Quorum *quorum.Quorum
	// Local asks the quorum.
	Local *channel.Local
	Raft  *channel.RaftChannel
	// Inbound is told on which connections other nodes send heartbeats, fetches and Raft messages.
	Inbound *channel.Inbound
	// Endpoint gives where a controller is reached by the listener of that name.
	Endpoint func(node kafka.NodeID, listener string) (endpoint quorum.Endpoint, ok bool)
	// FetchMaxBytes is controller.quorum.fetch.max.bytes, SnapshotMaxBytes
	// controller.quorum.fetch.snapshot.max.bytes.
	FetchMaxBytes, SnapshotMaxBytes int
}

// CheckActive gives NOT_CONTROLLER if another controller is the active one, or none.
func (h *Handlers) CheckActive() error { return h.Quorum.CheckActive() }

// Decide returns the handler of an API that the active controller decides on.
func Decide[Req kmsg.Request, Resp kmsg.Response](h *Handlers, decide func(*channel.Local, context.Context, Req) (Resp, error)) request.Handler {
	return request.Adapt(func(ctx context.Context, _ *request.Context, req Req) (none Resp, err error) {
		if err := h.CheckActive(); err != nil {
			return none, err
		}
		return decide(h.Local, ctx, req)
	})
}

// checkLeader refuses what only the leader of that epoch answers.
func (h *Handlers) checkLeader(rc *request.Context, asked kafka.LeaderEpoch) (leader kafka.NodeID, epoch kafka.LeaderEpoch, err error) {
	leader, epoch = h.Quorum.Leader()
	switch {
	case asked < epoch:
		err = kerr.FencedLeaderEpoch
	case asked > epoch:
		err = kerr.UnknownLeaderEpoch
	case leader != rc.Node.ID:
		err = kerr.NotLeaderForPartition
	}
	return leader, epoch, err
}

// UpdateRaftVoter notes where a voter listens now (KIP-853). Whatever comes of it, the voter is
// told who leads.
func (h *Handlers) UpdateRaftVoter(ctx context.Context, rc *request.Context, req *kmsg.UpdateRaftVoterRequest) (*kmsg.UpdateRaftVoterResponse, error) {
	leader, epoch, err := h.checkLeader(rc, kafka.LeaderEpoch(req.CurrentLeaderEpoch))
	if foreign := h.Quorum.CheckCluster(req.ClusterID); foreign != nil {
		err = foreign
	}
	if err == nil {
		err = h.Local.UpdateRaftVoter(ctx, req)
	}
	resp := req.ResponseKind().(*kmsg.UpdateRaftVoterResponse)
	if err != nil {
		resp = rc.Refuse(req, err).(*kmsg.UpdateRaftVoterResponse)
	}
	resp.CurrentLeader.LeaderID, resp.CurrentLeader.LeaderEpoch = int32(leader), int32(epoch)
	if endpoint, ok := h.Endpoint(leader, rc.Listener); ok {
		resp.CurrentLeader.Host, resp.CurrentLeader.Port = endpoint.Host, int32(endpoint.Port)
	}
	return resp, nil
}

// Forward answers the admin requests that a broker forwards, or that a tool has sent to a
// controller. Where request.Forward looks for the active controller, it leaves that to them.
func (h *Handlers) Forward(ctx context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
	var err error
	if kmsg.Key(req.Key()) != kmsg.DescribeQuorum { // It has its own word for this.
		err = h.CheckActive()
	}
	if err == nil {
		var resp kmsg.Response
		if resp, err = h.Local.Forward(ctx, rc.Caller(), req); err == nil {
			return resp
		}
	}
	return rc.Refuse(req, err)
}

// BrokerHeartbeat renews the session of a broker. It returns NOT_CONTROLLER unless this controller is active.
func (h *Handlers) BrokerHeartbeat(
	ctx context.Context, rc *request.Context, req *kmsg.BrokerHeartbeatRequest,
) (*kmsg.BrokerHeartbeatResponse, error) {
	sender := peer.Process{Node: kafka.NodeID(req.BrokerID), BrokerEpoch: kafka.BrokerEpoch(req.BrokerEpoch)}
	h.Inbound.Record(rc.Conn, sender)
	if err := h.CheckActive(); err != nil {
		return nil, err
	}
	return h.Local.BrokerHeartbeat(ctx, req)
}

// RaftMessages takes in what another controller has sent.
func (h *Handlers) RaftMessages(
	_ context.Context, rc *request.Context, req *protocol.RaftMessagesRequest,
) (*protocol.RaftMessagesResponse, error) {
	err := h.Raft.Receive(req)
	if err == nil {
		h.Inbound.Record(rc.Conn, peer.Process{Node: kafka.NodeID(req.From), BrokerEpoch: peer.NoBrokerEpoch})
	}
	return req.ResponseKind().(*protocol.RaftMessagesResponse), err
}
