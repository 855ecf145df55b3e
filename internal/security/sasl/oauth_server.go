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

	"moldau.dev/moldau/internal/kafka/saslconfig"
)

// oauthServer is the OAUTHBEARER server. It validates JSON Web Tokens.
type oauthServer struct {
	saslconfig.OAuth
	// keys caches the identity provider's keys. It is nil if the server accepts unsigned tokens.
	keys *renewer[[]webKey]
	// scopes lists the scopes that an unsigned token must have in the claim named scopeClaim.
	scopes     []string
	scopeClaim string
}

// openOAuthServer creates the OAUTHBEARER server.
//
// Differs from Kafka: setting sasl.oauthbearer.jwks.endpoint.url is enough to enable signature checks. Kafka ignores it
// without sasl.server.callback.handler.class, and any client can then log in as any user.
//
// Differs from Kafka: unsigned tokens are accepted only if the configuration asks for them, with the unsecured callback
// handler or with a JAAS option that starts with "unsecured". Kafka accepts them whenever no handler is set.
func openOAuthServer(o *Options, entry map[string]string) (Server, error) {
	s := &oauthServer{OAuth: o.OAuth}
	const jwks = "sasl.oauthbearer.jwks.endpoint.url"
	handler := o.Classes["sasl.server.callback.handler.class"]
	validator := o.Classes["sasl.oauthbearer.jwt.validator.class"]
	wantsSignatures := handler+s.JWKSURL+s.Issuer != "" || len(s.Audiences) > 0 || s.AnyAudience || s.AnyIssuer ||
		validator != "" && !strings.HasSuffix(validator, ".DefaultJwtValidator")
	switch {
	case strings.HasSuffix(handler, ".OAuthBearerUnsecuredValidatorCallbackHandler"),
		!wantsSignatures && len(optionsWithPrefix(entry, "unsecured")) > 0:
		return newUnsecuredServer(optionsWithPrefix(entry, "unsecuredValidator"))
	case s.JWKSURL == "":
		return nil, fmt.Errorf("OAUTHBEARER needs the keys of the identity provider: set %s to its jwks_uri",
			o.key(jwks))
	case len(s.Audiences) == 0 && !s.AnyAudience:
		return nil, fmt.Errorf("tokens for any other service would be accepted: "+
			"set %s, or sasl.oauthbearer.allow.unverified.audience=true", o.key("sasl.oauthbearer.expected.audience"))
	case s.Issuer == "" && !s.AnyIssuer:
		return nil, fmt.Errorf("tokens of any issuer with these keys would be accepted: "+
			"set %s, or sasl.oauthbearer.allow.unverified.issuer=true", o.key("sasl.oauthbearer.expected.issuer"))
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
		OAuth: saslconfig.OAuth{
			SubjectClaim: cmp.Or(options["PrincipalClaimName"], "sub"),
			ClockSkew:    time.Duration(skewMs) * time.Millisecond,
		},
		scopes: strings.Fields(options["RequiredScope"]), scopeClaim: cmp.Or(options["ScopeClaimName"], "scope"),
	}, nil
}

// IsUnsecured reports whether a server accepts unsigned tokens, which lets any client log in as any user.
func IsUnsecured(server Server) bool {
	s, ok := server.(*oauthServer)
	return ok && s.keys == nil
}

func (s *oauthServer) Begin(netip.Addr) Exchange {
	return func(ctx context.Context, message []byte) Step {
		authzID, token, ok := parseBearerMessage(string(message))
		if !ok {
			return rejectMalformed(OAuthBearer)
		}
		step := s.check(ctx, token)
		if step.Identity == nil || authzID == "" || step.Identity.Principal == identityOf(authzID).Principal {
			return step
		}
		_, user, _ := strings.Cut(step.Identity.Principal, ":")
		step = rejectImpersonation(user)
		step.Rejection.Message = fmt.Sprintf("Authentication failed: Client requested an authorization id (%.256s) "+
			"that is different from the token's principal name (%.256s)", authzID, user)
		return step
	}
}

