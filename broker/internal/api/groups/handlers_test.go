package groups

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator/coordinatortest"
	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

var (
	topicID   = kafka.UUID{1}
	unknownID = kafka.UUID{99}
)

// image returns metadata with broker 1, the topic "t" with two partitions, and optionally the offsets topic.
func image(t *testing.T, withOffsetsTopic bool) *metadata.Image {
	t.Helper()
	records := []metadata.Record{
		&metadata.RegisterBrokerRecord{
			BrokerID: 1, BrokerEpoch: 5, IncarnationID: kafka.UUID{7},
			Endpoints: []metadata.Endpoint{{Name: "PLAINTEXT", Host: "here", Port: 9092}},
		},
		&metadata.TopicRecord{Name: "t", TopicID: topicID},
		partitionRecord(topicID, 0), partitionRecord(topicID, 1),
	}
	if withOffsetsTopic {
		id := kafka.UUID{2}
		records = append(records, &metadata.TopicRecord{Name: kafka.ConsumerOffsetsTopic, TopicID: id},
			partitionRecord(id, 0))
	}
	d := metadata.NewDelta(metadata.EmptyImage())
	for _, r := range records {
		if err := d.Replay(r); err != nil {
			t.Fatal(err)
		}
	}
	return d.Apply(10, 1)
}

func partitionRecord(topicID kafka.UUID, partition int32) *metadata.PartitionRecord {
	return &metadata.PartitionRecord{
		PartitionID: partition, TopicID: topicID,
		Replicas: []kafka.NodeID{1}, ISR: []kafka.NodeID{1}, Leader: 1,
	}
}

// serve calls f with handlers that are backed by a running group coordinator.
func serve(t *testing.T, f func(ctx context.Context, h *Handlers)) {
	bubble.Test(t, func(t *testing.T) {
		im := image(t, true)
		static, _, err := config.Load(config.Sources{Properties: map[string]string{
			"process.roles":                       "broker,controller",
			"node.id":                             "1",
			"controller.listener.names":           "CONTROLLER",
			"log.dir":                             "/d",
			"controller.quorum.bootstrap.servers": "localhost:9093",
			"listeners":                           "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",

			"group.streams.topology.description.plugin.class": "Plugin",
		}})
		if err != nil {
			t.Fatal(err)
		}
		h := &Handlers{
			Image:             func() *metadata.Image { return im },
			Logger:            slog.New(slog.DiscardHandler),
			CoordinatorTopics: map[int8]string{GroupKey: kafka.ConsumerOffsetsTopic},
			CreateInternalTopic: func(context.Context, string) error {
				return errors.New("unexpected creation of an internal topic")
			},
			Groups: group.NewService(group.Options{
				NodeID: 1, Log: coordinatortest.NewLog(), Logger: slog.New(slog.DiscardHandler),
				Config: func() group.Config {
					return group.Config{
						Broker:                        static.Broker,
						BackgroundThreads:             1,
						MaxSize:                       10,
						MaxSessionTimeout:             time.Hour,
						OffsetMetadataMaxSize:         100,
						OffsetsRetention:              time.Hour,
						OffsetsRetentionCheckInterval: time.Hour,
					}
				},
			}),
		}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = h.Groups.Run(ctx) })
		h.Groups.Follow(metadata.Diff(metadata.EmptyImage(), im), im)
		synctest.Wait()
		f(ctx, h)
		cancel()
		running.Wait()
	})
}

// call serves a request with the given handler and returns the response.
func call[Req kmsg.Request, Resp kmsg.Response](
	ctx context.Context, serve func(context.Context, *request.Context, Req) (Resp, error), req Req,
) Resp {
	return request.Serve(ctx, &request.Context{}, serve, req)
}

func commitRequest(version int16, topic string, id kafka.UUID, partitions ...int32) *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group = version, "g"
	t := kmsg.NewOffsetCommitRequestTopic()
	t.Topic, t.TopicID = topic, id
	for _, partition := range partitions {
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition = partition
		p.Offset = int64(100 + partition)
		p.LeaderEpoch = 3
		t.Partitions = append(t.Partitions, p)
	}
	req.Topics = append(req.Topics, t)
	return req
}

