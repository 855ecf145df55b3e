package sasl

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/security/sasl/sasltest"
)

var (
	generateRSAKey = sync.OnceValues(func() (*rsa.PrivateKey, error) { return rsa.GenerateKey(rand.Reader, 2048) })
	rawURL         = base64.RawURLEncoding.EncodeToString
)

func rsaKey(t testing.TB) *rsa.PrivateKey { return must.Get(generateRSAKey())(t) }

func alicesClaims(t testing.TB) []byte {
	now := time.Now().Unix()
	return must.Get(json.Marshal(claims{
		"sub": "alice", "iss": sasltest.Issuer, "aud": sasltest.Audience, "iat": now, "exp": now + 3600,
	}))(t)
}

// signWith returns a token signed by go-jose, which is independent of the code under test.
func signWith(t testing.TB, alg jose.SignatureAlgorithm, key any) string {
	signer := must.Get(jose.NewSigner(jose.SigningKey{
		Algorithm: alg,
		Key:       jose.JSONWebKey{Key: key, KeyID: "k"},
	}, nil))(t)
	return must.Get(must.Get(signer.Sign(alicesClaims(t)))(t).CompactSerialize())(t)
}

// signRS256 signs a token with any header, payload and encoding.
func signRS256(t testing.TB, header string, payload []byte, encode func([]byte) string) string {
	text := encode([]byte(header)) + "." + encode(payload)
	digest := sha256.Sum256([]byte(text))
	return text + "." + encode(must.Get(rsa.SignPKCS1v15(nil, rsaKey(t), crypto.SHA256, digest[:]))(t))
}

// keySet returns a JSON Web Key Set with one key. The entries of changes override the key's JSON fields.
func keySet(t testing.TB, public any, changes claims) []byte {
	members := parseClaims(must.Get(jose.JSONWebKey{Key: public, KeyID: "k"}.MarshalJSON())(t))
	maps.Copy(members, changes)
	return must.Get(json.Marshal(claims{"keys": []any{members}}))(t)
}

type keyCase struct {
	keys        []byte
	token, want string
}

func keyCases(t testing.TB) map[string]keyCase {
	const ok = "User:alice"
	public, token := rsaKey(t).Public(), signWith(t, jose.RS256, rsaKey(t))
	modulus, plainKeys := rsaKey(t).N.Bytes(), keySet(t, public, nil)
	withRSA := func(changes claims, want string) keyCase { return keyCase{keySet(t, public, changes), token, want} }
	withToken := func(token, want string) keyCase { return keyCase{plainKeys, token, want} }
	const header = `{"alg":"RS256","kid":"k"}`
	cases := map[string]keyCase{
		"padded modulus":         withRSA(claims{"n": base64.URLEncoding.EncodeToString(modulus)}, ok),
		"standard alphabet":      withRSA(claims{"n": base64.StdEncoding.EncodeToString(modulus)}, ok),
		"white space":            withRSA(claims{"n": " " + rawURL(modulus) + "\r\n"}, ok),
		"leading zero":           withRSA(claims{"n": rawURL(append([]byte{0}, modulus...))}, ok),
		"malformed thumbprint":   withRSA(claims{"x5t": "not a thumbprint", "x5u": "%"}, ok),
		"another alg in the key": withRSA(claims{"alg": "RS512"}, ok),
		"padded token": withToken(signRS256(t, header, alicesClaims(t),
			base64.URLEncoding.EncodeToString), ok),
		"token without kid": withToken(signRS256(t, `{"alg":"RS256"}`, alicesClaims(t), rawURL), ok),

		"damaged modulus":     withRSA(claims{"n": "!"}, "member n is not Base64"),
		"missing exponent":    withRSA(claims{"e": ""}, "member e is missing"),
		"large exponent":      withRSA(claims{"e": "AQAAAAE"}, "exponent has 33 bits"),
		"short modulus":       withRSA(claims{"n": rawURL(modulus[192:])}, "bit keys are insecure"),
		"encryption key":      withRSA(claims{"use": "enc"}, `its use is "enc"`),
		"unknown key type":    withRSA(claims{"kty": "AKP"}, `key type "AKP"`),
		"Ed448":               withRSA(claims{"kty": "OKP", "crv": "Ed448"}, `curve "Ed448"`),
		"secp256k1":           withRSA(claims{"kty": "EC", "crv": "secp256k1"}, `curve "secp256k1"`),
		"another kid":         withRSA(claims{"kid": "other"}, `no key has the kid "k"`),
		"opaque token":        withToken("2YotnFZFEjr1zCsicMWpAA", "opaque or encrypted"),
		"payload is not JSON": withToken(signRS256(t, header, []byte("text"), rawURL), "not a JSON object"),
		"unknown algorithm": withToken(signRS256(t, `{"alg":"ES256K"}`, alicesClaims(t), rawURL),
			`algorithm "ES256K"`),
		"critical header": withToken(signRS256(t, `{"alg":"RS256","crit":["x"]}`, alicesClaims(t), rawURL), "[x]"),
		"public key as a secret": withToken(
			signWith(t, jose.HS256, must.Get(x509.MarshalPKIXPublicKey(public))(t)),
			"does not fit the token's algorithm"),
		"key set is HTML": {[]byte("<html>"), token, "invalid character '<'"},
	}
	for short := false; !short; {
		// Generate keys until the x coordinate has a leading zero byte, which is true for one key in 256.
		key := must.Get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)
		point := must.Get(key.PublicKey.Bytes())(t)
		short = point[1] == 0
		if short {
			token := signWith(t, jose.ES256, key)
			cases["short coordinate"] = keyCase{keySet(t, key.Public(), claims{"x": rawURL(point[2:33])}), token, ok}
			long := append([]byte{0}, point[1:33]...)
			cases["long coordinate"] = keyCase{keySet(t, key.Public(), claims{"x": rawURL(long)}), token, ok}
			cases["not on the curve"] = keyCase{keySet(t, key.Public(), claims{"x": "AQ"}), token, "not on curve"}
		}
	}
	return cases
}

