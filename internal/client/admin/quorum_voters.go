package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
)

// VoterChange is the outcome of adding or removing a voter. Voters lists the voters after the change.
type VoterChange struct {
	NodeID      int32   `json:"nodeId"`
	DirectoryID string  `json:"directoryId"`
	Status      string  `json:"status"`
	Voters      []int32 `json:"voters"`
}

// AddVoterRequest identifies a controller that is running as an observer.
type AddVoterRequest struct {
	NodeID int32
	// Endpoints lists the addresses at which the other controllers reach the node. If it is empty, AddVoter requests
	// the address from the active controller, which needs Options.Dial.
	Endpoints []Endpoint
}

// AddVoter makes a controller a voter (KIP-853).
func (cl *Client) AddVoter(ctx context.Context, req AddVoterRequest) (_ *VoterChange, err error) {
	defer convertError(&err)
	node := req.NodeID
	q, err := cl.readQuorum(ctx)
	if err != nil {
		return nil, err
	}
	r := q.Replica(node)
	switch {
	case r == nil:
		return nil, withHint(fmt.Errorf("controller %d does not follow the quorum", node),
			"start it with controller.quorum.bootstrap.servers naming the other controllers")
	case r.Voter:
		return nil, withHint(fmt.Errorf("controller %d is a voter already", node),
			"if its disk was replaced, the vote still belongs to the old disk: run 'moldau quorum remove %d' first",
			node)
	}
	endpoints := req.Endpoints
	if len(endpoints) == 0 {
		endpoints, err = cl.controllerEndpoints(ctx, q, node)
	}
	if err != nil {
		return nil, err
	}
	add := kmsg.NewPtrAddRaftVoterRequest()
	add.VoterID, add.VoterDirectoryID = node, r.directoryID
	for _, e := range endpoints {
		add.Listeners = append(add.Listeners, kmsg.AddRaftVoterRequestListener{
			Name: e.Listener,
			Host: e.Host,
			Port: e.Port,
		})
	}
	resp, err := add.RequestWith(ctx, cl.kgo)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, client.ExplainError(fmt.Errorf("add controller %d: %w", node, err), orEmpty(resp.ErrorMessage))
	}
	return cl.voterChange(ctx, r, "added")
}

// controllerEndpoints requests the registered endpoint of a controller from the active controller. Brokers do not
// report the endpoints of controllers.
func (cl *Client) controllerEndpoints(ctx context.Context, q *Quorum, node int32) ([]Endpoint, error) {
	hint := func(err error) error {
		return withHint(err, "give its address with --endpoint CONTROLLER://host:port, as in its listeners setting")
	}
	leader := q.Replica(q.LeaderID)
	if leader == nil || len(leader.Endpoints) == 0 {
		return nil, hint(fmt.Errorf("the cluster does not report the address of controller %d", node))
	}
	if cl.opts.Dial == nil {
		return nil, hint(invalidf("no endpoint of controller %d is given", node))
	}
	controller, err := cl.opts.Dial(leader.Address())
	if err != nil {
		return nil, err
	}
	defer controller.Close()
	req := kmsg.NewPtrDescribeClusterRequest()
	req.EndpointType = kafka.EndpointController
	raw, err := controller.SeedBrokers()[0].Request(ctx, req)
	if err != nil {
		return nil, hint(fmt.Errorf("query the active controller at %s for the address of controller %d: %w",
			leader.Address(), node, err))
	}
	resp := raw.(*kmsg.DescribeClusterResponse)
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, hint(client.ExplainError(err, orEmpty(resp.ErrorMessage)))
	}
	for _, c := range resp.Brokers {
		if c.NodeID == node {
			return []Endpoint{{leader.Endpoints[0].Listener, c.Host, uint16(c.Port)}}, nil
		}
	}
	return nil, hint(fmt.Errorf("node %d has not registered as a controller", node))
}

// VoterRemoval is the plan for removing one voter.
type VoterRemoval struct {
	// Remaining lists the voters after the removal.
	Remaining []int32

	voter *QuorumReplica
}

