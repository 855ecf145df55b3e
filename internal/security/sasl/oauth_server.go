package sasl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/kafka/config"
)

// oauthServer checks JSON Web Tokens.
type oauthServer struct {
	config.OAuth
	// keys are nil if tokens are not signed.
	keys *renewer[[]webKey]
	// scopes are what unsigned tokens must have in their scopeClaim.
	scopes     []string
	scopeClaim string
}

// openOAuthServer wants signed tokens if anything in the settings speaks of them.
//
// Differs from Kafka: sasl.oauthbearer.jwks.endpoint.url is enough to have signatures checked. There
// it is ignored without sasl.server.callback.handler.class, and anybody can log in as anybody.
func openOAuthServer(o *Options, entry map[string]string) (Server, error) {
	s := &oauthServer{OAuth: o.OAuth}
	const jwks = "sasl.oauthbearer.jwks.endpoint.url"
	handler := o.Classes["sasl.server.callback.handler.class"]
	switch {
	case strings.HasSuffix(handler, ".OAuthBearerUnsecuredValidatorCallbackHandler"),
		entry != nil && entry["username"] == "" && handler+s.JWKSURL+s.Issuer == "" && len(s.Audiences) == 0:
		return newUnsecuredServer(prefixed(entry, "unsecuredValidator"))
	case s.JWKSURL == "":
		return nil, fmt.Errorf("OAUTHBEARER needs the keys of the identity provider: set %s to its jwks_uri", o.key(jwks))
	case len(s.Audiences) == 0 && !s.AnyAudience:
		return nil, fmt.Errorf("tokens for any other service would be taken: set %s, or sasl.oauthbearer.allow.unverified.audience=true", o.key("sasl.oauthbearer.expected.audience"))
	case s.Issuer == "" && !s.AnyIssuer:
		return nil, fmt.Errorf("tokens of any issuer with these keys would be taken: set %s, or sasl.oauthbearer.allow.unverified.issuer=true", o.key("sasl.oauthbearer.expected.issuer"))
	}
	from, err := openEndpoint(s.JWKSURL, o, entry)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.key(jwks), err)
	}
	s.keys = &renewer[[]webKey]{retry: s.JWKSRetry, fetch: func() (lease[[]webKey], error) {
		keys, err := fetchKeys(from)
		return lease[[]webKey]{keys, time.Now().Add(s.JWKSRefresh), time.Now().AddDate(100, 0, 0)}, err
	}}
	return s, nil
}

func newUnsecuredServer(options map[string]string) (Server, error) {
	skewMs, err := strconv.ParseUint(cmp.Or(options["AllowableClockSkewMs"], "0"), 10, 31)
	if err != nil {
		return nil, errors.New("unsecuredValidatorAllowableClockSkewMs: want milliseconds")
	}
	return &oauthServer{
		OAuth:  config.OAuth{SubjectClaim: cmp.Or(options["PrincipalClaimName"], "sub"), ClockSkew: time.Duration(skewMs) * time.Millisecond},
		scopes: strings.Fields(options["RequiredScope"]), scopeClaim: cmp.Or(options["ScopeClaimName"], "scope"),
	}, nil
}

// Unsecured tells that a server takes tokens without a signature, so that anybody can be anybody.
func Unsecured(server Server) bool {
	s, ok := server.(*oauthServer)
	return ok && s.keys == nil
}

func (s *oauthServer) Begin(netip.Addr) Exchange {
	return func(ctx context.Context, message []byte) Step {
		as, token, ok := parseBearerMessage(string(message))
		if !ok {
			return malformed(OAuthBearer)
		}
		step := s.check(ctx, token)
		if step.Identity == nil || as == "" || step.Identity.Principal == identityOf(as).Principal {
			return step
		}
		_, user, _ := strings.Cut(step.Identity.Principal, ":")
		step = impersonation(user)
		step.Refusal.Message = fmt.Sprintf("Authentication failed: Client requested an authorization id (%.256s) that is different from the token's principal name (%.256s)", as, user)
		return step
	}
}

