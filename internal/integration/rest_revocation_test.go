package integration

import (
	"bufio"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	franzscram "github.com/twmb/franz-go/pkg/sasl/scram"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/internal/security/sasl/sasltest"
	"moldau.dev/moldau/internal/security/scram"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/rest"
	"moldau.dev/moldau/internal/service/servicetest"
)

// securedNode is a broker with SCRAM, OAUTHBEARER and the super user root. All users may use the topic t.
type securedNode struct {
	*servicetest.Node
	provider *sasltest.Provider
	root     *kgo.Client
	host     atomic.Pointer[service.Host]
}

func startWithCredentials(t *testing.T) *securedNode {
	n := &securedNode{provider: sasltest.Start(t)}
	open := func(host *service.Host) (service.Handler, error) {
		n.host.Store(host)
		return rest.Open(host)
	}
	observed := rest.Definition()
	observed.Open = open
	services := service.Services{observed, servicetest.Stub(service.Console, rest.Open)}
	n.Node = servicetest.Start(t, services, 1, authorizer,
		"super.users=User:root;User:ANONYMOUS", "allow.everyone.if.no.acl.found=true",
		"delegation.token.secret.key=key",
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
		"inter.broker.listener.name=PLAINTEXT", "connection.failed.authentication.delay.ms=0",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
		"sasl.mechanism.inter.broker.protocol=PLAIN", "sasl.oauthbearer.jwks.endpoint.url="+n.provider.URL+"/keys",
		"sasl.oauthbearer.expected.issuer="+sasltest.Issuer, "sasl.oauthbearer.expected.audience="+sasltest.Audience,
		"listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule "+
			`required username="root" password="secret" user_root="secret";`)[0]
	n.root, _ = kgo.NewClient(kgo.SeedBrokers(n.Kafka), kgo.ProducerLinger(0),
		kgo.SASL(plain.Auth{User: "root", Pass: "secret"}.AsMechanism()))
	t.Cleanup(n.root.Close)
	clientAt(t, n.REST).as("root").createTopic("t", 1)
	return n
}

// credentialUser is a test client that has one credential.
type credentialUser struct {
	*securedNode
	t    *testing.T
	name string
	// mechanism is SCRAM-SHA-256 or SCRAM-SHA-512.
	mechanism kadm.ScramMechanism
	login     sasl.Client
	// authorization is the value of the HTTP Authorization header. tokenHMAC is set only if the credential is a
	// delegation token.
	authorization string
	tokenHMAC     []byte
	// ownerLogin is the password login of a delegation token's owner.
	ownerLogin sasl.Client
}

func scramLogin(m kadm.ScramMechanism, auth franzscram.Auth) sasl.Client {
	if m == kadm.ScramSha256 {
		return auth.AsSha256Mechanism()
	}
	return auth.AsSha512Mechanism()
}

func (n *securedNode) withPassword(t *testing.T, m kadm.ScramMechanism) *credentialUser {
	h := &credentialUser{securedNode: n, t: t, name: rand.Text(), mechanism: m}
	h.setPassword(m, "secret")
	h.login = scramLogin(m, franzscram.Auth{User: h.name, Pass: "secret"})
	h.authorization = "Basic " + base64.StdEncoding.EncodeToString([]byte(h.name+":secret"))
	return h
}

func (n *securedNode) withDelegationToken(t *testing.T, m kadm.ScramMechanism) *credentialUser {
	h := n.withPassword(t, m)
	resp, err := h.connect(h.login)(kmsg.NewPtrCreateDelegationTokenRequest())
	if err != nil {
		t.Fatal(err)
	}
	token := resp.(*kmsg.CreateDelegationTokenResponse)
	h.ownerLogin, h.tokenHMAC = h.login, token.HMAC
	h.login = scramLogin(m, franzscram.Auth{User: token.TokenID, Pass: scram.TokenPassword(token.HMAC), IsToken: true})
	return h
}

func (n *securedNode) withBearerToken(t *testing.T, expires time.Time) *credentialUser {
	h := &credentialUser{securedNode: n, t: t, name: rand.Text()}
	token := n.provider.Token(h.name, map[string]any{"exp": float64(expires.UnixMilli()) / 1000})
	h.login = oauth.Auth{Token: token}.AsMechanism()
	h.authorization = "Bearer " + token
	return h
}

