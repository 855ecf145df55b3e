package group_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/coordinatortest"
	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const partitions = 3

// fixture is a group coordinator with an in-memory log.
type fixture struct {
	t   *testing.T
	ctx context.Context
	log *coordinatortest.Log
	*group.Service
	// clientID is the client ID that members send.
	clientID string
	// broken simulates a coordinator bug while it is set. Generating a member ID for JoinGroup then panics.
	broken atomic.Bool
}

func run(t *testing.T, test func(f *fixture)) {
	runOn(t, func(log *coordinatortest.Log) coordinator.Log { return log }, test)
}

// runOn runs a test in virtual time against a new coordinator. wrap can decorate the coordinator's log to inject
// faults.
func runOn(t *testing.T, wrap func(*coordinatortest.Log) coordinator.Log, test func(f *fixture)) {
	bubble.Test(t, func(t *testing.T) {
		n := 0
		var mu sync.Mutex
		f := &fixture{t: t, ctx: t.Context(), log: coordinatortest.NewLog(), clientID: "c"}
		f.Service = group.NewService(group.Options{
			NodeID: self, Log: wrap(f.log), Logger: slog.New(slog.DiscardHandler),
			MemberIDSuffix: func() string {
				if f.broken.Load() {
					panic("a bug")
				}
				mu.Lock()
				defer mu.Unlock()
				n++
				return fmt.Sprint(n)
			},
			Config: func() group.Config {
				return group.Config{
					Threads:                       2,
					Runtime:                       coordinator.Settings{AppendLinger: coordinator.AdaptiveLinger},
					Partitions:                    partitions,
					MinSessionTimeout:             6 * time.Second,
					MaxSessionTimeout:             30 * time.Minute,
					InitialRebalanceDelay:         3 * time.Second,
					MaxSize:                       1000,
					OffsetMetadataMaxSize:         10,
					OffsetsRetention:              7 * 24 * time.Hour,
					OffsetsRetentionCheckInterval: 10 * time.Minute,
				}
			},
		})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = f.Run(ctx) })
		f.lead(self, 1)
		test(f)
		cancel()
		running.Wait()
	})
}

// self is the coordinator's node, and other is a second node.
const self, other kafka.NodeID = 1, 2

// lead makes a node the coordinator of all groups.
func (f *fixture) lead(node kafka.NodeID, epoch kafka.LeaderEpoch) {
	f.Follow(coordinatortest.MetadataWithLeader(kafka.ConsumerOffsetsTopic, partitions, node, epoch))
	synctest.Wait()
}

// failover moves the coordinator to the other node and back, which reloads it.
func (f *fixture) failover(epoch kafka.LeaderEpoch) {
	f.lead(other, epoch)
	f.lead(self, epoch+1)
}

func (f *fixture) join(groupID, member string) *kmsg.JoinGroupResponse {
	return f.JoinGroup(f.ctx, group.Client{ID: f.clientID, Host: "/10.0.0.1"}, joinRequest(groupID, member))
}

func joinRequest(groupID, member string) *kmsg.JoinGroupRequest {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version = 9
	req.Group = groupID
	req.MemberID = member
	req.ProtocolType = "consumer"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 10000, 60000
	p := kmsg.NewJoinGroupRequestProtocol()
	p.Name = "range"
	// These bytes encode a consumer subscription to topic t.
	p.Metadata = []byte{0, 1, 0, 0, 0, 1, 0, 1, 't', 0, 0, 0, 0, 0, 0, 0, 0}
	req.Protocols = append(req.Protocols, p)
	return req
}

// joinWithID joins a group in two steps, first obtaining a member ID and then joining with it.
func (f *fixture) joinWithID(groupID string) *kmsg.JoinGroupResponse {
	f.t.Helper()
	first := f.join(groupID, "")
	wantCode(f.t, "first join", first.ErrorCode, kerr.MemberIDRequired)
	resp := f.join(groupID, first.MemberID)
	wantCode(f.t, "second join", resp.ErrorCode, nil)
	return resp
}

func (f *fixture) sync(
	groupID string, joined *kmsg.JoinGroupResponse, assignments map[string]string,
) *kmsg.SyncGroupResponse {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Version = 5
	req.Group = groupID
	req.MemberID = joined.MemberID
	req.Generation = joined.Generation
	req.ProtocolType, req.Protocol = joined.ProtocolType, joined.Protocol
	for member, work := range assignments {
		a := kmsg.NewSyncGroupRequestGroupAssignment()
		a.MemberID, a.MemberAssignment = member, []byte(work)
		req.GroupAssignment = append(req.GroupAssignment, a)
	}
	return f.SyncGroup(f.ctx, req)
}

