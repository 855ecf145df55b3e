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
	"moldau.dev/moldau/broker/internal/group"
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
	// While broken is set, generating a member ID for a join panics.
	broken atomic.Bool
}

func run(t *testing.T, f func(w *fixture)) {
	runOn(t, func(log *coordinatortest.Log) coordinator.Log { return log }, f)
}

// runOn is like run, but wraps the log.
func runOn(t *testing.T, wrap func(*coordinatortest.Log) coordinator.Log, f func(w *fixture)) {
	bubble.Test(t, func(t *testing.T) {
		n := 0
		var mu sync.Mutex
		w := &fixture{t: t, ctx: t.Context(), log: coordinatortest.NewLog(), clientID: "c"}
		w.Service = group.NewService(group.Options{
			NodeID: self, Log: wrap(w.log), Logger: slog.New(slog.DiscardHandler),
			MemberIDSuffix: func() string {
				if w.broken.Load() {
					panic("a bug")
				}
				mu.Lock()
				defer mu.Unlock()
				n++
				return fmt.Sprint(n)
			},
			Config: func() group.Config {
				return group.Config{
					Threads: 2, Runtime: coordinator.Settings{AppendLinger: coordinator.AdaptiveLinger}, Partitions: partitions,
					MinSessionTimeout: 6 * time.Second, MaxSessionTimeout: 30 * time.Minute,
					InitialRebalanceDelay: 3 * time.Second, MaxSize: 1000, OffsetMetadataMaxSize: 10,
					OffsetsRetention: 7 * 24 * time.Hour, OffsetsRetentionCheckInterval: 10 * time.Minute,
				}
			},
		})
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = w.Run(ctx) })
		w.lead(self, 1)
		f(w)
		cancel()
		running.Wait()
	})
}

// self is the coordinator's node, and other is a second node.
const self, other kafka.NodeID = 1, 2

// lead makes a node the coordinator of all groups.
func (w *fixture) lead(node kafka.NodeID, epoch kafka.LeaderEpoch) {
	w.Follow(coordinatortest.Led(kafka.ConsumerOffsetsTopic, partitions, node, epoch))
	synctest.Wait()
}

// failover moves the coordinator away and back.
func (w *fixture) failover(epoch kafka.LeaderEpoch) {
	w.lead(other, epoch)
	w.lead(self, epoch+1)
}

func (w *fixture) join(groupID, member string) *kmsg.JoinGroupResponse {
	return w.JoinGroup(w.ctx, group.Client{ID: w.clientID, Host: "/10.0.0.1"}, joinRequest(groupID, member))
}

func joinRequest(groupID, member string) *kmsg.JoinGroupRequest {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version = 9
	req.Group, req.MemberID, req.ProtocolType = groupID, member, "consumer"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 10000, 60000
	p := kmsg.NewJoinGroupRequestProtocol()
	p.Name = "range"
	p.Metadata = []byte{0, 1, 0, 0, 0, 1, 0, 1, 't', 0, 0, 0, 0, 0, 0, 0, 0} // The metadata subscribes to topic t.
	req.Protocols = append(req.Protocols, p)
	return req
}

// joinWithID joins a group in two steps, first obtaining a member ID and then joining with it.
func (w *fixture) joinWithID(groupID string) *kmsg.JoinGroupResponse {
	w.t.Helper()
	first := w.join(groupID, "")
	wantCode(w.t, "first join", first.ErrorCode, kerr.MemberIDRequired)
	resp := w.join(groupID, first.MemberID)
	wantCode(w.t, "second join", resp.ErrorCode, nil)
	return resp
}

func (w *fixture) sync(groupID string, joined *kmsg.JoinGroupResponse, assignments map[string]string) *kmsg.SyncGroupResponse {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Version = 5
	req.Group, req.MemberID, req.Generation = groupID, joined.MemberID, joined.Generation
	req.ProtocolType, req.Protocol = joined.ProtocolType, joined.Protocol
	for member, work := range assignments {
		a := kmsg.NewSyncGroupRequestGroupAssignment()
		a.MemberID, a.MemberAssignment = member, []byte(work)
		req.GroupAssignment = append(req.GroupAssignment, a)
	}
	return w.SyncGroup(w.ctx, req)
}

