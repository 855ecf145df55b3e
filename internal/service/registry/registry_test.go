package registry

import (
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/registry/catalog"
	"moldau.dev/moldau/internal/service/servicetest"
	"moldau.dev/moldau/moldautest"
)

func start(t *testing.T, n int, settings ...string) []*servicetest.Node {
	t.Parallel()
	return servicetest.Start(t, service.Services{Definition()}, n, settings...)
}

func connect(t *testing.T, n *servicetest.Node, opts ...kgo.Opt) *kgo.Client {
	client := must.Get(kgo.NewClient(append(opts, kgo.SeedBrokers(n.Kafka))...))(t)
	t.Cleanup(client.Close)
	return client
}

// send sends a request of the form "METHOD /path body", and returns the status and the response body. The prefix "8 "
// makes it act as a client of version 8. Text in backquotes in the body is converted to a JSON string.
func send(t testing.TB, base, line string) string {
	line, modern := strings.CutPrefix(strings.TrimSpace(line), "8 ")
	words := append(strings.SplitN(line, " ", 3), "")
	parts := strings.Split(words[2], "`")
	for i := 1; i < len(parts); i += 2 {
		parts[i] = string(schema.AppendQuoted(nil, parts[i]))
	}
	req := must.Get(http.NewRequest(words[0], base+words[1], strings.NewReader(strings.Join(parts, ""))))(t)
	req.Header.Set("Confluent-Accept-Unknown-Properties", fmt.Sprint(modern))
	resp := must.Get(servicetest.Client.Do(req))(t)
	defer resp.Body.Close()
	return strings.TrimSpace(fmt.Sprintf("%d %s",
		resp.StatusCode, timestamps.ReplaceAll(must.Get(io.ReadAll(resp.Body))(t), []byte(`"ts":0`))))
}

var timestamps = regexp.MustCompile(`"ts":\d+`)

func expect(t *testing.T, got, part string) {
	t.Helper()
	if !strings.Contains(got, part) {
		t.Errorf("got %.1000s\nwant it to contain %s", got, part)
	}
}

func TestAPIResponsesMatchGoldenFile(t *testing.T) {
	node := start(t, 1)[0]
	datadriven.RunTest(t, "testdata/api", func(_ *testing.T, d *datadriven.TestData) (responses string) {
		for line := range strings.Lines(d.Input) {
			responses += send(t, node.Registry, line) + "\n"
		}
		return responses
	})
	expect(t, send(t, node.Registry, "POST /subjects/large/versions {\"schema\":`{\"type\":\"int\",\"a\":\""+
		strings.Repeat("a", 1100_000)+"\"}`}"), "raise its max.message.bytes")
}

func TestEveryRouteIsDocumented(t *testing.T) {
	page := string(must.Get(os.ReadFile("../../../docs/reference/registry-api.md"))(t))
	for _, r := range routes() {
		if name := "`" + r.method + " /" + strings.Join(r.path, "/") + "`"; !strings.Contains(page, name) {
			t.Error(name, "is missing from docs/reference/registry-api.md")
		}
	}
}

// A registry that was paused between computing and sending its records must not be able to append them later.
func TestLeaderAcceptsOnlyOneBatchPerOffset(t *testing.T) {
	s := newStore(connect(t, start(t, 1)[0]), slog.New(slog.DiscardHandler))
	ctx := t.Context()
	mode := func(m string) catalog.Record {
		return catalog.Record{Key: []byte(`{"keytype":"MODE","magic":0}`), Value: []byte(`{"mode":"` + m + `"}`)}
	}
	var stale *snapshot
	must.Eventually(t, "the first write", func() bool {
		stale = must.Get(s.catchUp(ctx))(t)
		return must.Get(s.append(ctx, stale, []catalog.Record{mode("IMPORT")}))(t)
	})
	for range 10 { // Write more batches than the partition leader retains per producer for deduplication.
		must.Get(s.append(ctx, must.Get(s.catchUp(ctx))(t), []catalog.Record{mode("READWRITE")}))(t)
	}
	for _, late := range [][]catalog.Record{{mode("READONLY")}, {mode("READONLY"), mode("READONLY")}} {
		if err := stale.produceAt(ctx, stale.end, late); err != nil || must.Get(s.append(ctx, stale, late))(t) {
			t.Errorf("a stale batch was reported as appended, error %v", err)
		}
	}
	if at := must.Get(s.catchUp(ctx))(t); at.end != 11 || at.state.Mode("") != catalog.ReadWrite {
		t.Errorf("got end offset %d and mode %s, want 11 and READWRITE", at.end, at.state.Mode(""))
	}
}

