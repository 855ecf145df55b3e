package channel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/protocol"
)

const (
	// forwardTimeout is how long a request without its own timeout waits for an active controller.
	forwardTimeout = time.Minute
	// controllerBackoff is the delay between attempts to find the active controller.
	controllerBackoff = 50 * time.Millisecond
)

// errNoActiveController is returned while the active controller is unknown or unreachable.
var errNoActiveController = kafka.Errorf(kerr.NotController, "the active controller cannot be reached")

// ControllerOptions configures a ControllerChannel.
type ControllerOptions struct {
	NodeID kafka.NodeID
	// Local is this node's own controller, or nil if the node is only a broker.
	Local *Local
	// Leader returns the last known active controller, or kafka.NoNode if none is known.
	Leader func() (kafka.NodeID, kafka.LeaderEpoch)
	// Peers configures the connections to other controllers.
	Peers peer.Options
	// SessionTimeout is broker.session.timeout.ms. A heartbeat times out after half of it, which leaves time to send
	// another heartbeat on a new connection.
	SessionTimeout time.Duration
}

// ControllerChannel sends requests to the active controller on any node. If this node is the active controller, it
// calls Local instead of using the network.
type ControllerChannel struct {
	o ControllerOptions
	// Each kind of request has its own client, because a connection carries one request at a time. Forwarded admin
	// requests therefore cannot delay heartbeats, or the AlterPartition requests that produce requests may be waiting
	// for.
	heartbeats, replicas, clients *peer.Client
}

var _ Controller = (*ControllerChannel)(nil)

// NewControllerChannel returns a channel that has no connection yet.
func NewControllerChannel(o ControllerOptions) *ControllerChannel {
	heartbeatOptions := o.Peers
	heartbeatOptions.RequestTimeout = cmp.Or(o.SessionTimeout/2, heartbeatOptions.RequestTimeout)
	return &ControllerChannel{
		o:          o,
		heartbeats: peer.New(heartbeatOptions),
		replicas:   peer.New(o.Peers),
		clients:    peer.New(o.Peers),
	}
}

// FollowLeader aborts the requests to controllers that are no longer the quorum leader, so that they are retried with
// the new leader. Call it whenever the metadata has changed.
func (c *ControllerChannel) FollowLeader() {
	leader, _ := c.o.Leader()
	for _, client := range c.allClients() {
		client.Disconnect(func(node kafka.NodeID) bool { return node != leader })
	}
}

// Close fails all outstanding requests to other nodes.
func (c *ControllerChannel) Close() {
	for _, client := range c.allClients() {
		client.Close()
	}
}

func (c *ControllerChannel) allClients() []*peer.Client {
	return []*peer.Client{c.heartbeats, c.replicas, c.clients}
}

// callLeader calls the active controller, either locally or remotely. After NOT_CONTROLLER it retries if the known
// leader has changed. While there is no leader, it calls the local controller, if any, which waits for the election.
func callLeader[Resp any](
	c *ControllerChannel, callLocal func(*Local) (Resp, error), callNode func(kafka.NodeID) (Resp, error),
) (resp Resp, err error) {
	for {
		leader, _ := c.o.Leader()
		switch {
		case c.o.Local != nil && (leader == c.o.NodeID || leader == kafka.NoNode):
			resp, err = callLocal(c.o.Local)
		case leader == kafka.NoNode:
			err = errNoActiveController
		default:
			resp, err = callNode(leader)
		}
		if !errors.Is(err, kerr.NotController) {
			return resp, err
		}
		if next, _ := c.o.Leader(); next == leader {
			return resp, err
		}
	}
}

// callRemote sends a request to another controller. It returns errNoActiveController if that controller is not active
// or is unreachable.
func callRemote[Resp kmsg.Response](
	ctx context.Context, client *peer.Client, leader kafka.NodeID, req kmsg.Request,
) (none Resp, err error) {
	resp, err := client.Do(ctx, leader, req)
	switch {
	case err == nil:
		if err = kerr.ErrorForCode(errorCode(resp)); err == nil {
			return resp.(Resp), nil
		}
		if !errors.Is(err, kerr.NotController) {
			return none, err
		}
		// Replace the error, because errNoActiveController has the same code and would repeat it.
		err = fmt.Errorf("node %d is not active", leader)
	case ctx.Err() != nil, errors.Is(err, kerr.UnsupportedVersion):
		return none, err
	}
	return none, fmt.Errorf("%w: %w", errNoActiveController, err)
}

// errorCode returns the error code with which a response rejects the whole request, or 0. The in-process controller
// (Local) returns the same failures as Go errors.
func errorCode(resp kmsg.Response) int16 {
	switch resp := resp.(type) {
	case *kmsg.EnvelopeResponse:
		return resp.ErrorCode
	case *kmsg.CreateTopicsResponse:
		if len(resp.Topics) > 0 && resp.Topics[0].ErrorCode == kerr.NotController.Code {
			return kerr.NotController.Code
		}
	case *kmsg.BrokerRegistrationResponse:
		return resp.ErrorCode
	case *kmsg.BrokerHeartbeatResponse:
		return resp.ErrorCode
	case *kmsg.ControllerRegistrationResponse:
		return resp.ErrorCode
	case *kmsg.AllocateProducerIDsResponse:
		return resp.ErrorCode
	case *kmsg.AlterPartitionResponse:
		return resp.ErrorCode
	case *kmsg.AssignReplicasToDirsResponse:
		return resp.ErrorCode
	}
	return 0
}

