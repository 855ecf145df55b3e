package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
)

// UnregisterNodeRequest identifies the registration to remove.
type UnregisterNodeRequest struct {
	NodeID int32
	// Controller, if true, unregisters the node as a controller instead of as a broker.
	Controller bool
}

// UnregisterNode removes the registration of a node that is permanently gone. It fails for a broker that is running
// or has replicas, and for a controller that is a voter.
func (cl *Client) UnregisterNode(ctx context.Context, req UnregisterNodeRequest) (err error) {
	defer convertError(&err)
	o, err := cl.readOverview(ctx)
	if err != nil {
		return err
	}
	n := Node{NodeID: req.NodeID}
	if i := slices.IndexFunc(o.Nodes, func(other Node) bool { return other.NodeID == n.NodeID }); i >= 0 {
		n = o.Nodes[i]
	}
	role := "broker"
	if req.Controller {
		role = "controller"
		err = cl.unregisterController(ctx, &n, o.Quorum)
	} else {
		err = cl.unregisterBroker(ctx, &n)
	}
	if err != nil {
		return fmt.Errorf("unregister %s %d: %w", role, req.NodeID, err)
	}
	return nil
}

func (cl *Client) unregisterBroker(ctx context.Context, n *Node) error {
	switch {
	case n.Replicas > 0:
		return withHint(fmt.Errorf("it has %s", human.Count(n.Replicas, "replica")),
			"'moldau partitions move --from %d' moves them to other brokers", n.NodeID)
	case n.Broker && !n.Fenced:
		return withHint(fmt.Errorf("it serves at %s", n.Address()), "stop it first")
	}
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = n.NodeID
	resp, err := req.RequestWith(ctx, cl.kgo)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

// unregisterController unregisters a controller that is not a voter. q may be nil if n is not known as a controller.
func (cl *Client) unregisterController(ctx context.Context, n *Node, q *Quorum) error {
	if n.Controller {
		if voter := q.Replica(n.NodeID); voter != nil && voter.isStaticVoter() {
			return staticVoterError(n.NodeID)
		}
		return withHint(errors.New("it is a voter"), "'moldau quorum remove %d' removes it from the voters", n.NodeID)
	}
	req := kmsg.NewPtrUnregisterControllerRequest()
	req.ControllerID = n.NodeID
	resp, err := req.RequestWith(ctx, cl.kgo)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}