// parseBearerMessage reads n,[a=user],^Aauth=Bearer token^A[name=value^A ...]^A.
func parseBearerMessage(message string) (as, token string, ok bool) {
	header := strings.SplitN(message, ",", 3)
	if len(header) < 3 || header[0] != "n" {
		return "", "", false
	}
	as, named := strings.CutPrefix(header[1], "a=")
	pairs, begins := strings.CutPrefix(header[2], "\x01")
	pairs, ends := strings.CutSuffix(pairs, "\x01\x01")
	if !named && as != "" || !begins || !ends {
		return "", "", false
	}
	for pair := range strings.SplitSeq(pairs, "\x01") {
		name, value, _ := strings.Cut(pair, "=")
		if name == "" || value == "" || strings.ContainsFunc(name, func(r rune) bool { return r|0x20 < 'a' || r|0x20 > 'z' }) {
			return "", "", false
		}
		if name == "auth" {
			scheme, rest, _ := strings.Cut(value, " ")
			if token != "" || !strings.EqualFold(scheme, "Bearer") {
				return "", "", false
			}
			token = strings.TrimLeft(rest, " ")
		}
	}
	return strings.NewReplacer("=2C", ",", "=3D", "=").Replace(as), token, token != ""
}

func (s *oauthServer) check(ctx context.Context, token string) Step {
	claims, refusal := s.open(ctx, token)
	user := claims.text(s.SubjectClaim)
	if refusal == nil {
		refusal = s.checkClaims(claims, time.Now())
	}
	if refusal != nil {
		refusal.User, refusal.Message = user, cmp.Or(refusal.Message, `{"status":"invalid_token"}`)
		return Step{Answer: []byte(refusal.Message), Refusal: refusal}
	}
	who := identityOf(user)
	who.Expires = claims.time("exp")
	return Step{Answer: []byte{}, Identity: who}
}

// maxTokenBytes bounds the JSON that a stranger has decoded. HTTP servers take far less.
const maxTokenBytes = 128 << 10

// open returns the claims of a token that is signed as it has to be.
func (s *oauthServer) open(ctx context.Context, token string) (claims, *Refusal) {
	if len(token) > maxTokenBytes {
		return nil, &Refusal{Reason: fmt.Sprintf("the token has more than %d bytes", maxTokenBytes), Hint: "have the identity provider put fewer claims into it"}
	}
	header, payload, signature := splitToken(token)
	if Unsecured(s) {
		if header.text("alg") != "none" || signature != "" {
			return nil, &Refusal{Reason: "the listener takes only JSON Web Tokens without a signature", Hint: "set sasl.oauthbearer.jwks.endpoint.url to take signed ones"}
		}
		return payload, nil
	}
	refuse := func(format string, args ...any) (claims, *Refusal) {
		return nil, &Refusal{
			Reason: fmt.Sprintf(format, args...),
			Hint:   "have the client get a signed JSON Web Token: sasl.oauthbearer.token.endpoint.url",
		}
	}
	alg, supported := parseAlgorithm(header.text("alg"))
	decoded, err := decodeBase64(signature)
	switch parts := strings.Count(token, ".") + 1; {
	case parts != 3:
		return refuse("the token has %d parts instead of 3, so it is opaque or encrypted", parts)
	case header == nil || payload == nil:
		return refuse("the token's header or payload is not a JSON object in Base64")
	case err != nil:
		return refuse("the token's signature is not Base64")
	case !supported:
		return refuse("the token's signature algorithm %.20q is not supported", header.text("alg"))
	case header["crit"] != nil:
		return refuse("the token's header requires the unsupported extensions %.100s", fmt.Sprint(header["crit"]))
	}
	signed := token[:strings.LastIndexByte(token, '.')]
	if refusal := s.verify(ctx, header.text("kid"), alg, []byte(signed), decoded); refusal != nil {
		return nil, refusal
	}
	return payload, nil
}

