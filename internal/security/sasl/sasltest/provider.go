// Package sasltest is an identity provider for tests of OAUTHBEARER.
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

// What tokens say, and the secret of every client.
const (
	Issuer   = "https://issuer.example"
	Audience = "kafka"
	Secret   = "client-secret"
)

// Provider has its keys at URL/keys, and at URL/token gives tokens for an hour to whoever knows Secret.
type Provider struct {
	URL string
	// Asked counts the requests.
	Asked atomic.Int32

	t   testing.TB
	key jose.JSONWebKey
}

// Start serves on loopback until the test ends.
func Start(t testing.TB) *Provider {
	p := New(t)
	server := httptest.NewServer(p)
	t.Cleanup(server.Close)
	p.URL = server.URL
	return p
}

// New returns a provider with a key of its own, and without a URL.
func New(t testing.TB) *Provider {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return &Provider{t: t, key: jose.JSONWebKey{Key: key, KeyID: rand.Text(), Use: "sig"}}
}

func (p *Provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.Asked.Add(1)
	w.Header().Set("Content-Type", "application/json")
	answer := p.Keys()
	switch user, secret, _ := r.BasicAuth(); {
	case r.URL.Path == "/keys":
	case secret != Secret || r.PostFormValue("grant_type") != "client_credentials":
		w.WriteHeader(http.StatusUnauthorized)
		answer = []byte(`{"error":"invalid_client"}`)
	default:
		answer = p.marshal(map[string]any{"token_type": "Bearer", "access_token": p.Token(user, Flaws(user))})
	}
	_, _ = w.Write(answer) // The client tells.
}

// Flaws are the claims that spoil the tokens of the clients "expired" and "elsewhere".
func Flaws(client string) map[string]any {
	return map[string]map[string]any{"expired": {"iat": 1e9, "exp": 1e9 + 1}, "elsewhere": {"aud": "other"}}[client]
}

// Keys is the JSON Web Key Set, in which one key is of a kind that nobody knows.
func (p *Provider) Keys() []byte {
	return p.marshal(map[string]any{"keys": []any{map[string]string{"kty": "future"}, p.key.Public()}})
}

// Token returns a good one, but for the claims that are said to be otherwise.
func (p *Provider) Token(user string, otherwise map[string]any) string {
	claims := map[string]any{"sub": user, "iss": Issuer, "aud": Audience, "iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(claims, otherwise)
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
