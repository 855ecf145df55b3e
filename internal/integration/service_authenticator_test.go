package integration

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"golang.org/x/oauth2"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/extension/servicetag"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/servicetest"
)

// probe is echoIdentity with paths that tell how the brokers and the host treat the user.
type probe struct {
	echoIdentity
	host *service.Host
}

func (p probe) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, id := r.Context(), service.IdentityOf(r)
	switch r.URL.Path {
	case "/brokers": // Only a super user, such as a node, may describe the ACLs.
		for _, node := range p.host.Node.Brokers() {
			req := &kmsg.DescribeACLsRequest{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1}
			if resp, err := req.RequestWith(ctx, id.Client().Broker(int(node))); err != nil {
				fmt.Fprint(w, err)
			} else {
				fmt.Fprintf(w, "[%d]", resp.ErrorCode)
			}
		}
	case "/addresses":
		fmt.Fprint(w, p.host.SuggestCommand(ctx, "moldau"), "\n", p.host.ClientProperties())
	case "/login-token":
		_, err := servicetag.RequestToken(ctx, id.Client(), servicetag.TokenRequest{LifetimeMs: 1000})
		fmt.Fprint(w, err)
	case "/delegation-token":
		_, err := kadm.NewClient(id.Client()).CreateDelegationToken(ctx, kadm.CreateDelegationToken{})
		fmt.Fprint(w, err)
	case "/creator":
		fmt.Fprint(w, "creator: ", p.host.CheckCreator(ctx, nil, id.Principal, id.KnownAtMs()))
	case "/postgres":
		other, err := p.host.Login(ctx, r.FormValue("user"), r.FormValue("password"), r.TLS, netip.IPv6Loopback())
		if err != nil {
			fmt.Fprint(w, "denied")
			return
		}
		defer other.Release()
		fmt.Fprint(w, other.Principal)
	default:
		p.echoIdentity.ServeHTTP(w, r)
	}
}

func probes() service.Services {
	open := func(h *service.Host) (service.Handler, error) { return probe{host: h}, nil }
	rest := servicetest.Stub(service.REST, open)
	rest.TokenPath = "/token"
	return service.Services{rest, servicetest.Stub(service.Console, open)}
}

func browserWith(t *testing.T, c *tls.Config) browser {
	jar, _ := cookiejar.New(nil)
	return browser{t, &http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: c, DisableKeepAlives: true}}}
}

func kafkaClient(t *testing.T, address string, opts ...kgo.Opt) *kgo.Client {
	client := must.Get(kgo.NewClient(append(opts, kgo.SeedBrokers(address))...))(t)
	t.Cleanup(client.Close)
	return client
}

var (
	reusable  = servicetag.TokenRequest{LifetimeMs: time.Hour.Milliseconds()}
	singleUse = servicetag.TokenRequest{LifetimeMs: time.Hour.Milliseconds(), IsSingleUse: true}
)

// tokenOf returns a login token from the client's bootstrap server.
func tokenOf(t *testing.T, client *kgo.Client, r servicetag.TokenRequest) string {
	t.Helper()
	token, err := servicetag.RequestToken(t.Context(), client.SeedBrokers()[0], r)
	must.OK(t, err)
	return token.Secret
}

func bearer(token string) []string { return []string{"Authorization", "Bearer " + token} }

