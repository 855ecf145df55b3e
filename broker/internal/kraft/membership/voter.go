package broker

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
	"moldau.dev/moldau/internal/kafka/config"
)

// voteInterval is how often a controller looks whether the voters are what it wants them to be.
const voteInterval = 2 * time.Second

// keepVote has the log of a quorum whose voters may change say where this controller listens,
// and with controller.quorum.auto.join.enable that it is a voter (KIP-853).
func (n *Node) keepVote(ctx context.Context, static *config.Static) error {
	b := static.Broker
	ticker := time.NewTicker(voteInterval)
	defer ticker.Stop()
	for n.quorum.KRaftVersion() > 0 {
		req, settled := n.wantedVote(static)
		switch {
		case req != nil:
			_, err := n.askLeader(ctx, b, req)
			if errors.Is(err, kerr.DuplicateVoter) {
				err = n.removePredecessor(ctx, b)
			}
			if err != nil && ctx.Err() == nil {
				n.logger.Info("The voters of the quorum are not changed yet", "request", kmsg.NameForKey(req.Key()), "error", err)
			}
		case !settled:
			if err := n.followWithoutVote(ctx, b); err != nil && ctx.Err() == nil {
				n.logger.Info("This controller has no vote, and finds no leader to follow yet", "error", err)
			}
		case !b.ControllerQuorumAutoJoinEnable:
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

// wantedVote returns the change of the voters that this controller wants, nil if none; settled
// says that it is a voter as it should be.
func (n *Node) wantedVote(static *config.Static) (req kmsg.Request, settled bool) {
	b, directory, endpoints := static.Broker, n.dirs.metadata.meta.DirectoryID, n.controllerEndpoints(static)
	voters := n.quorum.Voters()
	i := slices.IndexFunc(voters, func(v quorum.Voter) bool { return v.ID == b.NodeID && v.DirectoryID == directory })
	switch {
	case i < 0 && b.ControllerQuorumAutoJoinEnable:
		add := kmsg.NewPtrAddRaftVoterRequest()
		add.ClusterID, add.VoterID, add.VoterDirectoryID = &n.dirs.clusterID, int32(b.NodeID), directory
		add.TimeoutMillis, add.AckWhenCommitted = int32(b.ControllerQuorumRequestTimeout.Milliseconds()), false
		for _, e := range endpoints {
			add.Listeners = append(add.Listeners, kmsg.AddRaftVoterRequestListener{Name: e.Name, Host: e.Host, Port: e.Port})
		}
		return add, false
	case i < 0:
		return nil, false
	case slices.Equal(voters[i].Endpoints, endpoints):
		return nil, true
	}
	if leader, _ := n.quorum.Leader(); leader == b.NodeID {
		return nil, false // It corrects the record itself.
	}
	update := kmsg.NewPtrUpdateRaftVoterRequest()
	update.ClusterID, update.VoterID, update.VoterDirectoryID = &n.dirs.clusterID, int32(b.NodeID), directory
	update.KRaftVersionFeature.MinSupportedVersion, update.KRaftVersionFeature.MaxSupportedVersion = voters[i].MinKRaftVersion, voters[i].MaxKRaftVersion
	for _, e := range endpoints {
		update.Listeners = append(update.Listeners, kmsg.UpdateRaftVoterRequestListener{Name: e.Name, Host: e.Host, Port: e.Port})
	}
	return update, false
}

// removePredecessor takes the vote from what was this node with another disk. Only the leader can
// tell which: a node with a new disk has no log.
func (n *Node) removePredecessor(ctx context.Context, b *config.Broker) error {
	resp, err := n.describeQuorum(ctx, b)
	if err != nil {
		return err
	}
	for _, v := range resp.Topics[0].Partitions[0].CurrentVoters {
		if v.ReplicaID == int32(b.NodeID) && v.ReplicaDirectoryID != n.dirs.metadata.meta.DirectoryID {
			remove := kmsg.NewPtrRemoveRaftVoterRequest()
			remove.ClusterID, remove.VoterID, remove.VoterDirectoryID = &n.dirs.clusterID, v.ReplicaID, v.ReplicaDirectoryID
			_, err = n.askLeader(ctx, b, remove)
		}
	}
	return err
}

// followWithoutVote has the leader send the log to this controller, if none does.
func (n *Node) followWithoutVote(ctx context.Context, b *config.Broker) error {
	if leader, _ := n.quorum.Leader(); leader != kafka.NoNode {
		return nil
	}
	resp, err := n.describeQuorum(ctx, b)
	if err != nil {
		return err
	}
	p := resp.Topics[0].Partitions[0]
	leader, hint := quorum.Voter{ID: kafka.NodeID(p.LeaderID)}, fmt.Sprint("moldau quorum add ", b.NodeID)
	for _, v := range p.CurrentVoters {
		if v.ReplicaID == p.LeaderID {
			leader.DirectoryID = v.ReplicaDirectoryID
		}
		if v.ReplicaID == int32(b.NodeID) {
			hint = fmt.Sprintf("a voter has this node.id with another disk; if that was replaced: moldau quorum remove %d, then %s", b.NodeID, hint)
		}
	}
	for _, node := range resp.Nodes {
		for _, l := range node.Listeners {
			if node.NodeID == p.LeaderID && l.Name == b.ControllerListenerNames[0] {
				leader.Endpoints = []quorum.Endpoint{{Name: l.Name, Host: l.Host, Port: l.Port}}
			}
		}
	}
	n.logger.Info("Following the metadata quorum without a vote", "leader", p.LeaderID, "hint", hint)
	n.quorum.Follow(ctx, leader)
	return nil
}

// describeQuorum returns the leader's answer, which has a partition.
func (n *Node) describeQuorum(ctx context.Context, b *config.Broker) (*kmsg.DescribeQuorumResponse, error) {
	resp, err := n.askLeader(ctx, b, describeQuorumRequest())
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

// askLeader finds the leader and asks it.
func (n *Node) askLeader(ctx context.Context, b *config.Broker, req kmsg.Request) (kmsg.Response, error) {
	address, epoch, err := n.findLeader(ctx, b)
	if err != nil {
		return nil, err
	}
	if update, ok := req.(*kmsg.UpdateRaftVoterRequest); ok {
		update.CurrentLeaderEpoch = int32(epoch)
	}
	resp, err := askAt(ctx, n.peers(b), address, req)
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

// findLeader asks bootstrap servers and voters: no leader speaks to a controller that is new, or has
// moved. Each of them refuses an UpdateRaftVoter without an epoch, and says who leads, and where.
func (n *Node) findLeader(ctx context.Context, b *config.Broker) (address string, epoch kafka.LeaderEpoch, err error) {
	whom := slices.Clone(b.BootstrapServers)
	for _, v := range n.quorum.Voters() {
		if at, ok := n.controllerAddress(v.ID); ok && !slices.Contains(whom, at) {
			whom = append(whom, at)
		}
	}
	if len(n.quorum.Voters()) == 0 { // After a disk replacement, the bootstrap servers may lead only to this node.
		whom = slices.AppendSeq(whom, maps.Values(n.raftChannel.Announced()))
	}
	peers := n.peers(b)
	peers.RequestTimeout = b.ControllerQuorumRequestTimeout
	for _, at := range whom {
		resp, err := askAt(ctx, peers, at, &kmsg.UpdateRaftVoterRequest{ClusterID: &n.dirs.clusterID, CurrentLeaderEpoch: int32(kafka.NoLeaderEpoch)})
		if err != nil {
			continue
		}
		if told := resp.(*kmsg.UpdateRaftVoterResponse).CurrentLeader; told.Host != "" && kafka.LeaderEpoch(told.LeaderEpoch) > epoch {
			address, epoch = net.JoinHostPort(told.Host, strconv.Itoa(int(told.Port))), kafka.LeaderEpoch(told.LeaderEpoch)
		}
	}
	if address == "" {
		return "", 0, fmt.Errorf("none of %v names a leader: start a majority of the controllers, or correct controller.quorum.bootstrap.servers", whom)
	}
	return address, epoch, nil
}

// askAt asks whoever listens at an address, once.
func askAt(ctx context.Context, o peer.Options, address string, req kmsg.Request) (kmsg.Response, error) {
	const whoever kafka.NodeID = -2
	o.Address = func(kafka.NodeID) (string, bool) { return address, true }
	client := peer.New(o)
	defer client.Close()
	req.SetVersion(req.MaxVersion())
	return client.Do(ctx, whoever, req)
}
