package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/kraft/probe"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func image(t *testing.T, records ...metadata.Record) *metadata.Image {
	t.Helper()
	d := metadata.NewDelta(metadata.EmptyImage())
	for _, r := range records {
		if err := d.Replay(r); err != nil {
			t.Fatal(err)
		}
	}
	return d.Apply(1, 1)
}

func broker(id kafka.NodeID, fenced bool) metadata.Record {
	return &metadata.RegisterBrokerRecord{
		BrokerID:  id,
		Fenced:    fenced,
		Endpoints: []metadata.Endpoint{{Name: "PLAINTEXT", Host: "127.0.0.1", Port: 9092}},
	}
}

func handlers(im *metadata.Image) *Handlers {
	return &Handlers{
		Image: func() *metadata.Image { return im }, ClusterID: "c", ActiveController: func() kafka.NodeID { return 5 },
	}
}

// testdata/apache_kafka.jsonl contains requests and responses recorded from a single-node Apache Kafka 4.4.0 cluster.
func TestResponsesMatchApacheKafka(t *testing.T) {
	h := handlers(image(t, broker(1, false)))
	file, err := os.Open("testdata/apache_kafka.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for lines, number := bufio.NewScanner(file), 1; lines.Scan(); number++ {
		var line struct {
			Req  json.RawMessage `json:"req"`
			Resp any             `json:"resp"`
		}
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil {
			t.Fatal(err)
		}
		req := kmsg.NewPtrDescribeClusterRequest()
		req.Version = req.MaxVersion()
		if err := json.Unmarshal(line.Req, req); err != nil {
			t.Fatal(err)
		}
		encoded, err := json.Marshal(request.Serve(t.Context(), &request.Context{Listener: "PLAINTEXT"},
			h.DescribeCluster, req))
		if err != nil {
			t.Fatal(err)
		}
		var got any
		if err := json.Unmarshal(encoded, &got); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(line.Resp, normalize(got)); diff != "" {
			t.Errorf("line %d: %s (-Apache Kafka +Moldau):\n%s", number, line.Req, diff)
		}
	}
}

func normalize(v any) any {
	switch v := v.(type) {
	case map[string]any:
		normalized := map[string]any{}
		for key, value := range v {
			if !slices.Contains([]string{"UnknownTags", "ThrottleMillis", "Version", "ClusterID", "Host", "Port"},
				key) {
				normalized[key] = normalize(value)
			}
		}
		return normalized
	case []any:
		list := make([]any, len(v))
		for i := range v {
			list[i] = normalize(v[i])
		}
		return list
	default:
		return v
	}
}

func TestDescribeClusterListsRequestedNodeType(t *testing.T) {
	h := handlers(image(
		t, broker(1, false), broker(2, true),
		&metadata.RegisterControllerRecord{
			ControllerID: 5,
			Endpoints:    []metadata.Endpoint{{Name: "CONTROLLER", Host: "h5", Port: 9093}},
		},
	))
	req := kmsg.NewPtrDescribeClusterRequest()
	req.Version, req.EndpointType = 2, kafka.EndpointBroker
	describe := func(rc *request.Context) string {
		resp := request.Serve(t.Context(), rc, h.DescribeCluster, req)
		ids := []int32{}
		for _, b := range resp.Brokers {
			ids = append(ids, b.NodeID)
		}
		return fmt.Sprintf("error %d nodes %v controller %d", resp.ErrorCode, ids, resp.ControllerID)
	}
	if got := describe(&request.Context{Listener: "PLAINTEXT"}); got != "error 0 nodes [1] controller 1" {
		t.Error(got)
	}
	req.IncludeFencedBrokers = true
	if got := describe(&request.Context{Listener: "PLAINTEXT"}); got != "error 0 nodes [1 2] controller 1" {
		t.Error(got)
	}
	req.EndpointType = kafka.EndpointController
	got := describe(&request.Context{Listener: "CONTROLLER", OnControllerListener: true})
	if got != "error 0 nodes [5] controller 5" {
		t.Error(got)
	}
	req.EndpointType = kafka.EndpointBroker
	if got := describe(&request.Context{
		Listener:             "CONTROLLER",
		OnControllerListener: true,
	}); got != "error 114 nodes [] controller -1" {
		t.Error(got)
	}
}

func TestControllerRejectsDescribeClusterIfControllersDoNotRegister(t *testing.T) {
	h := handlers(image(t, &metadata.FeatureLevelRecord{
		Name: metadata.FeatureMetadataVersion, Level: int16(metadata.MetadataVersion36IV2),
	}))
	rc := &request.Context{Listener: "CONTROLLER", OnControllerListener: true}
	req := probe.NewRequest()
	req.Version = 2
	if resp := request.Serve(t.Context(), rc, h.DescribeCluster, req); resp.ErrorCode != 0 {
		t.Errorf("another node's probe got error %d", resp.ErrorCode)
	}
	req.UnknownTags = kmsg.Tags{}
	if resp := request.Serve(t.Context(), rc, h.DescribeCluster, req); resp.ErrorCode != kerr.UnsupportedVersion.Code {
		t.Errorf("a client got error %d, want UNSUPPORTED_VERSION", resp.ErrorCode)
	}
}

func TestDescribeLogDirsListsDirectoriesAndReplicas(t *testing.T) {
	static, _, err := config.Load(config.Sources{Defaults: config.Defaults()})
	if err != nil {
		t.Fatal(err)
	}
	logs, err := storage.Open(t.Context(), storage.Options{
		FS: memfs.New(), Dirs: []string{"/data1", "/data2"}, Logger: slog.New(slog.DiscardHandler),
		ConfigFor: func(string) *config.Topic { return static.Broker.TopicDefaults },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = logs.Close(context.Background(), 1) }()
	for _, tp := range []kafka.TopicPartition{
		{Topic: "b", Partition: 1},
		{Topic: "b", Partition: 0},
		{Topic: "a", Partition: 0},
	} {
		if _, err := logs.Create(tp, kafka.UUID{tp.Topic[0]}, kafka.UUID{}); err != nil {
			t.Fatal(err)
		}
	}
	h := handlers(image(t, broker(1, false)))
	h.Logs = logs
	found := func(topics []kmsg.DescribeLogDirsRequestTopic) []string {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		req.Version, req.Topics = req.MaxVersion(), topics
		resp := request.Serve(t.Context(), &request.Context{}, h.DescribeLogDirs, req)
		if len(resp.Dirs) != 2 || resp.Dirs[0].Dir != "/data1" || resp.Dirs[0].ErrorCode != 0 {
			t.Fatalf("got %+v", resp.Dirs)
		}
		var names []string
		for _, d := range resp.Dirs {
			for _, topic := range d.Topics {
				for _, p := range topic.Partitions {
					names = append(names, describePartition(topic.Topic, p.Partition))
				}
			}
		}
		slices.Sort(names)
		return names
	}
	if got := found(nil); !slices.Equal(got, []string{"a-0", "b-0", "b-1"}) {
		t.Errorf("all: %v", got)
	}
	got := found([]kmsg.DescribeLogDirsRequestTopic{
		{Topic: "b", Partitions: []int32{1, 7}},
		{Topic: "z", Partitions: []int32{0}},
	})
	if !slices.Equal(got, []string{"b-1"}) {
		t.Errorf("some: %v", got)
	}
	if got := found([]kmsg.DescribeLogDirsRequestTopic{}); got != nil {
		t.Errorf("none: %v", got)
	}
}

func describePartition(topic string, p int32) string {
	return kafka.TopicPartition{Topic: topic, Partition: p}.String()
}
