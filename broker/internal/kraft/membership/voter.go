package membership

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// voterCheckInterval is how often a controller checks its entry in the voter set.
const voterCheckInterval = 2 * time.Second

// voterBackoff is the delay after a failed change of the voter set.
var voterBackoff = backoff.Policy{Min: 100 * time.Millisecond, Max: voterCheckInterval}

// MaintainVoter keeps this controller's entry in a dynamic voter set up to date (KIP-853). It updates the endpoints of
// a voter. A controller that is not a voter follows the leader as an observer, and joins the voter set in three cases:
//
//   - controller.quorum.auto.join.enable is true.
//   - That key is not set, and the controller has started with an empty disk (see MarkJoining).
//   - That key is not set, and the voter set lists this node with an earlier disk.
//
// A controller does not join while it is decommissioned. It regains the vote that it has lost to a decommission when
// that is canceled, unless the key is false. MaintainVoter returns nil when ctx ends.
//
// Differs from Kafka: unless controller.quorum.auto.join.enable is set to false, a controller that has started with an
// empty disk becomes a voter by itself, and replaces the voter of its earlier disk. It does so only once, so the
// operator can still remove it. In Kafka the operator must add the controller.
func (m *Member) MaintainVoter(ctx context.Context) error {
	if m.Quorum.AwaitDynamic(ctx) != nil {
		return nil
	}
	marked, err := isMarkedJoining(m.FS, m.Config.MetadataDir)
	if err != nil {
		return err
	}
	t := &voterTask{Member: m, marked: marked}
	var failures backoff.Counter
	log := onceLog{}
	for {
		done, err := t.step(ctx)
		switch {
		case ctx.Err() != nil, done && t.awaitLossOfVote(ctx) != nil:
			return nil
		}
		if done {
			continue
		}
		delay := voterCheckInterval
		if err == nil {
			failures.Reset()
		} else {
			delay = failures.Next(voterBackoff)
			if log.isDue(strconv.Itoa(int(protocol.Code(err))), quietTime, time.Now()) {
				m.Logger.Info("Cannot update this controller's entry in the voter set yet", "error", err)
			}
		}
		if pause.For(ctx, delay) != nil {
			return nil
		}
	}
}

// voterTask holds the state of MaintainVoter.
type voterTask struct {
	*Member
	// marked is true while the join marker exists.
	marked bool
	// reportedObserver is true if the log already says that this controller has no vote.
	reportedObserver bool
}

// step does the next thing that this controller's entry needs. done is true if the entry is up to date.
func (t *voterTask) step(ctx context.Context) (done bool, err error) {
	if d := t.ownDecommission(t.Quorum.Metadata.Image()); d != nil {
		return false, t.stepWhileDecommissioned(ctx, d)
	}
	voters := t.Quorum.Voters()
	i := slices.IndexFunc(voters, t.isSelf)
	switch {
	case i < 0:
		return false, t.followOrJoin(ctx)
	case !slices.Equal(voters[i].Endpoints, t.Endpoints):
		return false, t.updateEndpoints(ctx, voters[i])
	case t.marked && !t.Quorum.AreVotersCommitted():
		return false, nil
	}
	if err := t.unmark(); err != nil {
		return false, err
	}
	return !t.Config.ControllerQuorumAutoJoinEnable, nil
}

func (m *Member) isSelf(v quorum.Voter) bool {
	return v.ID == m.Config.NodeID && v.DirectoryID == m.DirectoryID
}

// awaitLossOfVote blocks until this controller is no longer a voter, its decommission starts, or ctx is done. A
// controller that returns with a disk that was replaced in the meantime learns of its removal only from the log.
func (m *Member) awaitLossOfVote(ctx context.Context) error {
	for {
		image := m.Quorum.Metadata.Image()
		if m.ownDecommission(image) != nil || !slices.ContainsFunc(m.Quorum.Voters(), m.isSelf) {
			return nil
		}
		if err := m.Quorum.Metadata.WaitOffset(ctx, image.Offset()+1); err != nil {
			return err
		}
	}
}

