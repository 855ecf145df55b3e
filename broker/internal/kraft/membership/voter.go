package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/internal/kafka"
)

// voterCheckInterval is how often a controller checks its entry in the voter set.
const voterCheckInterval = 2 * time.Second

// MaintainVoter keeps this controller's entry in a dynamic voter set up to date (KIP-853). It updates the endpoints of
// a voter. A controller that is not a voter joins the set if controller.quorum.auto.join.enable is set, and otherwise
// follows the leader as an observer. MaintainVoter returns nil when ctx ends or when nothing is left to do.
func (m *Member) MaintainVoter(ctx context.Context) error {
	ticker := time.NewTicker(voterCheckInterval)
	defer ticker.Stop()
	for m.Quorum.KRaftVersion() > 0 {
		req, upToDate := m.nextVoterChange()
		switch {
		case req != nil:
			_, err := m.sendToLeader(ctx, req)
			if errors.Is(err, kerr.DuplicateVoter) {
				err = m.removeStaleVoter(ctx)
			}
			if err != nil && ctx.Err() == nil {
				m.Logger.Info("Cannot change the voters of the quorum yet",
					"request", kmsg.NameForKey(req.Key()), "error", err)
			}
		case !upToDate:
			if err := m.followAsObserver(ctx); err != nil && ctx.Err() == nil {
				m.Logger.Info("This controller is not a voter, and has not found a leader to follow yet", "error", err)
			}
		case !m.Config.ControllerQuorumAutoJoinEnable:
			return nil
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
	return nil
}

// nextVoterChange returns the AddRaftVoter or UpdateRaftVoter request that this controller should send to the leader,
// or nil if none is needed. upToDate reports whether the controller is already a voter with the correct endpoints.
func (m *Member) nextVoterChange() (req kmsg.Request, upToDate bool) {
	b := m.Config
	voters := m.Quorum.Voters()
	i := slices.IndexFunc(voters, func(v quorum.Voter) bool {
		return v.ID == b.NodeID && v.DirectoryID == m.DirectoryID
	})
	switch {
	case i < 0 && b.ControllerQuorumAutoJoinEnable:
		add := kmsg.NewPtrAddRaftVoterRequest()
		add.ClusterID = &m.ClusterID
		add.VoterID = int32(b.NodeID)
		add.VoterDirectoryID = m.DirectoryID
		add.TimeoutMillis = int32(b.ControllerQuorumRequestTimeout.Milliseconds())
		add.AckWhenCommitted = false
		for _, e := range m.Endpoints {
			add.Listeners = append(add.Listeners, kmsg.AddRaftVoterRequestListener{
				Name: e.Name,
				Host: e.Host,
				Port: e.Port,
			})
		}
		return add, false
	case i < 0:
		return nil, false
	case slices.Equal(voters[i].Endpoints, m.Endpoints):
		return nil, true
	}
	if leader, _ := m.Quorum.Leader(); leader == b.NodeID {
		return nil, false // The leader needs no UpdateRaftVoter request to update its own endpoints.
	}
	update := kmsg.NewPtrUpdateRaftVoterRequest()
	update.ClusterID = &m.ClusterID
	update.VoterID = int32(b.NodeID)
	update.VoterDirectoryID = m.DirectoryID
	update.KRaftVersionFeature.MinSupportedVersion = voters[i].MinKRaftVersion
	update.KRaftVersionFeature.MaxSupportedVersion = voters[i].MaxKRaftVersion
	for _, e := range m.Endpoints {
		update.Listeners = append(update.Listeners, kmsg.UpdateRaftVoterRequestListener{
			Name: e.Name,
			Host: e.Host,
			Port: e.Port,
		})
	}
	return update, false
}

// removeStaleVoter removes the voter that has this node's ID and the directory ID of its previous disk. It gets the
// voter set from the leader, because a node with a new disk has no log.
func (m *Member) removeStaleVoter(ctx context.Context) error {
	resp, err := m.describeQuorum(ctx)
	if err != nil {
		return err
	}
	for _, v := range resp.Topics[0].Partitions[0].CurrentVoters {
		if v.ReplicaID == int32(m.Config.NodeID) && v.ReplicaDirectoryID != m.DirectoryID {
			remove := kmsg.NewPtrRemoveRaftVoterRequest()
			remove.ClusterID = &m.ClusterID
			remove.VoterID = v.ReplicaID
			remove.VoterDirectoryID = v.ReplicaDirectoryID
			_, err = m.sendToLeader(ctx, remove)
		}
	}
	return err
}

// followAsObserver finds the quorum leader and asks it to replicate the metadata log to this controller as a non-voter.
// It does nothing if this controller already knows a leader.
func (m *Member) followAsObserver(ctx context.Context) error {
	if leader, _ := m.Quorum.Leader(); leader != kafka.NoNode {
		return nil
	}
	resp, err := m.describeQuorum(ctx)
	if err != nil {
		return err
	}
	b := m.Config
	p := resp.Topics[0].Partitions[0]
	leader := quorum.Voter{ID: kafka.NodeID(p.LeaderID)}
	hint := fmt.Sprint("moldau quorum add ", b.NodeID)
	for _, v := range p.CurrentVoters {
		if v.ReplicaID == p.LeaderID {
			leader.DirectoryID = v.ReplicaDirectoryID
		}
		if v.ReplicaID == int32(b.NodeID) {
			hint = fmt.Sprintf("a voter has this node.id with another disk; "+
				"if that disk was replaced, run moldau quorum remove %d, then %s", b.NodeID, hint)
		}
	}
	for _, node := range resp.Nodes {
		for _, l := range node.Listeners {
			if node.NodeID == p.LeaderID && l.Name == b.ControllerListenerNames[0] {
				leader.Endpoints = []quorum.Endpoint{{Name: l.Name, Host: l.Host, Port: l.Port}}
			}
		}
	}
	m.Logger.Info("Following the metadata quorum without a vote", "leader", p.LeaderID, "hint", hint)
	m.Quorum.Follow(ctx, leader)
	return nil
}

// describeQuorum returns the leader's description of the quorum. The response has at least one topic and partition.
func (m *Member) describeQuorum(ctx context.Context) (*kmsg.DescribeQuorumResponse, error) {
	resp, err := m.sendToLeader(ctx, describeQuorumRequest())
	if err != nil {
		return nil, err
	}
	return resp.(*kmsg.DescribeQuorumResponse), nil
}

func describeQuorumRequest() *kmsg.DescribeQuorumRequest {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{
		Topic: kafka.ClusterMetadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
	}}
	return req
}

// sendToLeader finds the leader and sends req to it. It returns the error code of the response as an error.
func (m *Member) sendToLeader(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	address, epoch, err := m.findLeader(ctx)
	if err != nil {
		return nil, err
	}
	if update, ok := req.(*kmsg.UpdateRaftVoterRequest); ok {
		update.CurrentLeaderEpoch = int32(epoch)
	}
	resp, err := peer.DoOnce(ctx, m.Peers, address, req)
	if err != nil {
		return nil, err
	}
	var code int16
	switch resp := resp.(type) {
	case *kmsg.AddRaftVoterResponse:
		code = resp.ErrorCode
	case *kmsg.RemoveRaftVoterResponse:
		code = resp.ErrorCode
	case *kmsg.UpdateRaftVoterResponse:
		code = resp.ErrorCode
	case *kmsg.DescribeQuorumResponse:
		if len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
			code = kerr.NotController.Code
		}
	}
	return resp, kerr.ErrorForCode(code)
}