func (f *fixture) heartbeat(groupID string, joined *kmsg.JoinGroupResponse) int16 {
	req := kmsg.NewPtrHeartbeatRequest()
	req.Group = groupID
	req.MemberID = joined.MemberID
	req.Generation = joined.Generation
	return f.Heartbeat(f.ctx, req).ErrorCode
}

func commitRequest(groupID, topic string, partition int32, o int64) *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version = 9
	req.Group = groupID
	t := kmsg.NewOffsetCommitRequestTopic()
	t.Topic = topic
	p := kmsg.NewOffsetCommitRequestTopicPartition()
	p.Partition, p.Offset = partition, o
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}

func (f *fixture) commit(groupID string, joined *kmsg.JoinGroupResponse, o int64) int16 {
	req := commitRequest(groupID, "t", 0, o)
	if joined != nil {
		req.MemberID, req.Generation = joined.MemberID, joined.Generation
	}
	return f.OffsetCommit(f.ctx, req).Topics[0].Partitions[0].ErrorCode
}

// fetch sends OffsetFetch with RequireStable set, as a read_committed consumer does.
func (f *fixture) fetch(groupID string) (o int64, code int16) { return f.fetchOffset(groupID, true) }

func (f *fixture) fetchOffset(groupID string, requireStable bool) (o int64, code int16) {
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group = groupID
	t := kmsg.NewOffsetFetchRequestGroupTopic()
	t.Topic, t.Partitions = "t", []int32{0}
	g.Topics = append(g.Topics, t)
	resp := f.OffsetFetch(f.ctx, []kmsg.OffsetFetchRequestGroup{g}, requireStable)[0]
	if resp.ErrorCode != 0 {
		return -1, resp.ErrorCode
	}
	return resp.Topics[0].Partitions[0].Offset, resp.Topics[0].Partitions[0].ErrorCode
}

func (f *fixture) wantFetch(groupID string, want int64) {
	f.t.Helper()
	if o, code := f.fetch(groupID); o != want || code != 0 {
		f.t.Errorf("offset of %s is %d (error %d), want %d", groupID, o, code, want)
	}
}

func (f *fixture) state(groupID string) string {
	return f.DescribeGroups(f.ctx, []string{groupID}, 6)[0].State
}

func wantCode(t *testing.T, label string, got int16, want *kerr.Error) {
	t.Helper()
	code := int16(0)
	if want != nil {
		code = want.Code
	}
	if got != code {
		t.Errorf("%s: error %v, want %v", label, kerr.ErrorForCode(got), want)
	}
}

func TestClassicGroupMembersJoinSyncAndLeave(t *testing.T) {
	run(t, func(f *fixture) {
		var joined [2]*kmsg.JoinGroupResponse
		var group sync.WaitGroup
		for i := range joined {
			group.Go(func() { joined[i] = f.joinWithID("g") })
		}
		group.Wait()
		leader, follower := joined[0], joined[1]
		if follower.LeaderID == follower.MemberID {
			leader, follower = follower, leader
		}
		if len(leader.Members) != 2 || len(follower.Members) != 0 || leader.Generation != 1 ||
			follower.Generation != 1 {
			t.Fatalf("leader %+v, follower %+v", leader, follower)
		}
		synced := make(chan *kmsg.SyncGroupResponse, 1)
		go func() { synced <- f.sync("g", follower, nil) }()
		resp := f.sync("g", leader, map[string]string{leader.MemberID: "x", follower.MemberID: "y"})
		if string(resp.MemberAssignment) != "x" || resp.Version != 5 || *resp.Protocol != "range" {
			t.Errorf("the leader's sync: %+v", resp)
		}
		resp = <-synced
		if string(resp.MemberAssignment) != "y" {
			t.Errorf("the follower's sync: %+v", resp)
		}
		wantCode(t, "heartbeat", f.heartbeat("g", leader), nil)
		wantCode(t, "commit", f.commit("g", leader, 42), nil)
		f.wantFetch("g", 42)

		list, err := f.ListGroups(f.ctx, []string{"stable"}, []string{"Classic"})
		if err != nil || len(list) != 1 || list[0].Group != "g" || list[0].GroupState != "Stable" ||
			list[0].GroupType != "classic" {
			t.Errorf("list: %+v, %v", list, err)
		}
		list, _ = f.ListGroups(f.ctx, nil, []string{"consumer"})
		if len(list) != 0 {
			t.Errorf("consumer groups: %+v", list)
		}

		// The group and its offsets survive a failover.
		f.failover(2)
		if got := f.state("g"); got != "Stable" {
			t.Errorf("after the failover the group is %s", got)
		}
		wantCode(t, "heartbeat after failover", f.heartbeat("g", follower), nil)
		f.wantFetch("g", 42)

		leave := kmsg.NewPtrLeaveGroupRequest()
		leave.Version = 2
		leave.Group = "g"
		leave.MemberID = leader.MemberID
		wantCode(t, "leave", f.LeaveGroup(f.ctx, leave).ErrorCode, nil)
		wantCode(t, "leave again", f.LeaveGroup(f.ctx, leave).ErrorCode, kerr.UnknownMemberID)
		wantCode(t, "heartbeat", f.heartbeat("g", follower), kerr.RebalanceInProgress)
		time.Sleep(time.Minute)
		if got := f.state("g"); got != "Empty" {
			t.Errorf("after all members have failed the group is %s", got)
		}
	})
}

