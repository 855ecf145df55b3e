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

	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

const (
	// forwardTimeout is how long requests of clients that name no time wait for an
	// active controller.
	forwardTimeout = time.Minute
	// controllerBackoff is the pause before it is looked for again.
	controllerBackoff = 50 * time.Millisecond
)

// errNoActiveController is what other nodes can be told while none is found.
var errNoActiveController = kafka.Errorf(kerr.NotController, "The active controller cannot be reached.")

// ControllerOptions say who this node is and how it finds the active controller.
type ControllerOptions struct {
	NodeID kafka.NodeID
	// Local is this node's own controller; nil if it is a broker only.
	Local *Local
	// Leader returns the active controller as far as this node knows, kafka.NoNode if none.
	Leader func() (kafka.NodeID, kafka.LeaderEpoch)
	// Peers says how other controllers are reached.
	Peers peer.Options
	// SessionTimeout is broker.session.timeout.ms. A connection that swallows a heartbeat is given
	// up in time for another one.
	SessionTimeout time.Duration
}

// ControllerChannel is the way to the active controller, wherever that is. What this
// node decides itself takes no other way than through Local.
type ControllerChannel struct {
	o ControllerOptions
	// A connection carries one request at a time: what clients ask for must not hold up
	// a heartbeat, nor a change of an ISR that acknowledgements wait for.
	heartbeats, replicas, clients *peer.Client
}

var _ Controller = (*ControllerChannel)(nil)

// NewControllerChannel returns a channel that has no connection yet.
func NewControllerChannel(o ControllerOptions) *ControllerChannel {
	hasty := o.Peers
	hasty.RequestTimeout = cmp.Or(o.SessionTimeout/2, hasty.RequestTimeout)
	return &ControllerChannel{o: o, heartbeats: peer.New(hasty), replicas: peer.New(o.Peers), clients: peer.New(o.Peers)}
}

// FollowLeader ends what still waits for a controller that leads no more; the next one
// is asked then. It is to be called when the metadata has changed.
func (c *ControllerChannel) FollowLeader() {
	leader, _ := c.o.Leader()
	for _, client := range c.all() {
		client.Disconnect(func(node kafka.NodeID) bool { return node != leader })
	}
}

// Close ends the requests that are under way to other nodes.
func (c *ControllerChannel) Close() {
	for _, client := range c.all() {
		client.Close()
	}
}

func (c *ControllerChannel) all() []*peer.Client {
	return []*peer.Client{c.heartbeats, c.replicas, c.clients}
}

// ask has the active controller answer, and the next one if that is not active any more
// and another is known to be. While there is no leader, a controller of this node is
// asked: it waits for the election.
func ask[Resp any](c *ControllerChannel, here func(*Local) (Resp, error), there func(kafka.NodeID) (Resp, error)) (resp Resp, err error) {
	for {
		leader, _ := c.o.Leader()
		switch {
		case c.o.Local != nil && (leader == c.o.NodeID || leader == kafka.NoNode):
			resp, err = here(c.o.Local)
		case leader == kafka.NoNode:
			err = errNoActiveController
		default:
			resp, err = there(leader)
		}
		if !errors.Is(err, kerr.NotController) {
			return resp, err
		}
		if next, _ := c.o.Leader(); next == leader {
			return resp, err
		}
	}
}

// remote asks another controller. The error is errNoActiveController if it is none, or
// cannot be reached.
func remote[Resp kmsg.Response](ctx context.Context, client *peer.Client, leader kafka.NodeID, req kmsg.Request) (none Resp, err error) {
	resp, err := client.Do(ctx, leader, req)
	switch {
	case err == nil:
		if err = kerr.ErrorForCode(errorCode(resp)); err == nil {
			return resp.(Resp), nil
		}
		if !errors.Is(err, kerr.NotController) {
			return none, err
		}
	case ctx.Err() != nil, errors.Is(err, kerr.UnsupportedVersion):
		return none, err
	}
	return none, fmt.Errorf("%w: %w", errNoActiveController, err)
}

// errorCode returns the refusal of a whole request, which Local returns as an error.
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

// askAPI asks by an API that controllers serve to other nodes.
func askAPI[Req kmsg.Request, Resp kmsg.Response](ctx context.Context, c *ControllerChannel, client *peer.Client, req Req,
	local func(*Local, context.Context, Req) (Resp, error),
) (Resp, error) {
	return ask(c,
		func(l *Local) (Resp, error) { return local(l, ctx, req) },
		func(leader kafka.NodeID) (Resp, error) { return remote[Resp](ctx, client, leader, req) })
}