func (h *credentialUser) alter(deletions []kadm.DeleteSCRAM, upsertions ...kadm.UpsertSCRAM) {
	results, err := kadm.NewClient(h.root).AlterUserSCRAMs(h.t.Context(), deletions, upsertions)
	if err != nil || !results.Ok() {
		h.t.Fatal(results, err)
	}
}

func (h *credentialUser) setPassword(m kadm.ScramMechanism, password string) {
	h.alter(nil, kadm.UpsertSCRAM{User: h.name, Mechanism: m, Iterations: 4096, Password: password})
}

func (h *credentialUser) deletePassword(m kadm.ScramMechanism) {
	h.alter([]kadm.DeleteSCRAM{{User: h.name, Mechanism: m}})
}

// hasConsumerInstance reports whether the user's consumer instance exists. It asks in the way that another node does,
// which needs no credentials.
func (h *credentialUser) hasConsumerInstance() bool {
	id := &service.Identity{Principal: "User:" + h.name, Forwarded: true}
	resp, err := h.host.Load().Call(h.t.Context(), id, service.LocalNode, service.REST, "GET", instancePath, nil)
	must.OK(h.t, err)
	if resp.Status != http.StatusOK && resp.Status != http.StatusNotFound {
		h.t.Fatalf("got %d %s, want the status 200 or 404", resp.Status, resp.Body)
	}
	return resp.Status == http.StatusOK
}

func (h *credentialUser) otherMechanism() kadm.ScramMechanism {
	return kadm.ScramSha256 + kadm.ScramSha512 - h.mechanism
}

func (h *credentialUser) expireToken(as sasl.Client, periodMs int64) {
	resp, err := h.connect(as)(&kmsg.ExpireDelegationTokenRequest{HMAC: h.tokenHMAC, ExpiryPeriodMillis: periodMs})
	if err != nil || resp.(*kmsg.ExpireDelegationTokenResponse).ErrorCode != 0 {
		h.t.Fatalf("expire the token: %+v, %v", resp, err)
	}
}

// connect opens a single Kafka connection that never reconnects. After a failed login, every request returns the
// login's error.
func (h *credentialUser) connect(login sasl.Client) sasl.RoundTrip {
	conn, err := net.Dial("tcp", h.Kafka)
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { conn.Close() })
	roundTrip := func(req kmsg.Request) (kmsg.Response, error) {
		req.SetVersion(1) // Every API in this test supports version 1.
		conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
		var size uint32
		if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
			return nil, err
		}
		frame, resp := make([]byte, size), req.ResponseKind()
		io.ReadFull(conn, frame)
		_, err := protocol.DecodeResponse(resp, frame)
		return resp, err
	}
	if _, err := sasl.Login(h.t.Context(), login, h.Kafka, roundTrip); err != nil {
		return func(kmsg.Request) (kmsg.Response, error) { return nil, err }
	}
	return roundTrip
}

// isAccepted reports whether an HTTP request returns status 200. It fails the test for any status other than 200 or
// 401.
func isAccepted(u restClient, request string) bool {
	resp := u.open(request)
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusUnauthorized {
		u.t.Errorf("%s: %s %s", request, resp.Status, body)
	}
	return resp.StatusCode == http.StatusOK
}

func (h *credentialUser) overHTTP() restClient {
	return clientAt(h.t, h.REST).with("Authorization", h.authorization)
}

func (h *credentialUser) consoleSession() restClient {
	browser := clientAt(h.t, h.Console)
	browser.client = &http.Client{Transport: servicetest.Client.Transport}
	browser.client.Jar, _ = cookiejar.New(nil)
	login := `POST /session {"user":"` + h.name + `","password":"secret"}`
	browser.with("Content-Type", "application/json").want(login, 200)
	return browser
}

// follow starts a streaming read, and returns a function that reports whether a new record arrives on it.
func (h *credentialUser) follow(u restClient, prefix string) func() bool {
	resp := u.open("GET " + prefix + v3 + "/topics/t/records?format=ndjson&follow=true")
	h.t.Cleanup(func() { resp.Body.Close() })
	lines := bufio.NewScanner(resp.Body)
	return func() bool {
		marker := rand.Text()
		record := &kgo.Record{Topic: "t", Value: []byte(marker)}
		if err := h.root.ProduceSync(h.t.Context(), record).FirstErr(); err != nil {
			h.t.Fatal(err)
		}
		for lines.Scan() {
			if strings.Contains(lines.Text(), marker) {
				return true
			}
		}
		return false
	}
}

