package integration

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"golang.org/x/oauth2"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/extension/servicetag"
	"moldau.dev/moldau/internal/security/sasl/sasltest"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/servicetest"
)

// identityRecorder reports the identities of the requests for /record.
type identityRecorder struct {
	probe
	seen chan<- *service.Identity
}

func (c identityRecorder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != "/record" {
		c.probe.ServeHTTP(w, r)
		return
	}
	c.seen <- service.IdentityOf(r)
}

func TestTokensOfPlainAndOAuthUsers(t *testing.T) {
	t.Parallel()
	seen := make(chan *service.Identity, 200)
	rest := servicetest.Stub(service.REST, func(h *service.Host) (service.Handler, error) {
		return identityRecorder{probe{host: h}, seen}, nil
	})
	rest.TokenPath = "/token"
	provider := sasltest.Start(t)
	node := servicetest.Start(t, service.Services{rest}, 1,
		"listeners=PLAINTEXT://127.0.0.1:0,OUT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUT:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
		"listener.name.out.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required "+
			`user_pat="pw";`,
		"listener.name.out.oauthbearer.sasl.jaas.config="+
			"org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
		"sasl.oauthbearer.jwks.endpoint.url="+provider.URL+"/keys",
		"sasl.oauthbearer.expected.issuer="+sasltest.Issuer, "sasl.oauthbearer.expected.audience="+sasltest.Audience)[0]
	web, address := browser{t, new(http.Client)}, node.Addr("OUT").String()
	defer web.CloseIdleConnections()

	ends := time.Now().Add(time.Minute).Truncate(time.Second)
	login := oauth.Auth{Token: provider.Token("olga", map[string]any{"exp": ends.Unix()})}
	olga := must.Get(servicetag.RequestToken(t.Context(), kafkaClient(t, address, kgo.SASL(login.AsMechanism())),
		singleUse))(t)
	if !olga.Expires.Equal(ends) {
		t.Errorf("the token expires at %v, but its OAuth token at %v", olga.Expires, ends)
	}
	web.want("GET", node.REST+"/t", "", "User:olga <nil> <nil>", bearer(olga.Secret)...)

	pat := kafkaClient(t, address, kgo.SASL(plain.Auth{User: "pat", Pass: "pw"}.AsMechanism()))
	resp := must.Get(web.PostForm(node.REST+"/token", map[string][]string{
		"grant_type": {"client_credentials"}, "client_secret": {tokenOf(t, pat, reusable)},
	}))(t)
	defer resp.Body.Close()
	var session oauth2.Token
	must.OK(t, json.NewDecoder(resp.Body).Decode(&session))
	if session.ExpiresIn <= 0 || session.ExpiresIn*1000 > reusable.LifetimeMs {
		t.Errorf("the token endpoint promises %d seconds for a login of one hour", session.ExpiresIn)
	}

	// Each identity may hold Kafka connections and a producer's buffer, and a user can get any number of tokens.
	for range cap(seen) {
		web.want("GET", node.REST+"/record", "", "", bearer(tokenOf(t, pat, singleUse))...)
	}
	if len(seen) < cap(seen) || (<-seen).Context().Err() == nil {
		t.Errorf("after %d logins of one user, the first one is still cached", len(seen))
	}
	web.want("GET", node.REST+"/t", "", "User:olga", bearer(olga.Secret)...)
	web.want("GET", node.REST+"/t", "", "User:pat <nil> <nil>", bearer(session.AccessToken)...)
}

func TestLoginsEndWhenTheirCAIsRemoved(t *testing.T) {
	t.Parallel()
	ca, clients := servicetest.NewCA(t), servicetest.NewCA(t)
	const trusted = "ssl.truststore.certificates"
	node := servicetest.Start(t, probes(), 1, append(ca.MutualTLS(),
		"listeners=PLAINTEXT://127.0.0.1:0,OUT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
		"listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT,OUT:SSL",
		"listener.name.out."+trusted+"="+clients.Stores("")[trusted])...)[0]
	withKey := ca.Client("")
	withKey.Certificates = clients.Client("ana").Certificates
	token := tokenOf(t, kafkaClient(t, node.Addr("OUT").String(), kgo.DialTLSConfig(withKey)), reusable)
	ana, anonymous := browserWith(t, withKey), browserWith(t, ca.Client(""))
	ana.want("GET", node.REST+"/t", "", "User:CN=ana")
	byToken := getWithToken(anonymous, node.REST+"/wait", token)
	defer byToken.Body.Close()
	byCertificate := must.Get(ana.Get(node.REST + "/wait"))(t)
	defer byCertificate.Body.Close()

	admin := kadm.NewClient(kafkaClient(t, node.Kafka, kgo.DialTLSConfig(ca.Client("admin"))))
	change := kadm.AlterConfig{Name: "listener.name.out." + trusted, Value: new(ca.Stores("")[trusted])}
	must.OK(t, must.Get(admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{change}, 1))(t)[0].Err)
	_, _ = io.Copy(io.Discard, io.MultiReader(byToken.Body, byCertificate.Body))
	ana.want("GET", node.REST+"/t", "", "40101")
	anonymous.want("GET", node.REST+"/t", "", "40101", bearer(token)...)

	// Without a limit, each request of this client would cost the node a hundred signature checks.
	key := must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
	looping := tls.Certificate{PrivateKey: key}
	for i := range 7 {
		c := &x509.Certificate{
			Subject: pkix.Name{CommonName: "test"}, DNSNames: []string{fmt.Sprint("n", i)}, IsCA: true,
			BasicConstraintsValid: true, NotAfter: time.Now().Add(time.Hour),
		}
		der := must.Get(x509.CreateCertificate(rand.Reader, c, c, key.Public(), key))(t)
		looping.Certificate = append(looping.Certificate, der)
	}
	attacker := ca.Client("")
	attacker.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &looping, nil }
	browserWith(t, attacker).want("GET", node.REST+"/t", "", "remove unneeded certificates")
}