func TestClusterWithOnlyMutualTLS(t *testing.T) {
	t.Parallel()
	ca := servicetest.NewCA(t)
	nodes := servicetest.Start(t, probes(), 2, ca.MutualTLS()...)
	url, denied := nodes[0].REST, fmt.Sprintf("[%d][%[1]d]", kerr.ClusterAuthorizationFailed.Code)
	anonymous, ana := browserWith(t, ca.Client("")), browserWith(t, ca.Client("ana"))
	atOtherNode := kafkaClient(t, nodes[1].Kafka, kgo.DialTLSConfig(ca.Client("ana")))
	run := func(name string, test func(*testing.T)) {
		t.Run(name, func(t *testing.T) {
			anonymous.t, ana.t = t, t
			test(t)
		})
	}

	run("neither anonymous users nor passwords bypass the certificate", func(t *testing.T) {
		anonymous.want("GET", url+"/t", "", "40101")
		anonymous.want("GET", url+"/t", "", "does not accept passwords", "Authorization", "Basic YTpi")
	})
	run("a certificate logs in, and no broker takes the user for a node", func(t *testing.T) {
		ana.want("GET", url+"/t", "", "User:CN=ana User:CN=ana does not have the ACL")
		ana.want("GET", url+"/brokers", "", denied)
		browserWith(t, ca.Client("admin")).want("GET", url+"/brokers", "", "[0][0]")
	})
	run("the certificate of a browser, a proxy, a node or another CA does not log in", func(t *testing.T) {
		ana.want("GET", url+"/t", "", "40101", "Sec-Fetch-Site", "same-origin")
		ana.want("GET", url+"/t", "", "40101", "X-Forwarded-For", "10.1.2.3")
		browserWith(t, ca.Client("node")).want("GET", url+"/t", "", "the principal of the nodes")
		forged := ca.Client("")
		forged.Certificates = servicetest.NewCA(t).Client("admin").Certificates
		browserWith(t, forged).want("GET", url+"/t", "", "is not trusted")
	})
	run("a certificate logs in to another protocol only as the named user", func(t *testing.T) {
		ana.want("GET", url+"/postgres?user=CN%3Dana", "", "User:CN=ana")
		ana.want("GET", url+"/postgres?user=bob", "", "denied")
	})
	run("a token works at every node, as a bearer token and as a password", func(t *testing.T) {
		token := tokenOf(t, atOtherNode, reusable)
		for _, n := range nodes {
			anonymous.want("GET", n.REST+"/brokers", "", denied, bearer(token)...)
		}
		anonymous.want("GET", strings.Replace(url, "//", "//any:"+token+"@", 1)+"/t", "", "User:CN=ana")
		anonymous.want("GET", url+"/postgres?password="+token, "", "User:CN=ana", bearer(token)...)
		anonymous.want("GET", url+"/t", "", "not valid", bearer(token+"A")...)
	})
	run("a token works as an OAuth client secret", func(t *testing.T) {
		resp := must.Get(anonymous.PostForm(url+"/token", map[string][]string{
			"grant_type": {"client_credentials"}, "client_secret": {tokenOf(t, atOtherNode, singleUse)},
		}))(t)
		defer resp.Body.Close()
		var token oauth2.Token
		must.OK(t, json.NewDecoder(resp.Body).Decode(&token))
		anonymous.want("GET", url+"/t", "", "User:CN=ana", bearer(token.AccessToken)...)
	})
	run("a login cannot be traded for another token", func(t *testing.T) {
		ana.want("GET", url+"/login-token", "", "belongs to an HTTP service")
	})
	run("a token expires", func(t *testing.T) {
		token := tokenOf(t, atOtherNode, servicetag.TokenRequest{LifetimeMs: 1})
		must.Eventually(t, "the token is rejected",
			func() bool { return statusWithToken(anonymous, url+"/t", token) == 401 })
		_, err := servicetag.RequestToken(t.Context(), atOtherNode,
			servicetag.TokenRequest{LifetimeMs: servicetag.MaxLifetime.Milliseconds() + 1})
		if !errors.Is(err, kerr.InvalidRequest) {
			t.Errorf("a longer lifetime than the maximum: %v", err)
		}
	})
	run("a code starts one console session, which outlives the issuer", func(t *testing.T) {
		console, code := nodes[0].Console, tokenOf(t, atOtherNode, singleUse)
		form := `{"code":"` + code + `"}`
		anonymous.want("POST", console+"/session", form, "40304", "Sec-Fetch-Site", "cross-site")
		person := browserWith(t, ca.Client(""))
		person.want("POST", console+"/session", form, `"principal":"User:CN=ana"`)
		anonymous.want("POST", console+"/session", form, "has been used")
		anonymous.want("GET", url+"/t", "", "has been used", bearer(code)...)
		nodes[1].Stop()
		person.want("GET", console+"/t", "", "User:CN=ana")
		person.want("DELETE", console+"/session", "", `"principal":""`)
		person.want("GET", console+"/t", "", "not logged in")
	})
}

func statusWithToken(b browser, url, token string) int {
	resp := getWithToken(b, url, token)
	resp.Body.Close()
	return resp.StatusCode
}

func getWithToken(b browser, url, token string) *http.Response {
	req := must.Get(http.NewRequestWithContext(b.t.Context(), http.MethodGet, url, nil))(b.t)
	req.Header.Set("Authorization", "Bearer "+token)
	return must.Get(b.Do(req))(b.t)
}

// startWithPasswords starts a node whose HTTP users have passwords, and whose other listener requires certificates.
func startWithPasswords(t *testing.T, ca *servicetest.CA, settings ...string) *servicetest.Node {
	return servicetest.Start(t, probes(), 1, append(append(ca.MutualTLS(),
		"listeners=PLAINTEXT://127.0.0.1:0,OUT://127.0.0.1:0,OPEN://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
		"listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT,OUT:SASL_SSL,OPEN:PLAINTEXT",
		"sasl.enabled.mechanisms=SCRAM-SHA-512", "delegation.token.secret.key=key",
		"connections.max.reauth.ms=1800000",
	), settings...)...)[0]
}

