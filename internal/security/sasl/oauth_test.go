package sasl

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/saslconfig"
	"moldau.dev/moldau/internal/security/sasl/sasltest"
)

func oauthServerOf(t testing.TB, keys string) Server {
	return must.Get(OpenServer(options(t, OAuthBearer, " ", "sasl.oauthbearer.jwks.endpoint.url="+keys,
		"sasl.oauthbearer.expected.audience=another,"+sasltest.Audience,
		"sasl.oauthbearer.expected.issuer="+sasltest.Issuer), nil))(t)
}

func expectBearer(t *testing.T, server Server, token, want string) {
	t.Helper()
	got := server.Begin(netip.Addr{})(t.Context(), []byte("n,,\x01auth=Bearer "+token+"\x01\x01")).outcome()
	if !strings.Contains(got, want) || strings.Contains(got, token) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOAuthServerRejectsSignedTokenWithInvalidClaims(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p, now := sasltest.New(t), time.Now().Unix()
		server := oauthServerOf(t, "file:"+writeTempFile(t, p.Keys()))
		for _, test := range []struct {
			claim string
			value any
			want  string
		}{
			{"aud", []string{"x", "kafka"}, "User:alice"},
			{"aud", "x", "is for"},
			{"aud", nil, "is for"},
			{"iss", "x", "issuer"},
			{"iss", []string{sasltest.Issuer}, "issuer"},
			{"sub", 1, "no claim"},
			{"exp", now - 29, "User:alice"},
			{"exp", now - 30, "expired"},
			{"exp", -1e300, "expired"},
			{"exp", nil, "is missing"},
			{"iat", nil, "is missing"},
			{"nbf", now + 30, "User:alice"},
			{"nbf", now + 31, "yet"},
		} {
			expectBearer(t, server, p.Token("alice", claims{test.claim: test.value}), test.want)
		}
		alice := strings.Split(p.Token("alice", nil), ".")
		admin := strings.Split(p.Token("admin", nil), ".")
		expectBearer(t, server, alice[0]+"."+admin[1]+"."+alice[2], "not signed by")
		// Try two downgrade attacks: an unsigned token, and an HMAC signature that uses the public key as its secret.
		expectBearer(t, server, "eyJhbGciOiJub25lIn0."+admin[1]+".", `algorithm "none"`)
		signer := must.Get(jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: p.Keys()}, nil))(t)
		expectBearer(t, server, must.Get(must.Get(signer.Sign([]byte("{}")))(t).CompactSerialize())(t), "does not fit")
	})
}

func TestOAuthServerPicksUpRotatedSigningKeys(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old, next := sasltest.New(t), sasltest.New(t)
		file := writeTempFile(t, old.Keys())
		server := oauthServerOf(t, "file://"+file)
		expectBearer(t, server, old.Token("a", nil), "User:a")
		os.WriteFile(file, next.Keys(), 0o600)
		// The new key is not accepted yet, because the server rate-limits fetches of the key set.
		expectBearer(t, server, next.Token("a", nil), "not signed by")
		time.Sleep(minFetchInterval)
		expectBearer(t, server, next.Token("a", nil), "User:a")
		expectBearer(t, server, old.Token("a", nil), "not signed by")
		os.WriteFile(file, old.Keys(), 0o600)
		time.Sleep(time.Hour)
		// The token is rejected, because the identity provider has removed its signing key.
		expectBearer(t, server, next.Token("a", nil), "not signed by")
		os.Remove(file)
		time.Sleep(time.Hour)
		expectBearer(t, server, old.Token("a", nil), "User:a")
	})
}

