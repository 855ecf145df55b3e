package integration

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/rest"
	"moldau.dev/moldau/internal/service/servicetest"
)

const authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"

func (u restClient) as(name string) restClient {
	return u.with("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(name+":secret")))
}

func (u restClient) allow(principal, operation, kind, name, host string) {
	u.t.Helper()
	u.want(fmt.Sprintf(`POST %s/acls `+
		`{"principal":%q,"operation":%q,"resource_type":%q,"resource_name":%q,"host":%q,"pattern_type":"LITERAL",`+
		`"permission":"ALLOW"}`,
		v3, principal, operation, kind, name, host), 201)
}

// clientFrom returns a client whose requests appear to come from the given IP address.
func clientFrom(t *testing.T, node *servicetest.Node, address string) restClient {
	handler := node.Handler()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.RemoteAddr = address + ":1"
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return clientAt(t, server.URL+"/rest")
}

// startSecuredREST starts n nodes with an authorizer, the super user root, and the users alice and bob, who have no
// ACLs.
func startSecuredREST(t *testing.T, n int, settings ...string) []*servicetest.Node {
	t.Helper()
	return startREST(t, n, append(settings,
		authorizer, "super.users=User:root;User:ANONYMOUS", "moldau.http.kafka.listener=PLAINTEXT",
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
		"inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config="+
			"org.apache.kafka.common.security.plain.PlainLoginModule required "+
			`username="root" password="secret" user_root="secret" user_alice="secret" user_bob="secret";`)...)
}

// A request that is both unauthorized and malformed must get 403. Any other status shows that it was parsed first.
func TestProduceAndCompareEndpointsAuthorizeBeforeParsing(t *testing.T) {
	t.Parallel()
	u := clientAt(t, startSecuredREST(t, 1)[0].REST)
	root, alice := u.as("root"), u.as("alice")
	root.createTopic("t", 1)
	root.allow("User:alice", "DESCRIBE", "TOPIC", "t", "*")
	root.allow("User:alice", "DESCRIBE_CONFIGS", "TOPIC", "t", "*")
	alice.await("GET "+v3+"/topics/t/configs", 200)
	placeholders := strings.NewReplacer("{cluster}", "-", "{topic}", "t", "{partition}", "0")
	for _, route := range rest.Routes() {
		if route.IsProduce() || route.IsReadByPost() || strings.HasSuffix(route.Pattern, "/compare") {
			alice.want(placeholders.Replace(route.Pattern)+"?with=t&filter=( {", 403, "moldau acls allow User:alice")
		}
	}
}

func TestDeniedWriteToADelayTopicNamesTheTargetSetting(t *testing.T) {
	t.Parallel()
	u := clientAt(t, startSecuredREST(t, 1)[0].REST)
	root, alice := u.as("root"), u.as("alice")
	root.createTopic("jobs", 1)
	root.want(`POST `+v3+`/topics {"topic_name":"later","partitions_count":1,`+
		`"configs":[{"name":"moldau.delay.target","value":"jobs"}]}`, 201)
	root.allow("User:alice", "WRITE", "TOPIC", "later", "*")
	alice.await(`POST `+v3+`/topics/later/records {"value":{"type":"STRING","data":"x"}}`, 200,
		"alice has Write on topic later", "moldau.delay.target")
}

func TestUnauthorizedUserCannotEvictConsumerInstances(t *testing.T) {
	t.Parallel()
	u := clientAt(t, startSecuredREST(t, 1)[0].REST)
	root, alice := u.as("root"), u.as("alice")
	root.want(`POST /consumers/g {"name":"i"}`, 200)
	for range rest.MaxConsumers - 1 {
		root.want("POST /consumers/g {}", 200)
	}
	alice.want("POST /consumers/g {}", 403, "moldau acls allow User:alice read --group g")
	root.want("GET "+instancePath+"/subscription", 200)
}

func TestRequestsAreAuthorizedWithCallersACLs(t *testing.T) {
	t.Parallel()
	nodes := startSecuredREST(t, 2)
	anonymous := clientAt(t, nodes[0].REST).withFormat("json")
	root, alice := anonymous.as("root"), anonymous.as("alice")
	anonymous.want("GET /topics", 401, "40101")
	anonymous.as("eve").want("GET /topics", 401)
	root.want("POST "+v3+`/topics {"topic_name":"t","replicas_assignments":{"0":[1],"1":[2]}}`, 201)
	root.await("GET /topics/t/partitions/1/offsets", 200) // Wait until broker 2 has created its partition.
	const send = `POST /topics/t {"records":[{"value":1,"partition":0},{"value":1,"partition":1}]}`
	root.want(send, 200)
	// Search by key as the super user, so that the key index gets built. The test later checks that the index does not
	// serve unauthorized users.
	root.want("GET "+recordsPath+"?key=k", 200)
	alice.want("GET /topics", 200, "[]")
	denied := map[string]string{
		send: "write --topic t",

		"GET " + recordsPath + "?key=k":                              "read --topic t",
		"DELETE " + v3 + "/topics/t":                                 "delete --topic t",
		"GET " + v3 + "/topics/t/configs":                            "describe-configs --topic t",
		"GET " + v3 + "/acls":                                        "describe --cluster",
		"POST " + v3 + `/topics {"topic_name":"u"}`:                  "create --topic u",
		"GET " + v3 + "/consumer-groups/g/lags":                      "describe --group g",
		"PUT " + v3 + `/broker-configs/log.retention.ms {"value":1}`: "alter-configs --cluster",
		"GET " + v3 + "/topics/t/compare?with=t":                     "describe-configs --topic t",
	}
	for range 2 {
		for request, acl := range denied {
			alice.want(request, 403, "40301", "moldau acls allow User:alice "+acl)
		}
		root.allow("User:alice", "DESCRIBE", "TOPIC", "t", "*")
		alice.await("GET /topics", 200, `"t"`)
	}
	root.allow("User:alice", "ALL", "TOPIC", "t", "*")
	alice.await(send, 200, "!ACL", `!"offset":null`)
	root.allow("User:alice", "READ", "GROUP", "g", "*")
	alice.await(`POST /consumers/g {"name":"i"}`, 200)
	root.want("DELETE "+v3+"/acls?principal=User:alice&resource_type=GROUP&pattern_type=ANY"+
		"&operation=ANY&permission=ANY", 200)
	for _, node := range nodes {
		clientAt(t, node.REST).as("alice").await("GET "+v3+"/consumer-groups/g/lags", 403)
	}
	clientAt(t, nodes[1].REST).as("alice").await("POST "+instancePath+`/subscription {"topics":["t"]}`, 204)
	alice.await(pollRequest, 403, "read --group g")
	clientAt(t, nodes[1].REST).as("root").want(pollRequest, 404)

	// Every broker evaluates host ACLs against the address of the HTTP client.
	root.allow("User:bob", "READ", "TOPIC", "t", "10.1.2.3")
	root.allow("User:bob", "WRITE", "TOPIC", "t", "127.0.0.1")
	anonymous.as("bob").await(send, 200, `!"offset":null`)
	remote := clientFrom(t, nodes[0], "10.1.2.3").as("bob").withFormat("json")
	remote.await("GET "+recordsPath+"?partition=1", 200, `"partition_id":1`)
	remote.want(send, 403, `!"error":null`)

	// Host ACLs also apply to a consumer instance that was created from another address, whichever node receives the
	// request.
	root.allow("User:bob", "READ", "GROUP", "g", "*")
	const assign = "POST " + instancePath + `/assignments {"partitions":[{"topic":"t","partition":0}]}`
	remote.await(`POST /consumers/g {"name":"i","format":"json","auto.offset.reset":"earliest"}`, 200)
	for _, node := range nodes {
		local := clientAt(t, node.REST).as("bob")
		remote.want("DELETE "+instancePath+"/subscription", 204)
		local.want(assign, 204)
		local.await(pollRequest, 403, "read --topic t")
		remote.want("POST "+instancePath+"/positions/beginning", 204)
		local.want("POST "+instancePath+"/positions/end", 403, "read --topic t")
		local.want(pollRequest, 403, "read --topic t")
		remote.await(pollRequest, 200, `"value":1`)
	}

	root.want("DELETE "+v3+"/acls?principal=User:bob", 400)
	root.want("DELETE "+v3+"/acls?principal=User:bob&resource_type=ANY&pattern_type=ANY&operation=READ&permission=ANY",
		200, "10.1.2.3", "!WRITE")
	remote.await("GET "+recordsPath, 403)
}

func TestForgedClientAddressIsRejected(t *testing.T) {
	t.Parallel()
	for _, node := range startREST(t, 2) {
		forged := kgo.SoftwareNameAndVersion(service.Software, "for-1-"+strings.Repeat("0", 32))
		client, _ := kgo.NewClient(kgo.SeedBrokers(node.Kafka), forged)
		if client.Ping(t.Context()) == nil {
			t.Error("a forged client address token was accepted")
		}
		client.Close()
		clientFrom(t, node, "10.1.2.3").want("GET /topics", 403, "accepts only local connections")
	}
}

func TestReadOnlyModeRejectsEveryChange(t *testing.T) {
	t.Parallel()
	u := clientAt(t, startREST(t, 1, "moldau.http.read.only=true")[0].REST)
	for _, route := range rest.Routes() {
		request := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(
			strings.NewReplacer("{$}", "", "{cluster}", "-").Replace(route.Pattern), "1")
		if route.IsReadByPost() {
			u.want(request, 404)
		} else if !strings.HasPrefix(request, "GET") || strings.Contains(request, "/instances/") {
			u.want(request, 403, "moldau.http.read.only")
		}
	}
	u.want("GET "+recordsPath, 404)
	u.want("GET /topics", 200, "[]")
}

func TestCrossOriginAndDNSRebindingRequestsAreRejected(t *testing.T) {
	t.Parallel()
	u := clientAt(t,
		startREST(t, 1, "moldau.http.allowed.hosts=*.example.com",
			"moldau.http.allowed.origins=https://shop.test")[0].REST)
	for attack, header := range map[string][]string{
		"form": {
			"Origin", "https://evil.test", "Sec-Fetch-Site", "cross-site", "Content-Type", "text/plain",
		},
		"form over plain HTTP":  {"Origin", "http://evil.test"},
		"sandboxed frame":       {"Origin", "null"},
		"image":                 {"Sec-Fetch-Site", "cross-site"},
		"image over plain HTTP": {"Referer", "http://evil.test/"},
		"another port":          {"Origin", "http://127.0.0.1:3", "Sec-Fetch-Site", "same-site"},

		"rebinding":                                {"Host", "evil.test", "Origin", "http://evil.test"},
		"rebinding with GET":                       {"Host", "evil.test", "User-Agent", "Mozilla/5.0"},
		"rebinding with another User-Agent":        {"Host", "evil.test", "Accept-Language", ""},
		"rebinding with an allowed host as prefix": {"Host", "a.example.com.evil.test", "User-Agent", "Mozilla/5.0"},
		"rebinding with X-Forwarded-Host": {
			"Host", "evil.test", "X-Forwarded-Host", "localhost", "User-Agent", "Mozilla/5.0",
		},
	} {
		for _, request := range []string{
			"POST " + v3 + `/topics {"topic_name":"t"}`, "GET /topics", "OPTIONS /topics",
		} {
			if _, err := u.with(header...).try(request, 403, "moldau.http.allowed."); err != nil {
				t.Errorf("%s: %v", attack, err)
			}
		}
	}
	u.with("Host", "kafka").want("GET /topics", 200, "[]")
	u.with("Host", "kafka", "Accept-Language", "*", "Sec-Fetch-Mode", "cors", "User-Agent", "node").
		want("GET /topics", 200)
	u.with("Host", "a.example.com:80", "Origin", "http://a.example.com:80").want("POST /", 200)
	for request, status := range map[string]int{"OPTIONS /topics": 204, "POST /": 200} {
		resp := u.with("Origin", "https://shop.test", "Sec-Fetch-Site", "cross-site").open(request)
		resp.Body.Close()
		if resp.StatusCode != status || resp.Header.Get("Access-Control-Allow-Origin") != "https://shop.test" {
			t.Errorf("%s from an allowed origin: got %+v", request, resp)
		}
	}
}