func TestLoginTokenEndsWithItsCredential(t *testing.T) {
	t.Parallel()
	ca := servicetest.NewCA(t)
	node := startWithPasswords(t, ca)
	admin := kadm.NewClient(kafkaClient(t, node.Kafka, kgo.DialTLSConfig(ca.Client("admin"))))
	setPassword := func(t *testing.T, password string) {
		must.Get(admin.AlterUserSCRAMs(t.Context(), nil,
			[]kadm.UpsertSCRAM{{User: "bob", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: password}}))(t)
	}
	logIn := func(auth scram.Auth) *kgo.Client {
		return kafkaClient(t, node.Addr("OUT").String(), kgo.DialTLSConfig(ca.Client("")),
			kgo.SASL(auth.AsSha512Mechanism()))
	}
	endsWith := func(t *testing.T, client *kgo.Client, revoke func()) {
		web := browserWith(t, ca.Client(""))
		used, unused := tokenOf(t, client, reusable), tokenOf(t, client, reusable)
		web.want("GET", node.REST+"/t", "", "User:bob User:bob does not have", bearer(used)...)
		web.want("GET", node.REST+"/delegation-token", "", "NOT_ALLOWED", bearer(used)...)
		stream := getWithToken(web, node.REST+"/wait", used)
		defer stream.Body.Close()
		revoke()
		_, _ = io.Copy(io.Discard, stream.Body)
		web.want("GET", node.REST+"/t", "", "40101", bearer(used)...)
		web.want("GET", node.REST+"/t", "", "40101", bearer(unused)...)
	}
	setPassword(t, "first")
	bob := logIn(scram.Auth{User: "bob", Pass: "first"})

	t.Run("SASL session", func(t *testing.T) {
		token := must.Get(servicetag.RequestToken(t.Context(), bob, reusable))(t)
		if time.Until(token.Expires) > time.Hour/2 {
			t.Errorf("the token expires at %v", token.Expires)
		}
	})
	t.Run("delegation token", func(t *testing.T) {
		token := must.Get(kadm.NewClient(bob).CreateDelegationToken(t.Context(), kadm.CreateDelegationToken{}))(t)
		password := base64.StdEncoding.EncodeToString(token.HMAC)
		endsWith(t, logIn(scram.Auth{User: token.TokenID, Pass: password, IsToken: true}), func() {
			must.Get(kadm.NewClient(bob).ExpireDelegationToken(t.Context(), token.HMAC, -time.Millisecond))(t)
		})
	})
	t.Run("password", func(t *testing.T) {
		endsWith(t, bob, func() { setPassword(t, "second") })
		if _, err := servicetag.RequestToken(t.Context(), bob.SeedBrokers()[0], reusable); err == nil {
			t.Error("a connection with the old password has got a token")
		}
	})
	t.Run("an anonymous client gets no token", func(t *testing.T) {
		_, err := servicetag.RequestToken(t.Context(), kafkaClient(t, node.Addr("OPEN").String()), reusable)
		if !errors.Is(err, kerr.DelegationTokenRequestNotAllowed) {
			t.Errorf("got %v", err)
		}
	})
	t.Run("the owner of a certificate is not taken for a deleted SCRAM user", func(t *testing.T) {
		browserWith(t, ca.Client("ana")).want("GET", node.REST+"/creator", "", "creator: <nil>")
	})
}

func TestCommandsUseTheListenerOfTheLogin(t *testing.T) {
	t.Parallel()
	ca := servicetest.NewCA(t)
	node := startWithPasswords(t, ca)
	token := tokenOf(t, kafkaClient(t, node.Kafka, kgo.DialTLSConfig(ca.Client("admin"))), reusable)
	// The properties are for a colleague with a password, who needs the other listener.
	want := fmt.Sprintf("moldau -b %s\nbootstrap.servers=%s\nsecurity.protocol=SASL_SSL\n",
		node.Kafka, node.Addr("OUT"))
	browserWith(t, ca.Client("")).want("GET", node.REST+"/addresses", "", want, bearer(token)...)
	browserWith(t, ca.Client("admin")).want("GET", node.REST+"/addresses", "", want)
}

func TestCertificateOfAnotherListenerDoesNotAlwaysLogIn(t *testing.T) {
	t.Parallel()
	ca := servicetest.NewCA(t)
	for _, setting := range []string{
		"authorizer.class.name=", "allow.everyone.if.no.acl.found=true", "listener.name.http.ssl.client.auth=required",
	} {
		node := startWithPasswords(t, ca, setting)
		browserWith(t, ca.Client("admin")).want("GET", node.REST+"/t", "", "40101")
		node.Stop()
	}
}