func TestCachedTokenIsUsedWhileProviderIsDown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var fetches atomic.Int32
		r := renewer[int32]{
			retry: saslconfig.Backoff{First: time.Minute, Max: time.Minute},
			fetch: func() (lease[int32], error) {
				if n := fetches.Add(1); n != 2 {
					return leaseUntil(n, time.Now().Add(100*time.Second), 0.8), nil
				}
				time.Sleep(10 * time.Second)
				return lease[int32]{}, errors.New("unavailable")
			},
		}
		began := time.Now()
		for _, step := range []struct{ at, value, took int32 }{
			{0, 1, 0},
			{79, 1, 0},
			{80, 1, 1},
			{95, 1, 0},
			{100, 0, 0},
			{150, 3, 0},
		} {
			at := began.Add(time.Duration(step.at) * time.Second)
			time.Sleep(time.Until(at))
			got, err := r.get(t.Context(), nil)
			if got != step.value || (err == nil) != (got > 0) ||
				time.Since(at) != time.Duration(step.took)*time.Second {
				t.Errorf("at %d s: got %d, %v after %v", step.at, got, err, time.Since(at))
			}
		}
	})
}

func TestOAuthClientObtainsTokenFromEachSupportedSource(t *testing.T) {
	p := sasltest.Start(t)
	key := must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
	encrypted := httptest.NewTLSServer(p)
	defer encrypted.Close()
	trust := writeTempFile(t, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: encrypted.Certificate().Raw}))
	asserted := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signed := must.Get(jose.ParseSignedCompact(r.FormValue("assertion")+r.FormValue("client_assertion"),
			[]jose.SignatureAlgorithm{jose.ES256}))(t)
		c := parseClaims(must.Get(signed.Verify(key.Public()))(t))
		fmt.Fprintf(w, `{"access_token":%q}`,
			p.Token(c.text("iss")+c.text("more")+signed.Signatures[0].Header.KeyID+" "+r.FormValue("grant_type"), nil))
	}))
	defer asserted.Close()
	const from, account, prefix = "sasl.oauthbearer.token.endpoint.url=", "clientSecret=" + sasltest.Secret +
		" clientId=", "sasl.oauthbearer.assertion."
	asserting := []string{
		from + asserted.URL, prefix + "algorithm=es256", prefix + "claim.iss=a",
		prefix + "private.key.file=" + writeTempFile(t,
			pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must.Get(x509.MarshalPKCS8PrivateKey(key))(t)})),
		prefix + "template.file=" + writeTempFile(t, []byte(`{"payload":{"more":"b"},"header":{"kid":"c"}}`)),
	}
	server := oauthServerOf(t, p.URL+"/keys")
	for want, o := range map[string]Options{
		"User:secret": options(t, OAuthBearer, account+"secret extension_a=b", from+p.URL),
		"User:trusting": options(t, OAuthBearer, account+`trusting ssl.truststore.location="`+trust+`"`,
			from+encrypted.URL),
		"certificate":                     options(t, OAuthBearer, account+"wary", from+encrypted.URL),
		"401 Unauthorized invalid_client": options(t, OAuthBearer, "clientId=a clientSecret=wrong", from+p.URL),
		"already expired":                 options(t, OAuthBearer, account+"expired", from+p.URL),
		"User:filed": options(t, OAuthBearer, "",
			from+"file:"+writeTempFile(t, []byte(p.Token("filed", nil)+"\n"))),
		"User:abc client_credentials": options(t, OAuthBearer, "", asserting...),
		"User:abc urn:ietf:params:oauth": options(t, OAuthBearer, "",
			append(asserting,
				"sasl.oauthbearer.jwt.retriever.class="+kafkaClasses+"oauthbearer.JwtBearerJwtRetriever")...),
	} {
		client := must.Get(OpenClient(o))(t)
		if got, _ := logIn(server, client); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		requests := p.Requests.Load()
		logIn(server, client)
		if strings.HasPrefix(want, "User:") && p.Requests.Load() != requests {
			t.Errorf("%s: the client fetched a new token for the second login", want)
		}
	}
}

func TestUnsecuredTokenNeedsRequiredScopes(t *testing.T) {
	server := must.Get(OpenServer(options(t, OAuthBearer, `unsecuredValidatorRequiredScope="a b"`), nil))(t)
	for scopes, want := range map[string]string{"|a|b": "User:alice", "|a": "scopes"} {
		client := must.Get(OpenClient(options(t, OAuthBearer,
			"unsecuredLoginStringClaim_sub=alice unsecuredLoginListClaim_scope="+scopes)))(t)
		if got, _ := logIn(server, client); !strings.Contains(got, want) || !IsUnsecured(server) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