// parseBearerMessage parses the client's first OAUTHBEARER message, which has this form (^A is the byte 1):
//
//	n,[a=user],^Aauth=Bearer token^A[name=value^A ...]^A
func parseBearerMessage(message string) (authzID, token string, ok bool) {
	header := strings.SplitN(message, ",", 3)
	if len(header) < 3 || header[0] != "n" {
		return "", "", false
	}
	authzID, named := strings.CutPrefix(header[1], "a=")
	pairs, begins := strings.CutPrefix(header[2], "\x01")
	pairs, ends := strings.CutSuffix(pairs, "\x01\x01")
	if !named && authzID != "" || !begins || !ends {
		return "", "", false
	}
	for pair := range strings.SplitSeq(pairs, "\x01") {
		name, value, _ := strings.Cut(pair, "=")
		if name == "" || value == "" ||
			strings.ContainsFunc(name, func(r rune) bool { return r|0x20 < 'a' || r|0x20 > 'z' }) {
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
	return strings.NewReplacer("=2C", ",", "=3D", "=").Replace(authzID), token, token != ""
}

func (s *oauthServer) check(ctx context.Context, token string) Step {
	claims, rejection := s.verifyToken(ctx, token)
	user := claims.text(s.SubjectClaim)
	if rejection == nil {
		rejection = s.checkClaims(claims, time.Now())
	}
	if rejection != nil {
		rejection.User = user
		rejection.Message = cmp.Or(rejection.Message, `{"status":"invalid_token"}`)
		return Step{Response: []byte(rejection.Message), Rejection: rejection}
	}
	identity := identityOf(user)
	identity.Expires = claims.time("exp")
	return Step{Response: []byte{}, Identity: identity}
}

// maxTokenBytes limits the token size, because tokens are decoded before the client is authenticated. Typical HTTP
// servers have a much lower limit.
const maxTokenBytes = 128 << 10

// verifyToken checks a token's format and signature, and returns its claims.
func (s *oauthServer) verifyToken(ctx context.Context, token string) (claims, *Rejection) {
	if len(token) > maxTokenBytes {
		return nil, &Rejection{
			Reason: fmt.Sprintf("the token has more than %d bytes", maxTokenBytes),
			Hint:   "configure the identity provider to put fewer claims into the token",
		}
	}
	header, payload, signature := splitToken(token)
	if IsUnsecured(s) {
		if header.text("alg") != "none" || signature != "" {
			return nil, &Rejection{
				Reason: "the listener accepts only unsigned JSON Web Tokens",
				Hint:   "set sasl.oauthbearer.jwks.endpoint.url to accept signed tokens",
			}
		}
		return payload, nil
	}
	reject := func(format string, args ...any) (claims, *Rejection) {
		return nil, &Rejection{
			Reason: fmt.Sprintf(format, args...),
			Hint:   "configure the client to get a signed JSON Web Token from sasl.oauthbearer.token.endpoint.url",
		}
	}
	alg, supported := parseAlgorithm(header.text("alg"))
	decoded, err := decodeBase64(signature)
	switch parts := strings.Count(token, ".") + 1; {
	case parts != 3:
		return reject("the token has %d parts instead of 3, so it is opaque or encrypted", parts)
	case header == nil || payload == nil:
		return reject("the token's header or payload is not a JSON object in Base64")
	case err != nil:
		return reject("the token's signature is not Base64")
	case !supported:
		return reject("the token's signature algorithm %.20q is not supported", header.text("alg"))
	case header["crit"] != nil:
		return reject("the token's header requires the unsupported extensions %.100s", fmt.Sprint(header["crit"]))
	}
	signed := token[:strings.LastIndexByte(token, '.')]
	if rejection := s.verify(ctx, header.text("kid"), alg, []byte(signed), decoded); rejection != nil {
		return nil, rejection
	}
	return payload, nil
}

// verify checks a signature against the identity provider's keys with the given key ID, or against all keys if keyID is
// empty.
func (s *oauthServer) verify(ctx context.Context, keyID string, alg algorithm, text, signature []byte) *Rejection {
	named := func(key webKey) bool { return keyID == "" || key.id == keyID }
	keys, err := s.keys.get(ctx, func(keys []webKey) bool {
		return slices.ContainsFunc(keys, func(key webKey) bool { return named(key) && key.err == nil })
	})
	if err != nil {
		return &Rejection{
			Reason: "the keys of the identity provider cannot be fetched: " + err.Error(),
			Hint:   "check that this node can reach sasl.oauthbearer.jwks.endpoint.url",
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
	return &Rejection{
		Reason: fmt.Sprintf("the token is not signed by a usable key (%.1000s)", strings.Join(causes, "; ")),
		Hint:   "check the keys at sasl.oauthbearer.jwks.endpoint.url, and that the client uses the same provider",
	}
}

func (s *oauthServer) checkClaims(c claims, now time.Time) *Rejection {
	const clocks = "compare the clocks of this node and the identity provider"
	reject := func(hint, format string, args ...any) *Rejection {
		return &Rejection{Reason: fmt.Sprintf(format, args...), Hint: hint}
	}
	scopes := strings.Fields(strings.Join(c.list(s.scopeClaim), " "))
	switch latest := now.Add(s.ClockSkew); {
	case c.text(s.SubjectClaim) == "":
		return reject("set sasl.oauthbearer.sub.claim.name to the claim that contains the user name",
			"the token has no claim %q whose value is a string", s.SubjectClaim)
	case c.time("exp").IsZero(), c.time("iat").IsZero() && !IsUnsecured(s):
		return reject("configure the identity provider to set both claims",
			"the token is missing a numeric claim exp or iat")
	case !now.Add(-s.ClockSkew).Before(c.time("exp")):
		return reject("let the client get a new token; if the token is new, "+clocks, "the token has expired at %s",
			c.time("exp").Format(time.RFC3339))
	case c.time("nbf").After(latest), c.time("iat").After(latest) && IsUnsecured(s):
		return reject(clocks, "the token is not valid yet")
	case s.Issuer != "" && c["iss"] != s.Issuer:
		return reject("correct sasl.oauthbearer.expected.issuer, or the client's token endpoint",
			"the token's issuer is %q, not %q", c.text("iss"), s.Issuer)
	case len(s.Audiences) > 0 &&
		!slices.ContainsFunc(c.list("aud"), func(a string) bool { return slices.Contains(s.Audiences, a) }):
		return reject("correct sasl.oauthbearer.expected.audience, or the client's scope",
			"the token is for %q, not for one of %q", c.list("aud"), s.Audiences)
	case slices.ContainsFunc(s.scopes, func(scope string) bool { return !slices.Contains(scopes, scope) }):
		rejection := reject("add them to the client's token", "the token is missing some of the scopes %q", s.scopes)
		rejection.Message = fmt.Sprintf(`{"status":"insufficient_scope", "scope":"[%s]"}`, strings.Join(s.scopes, ", "))
		return rejection
	}
	return nil
}
