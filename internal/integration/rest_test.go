package integration

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/registry"
	"moldau.dev/moldau/internal/service/rest"
	"moldau.dev/moldau/internal/service/servicetest"
)

const v3 = "/v3/clusters/-"

func startREST(t *testing.T, n int, settings ...string) []*servicetest.Node {
	t.Helper()
	return servicetest.Start(t, service.Services{registry.Definition(), rest.Definition()}, n, settings...)
}

// restClient sends HTTP requests to one base URL.
type restClient struct {
	t      *testing.T
	base   string
	header []string // header holds alternating header names and values.
	client *http.Client
}

func clientAt(t *testing.T, base string) restClient { return restClient{t: t, base: base} }

func (u restClient) with(header ...string) restClient {
	u.header = append(header, u.header...)
	return u
}

func (u restClient) withFormat(format string) restClient {
	return u.with("Content-Type", "application/vnd.kafka."+format+".v2+json")
}

// open sends a request of the form "METHOD /path body" and returns the response.
func (u restClient) open(request string) *http.Response {
	u.t.Helper()
	parts := append(strings.SplitN(request, " ", 3), "")
	r, err := http.NewRequestWithContext(u.t.Context(), parts[0], u.base+parts[1], strings.NewReader(parts[2]))
	if err != nil {
		u.t.Fatal(err)
	}
	for i := 0; i < len(u.header); i += 2 {
		r.Header.Set(u.header[i], u.header[i+1])
	}
	r.Host = r.Header.Get("Host")
	resp, err := cmp.Or(u.client, servicetest.Client).Do(r)
	if err != nil {
		u.t.Fatal(err)
	}
	return resp
}

// try sends a request and returns the response body. It returns an error unless the response has the given status and
// contains the parts in order. A part that starts with "!" must not occur in the body.
func (u restClient) try(request string, status int, parts ...string) (string, error) {
	u.t.Helper()
	resp := u.open(request)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	body, ok := string(b), err == nil && resp.StatusCode == status
	remaining := body
	for _, part := range parts {
		found := !strings.Contains(body, part[1:])
		if part[0] != '!' {
			_, remaining, found = strings.Cut(remaining, part)
		}
		ok = ok && found
	}
	if !ok {
		return body, errors.Join(err,
			fmt.Errorf("%.300s\n got %d %.1500s\nwant %d %s", request, resp.StatusCode, body, status, parts))
	}
	return body, nil
}

func (u restClient) want(request string, status int, parts ...string) string {
	u.t.Helper()
	body, err := u.try(request, status, parts...)
	if err != nil {
		u.t.Error(err)
	}
	return body
}

// await repeats a request until the response has the expected status and contains all strings in parts.
func (u restClient) await(request string, status int, parts ...string) {
	u.t.Helper()
	must.Eventually(u.t, request, func() error {
		_, err := u.try(request, status, parts...)
		return err
	})
}

func (u restClient) createTopic(topic string, partitions int) {
	u.t.Helper()
	u.want(fmt.Sprintf(`POST %s/topics {"topic_name":%q,"partitions_count":%d}`, v3, topic, partitions), 201)
}

// awaitTopic waits until every node has the metadata of topic t. This is needed because a proxy may query any broker.
func awaitTopic(t *testing.T, nodes []*servicetest.Node) {
	t.Helper()
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}
	for _, node := range nodes {
		client, _ := kgo.NewClient(kgo.SeedBrokers(node.Kafka))
		defer client.Close()
		must.Eventually(t, "the metadata of the topic", func() bool {
			resp, err := req.RequestWith(t.Context(), client.SeedBrokers()[0])
			must.OK(t, err)
			return resp.Topics[0].ErrorCode == 0
		})
	}
}

func jsonField(document, name string) string {
	var fields map[string]any
	_ = json.Unmarshal([]byte(document), &fields)
	return fmt.Sprint(fields[name])
}

