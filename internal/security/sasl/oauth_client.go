package sasl

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/twmb/franz-go/pkg/kerr"
	franz "github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/saslconfig"
	"moldau.dev/moldau/internal/security/ssl"
)

type oauthClient struct {
	tokens     renewer[string]
	extensions map[string]string
}

// opaqueLifetime is the assumed lifetime of an OAuth token whose expiry time cannot be read.
const opaqueLifetime = time.Minute

func openOAuthClient(o *Options, entry map[string]string) (Client, error) {
	retrieve, err := openRetriever(o, entry)
	if err != nil {
		return nil, err
	}
	c := &oauthClient{extensions: optionsWithPrefix(entry, "extension_")}
	if o.OAuth.TokenURL == "" {
		c.extensions = optionsWithPrefix(entry, "unsecuredLoginExtension_")
	}
	c.tokens.retry = o.Retry
	c.tokens.fetch = func() (lease[string], error) {
		token, err := retrieve()
		_, payload, _ := splitToken(token)
		return leaseUntil(token, cmp.Or(payload.time("exp"), time.Now().Add(opaqueLifetime)),
			o.OAuth.RefreshWindowFactor), err
	}
	return c, nil
}

func (*oauthClient) Name() string { return OAuthBearer }

func (c *oauthClient) Authenticate(ctx context.Context, address string) (franz.Session, []byte, error) {
	token, err := c.tokens.get(ctx, nil)
	if err != nil {
		// Do not wrap the error. Callers would mistake a network error of the identity provider for one of the broker.
		return nil, nil, errors.New("get a token from sasl.oauthbearer.token.endpoint.url: " + err.Error())
	}
	_, message, err := oauth.Auth{Token: token, Extensions: c.extensions}.AsMechanism().Authenticate(ctx, address)
	return challenge(func(resp []byte) (bool, []byte, error) {
		if len(resp) > 0 {
			return false, nil, kafka.Errorf(kerr.SaslAuthenticationFailed, "%s", resp)
		}
		return true, nil, nil
	}), message, err
}

// openRetriever returns a function that obtains a new OAuth token from the configured source.
func openRetriever(o *Options, entry map[string]string) (func() (string, error), error) {
	const key = "sasl.oauthbearer.token.endpoint.url"
	if o.OAuth.TokenURL == "" {
		options := optionsWithPrefix(entry, "unsecuredLogin")
		if len(options) == 0 {
			return nil, fmt.Errorf("OAUTHBEARER needs tokens: set %s to the token_endpoint of the identity provider, "+
				"or to a file: URL that contains a token", o.key(key))
		}
		_, err := unsecuredToken(options)
		return func() (string, error) { return unsecuredToken(options) }, err
	}
	from, err := openEndpoint(o.OAuth.TokenURL, o, entry)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.key(key), err)
	}
	if from.client == nil {
		return func() (string, error) {
			text, err := from.get()
			return strings.TrimSpace(string(text)), err
		}, nil
	}
	g := grant{
		OAuth:  o.OAuth,
		from:   from,
		bearer: strings.HasSuffix(o.Classes["sasl.oauthbearer.jwt.retriever.class"], ".JwtBearerJwtRetriever"),
	}
	g.ClientID = cmp.Or(g.ClientID, entry["clientId"])
	g.ClientSecret = cmp.Or(g.ClientSecret, entry["clientSecret"])
	g.Scope = cmp.Or(g.Scope, entry["scope"])
	if g.usesAssertion() {
		_, err = o.assertion()
	} else if g.ClientID == "" || g.ClientSecret == "" {
		err = fmt.Errorf("OAUTHBEARER needs an account at the identity provider: set %s and .secret",
			o.key("sasl.oauthbearer.client.credentials.client.id"))
	}
	return g.token, err
}

// grant requests OAuth tokens with a client secret (RFC 6749, section 4.4) or with a JWT assertion (RFC 7523). If
// bearer is set, the assertion is sent as the authorization grant. Otherwise it replaces the client secret.
type grant struct {
	saslconfig.OAuth
	from   *endpoint
	bearer bool
}

func (g *grant) usesAssertion() bool { return g.bearer || g.Assertion.File+g.Assertion.Issuer != "" }