func TestInvalidRequestsAreRejected(t *testing.T) {
	run(t, func(f *fixture) {
		join := kmsg.NewPtrJoinGroupRequest()
		join.Version = 5
		join.Group = "g"
		join.SessionTimeoutMillis = 5999
		wantCode(t, "short session", f.JoinGroup(f.ctx, group.Client{}, join).ErrorCode, kerr.InvalidSessionTimeout)
		join.SessionTimeoutMillis = 1800001
		wantCode(t, "long session", f.JoinGroup(f.ctx, group.Client{}, join).ErrorCode, kerr.InvalidSessionTimeout)
		wantCode(t, "join without group", f.join("", "").ErrorCode, kerr.InvalidGroupID)
		wantCode(t, "join without protocol", f.JoinGroup(f.ctx, group.Client{}, &kmsg.JoinGroupRequest{
			Version: 5, Group: "g", SessionTimeoutMillis: 6000,
		}).ErrorCode, kerr.InconsistentGroupProtocol)
		join.Protocols = make([]kmsg.JoinGroupRequestProtocol, 101)
		join.SessionTimeoutMillis = 6000
		wantCode(t, "join with very many protocols",
			f.JoinGroup(f.ctx, group.Client{}, join).ErrorCode, kerr.InvalidRequest)
		wantCode(t, "join with unknown id", f.join("unknown", "ghost").ErrorCode, kerr.UnknownMemberID)
		sync := kmsg.NewPtrSyncGroupRequest()
		sync.Version, sync.Group = 5, "g"
		wantCode(t, "sync without protocol", f.SyncGroup(f.ctx, sync).ErrorCode, kerr.InconsistentGroupProtocol)
		sync.Group = ""
		wantCode(t, "sync without protocol and group",
			f.SyncGroup(f.ctx, sync).ErrorCode, kerr.InconsistentGroupProtocol)
		sync.Version, sync.Group = 4, "g"
		wantCode(t, "sync of an empty group", f.SyncGroup(f.ctx, sync).ErrorCode, kerr.UnknownMemberID)
		wantCode(t, "heartbeat", f.heartbeat("unknown", &kmsg.JoinGroupResponse{}), kerr.UnknownMemberID)
		leave := kmsg.NewPtrLeaveGroupRequest()
		leave.Version, leave.Group = 3, "unknown"
		leave.Members = append(leave.Members, kmsg.NewLeaveGroupRequestMember())
		wantCode(t, "leave", f.LeaveGroup(f.ctx, leave).Members[0].ErrorCode, kerr.UnknownMemberID)
		wantCode(t, "describe", f.DescribeGroups(f.ctx, []string{"unknown"}, 6)[0].ErrorCode, kerr.GroupIDNotFound)
		if d := f.DescribeGroups(f.ctx, []string{"unknown"}, 5)[0]; d.ErrorCode != 0 || d.State != "Dead" {
			t.Errorf("describe v5: %+v", d)
		}
		wantCode(t, "delete", f.DeleteGroups(f.ctx, []string{"unknown"})[0].ErrorCode, kerr.GroupIDNotFound)
		del := kmsg.NewPtrOffsetDeleteRequest()
		del.Group = "unknown"
		wantCode(t, "offset delete", f.OffsetDelete(f.ctx, del).ErrorCode, kerr.GroupIDNotFound)
	})
}

