package integration

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/oauth2"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/security/ssl"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/servicetest"
)

// echoIdentity is a service that responds with the user's principal, and with whether the user may read the topic that
// the path names. The path /wait blocks until the request is canceled.
type echoIdentity struct{}

func (echoIdentity) Close() {}

func (echoIdentity) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch id := service.IdentityOf(r); {
	case id == nil:
		fmt.Fprint(w, "not logged in")
	case r.URL.Path == "/wait":
		service.NewStream(w).Flush()
		<-r.Context().Done()
	default:
		fmt.Fprint(w, id.Principal, " ",
			id.Authorize(r.Context(), kmsg.ACLResourceTypeTopic, r.URL.Path[1:], kmsg.ACLOperationRead),
			id.Client().Ping(r.Context()))
	}
}

func openEchoIdentity(*service.Host) (service.Handler, error) { return echoIdentity{}, nil }

// startWithLogin starts a broker with a plaintext listener and a client listener with the given security protocol. It
// also returns a browser that trusts the broker's certificate.
func startWithLogin(t *testing.T, protocol string, settings ...string) (*servicetest.Node, browser) {
	t.Helper()
	ca, _ := ssl.NewCA("test", time.Hour)
	nodeCert, _ := ca.Issue(ssl.Subject{Name: "node", Hosts: []string{"127.0.0.1"}}, time.Hour)
	node := servicetest.Start(t, service.Services{
		servicetest.Stub(service.REST, openEchoIdentity), servicetest.Stub(service.Console, openEchoIdentity),
	}, 1, append([]string{
		"listeners=PLAINTEXT://127.0.0.1:0,OUT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUT:" + protocol,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
		"sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
		"connection.failed.authentication.delay.ms=0",
		"listener.name.out.oauthbearer.sasl.jaas.config=" +
			"org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required " +
			"unsecuredLoginStringClaim_sub=node;",
		"moldau.http.ssl.enable=true", "ssl.keystore.type=PEM", "ssl.keystore.key=" + string(nodeCert.PEM()),
		"ssl.keystore.certificate.chain=" + string(nodeCert.CertificatePEM()),
		"ssl.truststore.type=PEM", "ssl.truststore.certificates=" + string(ca.CertificatePEM()),
	}, settings...)...)[0]
	trust, err := ssl.Load(func(key string) string {
		return map[string]string{
			"ssl.truststore.type":         "PEM",
			"ssl.truststore.certificates": string(ca.CertificatePEM()),
		}[key]
	})
	if err != nil {
		t.Fatal(err)
	}
	jar, _ := cookiejar.New(nil)
	return node, browser{t, &http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: trust.Client()}}}
}

type browser struct {
	t *testing.T
	*http.Client
}

func (b browser) want(method, url, body, want string, header ...string) http.Header {
	b.t.Helper()
	r, _ := http.NewRequest(method, url, strings.NewReader(body))
	if header != nil {
		r.Header.Set(header[0], header[1])
	}
	resp, err := b.Do(r)
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	if got, _ := io.ReadAll(resp.Body); !strings.Contains(string(got), want) {
		b.t.Errorf("%s %s %s: got %s, want %s", method, url, body, got, want)
	}
	return resp.Header
}

const aliceLogin = `{"user":"alice","password":"secret"}`

func addAlice(t *testing.T, node *servicetest.Node) *kadm.Client {
	t.Helper()
	admin, _ := kadm.NewOptClient(kgo.SeedBrokers(node.Kafka))
	t.Cleanup(admin.Close)
	_, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{
		User:       "alice",
		Mechanism:  kadm.ScramSha256,
		Iterations: 4096,
		Password:   "secret",
	}})
	if err != nil {
		t.Fatal(err)
	}
	_, err = admin.CreateACLs(t.Context(), kadm.NewACLs().Allow("User:alice").AllowHosts().Topics("hers").
		Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral))
	if err != nil {
		t.Fatal(err)
	}
	return admin
}

