package configs

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/base/loggers"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// node is a fake controller without a metadata log. It applies the records of each operation immediately.
type node struct {
	channel.Controller
	t    *testing.T
	core *controller.Core
	next kafka.Offset
}

func (n *node) do(result controller.Result) (any, error) {
	n.t.Helper()
	if result.Err != nil {
		return nil, result.Err
	}
	for _, record := range result.Records {
		if err := n.core.Replay(record); err != nil {
			n.t.Fatal(err)
		}
		n.next++
		n.core.SetNextOffset(n.next)
	}
	return result.Response, nil
}

// Forward implements channel.Controller.
func (n *node) Forward(_ context.Context, _ channel.Caller, req kmsg.Request) (kmsg.Response, error) {
	now := time.Now()
	var result controller.Result
	switch req := req.(type) {
	case *kmsg.CreateTopicsRequest:
		result = n.core.CreateTopics(now, req)
	case *kmsg.IncrementalAlterConfigsRequest:
		result = n.core.IncrementalAlterConfigs(config.Author{}, req)
	case *kmsg.AlterConfigsRequest:
		result = n.core.AlterConfigs(config.Author{}, req)
	default:
		n.t.Fatalf("unexpected %T", req)
	}
	resp, err := n.do(result)
	if err != nil {
		return nil, err
	}
	return resp.(kmsg.Response), nil
}

func startNode(t *testing.T) (*node, *Handlers) {
	t.Helper()
	static, _, err := config.Load(config.Sources{Defaults: config.Defaults()})
	if err != nil {
		t.Fatal(err)
	}
	core := controller.New(controller.Options{ClusterID: "c", NodeID: static.Broker.NodeID, Config: static})
	n := &node{t: t, core: core}
	h := &Handlers{
		Forward: request.Forward(n),
		Image:   core.Image,
		Config:  static,
		Loggers: loggers.New(slog.DiscardHandler, new(slog.LevelVar)),
		Logger:  slog.New(slog.DiscardHandler),
	}
	now := time.Now()
	_, _ = n.do(core.Activate(now, metadata.BootstrapRecords(metadata.NewestMetadataVersion)))
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.Version = 4
	req.BrokerID = int32(static.Broker.NodeID)
	req.ClusterID = "c"
	req.LogDirs = [][16]byte{{1, 2, 3}}
	l := kmsg.NewBrokerRegistrationRequestListener()
	l.Name = "PLAINTEXT"
	req.Listeners = append(req.Listeners, l)
	for _, f := range metadata.SupportedFeatures() {
		rf := kmsg.NewBrokerRegistrationRequestFeature()
		rf.Name = f.Name
		rf.MinSupportedVersion = f.Min
		rf.MaxSupportedVersion = f.Max
		req.Features = append(req.Features, rf)
	}
	if _, err := n.do(core.RegisterBroker(now, req)); err != nil {
		t.Fatal(err)
	}
	heartbeat := kmsg.NewPtrBrokerHeartbeatRequest()
	b := core.Image().Broker(static.Broker.NodeID)
	heartbeat.BrokerID = int32(b.ID)
	heartbeat.BrokerEpoch = int64(b.Epoch)
	heartbeat.CurrentMetadataOffset = int64(n.next)
	if _, err := n.do(core.BrokerHeartbeat(now, controller.DecodeHeartbeat(heartbeat))); err != nil {
		t.Fatal(err)
	}
	return n, h
}

// serve decodes a request from JSON, handles it at the latest API version, and returns the response as generic JSON.
func serve[Req kmsg.Request, Resp kmsg.Response](
	t *testing.T, req Req, input json.RawMessage, handle func(context.Context, *request.Context, Req) (Resp, error),
) any {
	t.Helper()
	req.SetVersion(req.MaxVersion())
	if err := json.Unmarshal(input, req); err != nil {
		t.Fatal(err)
	}
	encoded, err := json.Marshal(request.Serve(t.Context(), &request.Context{Listener: "PLAINTEXT"}, handle, req))
	if err != nil {
		t.Fatal(err)
	}
	var resp any
	if err := json.Unmarshal(encoded, &resp); err != nil {
		t.Fatal(err)
	}
	return resp
}