func TestGroupWithoutMembersCanCommitOffsets(t *testing.T) {
	run(t, func(f *fixture) {
		req := commitRequest("simple", "t", 0, 7)
		req.Generation = 3
		wantCode(t, "commit with generation",
			f.OffsetCommit(f.ctx, req).Topics[0].Partitions[0].ErrorCode, kerr.GroupIDNotFound)
		req.Version = 8
		wantCode(t, "commit with generation, v8",
			f.OffsetCommit(f.ctx, req).Topics[0].Partitions[0].ErrorCode, kerr.IllegalGeneration)
		wantCode(t, "commit", f.commit("simple", nil, 7), nil)
		f.wantFetch("simple", 7)
		f.wantFetch("other", -1)
		req = commitRequest("simple", "t", 1, 8)
		// This offset metadata has 20 bytes but only 10 characters, so it is within the length limit.
		req.Topics[0].Partitions[0].Metadata = kmsg.StringPtr("äöüäöüäöüä")
		wantCode(t, "metadata at the limit", f.OffsetCommit(f.ctx, req).Topics[0].Partitions[0].ErrorCode, nil)
		req.Topics[0].Partitions[0].Metadata = kmsg.StringPtr("01234567890")
		wantCode(t, "large metadata",
			f.OffsetCommit(f.ctx, req).Topics[0].Partitions[0].ErrorCode, kerr.OffsetMetadataTooLarge)

		all := kmsg.NewOffsetFetchRequestGroup()
		all.Group = "simple"
		resp := f.OffsetFetch(f.ctx, []kmsg.OffsetFetchRequestGroup{all}, false)[0]
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 2 ||
			*resp.Topics[0].Partitions[1].Metadata != "äöüäöüäöüä" {
			t.Errorf("all offsets: %+v", resp)
		}
		list, _ := f.ListGroups(f.ctx, nil, nil)
		if len(list) != 1 || list[0].ProtocolType != "" || list[0].GroupState != "Empty" {
			t.Errorf("list: %+v", list)
		}
	})
}

func TestDuplicatePartitionsInRequestAreStoredOnce(t *testing.T) {
	run(t, func(f *fixture) {
		req := commitRequest("g", "t", 0, 1)
		deletion := kmsg.NewPtrOffsetDeleteRequest()
		deletion.Group = "g"
		for o := range int64(5) {
			req.Topics = append(req.Topics, commitRequest("g", "t", 0, o+2).Topics...)
			topic := kmsg.NewOffsetDeleteRequestTopic()
			topic.Topic = "t"
			topic.Partitions = make([]kmsg.OffsetDeleteRequestTopicPartition, 2)
			deletion.Topics = append(deletion.Topics, topic)
		}
		if resp := f.OffsetCommit(f.ctx, req); len(resp.Topics) != 6 {
			t.Errorf("got %d topics in the response, want 6", len(resp.Topics))
		}
		f.wantFetch("g", 6)
		wantCode(t, "delete", f.OffsetDelete(f.ctx, deletion).ErrorCode, nil)
		f.wantFetch("g", -1)
		stored := 0
		for _, b := range f.log.Batches(kafka.TopicPartition{
			Topic:     kafka.ConsumerOffsetsTopic,
			Partition: kafka.CoordinatorPartition("g", partitions),
		}) {
			stored += int(b.Count())
		}
		if stored != 2 {
			t.Errorf("got %d stored records, want 2", stored)
		}
	})
}

// As in Kafka, one commit must fit in one batch. A larger commit would delay all groups of the coordinator.
func TestCommitLargerThanBatchIsRejected(t *testing.T) {
	run(t, func(f *fixture) {
		f.log.SetMaxBatchSize(4000)
		many := commitRequest("g", "t", 0, 1)
		for p := range int32(100) {
			many.Topics = append(many.Topics, commitRequest("g", "u", p, 1).Topics...)
		}
		for _, topic := range f.OffsetCommit(f.ctx, many).Topics {
			wantCode(t, "too many partitions", topic.Partitions[0].ErrorCode, kerr.InvalidCommitOffsetSize)
		}
		f.wantFetch("g", -1)
		many.Topics = many.Topics[:50]
		for _, topic := range f.OffsetCommit(f.ctx, many).Topics {
			wantCode(t, "fifty partitions", topic.Partitions[0].ErrorCode, nil)
		}
		f.wantFetch("g", 1)
	})
}

