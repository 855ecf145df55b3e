package integration

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/iceberg"
	"moldau.dev/moldau/internal/service/registry"
	"moldau.dev/moldau/internal/service/servicetest"
)

const (
	tablesPath = "/iceberg/v1/namespaces/moldau/tables"
	tokenPath  = "/iceberg/v1/oauth/tokens"
)

// principalEcho stands in for the console. It responds with the user's principal.
type principalEcho struct{}

func (principalEcho) Close() {}

func (principalEcho) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if id := service.IdentityOf(r); id != nil {
		fmt.Fprint(w, id.Principal)
	}
}

func icebergServices() service.Services {
	console := servicetest.Stub(service.Console,
		func(*service.Host) (service.Handler, error) { return principalEcho{}, nil })
	return service.Services{registry.Definition(), iceberg.Definition(), console}
}

// icebergCluster is a broker and a Kafka client that may do everything.
type icebergCluster struct {
	*servicetest.Node
	// node is what the broker offers to its services.
	node  *service.Node
	t     *testing.T
	kafka *kgo.Client
	admin *kadm.Client
}

func startIceberg(t *testing.T, settings ...string) *icebergCluster {
	t.Helper()
	opened := make(chan *service.Node, 1)
	spy := service.Definition{Name: "spy", Eager: true, Open: func(h *service.Host) (service.Handler, error) {
		opened <- h.Node
		return principalEcho{}, nil
	}}
	node := servicetest.Start(t, append(icebergServices(), spy), 1, settings...)[0]
	kafka, err := kgo.NewClient(kgo.SeedBrokers(node.Kafka))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(kafka.Close)
	return &icebergCluster{node, <-opened, t, kafka, kadm.NewClient(kafka)}
}

func withStore(t *testing.T) string { return "moldau.store.url=" + t.TempDir() }

// startSecuredIceberg starts a broker with ACLs, the superuser root, and the user alice. Both have the password
// "secret".
func startSecuredIceberg(t *testing.T) *icebergCluster {
	t.Helper()
	c := startIceberg(t, withStore(t),
		"listeners=PLAINTEXT://127.0.0.1:0,OUT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUT:SASL_PLAINTEXT",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS;User:root", "sasl.enabled.mechanisms=SCRAM-SHA-256",
		"connection.failed.authentication.delay.ms=0")
	c.setPassword("root", "secret")
	c.setPassword("alice", "secret")
	return c
}

func (c *icebergCluster) setPassword(user, password string) {
	c.t.Helper()
	_, err := c.admin.AlterUserSCRAMs(c.t.Context(), nil,
		[]kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: password}})
	if err != nil {
		c.t.Fatal(err)
	}
	c.await("/iceberg/v1/config", basicHeader(user, password), `"endpoints"`)
}

func (c *icebergCluster) allowRead(principal, topic string) {
	c.t.Helper()
	_, err := c.admin.CreateACLs(c.t.Context(), kadm.NewACLs().Allow(principal).AllowHosts().Topics(topic).
		Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral))
	if err != nil {
		c.t.Fatal(err)
	}
}

// createTable creates a topic that has a table, and waits until the catalog has it.
func (c *icebergCluster) createTable(topic string) {
	c.t.Helper()
	settings := map[string]*string{"iceberg.enable": new("true"), "iceberg.commit.interval.ms": new("100")}
	if _, err := c.admin.CreateTopic(c.t.Context(), 1, 1, settings, topic); err != nil {
		c.t.Fatal(err)
	}
	c.await(tablesPath+"/"+topic, basicHeader("root", "secret"), `"metadata-location"`)
}

