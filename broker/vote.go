package broker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/broker/internal/quorum"
	"moldau.dev/moldau/internal/config"
	"moldau.dev/moldau/internal/kafka"
)

// voteInterval is how often a controller looks whether the voters are what it wants them to be.
const voteInterval = 2 * time.Second

// firstBootstrap is by which id the first of controller.quorum.bootstrap.servers is asked, whose
// own id is not known; the others follow below.
const firstBootstrap kafka.NodeID = -2

// keepVote has the log of a quorum whose voters may change say where this controller listens,
// and with controller.quorum.auto.join.enable that it is a voter (KIP-853).
func (n *Node) keepVote(ctx context.Context, static *config.Static) error {
	b := static.Broker
	peers := n.peers(b)
	peers.Address = func(id kafka.NodeID) (string, bool) {
		if i := int(firstBootstrap - id); i >= 0 {
			return b.BootstrapServers[i], true
		}
		return n.controllerAddress(id)
	}
	client := peer.New(peers)
	defer client.Close()
	ticker := time.NewTicker(voteInterval)
	defer ticker.Stop()
	for n.quorum.KRaftVersion() > 0 {
		req, settled := n.wantedVote(static)
		if req != nil {
			_, err := n.askLeader(ctx, client, b, req)
			if errors.Is(err, kerr.DuplicateVoter) {
				err = n.removePredecessor(ctx, client, b)
			}
			if err != nil && ctx.Err() == nil {
				n.logger.Info("The voters of the quorum are not changed yet", "request", kmsg.NameForKey(req.Key()), "error", err)
			}
		} else if settled && !b.ControllerQuorumAutoJoinEnable {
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

// wantedVote gives the change of the voters that this controller wants, nil if none; settled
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
	leader, epoch := n.quorum.Leader()
	if leader == b.NodeID {
		return nil, false // It corrects the record itself.
	}
	update := kmsg.NewPtrUpdateRaftVoterRequest()
	update.CurrentLeaderEpoch = int32(epoch)
	update.ClusterID, update.VoterID, update.VoterDirectoryID = &n.dirs.clusterID, int32(b.NodeID), directory
	update.KRaftVersionFeature.MinSupportedVersion, update.KRaftVersionFeature.MaxSupportedVersion = voters[i].MinKRaftVersion, voters[i].MaxKRaftVersion
	for _, e := range endpoints {
		update.Listeners = append(update.Listeners, kmsg.UpdateRaftVoterRequestListener{Name: e.Name, Host: e.Host, Port: e.Port})
	}
	return update, false
}

// removePredecessor takes the vote from what was this node with another disk. Only the leader can
// tell which: a node with a new disk has no log.
func (n *Node) removePredecessor(ctx context.Context, client *peer.Client, b *config.Broker) error {
	describe := kmsg.NewPtrDescribeQuorumRequest()
	describe.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	resp, err := n.askLeader(ctx, client, b, describe)
	if err != nil {
		return err
	}
	for _, v := range resp.(*kmsg.DescribeQuorumResponse).Topics[0].Partitions[0].CurrentVoters {
		if v.ReplicaID == int32(b.NodeID) && v.ReplicaDirectoryID != n.dirs.metadata.meta.DirectoryID {
			remove := kmsg.NewPtrRemoveRaftVoterRequest()
			remove.ClusterID, remove.VoterID, remove.VoterDirectoryID = &n.dirs.clusterID, v.ReplicaID, v.ReplicaDirectoryID
			_, err = n.askLeader(ctx, client, b, remove)
		}
	}
	return err
}

// askLeader finds the leader, if need be through every bootstrap server.
func (n *Node) askLeader(ctx context.Context, client *peer.Client, b *config.Broker, req kmsg.Request) (kmsg.Response, error) {
	var whom []kafka.NodeID
	if leader, _ := n.quorum.Leader(); leader != kafka.NoNode {
		whom = append(whom, leader)
	} else {
		for i := range b.BootstrapServers {
			whom = append(whom, firstBootstrap-kafka.NodeID(i))
		}
	}
	err := error(kerr.NotController)
	for _, id := range whom {
		req.SetVersion(req.MaxVersion())
		var resp kmsg.Response
		if resp, err = client.Do(ctx, id, req); err != nil {
			continue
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
		if err = kerr.ErrorForCode(code); !errors.Is(err, kerr.NotController) {
			return resp, err
		}
	}
	return nil, err
}