func TestDeletingGroupRemovesItsOffsets(t *testing.T) {
	run(t, func(f *fixture) {
		joined := f.joinWithID("g")
		f.sync("g", joined, map[string]string{joined.MemberID: "x"})
		wantCode(t, "commit", f.commit("g", joined, 1), nil)
		wantCode(t, "delete with members", f.DeleteGroups(f.ctx, []string{"g"})[0].ErrorCode, kerr.NonEmptyGroup)

		del := kmsg.NewPtrOffsetDeleteRequest()
		del.Group = "g"
		topic := kmsg.NewOffsetDeleteRequestTopic()
		topic.Topic = "t"
		topic.Partitions = append(topic.Partitions, kmsg.NewOffsetDeleteRequestTopicPartition())
		del.Topics = append(del.Topics, topic)
		wantCode(t, "delete the offset of a subscribed topic",
			f.OffsetDelete(f.ctx, del).Topics[0].Partitions[0].ErrorCode, kerr.GroupSubscribedToTopic)

		time.Sleep(time.Minute) // Let the member's session expire.
		wantCode(t, "delete the offset", f.OffsetDelete(f.ctx, del).Topics[0].Partitions[0].ErrorCode, nil)
		f.wantFetch("g", -1)
		wantCode(t, "commit", f.commit("g", nil, 2), nil)
		wantCode(t, "delete", f.DeleteGroups(f.ctx, []string{"g"})[0].ErrorCode, nil)
		if got := f.state("g"); got != "Dead" {
			t.Errorf("a deleted group is %s", got)
		}
		f.failover(2)
		f.wantFetch("g", -1)
		if got := f.state("g"); got != "Dead" {
			t.Errorf("a deleted group is %s after a failover", got)
		}
	})
}

func TestOffsetsOfAnEmptyGroupExpire(t *testing.T) {
	run(t, func(f *fixture) {
		joined := f.joinWithID("g")
		f.sync("g", joined, map[string]string{joined.MemberID: "x"})
		wantCode(t, "commit", f.commit("g", joined, 1), nil)
		time.Sleep(6 * 24 * time.Hour)
		f.wantFetch("g", 1)
		time.Sleep(2 * 24 * time.Hour)
		synctest.Wait()
		f.wantFetch("g", -1)
		if list, _ := f.ListGroups(f.ctx, nil, nil); len(list) != 0 {
			t.Errorf("the group is still there: %+v", list)
		}
		f.failover(2)
		f.wantFetch("g", -1)
	})
}

func TestOffsetsOfDeletedTopicsAreRemoved(t *testing.T) {
	run(t, func(f *fixture) {
		wantCode(t, "commit", f.commit("g", nil, 1), nil)
		_, image := coordinatortest.ApplyRecords(metadata.EmptyImage(),
			&metadata.TopicRecord{Name: "t", TopicID: kafka.UUID{1}})
		f.Follow(coordinatortest.ApplyRecords(image, &metadata.RemoveTopicRecord{TopicID: kafka.UUID{1}}))
		synctest.Wait()
		f.wantFetch("g", -1)
	})
}

func TestTransactionalOffsetsAreUnstableUntilTransactionEnds(t *testing.T) {
	run(t, func(f *fixture) {
		wantCode(t, "commit", f.commit("g", nil, 1), nil)
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.Version = 3
		req.Group = "g"
		req.ProducerID = 77
		req.Generation = -1
		topic := kmsg.NewTxnOffsetCommitRequestTopic()
		topic.Topic = "t"
		p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
		p.Offset = 2
		topic.Partitions = append(topic.Partitions, p)
		req.Topics = append(req.Topics, topic)
		wantCode(t, "commit in a transaction",
			f.TxnOffsetCommit(f.ctx, req, producerstate.VerificationResult{}).Topics[0].Partitions[0].ErrorCode, nil)
		_, code := f.fetch("g")
		wantCode(t, "fetch", code, kerr.UnstableOffsetCommit)
		f.failover(2)
		_, code = f.fetch("g")
		wantCode(t, "fetch after failover", code, kerr.UnstableOffsetCommit)
		marker := coordinator.Marker{Producer: coordinator.Producer{ID: 77}, Committed: true}
		err := coordinator.Wait(f.ctx, func(done func(error)) {
			f.EndTransaction(kafka.CoordinatorPartition("g", partitions), marker, done)
		})
		if err != nil {
			t.Error(err)
		}
		f.wantFetch("g", 2)
	})
}