func TestCopiedClusterSkipsSchemaIDsOnce(t *testing.T) {
	t.Parallel()
	ctx, logger := t.Context(), slog.New(slog.DiscardHandler)
	cfg := broker.Config{Logger: logger, Overrides: []string{
		"listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0", "moldau.http.listener=",
		"controller.quorum.bootstrap.servers=localhost:0", "log.dirs=" + t.TempDir(),
	}}
	var ids []int32
	register := func(subject catalog.Subject) {
		node := must.Get(broker.Start(ctx, cfg))(t)
		defer node.Shutdown(ctx)
		cl := must.Get(kgo.NewClient(kgo.SeedBrokers(node.Addr("PLAINTEXT").String())))(t)
		defer cl.Close()
		s, id := newStore(cl, logger), int32(0)
		content := catalog.Content{Schema: fmt.Sprintf(`{"type":"fixed","name":"%s","size":1}`, subject)}
		must.Eventually(t, "the registration", func() bool {
			base := must.Get(s.catchUp(ctx))(t)
			view := &catalog.View{State: base.state, Parse: schema.Parse}
			id = must.Get(view.Register(subject, catalog.Proposal{Content: content}))(t).ID
			return must.Get(s.append(ctx, base, view.Records()))(t)
		})
		ids = append(ids, id)
	}
	register("a")
	must.OK(t, broker.FormatCopy(cfg, broker.CopyOptions{ClusterID: kafka.NewUUID().String()}))
	register("b")
	register("c")
	if ids[1] < ids[0]+kafka.RestoreEpochGap || ids[2] != ids[1]+1 {
		t.Errorf("got the IDs %v", ids)
	}
}

func TestWriteIsNotBasedOnRecordsThatTheTopicHasLost(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("_schemas", 1, "cleanup.policy=compact"))
	logger, ctx := slog.New(slog.DiscardHandler), t.Context()
	s, other := newStore(b.Client(), logger), newStore(b.Client(), logger)
	write := func(s *store, base *snapshot, mode string) bool {
		r := catalog.Record{Key: []byte(`{"keytype":"MODE","magic":0}`), Value: []byte(`{"mode":"` + mode + `"}`)}
		return must.Get(s.append(ctx, base, []catalog.Record{r}))(t)
	}
	write(s, must.Get(s.catchUp(ctx))(t), "IMPORT")
	for _, mode := range []catalog.Mode{"READONLY", "READWRITE"} {
		lost := must.Get(s.catchUp(ctx))(t)
		b.PowerFailure()
		b.Start()
		write(other, must.Get(other.catchUp(ctx))(t), string(mode))
		if at := must.Get(s.catchUp(ctx))(t); at.end != lost.end || at.state.Mode("") != mode {
			t.Fatalf("got the end offset %d and the mode %s, want %d and %s", at.end, at.state.Mode(""), lost.end, mode)
		}
		if write(s, lost, "IMPORT") {
			t.Fatal("a write that is based on a lost record was appended")
		}
	}
}

func TestSchemasTopicIsNotCreatedByReadsAndMustBeCompacted(t *testing.T) {
	node := start(t, 1)[0]
	expect(t, send(t, node.Registry, "GET /schemas/ids/1"), "40403")
	must.Get(kadm.NewClient(connect(t, node)).CreateTopic(t.Context(), 1, 1, nil, "_schemas"))(t)
	expect(t, send(t, node.Registry, "PUT /config {}"), "cleanup.policy=delete")
}

