package integration

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/conntest"
	"moldau.dev/moldau/internal/service/rest"
)

const (
	instancePath = "/consumers/g/instances/i"
	pollRequest  = "GET " + instancePath + "/records?timeout=20000"
)

func TestConsumerInstanceIsReachableThroughAnyNode(t *testing.T) {
	t.Parallel()
	nodes := startREST(t, 3, "log.retention.ms=-1")
	a := clientAt(t, nodes[0].REST)
	b := clientAt(t, nodes[1].REST)
	c := clientAt(t, nodes[2].Console+"/rest")
	a.createTopic("t", 1)
	awaitTopic(t, nodes)
	a.withFormat("binary").want(`POST /topics/t `+
		`{"records":[{"value":"MA==","timestamp":4000,"headers":[{"key":"h","value":"eA=="}]},{"value":"MQ==",`+
		`"timestamp":5000},{"value":"ew=="},{"value":"Mw=="}]}`, 200)
	a.withFormat("binary").want(`POST /topics/t {"records":[{"value":"MA==","partition":"7"}]}`, 404)
	create := `POST /consumers/g {"name":"i","format":"json","auto.offset.reset":"earliest"}`
	b.want(create, 200, b.base+instancePath)
	a.want(create, 409, "40902")
	c.want(pollRequest, 409, "40903")
	c.want("POST "+instancePath+`/subscription {"topic_pattern":"\\u0074|u"}`, 204)
	a.with("Accept", "application/vnd.kafka.avro.v2+json").want(pollRequest, 406, "40601")
	a.await(pollRequest, 200, `[{"topic":"t","key":null,"value":0,"partition":0,"offset":0,"timestamp":4000,`+
		`"headers":[{"key":"h","value":"eA=="}]},`, `"offset":1`, `!"offset":3`)
	c.want("GET "+instancePath+"/subscription", 200, `["t"]`)
	// No offset is committed yet, because auto-commit happens only at the next poll.
	c.want("GET "+instancePath+"/offsets", 200, `"offsets":[]`)
	c.want(pollRequest, 422, "Offset 2 of t-0")
	c.want("GET "+instancePath+"/offsets", 200, `"offset":2`)
	b.want("POST "+instancePath+`/positions {"offsets":[{"topic":"t","partition":"0","offset":"3"}]}`, 204)
	// HEAD is rejected on the poll endpoint, because it would consume records without returning them.
	b.want("HEAD "+instancePath+"/records", 405)
	a.want(pollRequest, 200, `"value":3`)
	a.want("POST "+instancePath+`/offsets {"offsets":[{"topic":"t","partition":0,"offset":0,"metadata":"m"}]}`, 200)
	a.want("GET "+instancePath+`/offsets {"partitions":[{"topic":"t","partition":0}]}`, 200,
		`"offset":1,"metadata":"m"`)
	a.want(
		"POST "+instancePath+
			`/positions {"timestamps":[{"topic":"t","partition":0,"timestamp":"1970-01-01T00:00:05Z"}]}`,
		204)
	a.want(pollRequest, 200, `"value":1`, `!"value":0`)
	a.want("POST "+instancePath+`/positions/beginning {"partitions":[{"topic":"t","partition":1}]}`, 409)
	a.want("POST "+instancePath+"/positions/end", 204)
	c.want("DELETE "+instancePath, 204)
	a.want(pollRequest, 404, "40403")

	c.want(create, 200)
	a.want("GET "+instancePath+`/offsets {"partitions":[{"topic":"t","partition":0}]}`, 200, `"offset":4`)
	nodes[2].Stop()
	a.want(pollRequest, 404, "Create it again")
}

func TestConsumerInstancesRebalanceAndResumeAtCommittedOffsets(t *testing.T) {
	t.Parallel()
	u := clientAt(t, startREST(t, 1)[0].REST).withFormat("json")
	u.createTopic("t", 2)
	const other, send = "/consumers/g/instances/j", `POST /topics/t ` +
		`{"records":[{"value":1,"partition":0},{"value":1,"partition":1}]}`
	u.want(send, 200)
	u.want(`POST /consumers/g {"name":"i","auto.offset.reset":"earliest"}`, 200)
	u.want(`POST /consumers/g {"name":"j","auto.offset.reset":"none"}`, 200)
	u.want("POST "+instancePath+`/subscription {"topics":["t"]}`, 204)
	u.await(pollRequest, 200, `"offset":0`, `"offset":0`)
	u.want("POST "+other+`/subscription {"topics":["t"]}`, 204)
	u.await("GET "+other+"/assignments", 200, `"topic":"t"`)
	u.want(send, 200)
	u.want(pollRequest, 200, `"offset":1`, "!},{")
	u.want("GET "+other+"/records?timeout=20000", 200, `"offset":1`, "!},{")
}