func TestPasswordSessionLoginAndLogout(t *testing.T) {
	t.Parallel()
	node, b := startWithLogin(t, "SASL_SSL", "moldau.http.allowed.origins=*")
	addAlice(t, node)
	b.want("GET", node.Console+"/t", "", "not logged in")
	b.want("POST", node.Console+"/t", "", "40101")
	b.want("GET", node.REST+"/t", "", "40101")
	b.want("POST", node.Console+"/session", `{"user":"alice","password":"wrong"}`, "40101")
	b.want("POST", node.Console+"/session", `{}`, "40101")
	b.want("POST", node.Console+"/session", aliceLogin, "40304", "Origin", "https://evil.test")
	cookie := b.want("POST", node.Console+"/session", aliceLogin, `"principal":"User:alice"`).Get("Set-Cookie")
	if !strings.HasSuffix(cookie, "HttpOnly; Secure; SameSite=Strict") {
		t.Error(cookie)
	}
	b.want("GET", node.Console+"/rest/hers", "", "User:alice <nil> <nil>")
	b.want("GET", node.Console+"/rest/hers", "", "40101", "Origin", "https://evil.test")
	b.want("GET", node.Console+"/other", "",
		"moldau acls allow User:alice read --topic other -b "+node.Addr("OUT").String())
	b.want("DELETE", node.Console+"/session", "", `"principal":""`)
	b.want("GET", node.Console+"/t", "", "not logged in", "Cookie", cookie)
}

func TestHTTPCannotBypassRequiredClientCertificates(t *testing.T) {
	t.Parallel()
	node, b := startWithLogin(t, "SSL", "ssl.client.auth=required")
	b.want("GET", node.REST+"/t", "", "40101")
	b.want("GET", node.Console+"/metrics", "", "go_goroutines")
}

func TestMetricsCanRequireAToken(t *testing.T) {
	t.Parallel()
	node, b := startWithLogin(t, "SASL_PLAINTEXT", "moldau.http.metrics.token=s3cret", "moldau.http.pprof=true")
	for path, want := range map[string]string{"/metrics": "go_goroutines", "/debug/pprof/": "goroutine"} {
		b.want("GET", node.Console+path, "", "40101")
		b.want("GET", node.Console+path, "", "40101", "Authorization", "Bearer wrong")
		b.want("GET", node.Console+path, "", want, "Authorization", "Bearer s3cret")
	}
	b.want("GET", node.Console+"/healthz", "", "\n", "Authorization", "Bearer s3cret")
	for _, path := range []string{"/healthz", "/readyz"} {
		resp := must.Get(b.Get(node.Console + path))(t)
		body := must.Get(io.ReadAll(resp.Body))(t)
		resp.Body.Close()
		if resp.StatusCode == http.StatusUnauthorized || len(body) > 0 {
			t.Errorf("%s without the token has the status %d and the body %s", path, resp.StatusCode, body)
		}
	}
}