func TestLogErrorsMapToCoordinatorErrors(t *testing.T) {
	run(t, func(f *fixture) {
		f.log.FailCheck(kerr.NotEnoughReplicas)
		wantCode(t, "commit", f.commit("g", nil, 1), kerr.CoordinatorNotAvailable)
		// JoinGroup succeeds although the write of the new group's record fails, because the response does not wait for
		// that write.
		wantCode(t, "a new group", f.join("g", "").ErrorCode, kerr.MemberIDRequired)
		if got := f.state("g"); got != "Dead" {
			t.Errorf("a group that could not be written is %s", got)
		}
		f.log.FailCheck(nil)

		f.log.HoldCommits()
		wantCode(t, "commit that is not replicated", f.commit("g", nil, 1), kerr.CoordinatorNotAvailable)
		_, code := f.fetch("g")
		wantCode(t, "fetch of an unreplicated offset", code, kerr.NotCoordinator)
		for p := range int32(partitions) {
			f.log.Commit(kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic, Partition: p})
		}
		f.wantFetch("g", 1)

		gate := make(chan struct{})
		f.log.GateReads(gate)
		f.failover(2)
		wantCode(t, "commit while loading", f.commit("g", nil, 1), kerr.CoordinatorLoadInProgress)
		wantCode(t, "heartbeat while loading", f.heartbeat("g", &kmsg.JoinGroupResponse{}), nil)
		if _, err := f.ListGroups(f.ctx, nil, nil); err != kerr.CoordinatorLoadInProgress {
			t.Errorf("list while loading: %v", err)
		}
		f.lead(other, 9)
		wantCode(t, "commit elsewhere", f.commit("g", nil, 1), kerr.NotCoordinator)
		wantCode(t, "join elsewhere", f.join("g", "").ErrorCode, kerr.NotCoordinator)
		if list, err := f.ListGroups(f.ctx, nil, nil); err != nil || len(list) != 0 {
			t.Errorf("list elsewhere: %v, %v", list, err)
		}
	})
}

// A starting consumer must be able to fetch its committed offsets while the high watermark is stalled.
func TestReadsDoNotWaitForStalledHighWatermark(t *testing.T) {
	run(t, func(f *fixture) {
		other := sibling("g")
		joined := f.joinWithID(other)
		wantCode(t, "commit", f.commit("g", nil, 1), nil)
		f.log.HoldCommits()
		wantCode(t, "commit that is not replicated", f.commit("g", nil, 2), kerr.CoordinatorNotAvailable)
		start := time.Now()
		wantCode(t, "heartbeat", f.heartbeat(other, joined), nil)
		if o, code := f.fetchOffset("g", false); o != 1 || code != 0 {
			t.Errorf("offset %d, error %d", o, code)
		}
		if list, err := f.ListGroups(f.ctx, nil, nil); err != nil || len(list) != 2 {
			t.Errorf("list: %v, %v", list, err)
		}
		if got := f.state("g"); got != "Empty" {
			t.Errorf("the group is %s", got)
		}
		if took := time.Since(start); took != 0 {
			t.Errorf("took %v", took)
		}
	})
}

// A panic affects only its own group, whose members rejoin and resume from their committed offsets.
func TestPanicResetsOnlyTheAffectedGroup(t *testing.T) {
	run(t, func(f *fixture) {
		other := sibling("g")
		first, second := f.joinWithID("g"), f.joinWithID(other)
		for id, joined := range map[string]*kmsg.JoinGroupResponse{"g": first, other: second} {
			wantCode(t, "sync", f.sync(id, joined, map[string]string{joined.MemberID: "x"}).ErrorCode, nil)
			wantCode(t, "commit", f.commit(id, joined, 7), nil)
		}
		newcomer, waits := f.join("g", ""), make(chan int16, 1)
		// The new member's JoinGroup blocks, because the existing member has not rejoined.
		go func() { waits <- f.join("g", newcomer.MemberID).ErrorCode }()
		synctest.Wait()
		f.broken.Store(true)
		wantCode(t, "the join that panics", f.join("g", "").ErrorCode, kerr.UnknownMemberID)
		f.broken.Store(false)
		wantCode(t, "the join that waited", <-waits, kerr.UnknownMemberID)
		if d := f.DescribeGroups(f.ctx, []string{"g"}, 6)[0]; d.State != "Empty" || d.ProtocolType != "consumer" {
			t.Errorf("got state %s and protocol type %q, want Empty and consumer, so that offsets do not expire as "+
				"in a simple group", d.State, d.ProtocolType)
		}
		wantCode(t, "heartbeat", f.heartbeat("g", first), kerr.UnknownMemberID)
		wantCode(t, "heartbeat of the other group", f.heartbeat(other, second), nil)
		f.wantFetch("g", 7)
		again := f.joinWithID("g")
		if again.Generation <= first.Generation {
			t.Errorf("generation %d after %d", again.Generation, first.Generation)
		}
		wantCode(t, "sync", f.sync("g", again, map[string]string{again.MemberID: "x"}).ErrorCode, nil)
		wantCode(t, "commit", f.commit("g", again, 8), nil)
	})
}