func TestWritesAreRejectedWhileConfluentRegistryRuns(t *testing.T) {
	node, ctx := start(t, 1, "offsets.topic.num.partitions=1")[0], t.Context()
	expect(t, send(t, node.Registry, `PUT /config {"compatibility":"FULL"}`), "200 ")
	other := connect(t, node)
	join := &kmsg.JoinGroupRequest{
		Group: "theirs", InstanceID: new("one"), SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
		ProtocolType: "sr", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "v0"}},
	}
	must.Eventually(t, "the group", func() bool {
		resp, err := join.RequestWith(ctx, other)
		return err == nil && resp.ErrorCode == 0
	})
	// Writes are still allowed, because the simulated Confluent registry has not written to _schemas yet and may be
	// using a different topic.
	expect(t, send(t, node.Registry, `PUT /config {"compatibility":"NONE"}`), "200 ")
	must.Get(other.ProduceSync(ctx,
		&kgo.Record{Topic: "_schemas", Key: []byte(`{"keytype":"NOOP","magic":0}`)}).First())(t)
	expect(t, send(t, node.Registry, `PUT /config {"compatibility":"FULL"}`), "group theirs")
	expect(t, send(t, node.Registry, "GET /config"), "NONE")
	must.Get(kadm.NewClient(other).LeaveGroup(ctx, kadm.LeaveGroup("theirs").InstanceIDs("one")))(t)
	expect(t, send(t, node.Registry, `PUT /config {"compatibility":"FULL"}`), "200 ")
}

func TestRegistryURLForwardingLoopIsDetected(t *testing.T) {
	proxy := httptest.NewUnstartedServer(nil)
	defer proxy.Close()
	node := start(t, 1, "moldau.registry.url=http://"+proxy.Listener.Addr().String())[0]
	proxy.Config.Handler = httputil.NewSingleHostReverseProxy(must.Get(url.Parse(node.Registry))(t))
	proxy.Start()
	expect(t, send(t, node.Registry, "GET /subjects"), "508 ")
}