func (w *fixture) heartbeat(groupID string, joined *kmsg.JoinGroupResponse) int16 {
	req := kmsg.NewPtrHeartbeatRequest()
	req.Group, req.MemberID, req.Generation = groupID, joined.MemberID, joined.Generation
	return w.Heartbeat(w.ctx, req).ErrorCode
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

func (w *fixture) commit(groupID string, joined *kmsg.JoinGroupResponse, o int64) int16 {
	req := commitRequest(groupID, "t", 0, o)
	if joined != nil {
		req.MemberID, req.Generation = joined.MemberID, joined.Generation
	}
	return w.OffsetCommit(w.ctx, req).Topics[0].Partitions[0].ErrorCode
}

// fetch fetches a stable offset, as a read_committed consumer does.
func (w *fixture) fetch(groupID string) (o int64, code int16) { return w.fetchOffset(groupID, true) }

func (w *fixture) fetchOffset(groupID string, requireStable bool) (o int64, code int16) {
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group = groupID
	t := kmsg.NewOffsetFetchRequestGroupTopic()
	t.Topic, t.Partitions = "t", []int32{0}
	g.Topics = append(g.Topics, t)
	resp := w.OffsetFetch(w.ctx, []kmsg.OffsetFetchRequestGroup{g}, requireStable)[0]
	if resp.ErrorCode != 0 {
		return -1, resp.ErrorCode
	}
	return resp.Topics[0].Partitions[0].Offset, resp.Topics[0].Partitions[0].ErrorCode
}

func (w *fixture) wantFetch(groupID string, want int64) {
	w.t.Helper()
	if o, code := w.fetch(groupID); o != want || code != 0 {
		w.t.Errorf("offset of %s is %d (error %d), want %d", groupID, o, code, want)
	}
}

func (w *fixture) state(groupID string) string {
	return w.DescribeGroups(w.ctx, []string{groupID}, 6)[0].State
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

func TestClassicGroupLifecycle(t *testing.T) {
	run(t, func(w *fixture) {
		var joined [2]*kmsg.JoinGroupResponse
		var group sync.WaitGroup
		for i := range joined {
			group.Go(func() { joined[i] = w.joinWithID("g") })
		}
		group.Wait()
		leader, follower := joined[0], joined[1]
		if follower.LeaderID == follower.MemberID {
			leader, follower = follower, leader
		}
		if len(leader.Members) != 2 || len(follower.Members) != 0 || leader.Generation != 1 || follower.Generation != 1 {
			t.Fatalf("leader %+v, follower %+v", leader, follower)
		}
		synced := make(chan *kmsg.SyncGroupResponse, 1)
		go func() { synced <- w.sync("g", follower, nil) }()
		resp := w.sync("g", leader, map[string]string{leader.MemberID: "x", follower.MemberID: "y"})
		if string(resp.MemberAssignment) != "x" || resp.Version != 5 || *resp.Protocol != "range" {
			t.Errorf("the leader's sync: %+v", resp)
		}
		if resp = <-synced; string(resp.MemberAssignment) != "y" {
			t.Errorf("the follower's sync: %+v", resp)
		}
		wantCode(t, "heartbeat", w.heartbeat("g", leader), nil)
		wantCode(t, "commit", w.commit("g", leader, 42), nil)
		w.wantFetch("g", 42)

		list, err := w.ListGroups(w.ctx, []string{"stable"}, []string{"Classic"})
		if err != nil || len(list) != 1 || list[0].Group != "g" || list[0].GroupState != "Stable" || list[0].GroupType != "classic" {
			t.Errorf("list: %+v, %v", list, err)
		}
		if list, _ = w.ListGroups(w.ctx, nil, []string{"consumer"}); len(list) != 0 {
			t.Errorf("consumer groups: %+v", list)
		}

		// The group and its offsets survive a failover.
		w.failover(2)
		if got := w.state("g"); got != "Stable" {
			t.Errorf("after the failover the group is %s", got)
		}
		wantCode(t, "heartbeat after failover", w.heartbeat("g", follower), nil)
		w.wantFetch("g", 42)

		leave := kmsg.NewPtrLeaveGroupRequest()
		leave.Version, leave.Group, leave.MemberID = 2, "g", leader.MemberID
		wantCode(t, "leave", w.LeaveGroup(w.ctx, leave).ErrorCode, nil)
		wantCode(t, "leave again", w.LeaveGroup(w.ctx, leave).ErrorCode, kerr.UnknownMemberID)
		wantCode(t, "heartbeat", w.heartbeat("g", follower), kerr.RebalanceInProgress)
		time.Sleep(time.Minute)
		if got := w.state("g"); got != "Empty" {
			t.Errorf("after all members have failed the group is %s", got)
		}
	})
}

func TestInvalidRequestsAreRejected(t *testing.T) {
	run(t, func(w *fixture) {
		join := kmsg.NewPtrJoinGroupRequest()
		join.Version, join.Group, join.SessionTimeoutMillis = 5, "g", 5999
		wantCode(t, "short session", w.JoinGroup(w.ctx, group.Client{}, join).ErrorCode, kerr.InvalidSessionTimeout)
		join.SessionTimeoutMillis = 1800001
		wantCode(t, "long session", w.JoinGroup(w.ctx, group.Client{}, join).ErrorCode, kerr.InvalidSessionTimeout)
		wantCode(t, "join without group", w.join("", "").ErrorCode, kerr.InvalidGroupID)
		wantCode(t, "join without protocol", w.JoinGroup(w.ctx, group.Client{}, &kmsg.JoinGroupRequest{
			Version: 5, Group: "g", SessionTimeoutMillis: 6000,
		}).ErrorCode, kerr.InconsistentGroupProtocol)
		join.Protocols = make([]kmsg.JoinGroupRequestProtocol, 101)
		join.SessionTimeoutMillis = 6000
		wantCode(t, "join with very many protocols", w.JoinGroup(w.ctx, group.Client{}, join).ErrorCode, kerr.InvalidRequest)
		wantCode(t, "join with unknown id", w.join("unknown", "ghost").ErrorCode, kerr.UnknownMemberID)
		sync := kmsg.NewPtrSyncGroupRequest()
		sync.Version, sync.Group = 5, "g"
		wantCode(t, "sync without protocol", w.SyncGroup(w.ctx, sync).ErrorCode, kerr.InconsistentGroupProtocol)
		sync.Group = ""
		wantCode(t, "sync without protocol and group", w.SyncGroup(w.ctx, sync).ErrorCode, kerr.InconsistentGroupProtocol)
		sync.Version, sync.Group = 4, "g"
		wantCode(t, "sync of an empty group", w.SyncGroup(w.ctx, sync).ErrorCode, kerr.UnknownMemberID)
		wantCode(t, "heartbeat", w.heartbeat("unknown", &kmsg.JoinGroupResponse{}), kerr.UnknownMemberID)
		leave := kmsg.NewPtrLeaveGroupRequest()
		leave.Version, leave.Group = 3, "unknown"
		leave.Members = append(leave.Members, kmsg.NewLeaveGroupRequestMember())
		wantCode(t, "leave", w.LeaveGroup(w.ctx, leave).Members[0].ErrorCode, kerr.UnknownMemberID)
		wantCode(t, "describe", w.DescribeGroups(w.ctx, []string{"unknown"}, 6)[0].ErrorCode, kerr.GroupIDNotFound)
		if d := w.DescribeGroups(w.ctx, []string{"unknown"}, 5)[0]; d.ErrorCode != 0 || d.State != "Dead" {
			t.Errorf("describe v5: %+v", d)
		}
		wantCode(t, "delete", w.DeleteGroups(w.ctx, []string{"unknown"})[0].ErrorCode, kerr.GroupIDNotFound)
		del := kmsg.NewPtrOffsetDeleteRequest()
		del.Group = "unknown"
		wantCode(t, "offset delete", w.OffsetDelete(w.ctx, del).ErrorCode, kerr.GroupIDNotFound)
	})
}

func TestSimpleGroupsOnlyStoreOffsets(t *testing.T) {
	run(t, func(w *fixture) {
		req := commitRequest("simple", "t", 0, 7)
		req.Generation = 3
		wantCode(t, "commit with generation", w.OffsetCommit(w.ctx, req).Topics[0].Partitions[0].ErrorCode, kerr.GroupIDNotFound)
		req.Version = 8
		wantCode(t, "commit with generation, v8", w.OffsetCommit(w.ctx, req).Topics[0].Partitions[0].ErrorCode, kerr.IllegalGeneration)
		wantCode(t, "commit", w.commit("simple", nil, 7), nil)
		w.wantFetch("simple", 7)
		w.wantFetch("other", -1)
		req = commitRequest("simple", "t", 1, 8)
		req.Topics[0].Partitions[0].Metadata = kmsg.StringPtr("äöüäöüäöüä") // The metadata has 10 characters but 20 bytes.
		wantCode(t, "metadata at the limit", w.OffsetCommit(w.ctx, req).Topics[0].Partitions[0].ErrorCode, nil)
		req.Topics[0].Partitions[0].Metadata = kmsg.StringPtr("01234567890")
		wantCode(t, "large metadata", w.OffsetCommit(w.ctx, req).Topics[0].Partitions[0].ErrorCode, kerr.OffsetMetadataTooLarge)

		all := kmsg.NewOffsetFetchRequestGroup()
		all.Group = "simple"
		resp := w.OffsetFetch(w.ctx, []kmsg.OffsetFetchRequestGroup{all}, false)[0]
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 2 || *resp.Topics[0].Partitions[1].Metadata != "äöüäöüäöüä" {
			t.Errorf("all offsets: %+v", resp)
		}
		if list, _ := w.ListGroups(w.ctx, nil, nil); len(list) != 1 || list[0].ProtocolType != "" || list[0].GroupState != "Empty" {
			t.Errorf("list: %+v", list)
		}
	})
}

func TestDuplicatePartitionsInRequestAreStoredOnce(t *testing.T) {
	run(t, func(w *fixture) {
		req := commitRequest("g", "t", 0, 1)
		deletion := kmsg.NewPtrOffsetDeleteRequest()
		deletion.Group = "g"
		for o := range int64(5) {
			req.Topics = append(req.Topics, commitRequest("g", "t", 0, o+2).Topics...)
			topic := kmsg.NewOffsetDeleteRequestTopic()
			topic.Topic, topic.Partitions = "t", make([]kmsg.OffsetDeleteRequestTopicPartition, 2)
			deletion.Topics = append(deletion.Topics, topic)
		}
		if resp := w.OffsetCommit(w.ctx, req); len(resp.Topics) != 6 {
			t.Errorf("got %d topics in the response, want 6", len(resp.Topics))
		}
		w.wantFetch("g", 6)
		wantCode(t, "delete", w.OffsetDelete(w.ctx, deletion).ErrorCode, nil)
		w.wantFetch("g", -1)
		stored := 0
		for _, b := range w.log.Batches(kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic, Partition: kafka.CoordinatorPartition("g", partitions)}) {
			stored += int(b.Count())
		}
		if stored != 2 {
			t.Errorf("got %d stored records, want 2", stored)
		}
	})
}

// As in Kafka, one commit must fit in one batch. A larger commit would delay all groups of the coordinator.
func TestCommitLargerThanBatchIsRejected(t *testing.T) {
	run(t, func(w *fixture) {
		w.log.SetMaxBatchSize(4000)
		many := commitRequest("g", "t", 0, 1)
		for p := range int32(100) {
			many.Topics = append(many.Topics, commitRequest("g", "u", p, 1).Topics...)
		}
		for _, topic := range w.OffsetCommit(w.ctx, many).Topics {
			wantCode(t, "too many partitions", topic.Partitions[0].ErrorCode, kerr.InvalidCommitOffsetSize)
		}
		w.wantFetch("g", -1)
		many.Topics = many.Topics[:50]
		for _, topic := range w.OffsetCommit(w.ctx, many).Topics {
			wantCode(t, "fifty partitions", topic.Partitions[0].ErrorCode, nil)
		}
		w.wantFetch("g", 1)
	})
}

func TestDeletingGroupRemovesItsOffsets(t *testing.T) {
	run(t, func(w *fixture) {
		joined := w.joinWithID("g")
		w.sync("g", joined, map[string]string{joined.MemberID: "x"})
		wantCode(t, "commit", w.commit("g", joined, 1), nil)
		wantCode(t, "delete with members", w.DeleteGroups(w.ctx, []string{"g"})[0].ErrorCode, kerr.NonEmptyGroup)

		del := kmsg.NewPtrOffsetDeleteRequest()
		del.Group = "g"
		topic := kmsg.NewOffsetDeleteRequestTopic()
		topic.Topic = "t"
		topic.Partitions = append(topic.Partitions, kmsg.NewOffsetDeleteRequestTopicPartition())
		del.Topics = append(del.Topics, topic)
		wantCode(t, "delete the offset of a subscribed topic", w.OffsetDelete(w.ctx, del).Topics[0].Partitions[0].ErrorCode, kerr.GroupSubscribedToTopic)

		time.Sleep(time.Minute) // Let the member's session expire.
		wantCode(t, "delete the offset", w.OffsetDelete(w.ctx, del).Topics[0].Partitions[0].ErrorCode, nil)
		w.wantFetch("g", -1)
		wantCode(t, "commit", w.commit("g", nil, 2), nil)
		wantCode(t, "delete", w.DeleteGroups(w.ctx, []string{"g"})[0].ErrorCode, nil)
		if got := w.state("g"); got != "Dead" {
			t.Errorf("a deleted group is %s", got)
		}
		w.failover(2)
		w.wantFetch("g", -1)
		if got := w.state("g"); got != "Dead" {
			t.Errorf("a deleted group is %s after a failover", got)
		}
	})
}

func TestOffsetsOfAnEmptyGroupExpire(t *testing.T) {
	run(t, func(w *fixture) {
		joined := w.joinWithID("g")
		w.sync("g", joined, map[string]string{joined.MemberID: "x"})
		wantCode(t, "commit", w.commit("g", joined, 1), nil)
		time.Sleep(6 * 24 * time.Hour)
		w.wantFetch("g", 1)
		time.Sleep(2 * 24 * time.Hour)
		synctest.Wait()
		w.wantFetch("g", -1)
		if list, _ := w.ListGroups(w.ctx, nil, nil); len(list) != 0 {
			t.Errorf("the group is still there: %+v", list)
		}
		w.failover(2)
		w.wantFetch("g", -1)
	})
}

func TestOffsetsOfDeletedTopicsAreRemoved(t *testing.T) {
	run(t, func(w *fixture) {
		wantCode(t, "commit", w.commit("g", nil, 1), nil)
		_, image := coordinatortest.Changed(metadata.EmptyImage(), &metadata.TopicRecord{Name: "t", TopicID: kafka.UUID{1}})
		w.Follow(coordinatortest.Changed(image, &metadata.RemoveTopicRecord{TopicID: kafka.UUID{1}}))
		synctest.Wait()
		w.wantFetch("g", -1)
	})
}

func TestTransactionalOffsetsAreUnstableUntilTheMarker(t *testing.T) {
	run(t, func(w *fixture) {
		wantCode(t, "commit", w.commit("g", nil, 1), nil)
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.Version, req.Group, req.ProducerID, req.Generation = 3, "g", 77, -1
		topic := kmsg.NewTxnOffsetCommitRequestTopic()
		topic.Topic = "t"
		p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
		p.Offset = 2
		topic.Partitions = append(topic.Partitions, p)
		req.Topics = append(req.Topics, topic)
		wantCode(t, "commit in a transaction", w.TxnOffsetCommit(w.ctx, req, producerstate.Proof{}).Topics[0].Partitions[0].ErrorCode, nil)
		_, code := w.fetch("g")
		wantCode(t, "fetch", code, kerr.UnstableOffsetCommit)
		w.failover(2)
		_, code = w.fetch("g")
		wantCode(t, "fetch after failover", code, kerr.UnstableOffsetCommit)
		marker := coordinator.Marker{Producer: coordinator.Producer{ID: 77}, Committed: true}
		if err := coordinator.Wait(w.ctx, func(done func(error)) { w.EndTransaction(kafka.CoordinatorPartition("g", partitions), marker, done) }); err != nil {
			t.Error(err)
		}
		w.wantFetch("g", 2)
	})
}

func TestLogErrorsMapToCoordinatorErrors(t *testing.T) {
	run(t, func(w *fixture) {
		w.log.FailCheck(kerr.NotEnoughReplicas)
		wantCode(t, "commit", w.commit("g", nil, 1), kerr.CoordinatorNotAvailable)
		wantCode(t, "a new group", w.join("g", "").ErrorCode, kerr.MemberIDRequired) // The response is sent before the write fails.
		if got := w.state("g"); got != "Dead" {
			t.Errorf("a group that could not be written is %s", got)
		}
		w.log.FailCheck(nil)

		w.log.HoldCommits()
		wantCode(t, "commit that is not replicated", w.commit("g", nil, 1), kerr.CoordinatorNotAvailable)
		_, code := w.fetch("g")
		wantCode(t, "fetch of an unreplicated offset", code, kerr.NotCoordinator)
		for p := range int32(partitions) {
			w.log.Commit(kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic, Partition: p})
		}
		w.wantFetch("g", 1)

		gate := make(chan struct{})
		w.log.GateReads(gate)
		w.failover(2)
		wantCode(t, "commit while loading", w.commit("g", nil, 1), kerr.CoordinatorLoadInProgress)
		wantCode(t, "heartbeat while loading", w.heartbeat("g", &kmsg.JoinGroupResponse{}), nil)
		if _, err := w.ListGroups(w.ctx, nil, nil); err != kerr.CoordinatorLoadInProgress {
			t.Errorf("list while loading: %v", err)
		}
		w.lead(other, 9)
		wantCode(t, "commit elsewhere", w.commit("g", nil, 1), kerr.NotCoordinator)
		wantCode(t, "join elsewhere", w.join("g", "").ErrorCode, kerr.NotCoordinator)
		if list, err := w.ListGroups(w.ctx, nil, nil); err != nil || len(list) != 0 {
			t.Errorf("list elsewhere: %v, %v", list, err)
		}
	})
}