// The longest possible client ID must fit in the group's record, whose strings have a 16-bit length prefix.
func TestMemberWithLongClientIDCanBeStored(t *testing.T) {
	run(t, func(f *fixture) {
		f.clientID = strings.Repeat("ä", 16383)
		joined := f.joinWithID("g")
		wantCode(t, "sync", f.sync("g", joined, map[string]string{joined.MemberID: "x"}).ErrorCode, nil)
		f.failover(2)
		wantCode(t, "heartbeat", f.heartbeat("g", joined), nil)
	})
}

func TestPendingJoinFailsWhenCoordinatorMoves(t *testing.T) {
	run(t, func(f *fixture) {
		first := f.join("g", "")
		outcome := make(chan int16, 1)
		go func() { outcome <- f.join("g", first.MemberID).ErrorCode }()
		synctest.Wait()
		f.lead(other, 5)
		wantCode(t, "join", <-outcome, kerr.NotCoordinator)
	})
}

func TestPendingJoinFailsAtShutdown(t *testing.T) {
	var code int16
	run(t, func(f *fixture) {
		first := f.join("g", "")
		go func() { code = f.join("g", first.MemberID).ErrorCode }()
		synctest.Wait()
	})
	wantCode(t, "join", code, kerr.CoordinatorNotAvailable)
}

func TestAppendFailureKeepsMembersAndCommittedOffsets(t *testing.T) {
	run(t, func(f *fixture) {
		joined := f.joinWithID("g")
		f.sync("g", joined, map[string]string{joined.MemberID: "x"})
		wantCode(t, "commit", f.commit("g", joined, 1), nil)
		f.log.FailAppends(kerr.KafkaStorageError)
		wantCode(t, "commit", f.commit("g", joined, 2), kerr.NotCoordinator)
		synctest.Wait()
		wantCode(t, "heartbeat", f.heartbeat("g", joined), nil)
		f.wantFetch("g", 1)
	})
}

// stallingLog is a log that can block callers just before they append.
type stallingLog struct {
	*coordinatortest.Log
	stall atomic.Pointer[chan struct{}]
}

func (l *stallingLog) CheckAppend(tp kafka.TopicPartition, epoch kafka.LeaderEpoch) error {
	if stall := l.stall.Load(); stall != nil {
		<-*stall
	}
	return l.Log.CheckAppend(tp, epoch)
}

// The network layer reuses a request's buffer after the client disconnects. The request may still be executed, and must
// then use its original contents.
func TestCanceledRequestIsUnaffectedByBufferReuse(t *testing.T) {
	var stalling stallingLog
	runOn(t, func(log *coordinatortest.Log) coordinator.Log {
		stalling.Log = log
		return &stalling
	}, func(f *fixture) {
		joined := f.joinWithID("g")
		stall := make(chan struct{})
		stalling.stall.Store(&stall)
		held := make(chan struct{})
		go func() {
			defer close(held)
			f.commit(sibling("g"), nil, 1)
		}()
		synctest.Wait()

		ctx, cancel := context.WithCancel(f.ctx)
		req := kmsg.NewPtrSyncGroupRequest()
		req.Version = 4
		req.Group = "g"
		req.MemberID = joined.MemberID
		req.Generation = joined.Generation
		a := kmsg.NewSyncGroupRequestGroupAssignment()
		a.MemberID, a.MemberAssignment = joined.MemberID, []byte("work")
		req.GroupAssignment = append(req.GroupAssignment, a)
		gone := make(chan struct{})
		go func() {
			defer close(gone)
			f.SyncGroup(ctx, req)
		}()
		synctest.Wait()
		cancel()
		<-gone
		copy(a.MemberAssignment, "XXXX") // Overwrite the buffer, as the network layer does.
		stalling.stall.Store(nil)
		close(stall)
		<-held
		if resp := f.sync("g", joined, nil); string(resp.MemberAssignment) != "work" {
			t.Errorf("assignment %q, error %v", resp.MemberAssignment, kerr.ErrorForCode(resp.ErrorCode))
		}
	})
}