func (t *voterTask) unmark() error {
	if !t.marked {
		return nil
	}
	err := unmarkJoining(t.FS, t.Config.MetadataDir)
	t.marked = err != nil
	return err
}

// mayJoin reports whether the configuration lets this controller change the voter set.
func (t *voterTask) mayJoin() bool {
	_, isSet := t.Config.Raw()["controller.quorum.auto.join.enable"]
	return t.Config.ControllerQuorumAutoJoinEnable || !isSet
}

// followOrJoin is the step of a controller whose log does not list it as a voter.
func (t *voterTask) followOrJoin(ctx context.Context) error {
	b := t.Config
	joins := b.ControllerQuorumAutoJoinEnable
	if !joins && t.marked {
		joins = t.mayJoin()
	}
	leader, _ := t.Quorum.Leader()
	hasOwnID := func(v quorum.Voter) bool { return v.ID == b.NodeID }
	if !joins && leader != kafka.NoNode && (!t.mayJoin() || !slices.ContainsFunc(t.Quorum.Voters(), hasOwnID)) {
		return nil
	}
	// Get the voter set from the leader, because this controller's log may be empty or outdated.
	resp, err := t.describeQuorum(ctx)
	if err != nil {
		return err
	}
	voters := resp.Topics[0].Partitions[0].CurrentVoters
	i := slices.IndexFunc(voters, func(v replicaState) bool { return kafka.NodeID(v.ReplicaID) == b.NodeID })
	isVoter := i >= 0 && voters[i].ReplicaDirectoryID == t.DirectoryID
	if i >= 0 && !isVoter && t.mayJoin() {
		if err := t.removeStaleVoter(ctx, voters[i], leaderTime(voters)); err != nil {
			return err
		}
		joins = true
	}
	if leader == kafka.NoNode {
		t.Quorum.Follow(ctx, leaderOf(resp, b.ControllerListenerNames[0]))
	}
	switch {
	case isVoter:
		return nil // This controller will soon read that in the log.
	case joins:
		return t.addVoter(ctx)
	}
	t.reportObserver(i >= 0)
	return nil
}

// removeStaleVoter removes the voter that has this node's ID and the directory ID of its previous disk. That never
// costs the quorum its majority, because the voter is down. nowMs is the time on the leader's clock.
func (t *voterTask) removeStaleVoter(ctx context.Context, stale replicaState, nowMs int64) error {
	if nowMs-stale.LastFetchTimestamp < t.Config.ControllerQuorumElectionTimeout.Milliseconds() {
		return kafka.Errorf(kerr.DuplicateVoter,
			"A running controller with another disk has node.id=%d. Give this node another node.id.", stale.ReplicaID)
	}
	if !t.marked {
		if err := MarkJoining(t.FS, t.Config.MetadataDir); err != nil {
			return err
		}
		t.marked = true
	}
	remove := kmsg.NewPtrRemoveRaftVoterRequest()
	remove.ClusterID = &t.ClusterID
	remove.VoterID = stale.ReplicaID
	remove.VoterDirectoryID = stale.ReplicaDirectoryID
	if _, err := t.sendToLeader(ctx, remove); err != nil {
		return err
	}
	t.Logger.Info("Removed the voter of this node's previous disk from the metadata quorum",
		"directory.id", kafka.UUID(stale.ReplicaDirectoryID).String())
	return nil
}