// A starting consumer must be able to fetch its committed offsets while the high watermark is stalled.
func TestReadsDoNotWaitForStalledHighWatermark(t *testing.T) {
	run(t, func(w *fixture) {
		other := sibling("g")
		joined := w.joinWithID(other)
		wantCode(t, "commit", w.commit("g", nil, 1), nil)
		w.log.HoldCommits()
		wantCode(t, "commit that is not replicated", w.commit("g", nil, 2), kerr.CoordinatorNotAvailable)
		start := time.Now()
		wantCode(t, "heartbeat", w.heartbeat(other, joined), nil)
		if o, code := w.fetchOffset("g", false); o != 1 || code != 0 {
			t.Errorf("offset %d, error %d", o, code)
		}
		if list, err := w.ListGroups(w.ctx, nil, nil); err != nil || len(list) != 2 {
			t.Errorf("list: %v, %v", list, err)
		}
		if got := w.state("g"); got != "Empty" {
			t.Errorf("the group is %s", got)
		}
		if took := time.Since(start); took != 0 {
			t.Errorf("took %v", took)
		}
	})
}

// A panic affects only its own group, whose members rejoin and resume from their committed offsets.
func TestPanicResetsOnlyTheAffectedGroup(t *testing.T) {
	run(t, func(w *fixture) {
		other := sibling("g")
		first, second := w.joinWithID("g"), w.joinWithID(other)
		for id, joined := range map[string]*kmsg.JoinGroupResponse{"g": first, other: second} {
			wantCode(t, "sync", w.sync(id, joined, map[string]string{joined.MemberID: "x"}).ErrorCode, nil)
			wantCode(t, "commit", w.commit(id, joined, 7), nil)
		}
		newcomer, waits := w.join("g", ""), make(chan int16, 1)
		go func() { waits <- w.join("g", newcomer.MemberID).ErrorCode }() // This join waits for the first member to rejoin.
		synctest.Wait()
		w.broken.Store(true)
		wantCode(t, "the join that panics", w.join("g", "").ErrorCode, kerr.UnknownMemberID)
		w.broken.Store(false)
		wantCode(t, "the join that waited", <-waits, kerr.UnknownMemberID)
		if d := w.DescribeGroups(w.ctx, []string{"g"}, 6)[0]; d.State != "Empty" || d.ProtocolType != "consumer" {
			t.Errorf("got state %s and protocol type %q, want Empty and consumer, so that offsets do not expire as in a simple group", d.State, d.ProtocolType)
		}
		wantCode(t, "heartbeat", w.heartbeat("g", first), kerr.UnknownMemberID)
		wantCode(t, "heartbeat of the other group", w.heartbeat(other, second), nil)
		w.wantFetch("g", 7)
		again := w.joinWithID("g")
		if again.Generation <= first.Generation {
			t.Errorf("generation %d after %d", again.Generation, first.Generation)
		}
		wantCode(t, "sync", w.sync("g", again, map[string]string{again.MemberID: "x"}).ErrorCode, nil)
		wantCode(t, "commit", w.commit("g", again, 8), nil)
	})
}

