package controllers

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/liveness"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Handlers serves the controller APIs. Its fields must not change after serving begins.
type Handlers struct {
	Quorum *quorum.Quorum
	// Local submits requests to the controller on this node.
	Local *channel.Local
	Raft  *channel.RaftChannel
	// Inbound tracks the connections on which other nodes send heartbeats, fetches and Raft messages.
	Inbound *channel.Inbound
	// Monitor holds the polls with which other nodes respond to probes.
	Monitor *liveness.Monitor
	// Endpoint returns the endpoint of a controller for the named listener.
	Endpoint func(node kafka.NodeID, listener string) (endpoint quorum.Endpoint, ok bool)
	// FetchMaxBytes is controller.quorum.fetch.max.bytes, and SnapshotMaxBytes is
	// controller.quorum.fetch.snapshot.max.bytes.
	FetchMaxBytes, SnapshotMaxBytes int
}

// CheckActive returns NOT_CONTROLLER unless this node is the active controller.
func (h *Handlers) CheckActive() error { return h.Quorum.CheckActive() }

// IfActive wraps the controller method decide in a request handler. The handler returns NOT_CONTROLLER unless this node
// is the active controller.
func IfActive[Req kmsg.Request, Resp kmsg.Response](
	h *Handlers, decide func(*channel.Local, context.Context, Req) (Resp, error),
) request.Handler {
	return request.Adapt(func(ctx context.Context, _ *request.Context, req Req) (none Resp, err error) {
		if err := h.CheckActive(); err != nil {
			return none, err
		}
		return decide(h.Local, ctx, req)
	})
}

// checkLeader returns the current quorum leader and epoch. It also returns an error unless this node is the leader in
// the requested epoch.
func (h *Handlers) checkLeader(
	rc *request.Context, requested kafka.LeaderEpoch,
) (leader kafka.NodeID, epoch kafka.LeaderEpoch, err error) {
	leader, epoch = h.Quorum.Leader()
	switch {
	case requested < epoch:
		err = kerr.FencedLeaderEpoch
	case requested > epoch:
		err = kerr.UnknownLeaderEpoch
	case leader != rc.Node.ID:
		err = kerr.NotLeaderForPartition
	}
	return leader, epoch, err
}

// UpdateRaftVoter updates the endpoints of a voter (KIP-853). The response includes the current leader even if the
// update fails.
func (h *Handlers) UpdateRaftVoter(
	ctx context.Context, rc *request.Context, req *kmsg.UpdateRaftVoterRequest,
) (*kmsg.UpdateRaftVoterResponse, error) {
	leader, epoch, err := h.checkLeader(rc, kafka.LeaderEpoch(req.CurrentLeaderEpoch))
	if clusterErr := h.Quorum.CheckCluster(req.ClusterID); clusterErr != nil {
		err = clusterErr
	}
	if err == nil {
		err = h.Local.UpdateRaftVoter(ctx, req)
	}
	resp := req.ResponseKind().(*kmsg.UpdateRaftVoterResponse)
	if err != nil {
		resp = rc.Reject(req, err).(*kmsg.UpdateRaftVoterResponse)
	}
	resp.CurrentLeader.LeaderID = int32(leader)
	resp.CurrentLeader.LeaderEpoch = int32(epoch)
	if endpoint, ok := h.Endpoint(leader, rc.Listener); ok {
		resp.CurrentLeader.Host = endpoint.Host
		resp.CurrentLeader.Port = int32(endpoint.Port)
	}
	return resp, nil
}

// Forward executes an admin request on the local controller. The request comes from a forwarding broker or directly
// from an admin tool. Unlike request.Forward, this method never sends the request to another node. If this controller
// is not active, it returns NOT_CONTROLLER, and the sender must find the active controller.
func (h *Handlers) Forward(ctx context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
	var err error
	if kmsg.Key(req.Key()) != kmsg.DescribeQuorum {
		// Reject the request if this node is not the active controller. DescribeQuorum skips this check, because it
		// reports that condition with a different error code.
		err = h.CheckActive()
	}
	if err == nil {
		var resp kmsg.Response
		if resp, err = h.Local.Forward(ctx, rc.Caller(), req); err == nil {
			return resp
		}
	}
	return rc.Reject(req, err)
}

// BrokerHeartbeat renews the session of a broker. It returns NOT_CONTROLLER unless this controller is active. The
// request may also be a poll of package liveness, which every controller accepts.
func (h *Handlers) BrokerHeartbeat(
	ctx context.Context, rc *request.Context, req *kmsg.BrokerHeartbeatRequest,
) (resp *kmsg.BrokerHeartbeatResponse, err error) {
	if liveness.IsPoll(req) {
		rc.Wait(func() { resp, err = h.Monitor.Poll(ctx, rc.Conn, req) })
		return resp, err
	}
	sender := peer.Process{Node: kafka.NodeID(req.BrokerID), BrokerEpoch: kafka.BrokerEpoch(req.BrokerEpoch)}
	h.Inbound.Record(rc.Conn, sender)
	if err := h.CheckActive(); err != nil {
		return nil, err
	}
	return h.Local.BrokerHeartbeat(ctx, req)
}

// RaftMessages passes the Raft messages from another controller to the local Raft node.
func (h *Handlers) RaftMessages(
	_ context.Context, rc *request.Context, req *protocol.RaftMessagesRequest,
) (*protocol.RaftMessagesResponse, error) {
	err := h.Raft.Receive(req)
	if err == nil {
		h.Inbound.Record(rc.Conn, peer.Process{Node: kafka.NodeID(req.From), BrokerEpoch: peer.NoBrokerEpoch})
	}
	return req.ResponseKind().(*protocol.RaftMessagesResponse), err
}