func TestIdleConsumerIsClosed(t *testing.T) {
	t.Parallel()
	u := clientAt(t, startREST(t, 1, "moldau.rest.consumer.instance.timeout.ms=50")[0].REST)
	u.want(`POST /consumers/g {"format":"xml"}`, 422, "42204")
	u.want(`POST /consumers/g {"name":"i"}`, 200)
	u.await("GET "+instancePath, 404)
}

func TestOneClientCannotMonopolizeConsumerInstances(t *testing.T) {
	t.Parallel()
	node := startREST(t, 1, "moldau.http.kafka.listener=PLAINTEXT")[0]
	greedy := clientFrom(t, node, "10.0.0.1")
	other := clientFrom(t, node, "10.0.0.2")
	greedy.want(`POST /consumers/g {"name":"i"}`, 200)
	greedy.want(`POST /consumers/g {"name":"unused"}`, 200)
	for range rest.MaxConsumers - 2 {
		greedy.want("POST /consumers/g {}", 200)
	}
	greedy.want("POST /consumers/g {}", 429, "limit for consumer instances")
	greedy.want("GET "+instancePath+"/assignments", 200)
	other.want("POST /consumers/g {}", 200)
	greedy.await("GET /consumers/g/instances/unused", 404, "limit for consumer instances")
	greedy.want("GET "+instancePath+"/assignments", 200)
	clientAt(t, node.Console).want("GET /metrics", 200,
		`moldau_http_rejections_total{resource="consumer instances",action="rejected"} 1`,
		`moldau_http_rejections_total{resource="consumer instances",action="revoked"} 1`)
}

// The Kafka client of a consumer instance keeps using the Identity (user and client address) that sent the subscribe
// request. That Identity must not expire, even if all later requests come from another address.
func TestGroupMemberStaysLoggedInWhenClientAddressChanges(t *testing.T) {
	t.Parallel()
	node := startREST(t, 1)[0]
	clientAt(t, node.REST).createTopic("t", 1)
	var lifetimes sync.Map // lifetimes maps each client address to the context of its latest identity.
	seed := []kgo.Opt{kgo.SeedBrokers(node.Kafka)}
	host := service.NewHost(service.Options{
		Config:   config.HTTP{MaxRequestBytes: 1 << 20, ConsumerInstanceTimeout: time.Hour},
		Services: service.Services{rest.Definition()}, RecheckInterval: 10 * time.Millisecond,
		Cluster: service.Cluster{
			ServiceOpts: seed,
			UserOpts: func(ctx context.Context, _ string, from netip.Addr) []kgo.Opt {
				lifetimes.Store(from.String(), ctx)
				return seed
			},
		},
	})
	defer host.Close()
	server := &service.Server{MaxConnections: 100, Logger: slog.New(slog.DiscardHandler)}
	defer server.Close()
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { host.Serve(service.REST, w, r) })
	caller := func(address string) restClient {
		return clientAt(t, "http://"+conntest.Listen(t, server, handler, address))
	}
	lifetime := func(address string) context.Context {
		ctx, _ := lifetimes.Load(address)
		return ctx.(context.Context)
	}

	first := caller("10.0.0.1")
	second := caller("10.0.0.2")
	idle := caller("10.0.0.3")
	first.want(`POST /consumers/g {"name":"i"}`, 200)
	first.want("POST "+instancePath+`/subscription {"topics":["t"]}`, 204)
	second.want("GET "+instancePath+"/subscription", 200)
	for range 3 { // Wait until unused identities have expired.
		idle.want("GET /topics", 200)
		<-lifetime("10.0.0.3").Done()
	}
	if lifetime("10.0.0.1").Err() != nil {
		t.Fatal("the identity of the group member has expired")
	}
	second.want("DELETE "+instancePath+"/subscription", 204)
	<-lifetime("10.0.0.1").Done()
}