// Every key and token that this test expects to be accepted is also accepted by jose4j 0.9.6, which Kafka uses.
func TestOAuthServerValidatesKeyAndTokenEncodings(t *testing.T) {
	for name, test := range keyCases(t) {
		t.Run(name, func(t *testing.T) {
			expectBearer(t, oauthServerOf(t, "file:"+writeTempFile(t, test.keys)), test.token, test.want)
		})
	}
}

// A token is accepted if and only if its signature is intact and the key set contains the signing key.
func TestSignatureVerificationForEveryAlgorithmAndKeyType(t *testing.T) {
	ec := func(curve elliptic.Curve) any { return must.Get(ecdsa.GenerateKey(curve, rand.Reader))(t) }
	keys := []struct {
		private    any
		algorithms []jose.SignatureAlgorithm
	}{
		{rsaKey(t), []jose.SignatureAlgorithm{jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512}},
		{ec(elliptic.P256()), []jose.SignatureAlgorithm{jose.ES256}},
		{ec(elliptic.P384()), []jose.SignatureAlgorithm{jose.ES384}},
		{ec(elliptic.P521()), []jose.SignatureAlgorithm{jose.ES512}},
		{ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), []jose.SignatureAlgorithm{jose.EdDSA}},
		{[]byte(strings.Repeat("secret..", 8)), []jose.SignatureAlgorithm{jose.HS256, jose.HS384, jose.HS512}},
	}
	for i, known := range keys {
		public := known.private
		if signer, ok := public.(crypto.Signer); ok {
			public = signer.Public()
		}
		server := oauthServerOf(t, "file:"+writeTempFile(t, keySet(t, public, nil)))
		for j, signing := range keys {
			for _, alg := range signing.algorithms {
				token := signWith(t, alg, signing.private)
				if i != j {
					expectBearer(t, server, token, "does not fit")
					continue
				}
				expectBearer(t, server, token, "User:alice")
				parts := strings.Split(token, ".")
				expectBearer(t, server, parts[0]+"."+rawURL(append(alicesClaims(t), ' '))+"."+parts[2], "not signed by")
				expectBearer(t, server, parts[0]+"."+parts[1]+".", "not signed by")
			}
		}
	}
}

func TestKeySetFetchErrorsAreReported(t *testing.T) {
	secret := []byte(strings.Repeat("secret..", 4))
	for want, response := range map[string][]byte{
		"accepted only from a file": keySet(t, secret, nil),
		"has more than":             make([]byte, maxResponseBytes+1),
	} {
		provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Write(response)
		}))
		expectBearer(t, oauthServerOf(t, provider.URL), signWith(t, jose.HS256, secret), want)
		provider.Close()
	}
	bubble.Test(t, func(t *testing.T) {
		old := sasltest.New(t)
		file := writeTempFile(t, old.Keys())
		server := oauthServerOf(t, "file:"+file)
		expectBearer(t, server, old.Token("a", nil), "User:a")
		os.Remove(file)
		time.Sleep(minFetchInterval)
		expectBearer(t, server, sasltest.New(t).Token("a", nil), "the last fetch failed")
	})
}