func TestTopicAndConfigAdminEndpoints(t *testing.T) {
	t.Parallel()
	node := startREST(t, 1)[0]
	u := clientAt(t, node.REST)
	u.want("GET /kafka/v3/clusters/", 200, `"resource_name":"crn:///kafka=`+node.ClusterID()+`"`, "KafkaClusterList")
	u.want("GET /v3/clusters/other", 404)
	u.want("PUT /topics", 405, `"error_code":405`)
	u.want("POST "+v3+`/topics {"topic_name":"t","validate_only":true}`, 200)
	u.want("GET "+v3+"/topics/t", 404, "40403")
	u.want("GET "+v3+"/topics/t/records", 404, "The topic or partition does not exist")
	u.want("GET /topics/t/partitions", 404, "40401")
	u.want("POST "+v3+`/topics `+
		`{"topic_name":"t","replicas_assignments":{"0":[1]},"configs":[{"name":"retention.ms","value":5000000}]}`, 201,
		`"partitions_count":1`)
	u.want("POST "+v3+`/topics {"topic_name":"t"}`, 400, "40002", "already exists")
	u.want("PATCH "+v3+`/topics/t {"partitions_count":2}`, 200, `"partitions_count":2`)
	u.want("GET /topics/t",
		200, `"retention.ms":"5000000"`, `"partition":1,"replicas":[{"broker":1,"in_sync":true,"leader":true}]`)
	u.want("GET /topics/t/partitions/2", 404, "40402")
	u.want("GET /brokers", 200, `{"brokers":[1]}`)
	u.want("GET "+v3+"/topics/t?include_authorized_operations=true", 200, `"READ"`)
	u.want("GET "+v3+"/topics/t/partitions/1/replicas/1", 200, `/topic=t/partition=1/replica=1"`)
	u.want("GET "+v3+"/brokers/2/partition-replicas", 404)
	for path, name := range map[string]string{
		"/topics/t/configs":  "max.message.bytes",
		"/brokers/1/configs": "message.max.bytes",
		"/broker-configs":    "log.retention.bytes",
	} {
		u.want("PUT "+v3+path+"/"+name+` {"value":"77777"}`, 204)
		u.want("POST "+v3+path+`:alter {"validate_only":true,"data":[{"name":"`+name+`","operation":"DELETE"}]}`, 204)
		u.await("GET "+v3+path+"/"+name, 200, `"source":"DYNAMIC_`, `"value":"77777"`)
		u.want("DELETE "+v3+path+"/"+name, 204)
		u.await("GET "+v3+path, 200, `!"77777"`)
	}
	u.want("PUT "+v3+`/topics/t/configs/retention.ms {"value":"soon"}`, 400, "soon")
	u.want("GET "+v3+"/topics/-/configs", 200, `"topic_name":"t"`)
	clientAt(t, node.Console).with("X-Forwarded-Proto", "https", "X-Forwarded-Host", "h", "X-Forwarded-Prefix", "/p").
		want("GET /rest"+v3, 200, `"https://h/p/rest/v3/clusters/`)
	u.want("DELETE "+v3+"/topics/t", 204)
	u.want("GET /topics", 200, "[]")
}

func TestEveryResourceLinkResolves(t *testing.T) {
	t.Parallel()
	u := clientAt(t, startREST(t, 1, authorizer, "super.users=User:ANONYMOUS")[0].REST)
	u.withFormat("json").want(`POST /topics/t {"records":[{"value":1},{"value":2},{"value":3}]}`, 200)
	u.want(`POST /consumers/a%2Fb {"name":"i","auto.offset.reset":"earliest"}`, 200)
	u.want(`POST /consumers/a%2Fb/instances/i/subscription {"topics":["t"]}`, 204)
	u.await("GET /consumers/a%2Fb/instances/i/records?max_bytes=1", 200, `"offset":0`)
	u.want("POST /consumers/a%2Fb/instances/i/offsets", 200)
	u.want("GET "+v3+"/consumer-groups/a%2Fb/lag-summary", 200, `"total_lag":2`)
	u.want("GET "+v3+"/consumer-groups/none/lags", 404)
	u.allow("User:a", "READ", "TOPIC", "t", "*")
	link, seen := regexp.MustCompile(`"`+u.base+`([^"]*)"`), map[string]bool{}
	for open := []string{"/v3/clusters"}; len(open) > 0; open = open[1:] {
		for _, m := range link.FindAllStringSubmatch(u.want("GET "+open[0], 200), -1) {
			if !seen[m[1]] && !strings.HasSuffix(m[1], "0/reassignment") && !strings.Contains(m[1], "/configs/") {
				seen[m[1]], open = true, append(open, m[1])
			}
		}
	}
	if len(seen) < 25 {
		t.Errorf("got %d links, want at least 25", len(seen))
	}
}

func TestOneClientCannotStarveOthersOnAnyRESTRoute(t *testing.T) {
	t.Parallel()
	node := startREST(t, 1)[0]
	clientAt(t, node.REST).createTopic("t", 1)
	patterns := []string{
		"GET " + recordsPath + "?format=sse", "GET " + recordsPath + "?format=ndjson&follow=true",
		"POST " + recordsPath,
	}
	for _, route := range rest.Routes() {
		patterns = append(patterns, strings.Replace(route.Pattern, "{cluster}", "-", 1))
	}
	node.AttackService(t, service.Services{rest.Definition()}, service.REST, "/topics", patterns)
}