// accessPath is one use of a credential, such as an open connection or a console session. open starts using the
// credential, and returns a probe that reports whether the access still works.
type accessPath struct {
	name string
	open func(h *credentialUser) (works func() bool)
	// background is true if this kind of access is revoked asynchronously. It may then still work briefly after the
	// credential change has been acknowledged.
	background bool
}

func requestPath(name string, req func() kmsg.Request) accessPath {
	return accessPath{name: name, open: func(h *credentialUser) func() bool {
		roundTrip := h.connect(h.login)
		return func() bool {
			_, err := roundTrip(req())
			return err == nil
		}
	}}
}

var (
	openConnection = requestPath("open connection", func() kmsg.Request { return &kmsg.MetadataRequest{} })
	tokenCreation  = requestPath("token creation", func() kmsg.Request { return &kmsg.CreateDelegationTokenRequest{} })
	newConnection  = accessPath{name: "new connection", open: func(h *credentialUser) func() bool {
		return func() bool { return openConnection.open(h)() }
	}}
	consoleSession = accessPath{name: "console session", open: func(h *credentialUser) func() bool {
		browser := h.consoleSession()
		return func() bool { return isAccepted(browser, "GET /rest/topics") }
	}}
	httpPaths = []accessPath{
		{
			name:       "stream",
			background: true,
			open:       func(h *credentialUser) func() bool { return h.follow(h.overHTTP(), "") },
		},
		{name: "consumer instance", background: true, open: func(h *credentialUser) func() bool {
			isAccepted(h.overHTTP().withFormat("json"), `POST /consumers/g {"name":"i"}`)
			return h.hasConsumerInstance
		}},
		{name: "cached login", open: func(h *credentialUser) func() bool {
			return func() bool { return isAccepted(h.overHTTP(), "GET /topics") }
		}},
		{name: "pooled producer", open: func(h *credentialUser) func() bool {
			producer := h.overHTTP().withFormat("json")
			return func() bool { return isAccepted(producer, `POST /topics/t {"records":[{"value":1}]}`) }
		}},
	}
)

// openPaths uses the credential in each of the given ways, such as a Kafka connection or a console session. For each
// way, it returns a function that reports whether access still works. It also returns the names of the ways that failed
// immediately.
func (h *credentialUser) openPaths(paths []accessPath) (probes []func() bool, broken []string) {
	for _, path := range paths {
		works := path.open(h)
		probes = append(probes, works)
		if !works() {
			broken = append(broken, path.name)
		}
	}
	return probes, broken
}

// awaitRevoked calls works until it reports that the revoked credential no longer grants access. It times out before
// the periodic credential check, which runs every 30 s, so the test passes only if revocation is immediate.
func awaitRevoked(t *testing.T, path string, works func() bool) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); works(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Errorf("%s: still works", path)
			return
		}
	}
}

// credentialChange is an operation that an administrator or the owner performs on a credential.
type credentialChange struct {
	name  string
	apply func(h *credentialUser)
	// harmless is true if the user must keep all access after the credential change. If it is false, the user must lose
	// all access. The field exempt may name one accessPath that is an exception.
	harmless bool
	exempt   string
	// delayed is true if the credential change takes effect some time after it has been acknowledged.
	delayed bool
}

func (c credentialChange) check(h *credentialUser, paths []accessPath) {
	probes, broken := h.openPaths(paths)
	if broken != nil {
		h.t.Fatalf("%q do not work before the change", broken)
	}
	c.apply(h)
	for _, background := range []bool{false, true} {
		for i, path := range paths {
			switch want := c.harmless || c.exempt == path.name; {
			case path.background != background:
			case !want && (path.background || c.delayed):
				awaitRevoked(h.t, path.name, probes[i])
			case probes[i]() != want:
				h.t.Errorf("%s: works is %v, want %v", path.name, !want, want)
			}
		}
	}
}

var (
	deleteUser     = func(h *credentialUser) { h.deletePassword(h.mechanism) }
	changePassword = func(h *credentialUser) { h.setPassword(h.mechanism, "new") }
	recreateUser   = func(h *credentialUser) {
		deleteUser(h)
		changePassword(h)
	}
	deleteOtherMechanism = func(h *credentialUser) {
		h.setPassword(h.otherMechanism(), "other")
		h.deletePassword(h.otherMechanism())
	}
)