// The client ID is stored in records whose strings have a 16-bit length.
func TestALongClientIDCanBeStored(t *testing.T) {
	run(t, func(w *fixture) {
		w.clientID = strings.Repeat("ä", 16383)
		joined := w.joinWithID("g")
		wantCode(t, "sync", w.sync("g", joined, map[string]string{joined.MemberID: "x"}).ErrorCode, nil)
		w.failover(2)
		wantCode(t, "heartbeat", w.heartbeat("g", joined), nil)
	})
}

func TestPendingJoinFailsWhenCoordinatorMoves(t *testing.T) {
	run(t, func(w *fixture) {
		first := w.join("g", "")
		outcome := make(chan int16, 1)
		go func() { outcome <- w.join("g", first.MemberID).ErrorCode }()
		synctest.Wait()
		w.lead(other, 5)
		wantCode(t, "join", <-outcome, kerr.NotCoordinator)
	})
}

func TestPendingJoinFailsAtShutdown(t *testing.T) {
	var code int16
	run(t, func(w *fixture) {
		first := w.join("g", "")
		go func() { code = w.join("g", first.MemberID).ErrorCode }()
		synctest.Wait()
	})
	wantCode(t, "join", code, kerr.CoordinatorNotAvailable)
}

func TestAppendFailureKeepsMembersAndCommittedOffsets(t *testing.T) {
	run(t, func(w *fixture) {
		joined := w.joinWithID("g")
		w.sync("g", joined, map[string]string{joined.MemberID: "x"})
		wantCode(t, "commit", w.commit("g", joined, 1), nil)
		w.log.FailAppends(kerr.KafkaStorageError)
		wantCode(t, "commit", w.commit("g", joined, 2), kerr.NotCoordinator)
		synctest.Wait()
		wantCode(t, "heartbeat", w.heartbeat("g", joined), nil)
		w.wantFetch("g", 1)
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
	}, func(w *fixture) {
		joined := w.joinWithID("g")
		stall := make(chan struct{})
		stalling.stall.Store(&stall)
		held := make(chan struct{})
		go func() {
			defer close(held)
			w.commit(sibling("g"), nil, 1)
		}()
		synctest.Wait()

		ctx, cancel := context.WithCancel(w.ctx)
		req := kmsg.NewPtrSyncGroupRequest()
		req.Version = 4
		req.Group, req.MemberID, req.Generation = "g", joined.MemberID, joined.Generation
		a := kmsg.NewSyncGroupRequestGroupAssignment()
		a.MemberID, a.MemberAssignment = joined.MemberID, []byte("work")
		req.GroupAssignment = append(req.GroupAssignment, a)
		gone := make(chan struct{})
		go func() {
			defer close(gone)
			w.SyncGroup(ctx, req)
		}()
		synctest.Wait()
		cancel()
		<-gone
		copy(a.MemberAssignment, "XXXX") // Overwrite the buffer, as the network layer does.
		stalling.stall.Store(nil)
		close(stall)
		<-held
		if resp := w.sync("g", joined, nil); string(resp.MemberAssignment) != "work" {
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
	}, func(w *fixture) {
		g, slow := groupIn(0), groupIn(2) // Partitions 0 and 2 share one of the two event loops.
		joined := w.joinWithID(g)
		wantCode(t, "sync", w.sync(g, joined, map[string]string{joined.MemberID: "x"}).ErrorCode, nil)
		var running sync.WaitGroup
		w.log.HoldCommits()
		running.Go(func() { wantCode(t, "commit", w.commit(g, joined, 1), nil) })
		synctest.Wait()
		stall := make(chan struct{})
		stalling.stall.Store(&stall)
		running.Go(func() { w.commit(slow, nil, 1) })
		synctest.Wait()
		w.log.Commit(kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic, Partition: 0})
		running.Go(func() { wantCode(t, "heartbeat", w.heartbeat(g, joined), nil) })
		time.Sleep(11 * time.Second) // Exceed both the session timeout (10 s) and the commit timeout (5 s).
		stalling.stall.Store(nil)
		close(stall)
		running.Wait()
		time.Sleep(11 * time.Second)
		wantCode(t, "late heartbeat", w.heartbeat(g, joined), kerr.UnknownMemberID)
	})
}