// codes returns the error code of each partition in a response that has exactly one topic.
func codes(t *testing.T, resp *kmsg.OffsetCommitResponse) map[int32]int16 {
	t.Helper()
	if len(resp.Topics) != 1 {
		t.Fatalf("%d topics in the response", len(resp.Topics))
	}
	m := make(map[int32]int16)
	for _, p := range resp.Topics[0].Partitions {
		m[p.Partition] = p.ErrorCode
	}
	return m
}

func TestOffsetCommitRejectsOnlyUnknownPartitions(t *testing.T) {
	serve(t, func(ctx context.Context, h *Handlers) {
		resp := call(ctx, h.OffsetCommit, commitRequest(9, "t", kafka.UUID{}, 1, 7))
		if got := codes(t, resp); got[1] != 0 || got[7] != kerr.UnknownTopicOrPartition.Code || resp.Version != 9 {
			t.Errorf("by name: %v", got)
		}
		resp = call(ctx, h.OffsetCommit, commitRequest(9, "missing", kafka.UUID{}, 0))
		if got := codes(t, resp); got[0] != kerr.UnknownTopicOrPartition.Code || resp.Topics[0].Topic != "missing" {
			t.Errorf("unknown name: %v", got)
		}
		resp = call(ctx, h.OffsetCommit, commitRequest(10, "", topicID, 0))
		if got := codes(t, resp); got[0] != 0 || resp.Topics[0].TopicID != topicID {
			t.Errorf("by id: %v", got)
		}
		resp = call(ctx, h.OffsetCommit, commitRequest(10, "", unknownID, 0))
		if got := codes(t, resp); got[0] != kerr.UnknownTopicID.Code || resp.Topics[0].TopicID != unknownID {
			t.Errorf("unknown id: %v", got)
		}
		twice := commitRequest(9, "t", kafka.UUID{}, 0)
		twice.Topics = append(twice.Topics, commitRequest(9, "t", kafka.UUID{}, 1).Topics...)
		resp = call(ctx, h.OffsetCommit, twice)
		for i, want := range []int32{0, 1} {
			if got := resp.Topics[i].Partitions; len(got) != 1 || got[0].Partition != want || got[0].ErrorCode != 0 {
				t.Errorf("a topic twice, entry %d: %+v", i, got)
			}
		}
		resp = call(ctx, h.OffsetCommit, commitRequest(9, "missing", kafka.UUID{}))
		if len(resp.Topics) != 1 || resp.Topics[0].Topic != "missing" || len(resp.Topics[0].Partitions) != 0 {
			t.Errorf("no partitions: %+v", resp.Topics)
		}
	})
}

