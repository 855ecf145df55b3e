// Package sasltest provides a fake OAuth identity provider for OAUTHBEARER tests.
package sasltest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// These are the issuer and audience of the provider's tokens, and the secret that all clients share.
const (
	Issuer   = "https://issuer.example"
	Audience = "kafka"
	Secret   = "client-secret"
)

// Provider is a fake identity provider. It serves its key set at URL/keys. At URL/token, it issues tokens that are
// valid for one hour to any client that presents Secret.
type Provider struct {
	URL string
	// Requests counts the HTTP requests that the provider has received.
	Requests atomic.Int32

	t   testing.TB
	key jose.JSONWebKey
}

// Start returns a new provider that serves HTTP on the loopback interface until the test ends.
func Start(t testing.TB) *Provider {
	p := New(t)
	server := httptest.NewServer(p)
	t.Cleanup(server.Close)
	p.URL = server.URL
	return p
}

// New returns a provider with a new signing key. The provider does not listen, so its URL is empty.
func New(t testing.TB) *Provider {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return &Provider{t: t, key: jose.JSONWebKey{Key: key, KeyID: rand.Text(), Use: "sig"}}
}

func (p *Provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.Requests.Add(1)
	w.Header().Set("Content-Type", "application/json")
	body := p.Keys()
	switch user, secret, _ := r.BasicAuth(); {
	case r.URL.Path == "/keys":
	case secret != Secret || r.PostFormValue("grant_type") != "client_credentials":
		w.WriteHeader(http.StatusUnauthorized)
		body = []byte(`{"error":"invalid_client"}`)
	default:
		body = p.marshal(map[string]any{"token_type": "Bearer", "access_token": p.Token(user, InvalidClaims(user))})
	}
	_, _ = w.Write(body) // Ignore a write error, because the HTTP client notices the incomplete response.
}

// InvalidClaims returns claims that make the token of a test client invalid: a past expiry for the client ID "expired",
// and a wrong audience for "elsewhere". It returns nil for other client IDs.
func InvalidClaims(client string) map[string]any {
	return map[string]map[string]any{"expired": {"iat": 1e9, "exp": 1e9 + 1}, "elsewhere": {"aud": "other"}}[client]
}

// Keys returns the provider's JSON Web Key Set. The set includes one key of an unknown type, which servers must
// tolerate.
func (p *Provider) Keys() []byte {
	return p.marshal(map[string]any{"keys": []any{map[string]string{"kty": "future"}, p.key.Public()}})
}

// Token returns a signed token for user. The token is valid unless overrides replaces some of its claims.
func (p *Provider) Token(user string, overrides map[string]any) string {
	claims := map[string]any{
		"sub": user,
		"iss": Issuer,
		"aud": Audience,
		"iat": time.Now().Unix(),
		"exp": time.Now().Add(time.Hour).Unix(),
	}
	maps.Copy(claims, overrides)
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: p.key}, nil)
	p.check(err)
	signed, err := signer.Sign(p.marshal(claims))
	p.check(err)
	token, err := signed.CompactSerialize()
	p.check(err)
	return token
}

func (p *Provider) marshal(value any) []byte {
	text, err := json.Marshal(value)
	p.check(err)
	return text
}

func (p *Provider) check(err error) {
	if err != nil {
		p.t.Error(err)
	}
}