// A group can be rolled back while members are joining it, if the preceding write fails.
func TestPendingJoinFailsWhenGroupIsRolledBack(t *testing.T) {
	t.Run("group created by an offset commit", func(t *testing.T) {
		joinRolledBackGroup(t, func(*fixture) {}, func(w *fixture) { w.commit("g", nil, 1) })
	})
	t.Run("group replaces a deleted group", func(t *testing.T) {
		joinRolledBackGroup(t, func(w *fixture) { w.commit("g", nil, 1) }, func(w *fixture) { w.DeleteGroups(w.ctx, []string{"g"}) })
	})
}

// joinRolledBackGroup makes two members join a group after a change, and fails the write of all three operations.
func joinRolledBackGroup(t *testing.T, before, change func(w *fixture)) {
	var stalling stallingLog
	runOn(t, func(log *coordinatortest.Log) coordinator.Log {
		stalling.Log = log
		return &stalling
	}, func(w *fixture) {
		before(w)
		stall := make(chan struct{})
		stalling.stall.Store(&stall)
		w.log.FailAppends(nil, kerr.KafkaStorageError)
		var running sync.WaitGroup
		for _, f := range []func(){
			func() { w.commit(sibling("g"), nil, 1) }, // The other requests queue up while this commit is stalled.
			func() { change(w) },
			func() { w.joinExpectingFailure("g") },
			func() { w.joinExpectingFailure("g") },
		} {
			running.Go(f)
			synctest.Wait()
		}
		stalling.stall.Store(nil)
		close(stall)
		running.Wait()
	})
}

// joinExpectingFailure joins with an old request version, whose first request waits for the rebalance. It expects a
// prompt NOT_COORDINATOR.
func (w *fixture) joinExpectingFailure(groupID string) {
	req := joinRequest(groupID, "")
	req.Version = 3
	ctx, cancel := context.WithTimeout(w.ctx, time.Second)
	defer cancel()
	resp := w.JoinGroup(ctx, group.Client{ID: w.clientID, Host: "/10.0.0.1"}, req)
	wantCode(w.t, "join", resp.ErrorCode, kerr.NotCoordinator)
}

// sibling returns the ID of another group in the same partition.
func sibling(groupID string) string { return groupIn(kafka.CoordinatorPartition(groupID, partitions)) }

// groupIn returns a group ID that maps to the partition.
func groupIn(partition int32) string {
	for i := 0; ; i++ {
		if s := fmt.Sprint("sibling", i); kafka.CoordinatorPartition(s, partitions) == partition {
			return s
		}
	}
}