func TestServiceOutsideBrokerLogsOutDeletedUser(t *testing.T) {
	t.Parallel()
	node, b := startWithLogin(t, "SASL_PLAINTEXT")
	admin := addAlice(t, node)
	host := service.NewHost(service.Options{
		Config:          config.HTTP{MaxRequestBytes: 1000},
		Services:        service.Services{servicetest.Stub(service.Console, openEchoIdentity)},
		RecheckInterval: 50 * time.Millisecond,
		Cluster: service.Cluster{
			Mechanisms: []string{"PLAIN", "SCRAM-SHA-256"},
			UserOpts: func(context.Context, string, netip.Addr) []kgo.Opt {
				return []kgo.Opt{kgo.SeedBrokers(node.Addr("OUT").String())}
			},
		},
	})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host.Serve(service.Console, w, r)
	}))
	defer server.Close()
	defer host.Close()
	b.want("POST", server.URL+"/session", aliceLogin, "User:alice")
	b.want("GET", server.URL+"/hers", "", "User:alice <nil>")
	b.want("GET", server.URL+"/other", "", "does not have the ACL READ on topic other")
	stream, err := b.Get(server.URL + "/wait")
	if err != nil {
		t.Fatal(err)
	}
	_, err = admin.AlterUserSCRAMs(t.Context(), []kadm.DeleteSCRAM{{User: "alice", Mechanism: kadm.ScramSha256}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	io.Copy(io.Discard, stream.Body)
	b.want("GET", server.URL+"/hers", "", "not logged in")
}

// The test is not parallel, because the service uses the default HTTP transport. See servicetest.Client.
func TestOpenIDConnectLoginAndTokenRefresh(t *testing.T) {
	token := func(user string, lifetime time.Duration) string {
		part := base64.RawURLEncoding.EncodeToString
		return part([]byte(`{"alg":"none"}`)) + "." +
			part(fmt.Appendf(nil, `{"sub":%q,"exp":%d}`, user, time.Now().Add(lifetime).Unix())) + "."
	}
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch self := "http://" + r.Host; {
		case r.URL.Path == "/authorize":
			// The fake OpenID provider returns the PKCE challenge as the authorization code, so that it does not have
			// to store the challenge.
			http.Redirect(w, r,
				r.FormValue("redirect_uri")+"?state="+r.FormValue("state")+"&code="+r.FormValue("code_challenge"),
				http.StatusFound)
		case r.FormValue("code") == oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")):
			service.WriteJSON(w, 200, map[string]any{
				"access_token":  token("first", time.Hour),
				"expires_in":    1,
				"refresh_token": "r",
			})
		case r.FormValue("refresh_token") == "r":
			service.WriteJSON(w, 200, map[string]any{"access_token": token("renewed", time.Hour)})
		default:
			service.WriteJSON(w, 200, map[string]any{
				"issuer":                 self,
				"authorization_endpoint": self + "/authorize",
				"token_endpoint":         self + "/token",
			})
		}
	}))
	defer provider.Close()
	node, b := startWithLogin(t, "SASL_SSL", "moldau.http.oidc.issuer="+provider.URL)
	b.want("GET", node.REST+"/t", "", "User:job ", "Authorization", "Bearer "+token("job", time.Hour))
	b.want("GET", node.REST+"/t", "", "40101", "Authorization", "Bearer "+token("job", -time.Hour))
	b.want("GET", node.Console+"/session/oidc?code=planted&state=", "", "not started in this browser")
	b.want("GET", node.Console+"/session/oidc", "", "Continue")
	b.want("GET", node.Console+"/session", "", `{"principal":"User:renewed","password":true,"oidc":true`)
}

func TestExternalRegistryReceivesUserCredentials(t *testing.T) {
	t.Parallel()
	external := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, _, _ := r.BasicAuth()
		fmt.Fprint(w, user, r.RequestURI, r.Cookies())
	}))
	defer external.Close()
	node, b := startWithLogin(t, "SASL_SSL", "moldau.registry.url="+external.URL+"/sr/")
	addAlice(t, node)
	b.want("POST", node.Console+"/session", aliceLogin, "User:alice")
	b.want("GET", node.Console+"/registry/subjects/a%2Fb?x=1", "", "alice/sr/subjects/a%2Fb?x=1[]")
}

// The test is not parallel, because the service uses the default HTTP transport. See servicetest.Client.
func TestOpenIDProviderWithAnotherIssuerIsRejected(t *testing.T) {
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		service.WriteJSON(w, 200, map[string]any{"issuer": "https://evil.test"})
	}))
	defer provider.Close()
	node, b := startWithLogin(t, "SASL_SSL", "moldau.http.oidc.issuer="+provider.URL)
	b.want("GET", node.Console+"/session/oidc", "", "the provider's issuer is")
}