// A request that arrived in time must succeed, even if a slow disk or another group delays its processing.
func TestEventLoopStallDoesNotExpireSessionsOrCommits(t *testing.T) {
	var stalling stallingLog
	runOn(t, func(log *coordinatortest.Log) coordinator.Log {
		stalling.Log = log
		return &stalling
	}, func(f *fixture) {
		// Partitions 0 and 2 of __consumer_offsets run on the same event loop, so one group can stall the other.
		g, slow := groupIn(0), groupIn(2)
		joined := f.joinWithID(g)
		wantCode(t, "sync", f.sync(g, joined, map[string]string{joined.MemberID: "x"}).ErrorCode, nil)
		var running sync.WaitGroup
		f.log.HoldCommits()
		running.Go(func() { wantCode(t, "commit", f.commit(g, joined, 1), nil) })
		synctest.Wait()
		stall := make(chan struct{})
		stalling.stall.Store(&stall)
		running.Go(func() { f.commit(slow, nil, 1) })
		synctest.Wait()
		f.log.Commit(kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic, Partition: 0})
		running.Go(func() { wantCode(t, "heartbeat", f.heartbeat(g, joined), nil) })
		time.Sleep(11 * time.Second) // Exceed both the session timeout (10 s) and the commit timeout (5 s).
		stalling.stall.Store(nil)
		close(stall)
		running.Wait()
		time.Sleep(11 * time.Second)
		wantCode(t, "late heartbeat", f.heartbeat(g, joined), kerr.UnknownMemberID)
	})
}

// When a write to __consumer_offsets fails, the creation of a group can be rolled back while members are joining it.
// Their JoinGroup requests must then fail.
func TestPendingJoinFailsWhenGroupCreationIsRolledBack(t *testing.T) {
	t.Run("group created by an offset commit", func(t *testing.T) {
		joinRolledBackGroup(t, func(*fixture) {}, func(f *fixture) { f.commit("g", nil, 1) })
	})
	t.Run("group replaces a deleted group", func(t *testing.T) {
		joinRolledBackGroup(t, func(f *fixture) { f.commit("g", nil, 1) }, func(f *fixture) {
			f.DeleteGroups(f.ctx, []string{"g"})
		})
	})
}

// joinRolledBackGroup checks that JoinGroup requests fail when the creation of their group is rolled back. The function
// before sets up the group. The function change sends a request whose write to __consumer_offsets fails, and two
// JoinGroup requests are queued behind that request.
func joinRolledBackGroup(t *testing.T, before, change func(f *fixture)) {
	var stalling stallingLog
	runOn(t, func(log *coordinatortest.Log) coordinator.Log {
		stalling.Log = log
		return &stalling
	}, func(f *fixture) {
		before(f)
		stall := make(chan struct{})
		stalling.stall.Store(&stall)
		f.log.FailAppends(nil, kerr.KafkaStorageError)
		var running sync.WaitGroup
		for _, step := range []func(){
			// This offset commit blocks the event loop, so that the next three requests queue up behind it.
			func() { f.commit(sibling("g"), nil, 1) },
			func() { change(f) },
			func() { f.joinExpectingFailure("g") },
			func() { f.joinExpectingFailure("g") },
		} {
			running.Go(step)
			synctest.Wait()
		}
		stalling.stall.Store(nil)
		close(stall)
		running.Wait()
	})
}

// joinExpectingFailure sends JoinGroup and expects NOT_COORDINATOR within a second. It uses version 3, in which a new
// member waits for the rebalance without first fetching a member ID.
func (f *fixture) joinExpectingFailure(groupID string) {
	req := joinRequest(groupID, "")
	req.Version = 3
	ctx, cancel := context.WithTimeout(f.ctx, time.Second)
	defer cancel()
	resp := f.JoinGroup(ctx, group.Client{ID: f.clientID, Host: "/10.0.0.1"}, req)
	wantCode(f.t, "join", resp.ErrorCode, kerr.NotCoordinator)
}

// sibling returns the ID of another group that maps to the same __consumer_offsets partition as groupID.
func sibling(groupID string) string { return groupIn(kafka.CoordinatorPartition(groupID, partitions)) }

// groupIn returns a group ID that maps to the partition.
func groupIn(partition int32) string {
	for i := 0; ; i++ {
		if s := fmt.Sprint("sibling", i); kafka.CoordinatorPartition(s, partitions) == partition {
			return s
		}
	}
}