func (g *grant) token() (string, error) {
	form, user := url.Values{"grant_type": {"client_credentials"}}, g.ClientID
	set := func(name, value string) {
		if value != "" {
			form.Set(name, value)
		}
	}
	set("scope", g.Scope)
	if g.usesAssertion() {
		signed, err := g.from.options.assertion()
		if err != nil {
			return "", err
		}
		user = ""
		if g.bearer {
			set("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer")
			set("assertion", signed)
		} else {
			set("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer")
			set("client_assertion", signed)
			set("client_id", g.ClientID)
		}
	}
	body, err := g.from.post(form, user, g.ClientSecret)
	if err != nil {
		return "", err
	}
	resp := parseClaims(body)
	if token := cmp.Or(resp.text("access_token"), resp.text("id_token")); token != "" {
		return token, nil
	}
	return "", fmt.Errorf("the response of %s has no access_token", g.from)
}

// assertion reads a JWT assertion from a file or signs a new one. It reads the files on each call because they may be
// rotated.
func (o *Options) assertion() (string, error) {
	a := o.OAuth.Assertion
	if a.File != "" {
		text, err := o.readFile(a.File)
		return strings.TrimSpace(string(text)), err
	}
	var template struct {
		Header  map[jose.HeaderKey]any
		Payload claims
	}
	if a.TemplateFile != "" {
		text, err := o.readFile(a.TemplateFile)
		if err = cmp.Or(err, json.Unmarshal(text, &template)); err != nil {
			return "", fmt.Errorf("sasl.oauthbearer.assertion.template.file: %w", err)
		}
	}
	text, readErr := o.readFile(a.KeyFile)
	key, err := ssl.ParsePrivateKey(text, a.Passphrase)
	if err = cmp.Or(readErr, err); err != nil {
		return "", fmt.Errorf("sasl.oauthbearer.assertion.private.key.file: %w", err)
	}
	delete(template.Header, "alg")
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(a.Algorithm), Key: key},
		(&jose.SignerOptions{ExtraHeaders: template.Header}).WithType("JWT"))
	if err != nil {
		return "", fmt.Errorf("sasl.oauthbearer.assertion.algorithm=%s does not fit the key: %w", a.Algorithm, err)
	}
	// Marshal cannot fail on strings, numbers and decoded JSON.
	payload, _ := json.Marshal(assertionClaims(a, template.Payload))
	signed, err := signer.Sign(payload)
	if err != nil {
		return "", err
	}
	return signed.CompactSerialize()
}

func assertionClaims(a saslconfig.Assertion, template claims) claims {
	c := claims{"iss": a.Issuer, "sub": a.Subject, "aud": a.Audience}
	now := time.Now()
	maps.DeleteFunc(c, func(_ string, value any) bool { return value == "" })
	maps.Copy(c, template)
	c["iat"] = now.Unix()
	c["nbf"] = now.Add(-a.NotBefore).Unix()
	c["exp"] = now.Add(a.Lifetime).Unix()
	if a.HasID {
		c["jti"] = rand.Text()
	}
	return c
}

// unsecuredToken creates an unsigned token from the unsecuredLogin* JAAS options (KIP-255).
func unsecuredToken(options map[string]string) (string, error) {
	seconds, err := strconv.ParseInt(cmp.Or(options["LifetimeSeconds"], "3600"), 10, 32)
	if err != nil {
		return "", errors.New("unsecuredLoginLifetimeSeconds: want seconds")
	}
	c := claims{"iat": time.Now().Unix(), "exp": time.Now().Unix() + seconds}
	for option, value := range options {
		switch kind, name, _ := strings.Cut(option, "Claim_"); {
		case kind == "String":
			c[name] = value
		case kind == "Number":
			c[name] = json.Number(value)
		case kind == "List" && value != "": // The first character of the value is the list separator, as in ",a,b".
			c[name] = strings.Split(value[1:], value[:1])
		}
	}
	payload, err := json.Marshal(c)
	if err != nil {
		return "", fmt.Errorf("unsecuredLoginNumberClaim: %w", err)
	}
	encode := base64.RawURLEncoding.EncodeToString
	return encode([]byte(`{"alg":"none"}`)) + "." + encode(payload) + ".", nil
}