func (t *voterTask) addVoter(ctx context.Context) error {
	add := kmsg.NewPtrAddRaftVoterRequest()
	add.ClusterID = &t.ClusterID
	add.VoterID = int32(t.Config.NodeID)
	add.VoterDirectoryID = t.DirectoryID
	add.TimeoutMillis = int32(t.Config.ControllerQuorumRequestTimeout.Milliseconds())
	add.AckWhenCommitted = false
	for _, e := range t.Endpoints {
		add.Listeners = append(add.Listeners,
			kmsg.AddRaftVoterRequestListener{Name: e.Name, Host: e.Host, Port: e.Port})
	}
	if _, err := t.sendToLeader(ctx, add); err != nil {
		return err
	}
	t.Logger.Info("This controller has become a voter of the metadata quorum")
	return t.unmark()
}

func (t *voterTask) reportObserver(hasStaleVoter bool) {
	if t.reportedObserver {
		return
	}
	t.reportedObserver = true
	hint := fmt.Sprint("moldau quorum add ", t.Config.NodeID)
	if hasStaleVoter {
		hint = fmt.Sprintf("a voter has this node.id with another disk; "+
			"if that disk was replaced, run moldau quorum remove %d, then %s", t.Config.NodeID, hint)
	}
	t.Logger.Info("Following the metadata quorum without a vote", "hint", hint)
}

// updateEndpoints sends this controller's endpoints to the leader. own is the controller's outdated entry.
func (m *Member) updateEndpoints(ctx context.Context, own quorum.Voter) error {
	if leader, _ := m.Quorum.Leader(); leader == own.ID {
		return nil // The leader needs no UpdateRaftVoter request to update its own endpoints.
	}
	update := kmsg.NewPtrUpdateRaftVoterRequest()
	update.ClusterID = &m.ClusterID
	update.VoterID = int32(own.ID)
	update.VoterDirectoryID = own.DirectoryID
	update.KRaftVersionFeature.MinSupportedVersion = own.MinKRaftVersion
	update.KRaftVersionFeature.MaxSupportedVersion = own.MaxKRaftVersion
	for _, e := range m.Endpoints {
		update.Listeners = append(update.Listeners, kmsg.UpdateRaftVoterRequestListener{
			Name: e.Name,
			Host: e.Host,
			Port: e.Port,
		})
	}
	_, err := m.sendToLeader(ctx, update)
	return err
}

// replicaState is the leader's view of one voter.
type replicaState = kmsg.DescribeQuorumResponseTopicPartitionReplicaState

// leaderTime returns the time in Unix milliseconds at which the leader described the voters. The leader reports that
// time as its own last fetch.
func leaderTime(voters []replicaState) (nowMs int64) {
	for _, v := range voters {
		nowMs = max(nowMs, v.LastFetchTimestamp)
	}
	return nowMs
}

// leaderOf returns the leader in a result of describeQuorum, with its endpoint for the named listener.
func leaderOf(resp *kmsg.DescribeQuorumResponse, listener string) quorum.Voter {
	p := resp.Topics[0].Partitions[0]
	leader := quorum.Voter{ID: kafka.NodeID(p.LeaderID)}
	for _, v := range p.CurrentVoters {
		if v.ReplicaID == p.LeaderID {
			leader.DirectoryID = v.ReplicaDirectoryID
		}
	}
	for _, node := range resp.Nodes {
		for _, l := range node.Listeners {
			if node.NodeID == p.LeaderID && l.Name == listener {
				leader.Endpoints = []quorum.Endpoint{{Name: l.Name, Host: l.Host, Port: l.Port}}
			}
		}
	}
	return leader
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
		if rejection := kerr.TypedErrorForCode(resp.ErrorCode); rejection != nil && resp.ErrorMessage != nil {
			return resp, kafka.Errorf(rejection, "%s", *resp.ErrorMessage)
		}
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
			address = kafka.HostPort(leader.Host, leader.Port)
			epoch = kafka.LeaderEpoch(leader.LeaderEpoch)
		}
	}
	if address == "" {
		return "", 0, fmt.Errorf("none of %v knows a leader: "+
			"start a majority of the controllers, or correct controller.quorum.bootstrap.servers", candidates)
	}
	return address, epoch, nil
}