func TestUnauthorizedRegistryReportsRequiredACLs(t *testing.T) {
	node := start(t, 1, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")[0]
	expect(t, send(t, node.Registry, "GET /subjects"), "super.users")
}

func TestSchemaListWithInlinedReferencesHasSizeLimit(t *testing.T) {
	base := start(t, 1)[0].Registry
	expect(t, send(t, base, "POST /subjects/large/versions "+
		"{\"schema\":`{\"type\":\"fixed\",\"name\":\"F\",\"size\":1,\"doc\":\""+strings.Repeat("a", 900_000)+"\"}`}"),
		"200")
	for i := range 5 {
		expect(t, send(t, base, fmt.Sprint("POST /subjects/s",
			i, `/versions {"schema":"\"F\"","references":[{"name":"F","subject":"large","version":1}]}`)), "200")
	}
	expect(t, send(t, base, "GET /schemas?format=resolved"), "limit=4")
	expect(t, send(t, base, "GET /schemas?format=resolved&limit=4"), "200 [{")
}

func TestJSONStringsAndNumbersAreConvertedAsInConfluentRegistry(t *testing.T) {
	base := start(t, 1)[0].Registry
	for _, c := range [][2]string{
		{`POST /subjects/a/versions {"schema":"\"int\"","version":"1","metadata":{"properties":{"n":1}}}`, `"n":"1"`},
		{`POST /subjects/b/versions {"schema":"[]","references":[{"name":"a","subject":"a","version":"1"}]}`, "200"},
		{`POST /subjects/b/versions {"schema":"\"int\"","version":"one"}`, `version\" cannot be of type string`},
		{`PUT /config/a {"normalize":"true"}`, "200"},
		{"GET /config/a", `"normalize":true`},
	} {
		expect(t, send(t, base, c[0]), c[1])
	}
}

func TestAuthorizationPrecedesSchemaParsing(t *testing.T) {
	base, opened := startAndCaptureRegistry(t, securedSettings...)
	alice := strings.Replace(base, "//", "//alice:p@", 1)
	must.Eventually(t, "the registry", func() bool { return send(t, alice, "GET /subjects") == "200 []" })
	// Acquire the whole semaphore that limits CPU-intensive work, so that any attempt to parse a schema would block.
	defer must.Get((<-opened).cpuPool.Acquire(t.Context(), math.MaxInt64))(t).Release()
	expect(t, send(t, alice, `POST /subjects/a/versions {"schema":"\"int\""}`), "403")
}

func TestReadOnlySettingRejectsWrites(t *testing.T) {
	node := start(t, 1, "moldau.http.read.only=true")[0]
	expect(t, send(t, node.Registry, "POST /subjects/a/versions {\"schema\":`\"int\"`}"), "moldau.http.read.only")
	expect(t, send(t, node.Registry, "POST /compatibility/subjects/a/versions {\"schema\":`\"int\"`}"), "200")
}

// securedSettings configure a node with the super user root and the user alice, who has no ACLs.
var securedSettings = []string{
	"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
	"super.users=User:root;User:ANONYMOUS",
	"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
	"inter.broker.listener.name=PLAINTEXT",
	"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
	"listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required " +
		`username="root" password="p" user_root="p" user_alice="p";`,
}

// startSecured starts a node with an authorizer. It returns the registry's URLs for a super user and for alice, who has
// no ACLs, and a function that allows alice operations on a topic.
func startSecured(t *testing.T) (node *servicetest.Node, root, alice string, allow func(string, ...kmsg.ACLOperation)) {
	node = start(t, 1, securedSettings...)[0]
	root = strings.Replace(node.Registry, "//", "//root:p@", 1)
	alice = strings.Replace(node.Registry, "//", "//alice:p@", 1)
	admin := kadm.NewClient(connect(t, node, kgo.SASL(plain.Auth{User: "root", Pass: "p"}.AsMechanism())))
	return node, root, alice, func(topic string, operations ...kmsg.ACLOperation) {
		acls := kadm.NewACLs().Allow("User:alice").Topics(topic).ResourcePatternType(kadm.ACLPatternLiteral)
		must.Get(admin.CreateACLs(t.Context(), acls.Operations(operations...)))(t)
	}
}

func TestSubjectsUseACLsOfTheirTopic(t *testing.T) {
	node, root, alice, allow := startSecured(t)
	allow("orders", write, configure)
	must.Eventually(t, "the ACLs", func() bool {
		return strings.HasPrefix(send(t, alice, `PUT /config/orders-key {"alias":"wages-value"}`), "200")
	})
	expect(t, send(t, root, `POST /subjects/wages-value/versions {"schema":"\"long\""}`), `{"id":1}`)
	expect(t, send(t, node.Registry, "GET /subjects"), "401")
	for _, c := range [][2]string{
		{`POST /subjects/orders-value/versions {"schema":"\"int\""}`, `{"id":2}`},
		{"GET /schemas/ids/2", "200"},
		{"GET /subjects", `["orders-value"]`},
		{"GET /schemas?aliases=true&subjectPrefix=orders-key", "[]"},
		{"GET /schemas/ids/1", "READ on the topic of a subject that has this schema"},
		{"GET /schemas/ids/1/subjects", "403"},
		{"GET /subjects/orders-key/versions/1", "READ on the topic of the subject that this alias refers to"},
		{`POST /subjects/wages-value/versions {"schema":"\"long\""}`, "WRITE on topic wages"},
		{
			`POST /subjects/orders-value/versions ` +
				`{"schema":"\"int\"","references":[{"name":"w","subject":"wages-value","version":1}]}`,
			"READ on topic wages",
		},
		{"DELETE /subjects/orders-value", "DELETE on topic orders"},
		{"PUT /config {}", "ALTER_CONFIGS on cluster"},
		{`PUT /mode/orders-value?force=true {"mode":"IMPORT"}`, "ALTER_CONFIGS on cluster"},
	} {
		expect(t, send(t, alice, c[0]), c[1])
	}
}

func TestProduceValidatesSchemaIDs(t *testing.T) {
	nodes := start(t, 2)
	client := connect(t, nodes[0])
	const (
		values   = "confluent.value.schema.validation=true"
		strategy = "confluent.value.subject.name.strategy=io.confluent.kafka.serializers.subject."
	)
	ids := map[string][16]byte{}
	for name, settings := range map[string][]string{
		"orders":  {values},
		"keys":    {"confluent.key.schema.validation=true"},
		"counted": {values, "moldau.schema.validation.count.only=true"},
		"named":   {values, strategy + "RecordNameStrategy"},
		"both":    {values, strategy + "TopicRecordNameStrategy"},
	} {
		topic := kmsg.CreateTopicsRequestTopic{
			Topic:             name,
			NumPartitions:     -1,
			ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1}}},
		}
		for _, setting := range settings {
			key, value, _ := strings.Cut(setting, "=")
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
		}
		ids[name] = must.Get((&kmsg.CreateTopicsRequest{
			TimeoutMillis: 60_000,
			Topics:        []kmsg.CreateTopicsRequestTopic{topic},
		}).RequestWith(t.Context(), client))(t).Topics[0].TopicID
	}
	// produce sends a batch and returns the error code and record errors of the response as text. Each payload is used
	// as both the key and the value of one record.
	produce := func(topic string, header []byte, payloads ...[]byte) (outcome string) {
		options := record.NewOptions(0)
		options.Codec = compress.LZ4
		batch := record.NewBuilder(options)
		for _, payload := range payloads {
			batch.Append(time.Now().UnixMilli(), payload, payload, record.Header{
				Key:   schema.ValueIDHeader,
				Value: header,
			})
		}
		req := kmsg.ProduceRequest{
			Topics: []kmsg.ProduceRequestTopic{{
				Topic:      topic,
				TopicID:    ids[topic],
				Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch.Build()}},
			}},
		}
		must.Eventually(t, "a final produce response", func() bool {
			p := must.Get(req.RequestWith(t.Context(), client.Broker(1)))(t).Topics[0].Partitions[0]
			outcome = fmt.Sprint("code ", p.ErrorCode)
			for _, r := range p.ErrorRecords {
				outcome += fmt.Sprintf(" [%d] %s", r.RelativeOffset, *r.ErrorMessage)
			}
			return p.ErrorCode == 0 || len(p.ErrorRecords) > 0
		})
		return outcome
	}
	id := func(n int32, more ...byte) []byte { return append(schema.AppendID(nil, n), more...) }

	expect(t, produce("orders", nil, id(1)),
		"code 87 [0] Record 0: its value has the schema id 1, which the registry does not know")
	// A schema that is registered through the other node is accepted by this node immediately.
	registered := send(t, nodes[1].Registry, `8 POST /subjects/orders-value/versions {"schema":"\"int\""}`)
	expect(t, produce("orders", nil, id(1, 2), nil, id(1)), "code 0")
	for _, subject := range []string{"p.B", "both-p.A"} {
		expect(t, send(t, nodes[1].Registry, "POST /subjects/"+subject+
			`/versions {"schemaType":"PROTOBUF","schema":"package p; message A {} message B {}"}`), `{"id":2}`)
	}
	expect(t, produce("orders", nil, id(1), id(2), id(1)),
		"code 87 [1] Record 1: its value has schema 2, which is not a version of orders-value")
	expect(t, produce("orders", nil, id(1), []byte{}), "code 87 [1] Record 1: its value has no schema id")
	guid, _ := schema.ParseGUID(regexp.MustCompile(`[-0-9a-f]{36}`).FindString(registered))
	expect(t, produce("orders", append([]byte{1}, guid[:]...), []byte("x")), "code 0")
	expect(t, produce("orders", id(2), id(1)), "code 87")
	expect(t, produce("keys", nil, nil, id(1)),
		"code 87 [1] Record 1: its key has schema 1, which is not a version of keys-key")
	const unregistered = "code 87 [1] Record 1: its value has schema 2, which is not registered under the subject for"
	expect(t, produce("named", nil, id(2, 2, 2), id(2, 0)), unregistered)
	expect(t, produce("both", nil, id(2, 0), id(2, 2, 2)), unregistered)
	expect(t, produce("counted", nil, []byte("x"), nil, []byte("y")), "code 0")
	expect(t, send(t, nodes[0].Console, "GET /metrics"), `moldau_schema_invalid_records_total{topic="counted"} 2`)
}
