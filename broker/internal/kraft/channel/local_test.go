package channel

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

var directory = kafka.UUID{0: 9, 15: 200}

var caller = Caller{Principal: "User:ANONYMOUS"}

// newLocal returns a Local for a running controller with one unfenced broker.
func newLocal(t *testing.T) *Local {
	t.Helper()
	return newLocalOn(t, memfs.New())
}

func newLocalOn(t *testing.T, fsys vfs.FS) *Local {
	t.Helper()
	if err := fsys.MkdirAll("/data", 0o755); err != nil {
		t.Fatal(err)
	}
	format := quorum.FormatOptions{
		Records: metadata.BootstrapRecords(metadata.NewestMetadataVersion),
		Voters: []quorum.Voter{
			quorum.StandaloneVoter(1, directory, quorum.Endpoint{Name: "CONTROLLER", Host: "localhost", Port: 9093}),
		},
	}
	if err := quorum.Format(fsys, "/data", format, time.Now()); err != nil {
		t.Fatal(err)
	}
	static, _, err := config.Load(config.Sources{})
	if err != nil {
		t.Fatal(err)
	}
	q, err := quorum.Open(quorum.Options{
		FS: fsys, Dir: "/data", NodeID: 1, DirectoryID: directory,
		Core: controller.New(controller.Options{ClusterID: "cluster", NodeID: 1, Config: static}),
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- q.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := errors.Join(<-done, q.Close()); err != nil {
			t.Error(err)
		}
	})
	l := NewLocal(q)
	unfenceBroker(t, l)
	return l
}

func unfenceBroker(t *testing.T, l Controller) {
	t.Helper()
	registerAndUnfence(t, l, registration(directory))
}

func registerAndUnfence(t *testing.T, l Controller, registration *kmsg.BrokerRegistrationRequest) {
	t.Helper()
	registered, err := l.RegisterBroker(t.Context(), registration)
	if err != nil {
		t.Fatal(err)
	}
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.BrokerID = registration.BrokerID
	req.BrokerEpoch = registered.BrokerEpoch
	req.CurrentMetadataOffset = registered.BrokerEpoch
	result, err := l.BrokerHeartbeat(t.Context(), req)
	if err != nil || result.IsFenced {
		t.Fatalf("heartbeat: %+v, %v", result, err)
	}
}

func registration(directory kafka.UUID) *kmsg.BrokerRegistrationRequest {
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.Version = req.MaxVersion()
	req.BrokerID = 1
	req.ClusterID = "cluster"
	req.IncarnationID = kafka.NewUUID()
	req.LogDirs = [][16]byte{directory}
	for _, f := range metadata.SupportedFeatures() {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{
			Name:                f.Name,
			MinSupportedVersion: f.Min,
			MaxSupportedVersion: f.Max,
		})
	}
	return req
}

func createTopics(timeoutMs int32, names ...string) *kmsg.CreateTopicsRequest {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.TimeoutMillis = req.MaxVersion(), timeoutMs
	for _, name := range names {
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic = name
		topic.NumPartitions = 3
		topic.ReplicationFactor = 1
		req.Topics = append(req.Topics, topic)
	}
	return req
}

func TestForwardedChangeIsVisibleOnReturn(t *testing.T) {
	l := newLocal(t)
	resp, err := l.Forward(t.Context(), caller, createTopics(5000, "a", "b"))
	if err != nil {
		t.Fatal(err)
	}
	created := resp.(*kmsg.CreateTopicsResponse)
	if created.Version != createTopics(0).MaxVersion() || len(created.Topics) != 2 || created.Topics[0].ErrorCode != 0 {
		t.Fatalf("%+v", created)
	}
	topic := l.quorum.Metadata.Image().Topic("b")
	if topic == nil || topic.ID != kafka.UUID(created.Topics[1].TopicID) {
		t.Fatalf("topic b in the image: %+v", topic)
	}
	again, err := l.Forward(t.Context(), caller, createTopics(5000, "a"))
	if err != nil {
		t.Fatal(err)
	}
	if code := again.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode; code != kerr.TopicAlreadyExists.Code {
		t.Fatalf("created twice: %v", kerr.ErrorForCode(code))
	}
}