func TestOffsetFetchReturnsOffsetsInEveryVersion(t *testing.T) {
	serve(t, func(ctx context.Context, h *Handlers) {
		call(ctx, h.OffsetCommit, commitRequest(9, "t", kafka.UUID{}, 0, 1))

		old := kmsg.NewPtrOffsetFetchRequest()
		old.Version, old.Group = 5, "g"
		topic := kmsg.NewOffsetFetchRequestTopic()
		topic.Topic, topic.Partitions = "t", []int32{1, 9}
		old.Topics = append(old.Topics, topic)
		resp := call(ctx, h.OffsetFetch, old)
		ps := resp.Topics[0].Partitions
		if ps[0].Offset != 101 || ps[0].LeaderEpoch != 3 || ps[1].Offset != -1 || ps[1].ErrorCode != 0 {
			t.Errorf("v5: %+v", resp)
		}
		old.Topics = nil
		resp = call(ctx, h.OffsetFetch, old)
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 2 {
			t.Errorf("v5, all topics: %+v", resp)
		}
		old.Version = 1
		resp = call(ctx, h.OffsetFetch, old)
		if len(resp.Topics) != 0 {
			t.Errorf("v1 must not return all topics: %+v", resp)
		}

		batched := kmsg.NewPtrOffsetFetchRequest()
		batched.Version = 10
		named := kmsg.NewOffsetFetchRequestGroup()
		named.Group = "g"
		for _, id := range []kafka.UUID{topicID, unknownID} {
			gt := kmsg.NewOffsetFetchRequestGroupTopic()
			gt.TopicID, gt.Partitions = id, []int32{0}
			named.Topics = append(named.Topics, gt)
		}
		all := kmsg.NewOffsetFetchRequestGroup()
		unknownGroup := kmsg.NewOffsetFetchRequestGroup()
		all.Group, unknownGroup.Group = "g", "unknown"
		batched.Groups = append(batched.Groups, named, all, unknownGroup)
		resp = call(ctx, h.OffsetFetch, batched)
		ts := resp.Groups[0].Topics
		if len(ts) != 2 || ts[0].Partitions[0].Offset != 100 ||
			ts[1].Partitions[0].ErrorCode != kerr.UnknownTopicID.Code {
			t.Errorf("v10, by id: %+v", resp.Groups[0])
		}
		if ts := resp.Groups[1].Topics; len(ts) != 1 || ts[0].TopicID != topicID || len(ts[0].Partitions) != 2 {
			t.Errorf("v10, all topics: %+v", resp.Groups[1])
		}
		if g := resp.Groups[2]; g.ErrorCode != 0 || len(g.Topics) != 0 {
			t.Errorf("v10, a group without offsets: %+v", g)
		}

		h.Groups.Follow(coordinatortest.MetadataWithLeader(kafka.ConsumerOffsetsTopic, 1, 2, 9))
		synctest.Wait()
		resp = call(ctx, h.OffsetFetch, batched)
		if resp.Groups[0].ErrorCode != kerr.NotCoordinator.Code {
			t.Errorf("v10, not the coordinator: %+v", resp.Groups[0])
		}
		old.Version = 2
		resp = call(ctx, h.OffsetFetch, old)
		if resp.ErrorCode != kerr.NotCoordinator.Code {
			t.Errorf("v2, not the coordinator: %+v", resp)
		}
		old.Version, old.Topics = 1, append(old.Topics, topic)
		resp = call(ctx, h.OffsetFetch, old)
		if resp.Topics[0].Partitions[1].ErrorCode != kerr.NotCoordinator.Code {
			t.Errorf("v1, not the coordinator: %+v", resp)
		}
	})
}