// PlanRemoveVoter checks that the node is a voter, and returns the voters that would remain without it. It fails
// for a static quorum.
func (cl *Client) PlanRemoveVoter(ctx context.Context, node int32) (_ *VoterRemoval, err error) {
	defer convertError(&err)
	q, err := cl.readQuorum(ctx)
	if err != nil {
		return nil, err
	}
	voter := q.Replica(node)
	if voter == nil || !voter.Voter {
		return nil, withHint(fmt.Errorf("controller %d is not a voter", node), "the voters are %s", joinIDs(q.Voters()))
	}
	if voter.isStaticVoter() {
		return nil, fmt.Errorf("remove controller %d: %w", node, staticVoterError(node))
	}
	left := slices.DeleteFunc(q.Voters(), func(id int32) bool { return id == node })
	return &VoterRemoval{Remaining: left, voter: voter}, nil
}

// isStaticVoter reports whether the replica is listed in controller.quorum.voters. Only a dynamic quorum records the
// directory IDs of its voters.
func (r *QuorumReplica) isStaticVoter() bool {
	return r.Voter && r.directoryID == [16]byte{}
}

// staticVoterError explains how to remove a voter from a static quorum, which no request can do.
func staticVoterError(node int32) error {
	return withHint(errors.New("it is a voter of a static quorum, which only controller.quorum.voters can change"),
		"to replace it, start a new controller with the same node.id and address. To remove it, stop it, delete it "+
			"from controller.quorum.voters on all nodes, restart them one at a time, and then run "+
			"'moldau cluster unregister --controller %d'. Or make the quorum dynamic with "+
			"'moldau cluster features upgrade kraft.version=1'", node)
}

// RemoveVoter removes the voter of the plan (KIP-853).
func (cl *Client) RemoveVoter(ctx context.Context, plan *VoterRemoval) (_ *VoterChange, err error) {
	defer convertError(&err)
	voter := plan.voter
	node := voter.NodeID
	resp, err := RequestVoterRemoval(ctx, cl.kgo, node, voter.directoryID)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, client.ExplainError(fmt.Errorf("remove controller %d: %w", node, err), orEmpty(resp.ErrorMessage))
	}
	return cl.voterChange(ctx, voter, "removed")
}

// RequestVoterRemoval sends RemoveRaftVoter, and repeats it while the response is NOT_CONTROLLER. That is the normal
// response when the active controller is removed: it transfers its leadership, and its successor removes it.
func RequestVoterRemoval(
	ctx context.Context, to kmsg.Requestor, node int32, directoryID [16]byte,
) (*kmsg.RemoveRaftVoterResponse, error) {
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID = node, directoryID
	for waited := time.Duration(0); ; waited += pollInterval {
		resp, err := req.RequestWith(ctx, to)
		if err != nil || resp.ErrorCode != kerr.NotController.Code || waited >= propagationTimeout {
			return resp, err
		}
		if err := pause.For(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
}

// voterChange builds the result of adding r to the controller quorum or removing it. The result includes the current
// voters.
func (cl *Client) voterChange(ctx context.Context, r *QuorumReplica, status string) (*VoterChange, error) {
	q, err := cl.awaitQuorum(ctx)
	if err != nil {
		return nil, err
	}
	return &VoterChange{
		NodeID:      r.NodeID,
		DirectoryID: orEmpty(r.DirectoryID),
		Status:      status,
		Voters:      nonNil(q.Voters()),
	}, nil
}

// awaitQuorum describes the quorum once it has a leader. Removing the current leader causes an election.
func (cl *Client) awaitQuorum(ctx context.Context) (*Quorum, error) {
	for deadline := cl.opts.Now().Add(propagationTimeout); ; {
		q, err := cl.readQuorum(ctx)
		if err == nil || cl.opts.Now().After(deadline) {
			return q, err
		}
		if err := pause.For(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
}