// callAPI sends a request that controllers serve directly, without an envelope, to the active controller.
func callAPI[Req kmsg.Request, Resp kmsg.Response](
	ctx context.Context, c *ControllerChannel, client *peer.Client, req Req,
	local func(*Local, context.Context, Req) (Resp, error),
) (Resp, error) {
	return callLeader(c,
		func(l *Local) (Resp, error) { return local(l, ctx, req) },
		func(leader kafka.NodeID) (Resp, error) { return callRemote[Resp](ctx, client, leader, req) })
}

// retryUntilActive repeats call while it fails with errNoActiveController. After the timeout it returns
// REQUEST_TIMED_OUT.
func retryUntilActive[Resp any](ctx context.Context, timeout time.Duration, call func() (Resp, error)) (Resp, error) {
	until := time.Now().Add(timeout)
	var resp Resp
	err := backoff.Policy{Min: controllerBackoff, Max: controllerBackoff}.Retry(ctx, func() (err error) {
		resp, err = call()
		return err
	}, backoff.If(func(err error) bool { return errors.Is(err, errNoActiveController) && !time.Now().After(until) }))
	if errors.Is(err, errNoActiveController) {
		err = kafka.Errorf(kerr.RequestTimedOut, "No active controller was found in time.")
	}
	return resp, err
}

// Forward implements Controller. During a controller failover it waits for the new controller, up to the request's
// timeout. A request that was in flight to the old controller may be executed twice.
func (c *ControllerChannel) Forward(ctx context.Context, caller Caller, req kmsg.Request) (kmsg.Response, error) {
	timeout, _ := timeoutOf(req)
	if timeout <= 0 {
		timeout = forwardTimeout
	}
	return retryUntilActive(ctx, timeout, func() (kmsg.Response, error) {
		return callLeader(c,
			func(l *Local) (kmsg.Response, error) { return l.Forward(ctx, caller, req) },
			func(leader kafka.NodeID) (kmsg.Response, error) {
				if caller.Principal == "" {
					return callRemote[kmsg.Response](ctx, c.clients, leader, req)
				}
				envelopeResp, err := callRemote[*kmsg.EnvelopeResponse](ctx, c.clients, leader,
					newEnvelopeRequest(caller, req))
				if err != nil {
					return nil, err
				}
				resp := req.ResponseKind()
				_, err = protocol.DecodeResponse(resp, envelopeResp.ResponseData)
				return resp, err
			})
	})
}

// AllocateProducerIDs implements Controller. Like Forward, it waits during a controller failover.
func (c *ControllerChannel) AllocateProducerIDs(
	ctx context.Context, req *kmsg.AllocateProducerIDsRequest,
) (*kmsg.AllocateProducerIDsResponse, error) {
	return retryUntilActive(ctx, forwardTimeout, func() (*kmsg.AllocateProducerIDsResponse, error) {
		return callAPI(ctx, c, c.clients, req, (*Local).AllocateProducerIDs)
	})
}

// RegisterBroker implements Controller.
func (c *ControllerChannel) RegisterBroker(
	ctx context.Context, req *kmsg.BrokerRegistrationRequest,
) (*kmsg.BrokerRegistrationResponse, error) {
	return callAPI(ctx, c, c.heartbeats, req, (*Local).RegisterBroker)
}

// BrokerHeartbeat implements Controller.
func (c *ControllerChannel) BrokerHeartbeat(
	ctx context.Context, req *kmsg.BrokerHeartbeatRequest,
) (*kmsg.BrokerHeartbeatResponse, error) {
	return callAPI(ctx, c, c.heartbeats, req, (*Local).BrokerHeartbeat)
}

// RegisterController implements Controller.
func (c *ControllerChannel) RegisterController(
	ctx context.Context, req *kmsg.ControllerRegistrationRequest,
) (*kmsg.ControllerRegistrationResponse, error) {
	return callAPI(ctx, c, c.heartbeats, req, (*Local).RegisterController)
}

// AlterPartition implements Controller.
func (c *ControllerChannel) AlterPartition(
	ctx context.Context, req *kmsg.AlterPartitionRequest,
) (*kmsg.AlterPartitionResponse, error) {
	return callAPI(ctx, c, c.replicas, req, (*Local).AlterPartition)
}

// AssignReplicasToDirs implements Controller.
func (c *ControllerChannel) AssignReplicasToDirs(
	ctx context.Context, req *kmsg.AssignReplicasToDirsRequest,
) (*kmsg.AssignReplicasToDirsResponse, error) {
	return callAPI(ctx, c, c.replicas, req, (*Local).AssignReplicasToDirs)
}

// newEnvelopeRequest wraps a client's request, together with the client's principal and address, in an Envelope request
// (KIP-590).
func newEnvelopeRequest(caller Caller, req kmsg.Request) *kmsg.EnvelopeRequest {
	principal := kmsg.DefaultPrincipalData{TokenAuthenticated: caller.ByToken}
	principal.Type, principal.Name, _ = strings.Cut(caller.Principal, ":")
	wrapped := kmsg.NewPtrEnvelopeRequest()
	wrapped.RequestData = kmsg.NewRequestFormatter(kmsg.FormatterClientID(caller.ClientID)).
		AppendRequest(nil, req, 0)[4:]
	wrapped.RequestPrincipal = principal.AppendTo(nil)
	wrapped.ClientHostAddress = cmp.Or(caller.Addr, netip.IPv4Unspecified()).AsSlice()
	if caller.User.Principal != "" {
		extension.PutJSON(&wrapped.UnknownTags, extension.UserTag, caller.User)
	}
	return wrapped
}