// TestRevokedCredentialsLoseAccess combines every kind of credential with every revocation method and every access
// path. PLAIN users change only with a restart, and Kerberos tickets cannot be revoked. Package broker tests client
// certificates.
func TestRevokedCredentialsLoseAccess(t *testing.T) {
	t.Parallel()
	n := startWithCredentials(t)
	root := plain.Auth{User: "root", Pass: "secret"}.AsMechanism()
	mechanisms := []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512}
	for _, m := range testtier.Pick(mechanisms[:1], mechanisms) {
		paths := slices.Concat([]accessPath{openConnection, newConnection, tokenCreation, consoleSession}, httpPaths)
		for _, change := range []credentialChange{
			{name: "user deleted", apply: deleteUser},
			{name: "user deleted and created again", apply: recreateUser},
			{name: "password changed", apply: changePassword, exempt: openConnection.name},
			{name: "other mechanism deleted", apply: deleteOtherMechanism, harmless: true},
		} {
			t.Run(fmt.Sprint(m, " password/", change.name), func(t *testing.T) {
				change.check(n.withPassword(t, m), paths)
			})
		}
		t.Run(fmt.Sprint(m, " password/same password set again"), func(t *testing.T) {
			change := credentialChange{apply: func(h *credentialUser) { h.setPassword(m, "secret") }, harmless: true}
			// Skip the creation of delegation tokens. After any password update, even to the same password, the broker
			// requires a client to reconnect before it creates a token.
			change.check(n.withPassword(t, m), slices.DeleteFunc(slices.Clone(paths), func(path accessPath) bool {
				return path.name == tokenCreation.name
			}))
		})
		for _, change := range []credentialChange{
			{name: "removed by the owner", apply: func(h *credentialUser) { h.expireToken(h.ownerLogin, -1) }},
			{name: "removed by a super user", apply: func(h *credentialUser) { h.expireToken(root, -1) }},
			{name: "expired now", apply: func(h *credentialUser) { h.expireToken(h.ownerLogin, 0) }, delayed: true},
			{
				name:    "expired soon by a super user",
				apply:   func(h *credentialUser) { h.expireToken(root, 50) },
				delayed: true,
			},
			{name: "owner deleted", apply: deleteUser},
			{name: "owner deleted and created again", apply: recreateUser},
			{
				name:     "shortened",
				apply:    func(h *credentialUser) { h.expireToken(h.ownerLogin, 3_600_000) },
				harmless: true,
			},
			{name: "owner's password changed", apply: changePassword, harmless: true},
			{name: "owner's other mechanism deleted", apply: deleteOtherMechanism, harmless: true},
		} {
			t.Run(fmt.Sprint(m, " delegation token/", change.name), func(t *testing.T) {
				change.check(n.withDelegationToken(t, m), []accessPath{openConnection, newConnection})
			})
		}
	}
	t.Run("bearer token/expires while in use", func(t *testing.T) {
		paths := slices.Concat([]accessPath{openConnection, newConnection, tokenCreation}, httpPaths)
		for lifetime := 300 * time.Millisecond; ; lifetime *= 2 {
			expires := time.Now().Add(lifetime)
			probes, broken := n.withBearerToken(t, expires).openPaths(paths)
			if time.Now().After(expires) {
				continue // The token expired during setup on a busy machine, so retry with a longer lifetime.
			}
			if broken != nil {
				t.Fatalf("%q do not work before the expiry", broken)
			}
			for i, path := range slices.Backward(paths) {
				awaitRevoked(t, path.name, probes[i])
			}
			return
		}
	})
	t.Run("bearer token/expired within the allowed clock skew", func(t *testing.T) {
		n.withBearerToken(t, time.Now().Add(-time.Second)).overHTTP().want("GET /topics", 401, "has expired")
	})
	t.Run("console session/logout ends its streams", func(t *testing.T) {
		h := n.withPassword(t, kadm.ScramSha512)
		for _, ignored := range []string{"", "Negotiate x", "Basic !"} {
			browser := h.consoleSession()
			works := h.follow(browser.with("Authorization", ignored), "/rest")
			if !works() {
				t.Fatal("the stream does not work before the logout")
			}
			browser.want("DELETE /session", 200)
			awaitRevoked(t, fmt.Sprintf("stream with Authorization %q", ignored), works)
		}
	})
	t.Run("console session/stays invalid after the user is recreated", func(t *testing.T) {
		h := n.withPassword(t, kadm.ScramSha512)
		browser := h.consoleSession()
		deleteUser(h)
		browser.want("GET /rest/topics", 401)
		h.setPassword(h.mechanism, "secret")
		browser.want("GET /rest/topics", 401)
	})
}