func TestZeroTimeoutExpiresImmediately(t *testing.T) {
	l := newLocal(t)
	for i := range 100 {
		// Repeat the request to show that an expired request is never executed, regardless of scheduling.
		name := fmt.Sprint("late-", i)
		_, err := l.Forward(t.Context(), caller, createTopics(int32(-i), name))
		if !errors.Is(err, kerr.RequestTimedOut) || l.quorum.Metadata.Image().Topic(name) != nil {
			t.Fatalf("a timeout of %d: err %v, topic %v; want REQUEST_TIMED_OUT",
				-i, err, l.quorum.Metadata.Image().Topic(name))
		}
	}
	list := kmsg.NewPtrListPartitionReassignmentsRequest()
	features := kmsg.NewPtrUpdateFeaturesRequest()
	features.Version, features.ValidateOnly = features.MaxVersion(), true
	list.TimeoutMillis, features.TimeoutMillis = 0, 0
	for _, req := range []kmsg.Request{list, features} {
		if _, err := l.Forward(t.Context(), caller, req); err != nil {
			t.Errorf("%s, whose timeout should be ignored: %v", kmsg.NameForKey(req.Key()), err)
		}
	}
}

func TestForwardRejectsUnsupportedAPI(t *testing.T) {
	l := newLocal(t)
	if _, err := l.Forward(t.Context(), caller, kmsg.NewPtrProduceRequest()); !errors.Is(err, kerr.UnsupportedVersion) {
		t.Fatalf("err %v, want UNSUPPORTED_VERSION", err)
	}
}

func TestDescribeQuorumAcceptsOnlyMetadataPartition(t *testing.T) {
	l := newLocal(t)
	describeTopics := func(names ...string) *kmsg.DescribeQuorumResponse {
		req := kmsg.NewPtrDescribeQuorumRequest()
		req.Version = req.MaxVersion()
		for _, name := range names {
			topic := kmsg.NewDescribeQuorumRequestTopic()
			topic.Topic = name
			topic.Partitions = append(topic.Partitions, kmsg.NewDescribeQuorumRequestTopicPartition())
			req.Topics = append(req.Topics, topic)
		}
		result, err := l.Forward(t.Context(), caller, req)
		if err != nil {
			t.Fatal(err)
		}
		return result.(*kmsg.DescribeQuorumResponse)
	}
	resp := describeTopics(kafka.ClusterMetadataTopic)
	p := resp.Topics[0].Partitions[0]
	if p.ErrorCode != 0 || p.LeaderID != 1 || p.LeaderEpoch != 1 || p.HighWatermark != int64(l.quorum.HighWatermark()) {
		t.Errorf("%+v", p)
	}
	if len(p.CurrentVoters) != 1 || p.CurrentVoters[0].ReplicaDirectoryID != directory ||
		p.CurrentVoters[0].LogEndOffset != p.HighWatermark {
		t.Errorf("voters %+v", p.CurrentVoters)
	}
	if len(resp.Nodes) != 1 || resp.Nodes[0].Listeners[0].Port != 9093 {
		t.Errorf("nodes %+v", resp.Nodes)
	}
	// A DescribeQuorum request must name __cluster_metadata-0 and no other partition.
	for _, names := range [][]string{
		{"another"},
		{kafka.ClusterMetadataTopic, "another"},
		{kafka.ClusterMetadataTopic, kafka.ClusterMetadataTopic},
	} {
		resp := describeTopics(names...)
		for _, topic := range resp.Topics {
			if code := topic.Partitions[0].ErrorCode; code != kerr.UnknownTopicOrPartition.Code || len(resp.Nodes) > 0 {
				t.Errorf("%q: %v, nodes %v", names, kerr.ErrorForCode(code), resp.Nodes)
			}
		}
	}
}

func TestProducerIDBlocksDoNotOverlap(t *testing.T) {
	l := newLocal(t)
	epoch := l.quorum.Metadata.Image().Broker(1).Epoch
	next := int64(-1)
	for range 3 {
		req := kmsg.NewPtrAllocateProducerIDsRequest()
		req.BrokerID, req.BrokerEpoch = 1, int64(epoch)
		resp, err := l.AllocateProducerIDs(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		if resp.ErrorCode != 0 || resp.ProducerIDLen <= 0 || resp.ProducerIDStart < next {
			t.Fatalf("%+v after %d", resp, next)
		}
		next = resp.ProducerIDStart + int64(resp.ProducerIDLen)
	}
}