func basicHeader(user, password string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

func bearerHeader(token string) string { return "Authorization: Bearer " + token }

// send sends a request to the main port. route is a method and a path. header has the form "Name: value", or is empty.
// The result is the status, a space, and the body.
func (c *icebergCluster) send(route, header, body string) string {
	c.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	r, err := http.NewRequestWithContext(c.t.Context(), method, c.Console+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	if path == tokenPath {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	if name, value, ok := strings.Cut(header, ": "); ok {
		r.Header.Set(name, value)
	}
	resp, err := servicetest.Client.Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return fmt.Sprint(resp.StatusCode, " ", string(text))
}

// check fails the test unless a result of send has the status and contains part.
func (c *icebergCluster) check(got string, status int, part string) {
	c.t.Helper()
	if !strings.HasPrefix(got, fmt.Sprint(status, " ")) || !strings.Contains(got, part) {
		c.t.Errorf("got %.2000s, want the status %d and %s", got, status, part)
	}
}

// await repeats a GET request until its result contains part, and returns that result.
func (c *icebergCluster) await(path, header, part string) (got string) {
	c.t.Helper()
	must.Eventually(c.t, part, func() error {
		got = c.send("GET "+path, header, "")
		if !strings.Contains(got, part) {
			return fmt.Errorf("GET %s: got %s", path, got)
		}
		return nil
	})
	return got
}

// token requests a token.
func (c *icebergCluster) token(header, form string) string {
	c.t.Helper()
	got := c.send("POST "+tokenPath, header, form)
	var response struct {
		Token     string `json:"access_token"`
		Type      string `json:"token_type"`
		ExpiresIn int    `json:"expires_in"`
	}
	err := json.Unmarshal([]byte(strings.TrimPrefix(got, "200 ")), &response)
	if err != nil || response.Token == "" || response.Type != "bearer" || response.ExpiresIn != 12*3600 {
		c.t.Fatalf("the response to %s is not a token: %s", form, got)
	}
	return response.Token
}

const aliceForm = "grant_type=client_credentials&client_id=alice&client_secret=secret&scope=catalog"

func exchangeForm(token string) string {
	return url.Values{
		"grant_type": {"urn:ietf:params:oauth:grant-type:token-exchange"}, "subject_token": {token},
	}.Encode()
}

func TestIcebergCatalogRoutes(t *testing.T) {
	t.Parallel()
	c := startIceberg(t, withStore(t))
	if _, err := c.admin.CreateTopic(t.Context(), 1, 1, nil, "plain"); err != nil {
		t.Fatal(err)
	}
	c.createTable("orders")
	for _, test := range []struct {
		route  string
		status int
		part   string
	}{
		{"GET /config", 200, `"GET /v1/{prefix}/namespaces"`},
		{"GET /namespaces", 200, `{"namespaces":[["moldau"]]}`},
		{"GET /namespaces?parent=moldau", 200, `{"namespaces":[]}`},
		{"GET /namespaces/moldau", 200, `"namespace":["moldau"]`},
		{"HEAD /namespaces/moldau", 204, ""},
		{"GET /namespaces/moldau/tables", 200, `{"identifiers":[{"name":"orders","namespace":["moldau"]}]}`},
		{"GET /namespaces/moldau/tables/orders", 200, `"format-version":2`},
		{"HEAD /namespaces/moldau/tables/orders", 204, ""},

		{"GET /namespaces/other", 404, "NoSuchNamespaceException"},
		{"GET /namespaces/other/tables", 404, "NoSuchNamespaceException"},
		{"GET /namespaces/other/tables/orders", 404, "NoSuchTableException"},
		{"GET /namespaces/moldau/tables/missing", 404, "NoSuchTableException"},
		{"GET /namespaces/moldau/tables/plain", 404, "NoSuchTableException"},
		{"HEAD /namespaces/moldau/tables/missing", 404, ""},
		{"GET /namespaces/moldau/views", 404, `"NotFoundException"`},

		{"POST /namespaces", 403, "read-only"},
		{"POST /namespaces/moldau/tables", 403, "read-only"},
		{"POST /namespaces/moldau/tables/orders", 403, "read-only"},
		{"DELETE /namespaces/moldau/tables/orders", 403, `"type":"ForbiddenException"`},
	} {
		t.Log(test.route)
		c.check(c.send(strings.Replace(test.route, " ", " /iceberg/v1", 1), "", ""), test.status, test.part)
	}
}

func TestCatalogSaysWhyItIsUnavailable(t *testing.T) {
	t.Parallel()
	c := startIceberg(t)
	c.check(c.send("GET /iceberg/v1/config", "", ""), 400, "--store")
	c = startIceberg(t, withStore(t), "moldau.iceberg.catalog.url=http://127.0.0.1:1")
	c.check(c.send("GET /iceberg/v1/config", "", ""), 400, "external catalog")
}

func TestTablesNeedReadPermission(t *testing.T) {
	t.Parallel()
	c := startSecuredIceberg(t)
	c.createTable("hers")
	c.createTable("payroll")
	alice := basicHeader("alice", "secret")
	for _, path := range []string{"/iceberg/v1/config", tablesPath, tablesPath + "/hers"} {
		c.check(c.send("GET "+path, "", ""), 401, `"type":"NotAuthorizedException"`)
	}

	c.check(c.send("GET "+tablesPath, alice, ""), 200, `{"identifiers":[]}`)
	for _, method := range []string{"GET ", "HEAD "} {
		existing := c.send(method+tablesPath+"/payroll", alice, "")
		c.check(existing, 403, "")
		missing := c.send(method+tablesPath+"/missing", alice, "")
		if strings.ReplaceAll(missing, "missing", "payroll") != existing {
			t.Errorf("the responses reveal which table exists:\n%s\n%s", existing, missing)
		}
	}

	c.allowRead("User:alice", "hers")
	c.await(tablesPath+"/hers", alice, `"metadata-location"`)
	c.check(c.send("GET "+tablesPath, alice, ""), 200, `{"identifiers":[{"name":"hers","namespace":["moldau"]}]}`)
	c.check(c.send("GET "+tablesPath+"/payroll", alice, ""), 403, "does not have the ACL READ")
}

func TestCatalogTokenActsAsItsUser(t *testing.T) {
	t.Parallel()
	c := startSecuredIceberg(t)
	first := c.token("", aliceForm)
	for _, token := range []string{
		first,
		c.token(basicHeader("alice", "secret"), "grant_type=client_credentials"),
		c.token(bearerHeader("expired"), aliceForm),
		c.token(bearerHeader(first), exchangeForm(first)),
		c.token(basicHeader("alice", "secret"), exchangeForm("expired")),
	} {
		c.check(c.send("GET "+tablesPath+"/payroll", bearerHeader(token), ""), 403, "User:alice does not have")
	}
}

func TestCatalogTokenRequestIsRejected(t *testing.T) {
	t.Parallel()
	c := startSecuredIceberg(t)
	for _, test := range []struct {
		form   string
		status int
		code   string
	}{
		{"grant_type=client_credentials&client_id=alice&client_secret=wrong", 401, "invalid_client"},
		{"grant_type=client_credentials&client_id=alice", 401, "invalid_client"},
		{"grant_type=client_credentials", 401, "invalid_client"},
		{exchangeForm("unknown"), 401, "invalid_client"},
		{"grant_type=password&client_id=alice&client_secret=secret", 400, "unsupported_grant_type"},
		{"client_secret=%", 400, "invalid_request"},
	} {
		c.check(c.send("POST "+tokenPath, "", test.form), test.status, `"error":"`+test.code+`"`)
	}
	c.check(c.send("POST "+tokenPath, "", aliceForm+strings.Repeat("x", 1<<15)), 413, `"code":413`)
	c.check(c.send("GET "+tablesPath, bearerHeader("unknown"), ""), 401, "NotAuthorizedException")
}

// consoleCookie logs in to the console, and returns the name and the value of the session's cookie.
func (c *icebergCluster) consoleCookie() (name, value string) {
	c.t.Helper()
	resp, err := servicetest.Client.Post(c.Console+"/session", "application/json",
		strings.NewReader(`{"user":"alice","password":"secret"}`))
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	if len(resp.Cookies()) != 1 {
		c.t.Fatalf("the login has the status %d and no cookie", resp.StatusCode)
	}
	return resp.Cookies()[0].Name, resp.Cookies()[0].Value
}

func TestTokenIsValidOnlyForTheCatalog(t *testing.T) {
	t.Parallel()
	c := startSecuredIceberg(t)
	token := c.token("", aliceForm)
	name, value := c.consoleCookie()
	c.check(c.send("POST /", "Cookie: "+name+"="+value, ""), 200, "User:alice")
	for _, header := range []string{bearerHeader(token), "Cookie: " + name + "=" + token} {
		c.check(c.send("POST /", header, ""), 401, "error_code")
		c.check(c.send("GET /registry/subjects", header, ""), 401, "error_code")
	}
	c.check(c.send("POST "+tokenPath, "", exchangeForm(value)), 401, "invalid_client")
}

func TestPasswordChangeRevokesTokens(t *testing.T) {
	t.Parallel()
	c := startSecuredIceberg(t)
	used, exchanged := c.token("", aliceForm), c.token("", aliceForm)
	c.setPassword("alice", "changed")
	c.check(c.send("GET "+tablesPath, bearerHeader(used), ""), 401, "NotAuthorizedException")
	c.check(c.send("POST "+tokenPath, "", exchangeForm(exchanged)), 401, "invalid_client")
}

func TestTooManyTokensEndOnlyTheOldestToken(t *testing.T) {
	t.Parallel()
	c := startSecuredIceberg(t)
	name, value := c.consoleCookie()
	var tokens []string
	for range 33 {
		tokens = append(tokens, c.token("", aliceForm))
	}
	c.check(c.send("GET "+tablesPath, bearerHeader(tokens[0]), ""), 401, "")
	c.check(c.send("GET "+tablesPath, bearerHeader(tokens[1]), ""), 200, "")
	c.check(c.send("POST /", "Cookie: "+name+"="+value, ""), 200, "User:alice")
}

func TestClusterWithoutLoginAcceptsAnyCredentials(t *testing.T) {
	t.Parallel()
	c := startIceberg(t, withStore(t))
	token := c.token("", aliceForm)
	c.check(c.send("GET "+tablesPath, bearerHeader(c.token(bearerHeader(token), exchangeForm(token))), ""),
		200, "identifiers")
}

func TestSchemaOfAnotherTopicLeadsToErrorRow(t *testing.T) {
	t.Parallel()
	c := startSecuredIceberg(t)
	root := basicHeader("root", "secret")
	const schema = `{"schema":"{\"type\":\"record\",\"name\":\"R\",` +
		`\"fields\":[{\"name\":\"salary\",\"type\":\"int\"}]}"}`
	c.check(c.send("POST /registry/subjects/payroll-value/versions", root, schema), 200, `"id":1`)
	c.allowRead("Table:allowed", "payroll")
	for topic, isDecoded := range map[string]bool{"payroll": true, "allowed": true, "other": false} {
		c.createTable(topic)
		record := &kgo.Record{Topic: topic, Value: []byte{0, 0, 0, 0, 1, 2}} // It has the schema ID 1.
		if err := c.kafka.ProduceSync(t.Context(), record).FirstErr(); err != nil {
			t.Fatal(err)
		}
		got := c.await(tablesPath+"/"+topic, root, `"total-records":"1"`)
		hasError := strings.Contains(got, `"moldau.error-rows":"1"`) && strings.Contains(got, "Table:"+topic)
		if strings.Contains(got, "salary") != isDecoded || hasError == isDecoded {
			t.Errorf("%s: want decoded=%t, got %s", topic, isDecoded, got)
		}
	}
}

func TestNoIcebergRouteStarvesOtherClients(t *testing.T) {
	t.Parallel()
	c := startIceberg(t, withStore(t))
	c.createTable("orders")
	seed := []kgo.Opt{kgo.SeedBrokers(c.Kafka)}
	host := service.NewHost(service.Options{
		Config: config.HTTP{MaxRequestBytes: 1 << 20}, Services: icebergServices(), MaxRequests: 4, Node: c.node,
		Cluster: service.Cluster{
			ServiceOpts: seed,
			UserOpts:    func(context.Context, string, netip.Addr) []kgo.Opt { return seed },
		},
	})
	defer host.Close()
	serve := func(w http.ResponseWriter, r *http.Request) { host.Serve(service.Console, w, r) }
	servicetest.Attack(t, http.HandlerFunc(serve), tablesPath+"/orders", []string{
		"GET /iceberg/v1/config", "GET " + tablesPath, "GET " + tablesPath + "/orders", "POST " + tablesPath,
		"POST " + tokenPath,
	})
}