// verify checks a signature with the provider's keys of that ID, or with all keys if the ID is empty.
func (s *oauthServer) verify(ctx context.Context, keyID string, alg algorithm, text, signature []byte) *Refusal {
	named := func(key webKey) bool { return keyID == "" || key.id == keyID }
	keys, err := s.keys.get(ctx, func(keys []webKey) bool {
		return slices.ContainsFunc(keys, func(key webKey) bool { return named(key) && key.err == nil })
	})
	if err != nil {
		return &Refusal{
			Reason: "the keys of the identity provider cannot be fetched: " + err.Error(),
			Hint:   "see that this node reaches sasl.oauthbearer.jwks.endpoint.url",
		}
	}
	var causes []string
	for _, key := range keys {
		if !named(key) {
			continue
		}
		err := key.verify(alg, text, signature)
		if err == nil {
			return nil
		}
		causes = append(causes, fmt.Sprintf("key %.100q: %v", key.id, err))
	}
	if causes == nil {
		causes = []string{fmt.Sprintf("no key has the kid %.100q", keyID)}
	}
	if err := s.keys.lastError(); err != nil {
		causes = slices.Insert(causes, 0, "the keys may be outdated, because the last fetch failed: "+err.Error())
	}
	return &Refusal{
		Reason: fmt.Sprintf("the token is not signed by a usable key (%.1000s)", strings.Join(causes, "; ")),
		Hint:   "check the keys at sasl.oauthbearer.jwks.endpoint.url, and that the client uses the same provider",
	}
}

func (s *oauthServer) checkClaims(c claims, now time.Time) *Refusal {
	const clocks = "compare the clocks of this node and the identity provider"
	refuse := func(hint, format string, args ...any) *Refusal {
		return &Refusal{Reason: fmt.Sprintf(format, args...), Hint: hint}
	}
	scopes := strings.Fields(strings.Join(c.list(s.scopeClaim), " "))
	switch latest := now.Add(s.ClockSkew); {
	case c.text(s.SubjectClaim) == "":
		return refuse("name the claim that has the user in sasl.oauthbearer.sub.claim.name",
			"the token has no claim %q whose value is a string", s.SubjectClaim)
	case c.time("exp").IsZero(), c.time("iat").IsZero() && !Unsecured(s):
		return refuse("have the identity provider set both", "the token lacks a numeric claim exp or iat")
	case !now.Add(-s.ClockSkew).Before(c.time("exp")):
		return refuse("have the client get a new one; if it has, "+clocks, "the token has expired at %s", c.time("exp").Format(time.RFC3339))
	case c.time("nbf").After(latest), c.time("iat").After(latest) && Unsecured(s):
		return refuse(clocks, "the token does not hold yet")
	case s.Issuer != "" && c["iss"] != s.Issuer:
		return refuse("correct sasl.oauthbearer.expected.issuer, or where the client gets tokens", "the token's issuer is %q, not %q", c.text("iss"), s.Issuer)
	case len(s.Audiences) > 0 && !slices.ContainsFunc(c.list("aud"), func(a string) bool { return slices.Contains(s.Audiences, a) }):
		return refuse("correct sasl.oauthbearer.expected.audience, or the client's scope", "the token is for %q, not for one of %q", c.list("aud"), s.Audiences)
	case slices.ContainsFunc(s.scopes, func(scope string) bool { return !slices.Contains(scopes, scope) }):
		refusal := refuse("add them to the client's token", "the token lacks some of the scopes %q", s.scopes)
		refusal.Message = fmt.Sprintf(`{"status":"insufficient_scope", "scope":"[%s]"}`, strings.Join(s.scopes, ", "))
		return refusal
	}
	return nil
}