// findLeader queries the bootstrap servers and the voters for the leader. This is necessary because a leader does not
// contact a controller that is new or has a new address. The query is an UpdateRaftVoter request without a leader
// epoch, which every controller rejects with a response that contains the leader's address.
func (m *Member) findLeader(ctx context.Context) (address string, epoch kafka.LeaderEpoch, err error) {
	candidates := slices.Clone(m.Config.BootstrapServers)
	for _, v := range m.Quorum.Voters() {
		if address, ok := ControllerAddress(m.Quorum, m.Config, v.ID); ok && !slices.Contains(candidates, address) {
			candidates = append(candidates, address)
		}
	}
	if len(m.Quorum.Voters()) == 0 {
		// Also try the controllers that have contacted this node. After a disk replacement it knows no voters, and the
		// bootstrap servers may resolve only to the node itself.
		candidates = slices.AppendSeq(candidates, maps.Values(m.Channel.AnnouncedAddresses()))
	}
	peers := m.Peers
	peers.RequestTimeout = m.Config.ControllerQuorumRequestTimeout
	for _, candidate := range candidates {
		req := &kmsg.UpdateRaftVoterRequest{ClusterID: &m.ClusterID, CurrentLeaderEpoch: int32(kafka.NoLeaderEpoch)}
		resp, err := peer.DoOnce(ctx, peers, candidate, req)
		if err != nil {
			continue
		}
		leader := resp.(*kmsg.UpdateRaftVoterResponse).CurrentLeader
		if leader.Host != "" && kafka.LeaderEpoch(leader.LeaderEpoch) > epoch {
			address = net.JoinHostPort(leader.Host, strconv.Itoa(int(leader.Port)))
			epoch = kafka.LeaderEpoch(leader.LeaderEpoch)
		}
	}
	if address == "" {
		return "", 0, fmt.Errorf("none of %v knows a leader: "+
			"start a majority of the controllers, or correct controller.quorum.bootstrap.servers", candidates)
	}
	return address, epoch, nil
}