// testdata/apache_kafka.jsonl is a session recorded from a single-node Apache Kafka 4.4.0 cluster. Each line has an
// operation, the request and the response.
func TestResponsesMatchApacheKafka(t *testing.T) {
	n, h := startNode(t)
	file, err := os.Open("testdata/apache_kafka.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, 1<<20)
	for number := 1; lines.Scan(); number++ {
		var line struct {
			Op   string          `json:"op"`
			Req  json.RawMessage `json:"req"`
			Resp any             `json:"resp"`
		}
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil {
			t.Fatal(err)
		}
		var got any
		switch line.Op {
		case "create-topics":
			serve(t, kmsg.NewPtrCreateTopicsRequest(), line.Req,
				func(ctx context.Context, _ *request.Context, req *kmsg.CreateTopicsRequest) (kmsg.Response, error) {
					return n.Forward(ctx, channel.Caller{}, req)
				})
		case "incremental":
			got = serve(t, kmsg.NewPtrIncrementalAlterConfigsRequest(), line.Req, h.IncrementalAlterConfigs)
		case "alter-configs":
			got = serve(t, kmsg.NewPtrAlterConfigsRequest(), line.Req, h.AlterConfigs)
		case "describe-configs":
			got = serve(t, kmsg.NewPtrDescribeConfigsRequest(), line.Req, h.DescribeConfigs)
		case "list-config-resources":
			got = serve(t, kmsg.NewPtrListConfigResourcesRequest(), line.Req, h.ListConfigResources)
		}
		if diff := cmp.Diff(normalize(line.Resp), normalize(got)); diff != "" {
			t.Errorf("line %d: %s %s (-Apache Kafka +Moldau):\n%s", number, line.Op, line.Req, diff)
		}
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
}

// normalize removes the response fields that are not compared, and sorts lists because their order is irrelevant.
func normalize(v any) any {
	switch v := v.(type) {
	case map[string]any:
		normalized := map[string]any{}
		for key, value := range v {
			if !slices.Contains([]string{"UnknownTags", "ThrottleMillis", "Version", "Documentation"}, key) {
				normalized[key] = normalize(value)
			}
		}
		return normalized
	case []any:
		if len(v) == 0 {
			return nil
		}
		list := make([]any, len(v))
		for i := range v {
			list[i] = normalize(v[i])
		}
		slices.SortFunc(list, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
		return list
	default:
		return v
	}
}

func TestLogLevelsCanBeChangedAndDescribed(t *testing.T) {
	_, h := startNode(t)
	resource := `{"Resources":[{"ResourceType":"BROKER_LOGGER","ResourceName":"` + nodeName(h.nodeID()) + `"`
	for _, step := range []struct{ ops, code, want string }{
		{`{"Name":"root","Value":"DEBUG"}`, "0", "DEBUG"},
		{`{"Name":"kafka","Value":"WARN"},{"Name":"kafka.log.LogCleaner","Value":"TRACE"}`, "0", "TRACE"},
		{`{"Name":"kafka.log.LogCleaner","Value":"INFO"},{"Name":"kafka","Value":"OFF"}`, "40", "TRACE"},
		{`{"Name":"kafka.log.LogCleaner","Op":"DELETE"}`, "0", "WARN"},
	} {
		alter := json.RawMessage(resource + `,"Configs":[` + step.ops + `]}]}`)
		got := fmt.Sprint(serve(t, kmsg.NewPtrIncrementalAlterConfigsRequest(), alter, h.IncrementalAlterConfigs))
		if !strings.Contains(got, "ErrorCode:"+step.code) {
			t.Fatalf("%s: got %s", step.ops, got)
		}
		describe := json.RawMessage(resource + `,"ConfigNames":["kafka.log.LogCleaner"]}]}`)
		got = fmt.Sprint(serve(t, kmsg.NewPtrDescribeConfigsRequest(), describe, h.DescribeConfigs))
		if !strings.Contains(got, "Value:"+step.want) {
			t.Errorf("%s: got %s, want %s", step.ops, got, step.want)
		}
	}
}

func TestControllerAltersTheConfigsOfAnotherNode(t *testing.T) {
	_, h := startNode(t)
	broker := h.nodeResource()
	controller, _, err := config.Load(config.Sources{
		Defaults:  config.Defaults(),
		Overrides: []string{"node.id=3000", "controller.quorum.voters=3000@localhost:9093"},
	})
	if err != nil {
		t.Fatal(err)
	}
	h.Config = controller
	for _, step := range []struct {
		name, key string
		value     *string
		want      error
		stored    string
	}{
		{"a valid value", "log.retention.ms", new("1000"), nil, "1000"},
		{"an invalid value", "log.retention.ms", new("soon"), kerr.InvalidRequest, "1000"},
		{"a read-only key", "node.id", new("7"), kerr.InvalidRequest, ""},
		{"a new cordon", cordonedLogDirs, new("/data"), kerr.InvalidConfig, ""},
		{"a deletion", "log.retention.ms", nil, nil, ""},
	} {
		op := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: step.key, Value: step.value}
		if step.value == nil {
			op.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: broker.Name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{op},
		}}}
		resp := request.Serve(t.Context(), &request.Context{OnControllerListener: true}, h.IncrementalAlterConfigs, req)
		err := kerr.ErrorForCode(resp.Resources[0].ErrorCode)
		if stored := h.Image().Config(broker)[step.key]; !errors.Is(err, step.want) || stored != step.stored {
			t.Errorf("%s: got %v and the value %q, want %v and %q", step.name, err, stored, step.want, step.stored)
		}
	}
}

func TestDescribeConfigsDeduplicatesResources(t *testing.T) {
	_, h := startNode(t)
	id := fmt.Sprint(h.nodeID())
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Version = req.MaxVersion()
	req.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: id},
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: id},
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "+00" + id},
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: id, ConfigNames: []string{"log.dirs"}},
		{ResourceType: kmsg.ConfigResourceTypeBroker},
	}
	var counts []int
	for _, r := range request.Serve(t.Context(), &request.Context{}, h.DescribeConfigs, req).Resources {
		counts = append(counts, min(len(r.Configs), 2))
	}
	if !slices.Equal(counts, []int{2, 1, 1}) {
		t.Errorf("got config counts %v, want [2 1 1]", counts)
	}
}

func TestUnknownResourceTypesAndOperationsAreRejected(t *testing.T) {
	_, h := startNode(t)
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Version = req.MaxVersion()
	badOp := []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "a", Op: 9, Value: new(string)}}
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: 99, ResourceName: "x"},
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(h.nodeID()), Configs: badOp},
	}
	for i, r := range request.Serve(t.Context(), &request.Context{}, h.IncrementalAlterConfigs, req).Resources {
		if r.ErrorCode != 42 || r.ErrorMessage == nil {
			t.Errorf("resource %d: %d", i, r.ErrorCode)
		}
	}
	at := request.Serve(t.Context(), &request.Context{OnControllerListener: true}, h.IncrementalAlterConfigs,
		req).Resources
	if at[0].ErrorCode != kerr.UnsupportedVersion.Code || at[1].ErrorCode != kerr.InvalidRequest.Code {
		t.Errorf("at the controller's listener: %d, %d", at[0].ErrorCode, at[1].ErrorCode)
	}
}