// patiently repeats what fails for want of an active controller.
func patiently[Resp any](ctx context.Context, timeout time.Duration, ask func() (Resp, error)) (Resp, error) {
	until := time.Now().Add(timeout)
	for {
		resp, err := ask()
		if !errors.Is(err, errNoActiveController) {
			return resp, err
		}
		if time.Now().After(until) || pause.For(ctx, controllerBackoff) != nil {
			return resp, kafka.Errorf(kerr.RequestTimedOut, "No active controller was found in time.")
		}
	}
}

// Forward implements Controller. While the active controller is being replaced it waits
// for the next one, as long as the client does. What the old one was at may be done twice.
func (c *ControllerChannel) Forward(ctx context.Context, caller Caller, req kmsg.Request) (kmsg.Response, error) {
	timeout, _ := timeoutOf(req)
	if timeout <= 0 {
		timeout = forwardTimeout
	}
	return patiently(ctx, timeout, func() (kmsg.Response, error) {
		return ask(c,
			func(l *Local) (kmsg.Response, error) { return l.Forward(ctx, caller, req) },
			func(leader kafka.NodeID) (kmsg.Response, error) {
				if caller.Principal == "" {
					return remote[kmsg.Response](ctx, c.clients, leader, req)
				}
				answer, err := remote[*kmsg.EnvelopeResponse](ctx, c.clients, leader, envelope(caller, req))
				if err != nil {
					return nil, err
				}
				resp := req.ResponseKind()
				_, err = protocol.DecodeResponse(resp, answer.ResponseData)
				return resp, err
			})
	})
}

// AllocateProducerIDs implements Controller. It waits as Forward does.
func (c *ControllerChannel) AllocateProducerIDs(ctx context.Context, req *kmsg.AllocateProducerIDsRequest) (*kmsg.AllocateProducerIDsResponse, error) {
	return patiently(ctx, forwardTimeout, func() (*kmsg.AllocateProducerIDsResponse, error) {
		return askAPI(ctx, c, c.clients, req, (*Local).AllocateProducerIDs)
	})
}

// RegisterBroker implements Controller.
func (c *ControllerChannel) RegisterBroker(ctx context.Context, req *kmsg.BrokerRegistrationRequest) (*kmsg.BrokerRegistrationResponse, error) {
	return askAPI(ctx, c, c.heartbeats, req, (*Local).RegisterBroker)
}

// BrokerHeartbeat implements Controller.
func (c *ControllerChannel) BrokerHeartbeat(ctx context.Context, req *kmsg.BrokerHeartbeatRequest) (*kmsg.BrokerHeartbeatResponse, error) {
	return askAPI(ctx, c, c.heartbeats, req, (*Local).BrokerHeartbeat)
}

// RegisterController implements Controller.
func (c *ControllerChannel) RegisterController(ctx context.Context, req *kmsg.ControllerRegistrationRequest) (*kmsg.ControllerRegistrationResponse, error) {
	return askAPI(ctx, c, c.heartbeats, req, (*Local).RegisterController)
}

// AlterPartition implements Controller.
func (c *ControllerChannel) AlterPartition(ctx context.Context, req *kmsg.AlterPartitionRequest) (*kmsg.AlterPartitionResponse, error) {
	return askAPI(ctx, c, c.replicas, req, (*Local).AlterPartition)
}

// AssignReplicasToDirs implements Controller.
func (c *ControllerChannel) AssignReplicasToDirs(ctx context.Context, req *kmsg.AssignReplicasToDirsRequest) (*kmsg.AssignReplicasToDirsResponse, error) {
	return askAPI(ctx, c, c.replicas, req, (*Local).AssignReplicasToDirs)
}

// envelope wraps a request of a client as it would come from the client itself.
func envelope(caller Caller, req kmsg.Request) *kmsg.EnvelopeRequest {
	who := kmsg.DefaultPrincipalData{TokenAuthenticated: caller.ByToken}
	who.Type, who.Name, _ = strings.Cut(caller.Principal, ":")
	wrapped := kmsg.NewPtrEnvelopeRequest()
	wrapped.RequestData = kmsg.NewRequestFormatter(kmsg.FormatterClientID(caller.ClientID)).AppendRequest(nil, req, 0)[4:]
	wrapped.RequestPrincipal = who.AppendTo(nil)
	wrapped.ClientHostAddress = cmp.Or(caller.Addr, netip.IPv4Unspecified()).AsSlice()
	return wrapped
}