func TestOffsetDeleteReturnsResultForEveryPartition(t *testing.T) {
	serve(t, func(ctx context.Context, h *Handlers) {
		call(ctx, h.OffsetCommit, commitRequest(9, "t", kafka.UUID{}, 0))
		req := kmsg.NewPtrOffsetDeleteRequest()
		req.Group = "g"
		for _, name := range []string{"t", "missing"} {
			topic := kmsg.NewOffsetDeleteRequestTopic()
			topic.Topic = name
			for _, partition := range []int32{0, 9} {
				p := kmsg.NewOffsetDeleteRequestTopicPartition()
				p.Partition = partition
				topic.Partitions = append(topic.Partitions, p)
			}
			req.Topics = append(req.Topics, topic)
		}
		resp := call(ctx, h.OffsetDelete, req)
		var got []string
		for _, topic := range resp.Topics {
			for _, p := range topic.Partitions {
				got = append(got, fmt.Sprint(topic.Topic, p.Partition, " ", kerr.ErrorForCode(p.ErrorCode)))
			}
		}
		unknown := kerr.UnknownTopicOrPartition.Error()
		want := []string{"t9 " + unknown, "t0 <nil>", "missing0 " + unknown, "missing9 " + unknown}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestGroupsAreDescribedListedAndDeleted(t *testing.T) {
	serve(t, func(ctx context.Context, h *Handlers) {
		call(ctx, h.OffsetCommit, commitRequest(9, "t", kafka.UUID{}, 0))
		describe := kmsg.NewPtrDescribeGroupsRequest()
		describe.Version = 5
		describe.Groups = []string{"g"}
		describe.IncludeAuthorizedOperations = true
		if g := call(ctx, h.DescribeGroups, describe).Groups[0]; g.State != "Empty" || g.AuthorizedOperations != 3400 {
			t.Errorf("described: %+v", g)
		}
		list := kmsg.NewPtrListGroupsRequest()
		list.Version = 5
		if gs := call(ctx, h.ListGroups, list).Groups; len(gs) != 1 || gs[0].Group != "g" {
			t.Errorf("listed: %+v", gs)
		}
		del := kmsg.NewPtrDeleteGroupsRequest()
		del.Version, del.Groups = 2, []string{"g", "unknown", "g"}
		resp := call(ctx, h.DeleteGroups, del)
		if len(resp.Groups) != 2 || resp.Groups[0].ErrorCode != 0 ||
			resp.Groups[1].ErrorCode != kerr.GroupIDNotFound.Code {
			t.Errorf("deleted: %+v", resp)
		}
		if gs := call(ctx, h.ListGroups, list).Groups; len(gs) != 0 {
			t.Errorf("listed after the deletion: %+v", gs)
		}
	})
}

func TestFindCoordinatorReturnsLeaderOrTopicCreationError(t *testing.T) {
	created := 0
	im := image(t, false)
	h := &Handlers{
		Image:             func() *metadata.Image { return im },
		CoordinatorTopics: map[int8]string{GroupKey: kafka.ConsumerOffsetsTopic, ShareKey: kafka.ShareGroupStateTopic},
		CreateInternalTopic: func(_ context.Context, topic string) error {
			created++
			if topic != kafka.ConsumerOffsetsTopic {
				return kafka.Errorf(kerr.PolicyViolation, "the disk is full")
			}
			im = image(t, true)
			return nil
		},
		Logger: slog.New(slog.DiscardHandler),
	}
	find := func(version int16, keyType int8, listener string, keys ...string) *kmsg.FindCoordinatorResponse {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.Version, req.CoordinatorType = version, keyType
		if version < 4 {
			req.CoordinatorKey = keys[0]
		} else {
			req.CoordinatorKeys = keys
		}
		return request.Serve(t.Context(), &request.Context{Version: version, Listener: listener},
			h.FindCoordinator, req)
	}
	resp := find(2, GroupKey, "PLAINTEXT", "g")
	if resp.ErrorCode != 0 || resp.NodeID != 1 || resp.Host != "here" || resp.Port != 9092 {
		t.Errorf("v2: %+v", resp)
	}
	if created != 1 {
		t.Errorf("the topic was created %d times", created)
	}
	if resp := find(4, GroupKey, "PLAINTEXT", "g", "h"); len(resp.Coordinators) != 2 ||
		resp.Coordinators[1].Key != "h" || resp.Coordinators[1].NodeID != 1 {
		t.Errorf("v4: %+v", resp)
	}
	for name, c := range map[string]struct {
		version int16
		keyType int8
		key     string
		want    *kerr.Error
	}{
		"a listener the leader does not have":   {4, GroupKey, "g", kerr.CoordinatorNotAvailable},
		"a coordinator that is not served":      {4, TransactionKey, "txn", kerr.InvalidRequest},
		"share before version 6":                {5, ShareKey, "g:" + topicID.String() + ":0", kerr.InvalidRequest},
		"a share key without partition":         {6, ShareKey, "g:" + topicID.String(), kerr.InvalidRequest},
		"a share key with a negative partition": {6, ShareKey, "g:" + topicID.String() + ":-1", kerr.InvalidRequest},
		"a share key with a broken topic id":    {6, ShareKey, "g:t:0", kerr.InvalidRequest},
		"a share key without group":             {6, ShareKey, ":" + topicID.String() + ":0", kerr.InvalidRequest},
		"an internal topic that cannot be created": {
			6, ShareKey, "a:b:" + topicID.String() + ":0", kerr.CoordinatorNotAvailable,
		},
	} {
		resp := find(c.version, c.keyType, "SSL", c.key)
		if got := resp.Coordinators[0]; got.ErrorCode != c.want.Code || got.NodeID != -1 || got.Port != -1 {
			t.Errorf("%s: %+v, want %v", name, got, c.want)
		}
	}
	// If the internal topic cannot be created, the response must include the reason. A request with several coordinator
	// keys must cause only one attempt to create the topic.
	created = 0
	if resp := find(6, ShareKey, "PLAINTEXT", "a:"+topicID.String()+":0", "b:"+topicID.String()+":0"); created != 1 ||
		*resp.Coordinators[1].ErrorMessage !=
			"The internal topic __share_group_state could not be created: the disk is full" {
		t.Errorf("created %d times: %+v", created, resp)
	}
}

// A consumer of a re-created topic must not resume from an offset of the deleted topic, even if the coordinator has
// missed the deletion.
func TestOffsetFetchIgnoresOffsetsOfRecreatedTopic(t *testing.T) {
	serve(t, func(ctx context.Context, h *Handlers) {
		call(ctx, h.OffsetCommit, commitRequest(9, "t", kafka.UUID{}, 0))
		d := metadata.NewDelta(h.Image())
		for _, r := range []metadata.Record{
			&metadata.RemoveTopicRecord{TopicID: topicID},
			&metadata.TopicRecord{Name: "t", TopicID: unknownID},
			partitionRecord(unknownID, 0),
		} {
			if err := d.Replay(r); err != nil {
				t.Fatal(err)
			}
		}
		recreated := d.Apply(20, 1)
		h.Image = func() *metadata.Image { return recreated }

		old := kmsg.NewPtrOffsetFetchRequest()
		batched := kmsg.NewPtrOffsetFetchRequest()
		old.Version, old.Group = 7, "g"
		topic := kmsg.NewOffsetFetchRequestTopic()
		topic.Topic, topic.Partitions = "t", []int32{0}
		old.Topics = append(old.Topics, topic)
		if resp := call(ctx, h.OffsetFetch, old); resp.Topics[0].Partitions[0].Offset != -1 {
			t.Errorf("v7: %+v", resp)
		}
		batched.Version = 9
		g := kmsg.NewOffsetFetchRequestGroup()
		g.Group = "g"
		gt := kmsg.NewOffsetFetchRequestGroupTopic()
		gt.Topic, gt.Partitions = "t", []int32{0}
		g.Topics = append(g.Topics, gt)
		batched.Groups = append(batched.Groups, g)
		if resp := call(ctx, h.OffsetFetch, batched); resp.Groups[0].Topics[0].Partitions[0].Offset != -1 {
			t.Errorf("v9: %+v", resp)
		}
	})
}

// A small request that lists one group many times must not produce a response with that many copies of the group.
func TestDuplicateGroupsInRequestAreReturnedOnce(t *testing.T) {
	serve(t, func(ctx context.Context, h *Handlers) {
		call(ctx, h.OffsetCommit, commitRequest(9, "t", kafka.UUID{}, 0, 1))
		describe := kmsg.NewPtrDescribeGroupsRequest()
		describe.Version, describe.Groups = 5, []string{"g", "unknown", "g"}
		if got := call(ctx, h.DescribeGroups, describe).Groups; len(got) != 2 || got[0].Group != "g" ||
			got[1].Group != "unknown" {
			t.Errorf("described: %+v", got)
		}
		fetch := kmsg.NewPtrOffsetFetchRequest()
		fetch.Version = 9
		all := kmsg.NewOffsetFetchRequestGroup()
		some := kmsg.NewOffsetFetchRequestGroup()
		all.Group, some.Group = "g", "g"
		gt := kmsg.NewOffsetFetchRequestGroupTopic()
		gt.Topic, gt.Partitions = "t", []int32{0}
		some.Topics = append(some.Topics, gt)
		fetch.Groups = append(fetch.Groups, all, some, all, all)
		got := call(ctx, h.OffsetFetch, fetch).Groups
		if len(got) != 2 || len(got[0].Topics[0].Partitions) != 2 || len(got[1].Topics[0].Partitions) != 1 {
			t.Errorf("fetched: %+v", got)
		}
	})
}
