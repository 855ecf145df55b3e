package service

import (
	"context"
	"crypto/rand"
	"io"
	"net/http"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

// returnPage leads back to the console. After a redirect that began at the provider, a browser
// would not send the session's strict cookie.
const returnPage = `<!DOCTYPE html><html lang="en"><title>Moldau</title><meta http-equiv="refresh" content="0; url=../"><a href="../">Continue</a>`

// serveOIDC is both halves of the authorization code flow with PKCE (RFC 7636). In between, the
// browser alone keeps the state. Nothing is believed of the token until the cluster has taken it.
func (h *Host) serveOIDC(w http.ResponseWriter, r *http.Request) error {
	client := &http.Client{Timeout: Timeout / 3}
	ctx := oidc.ClientContext(r.Context(), client)
	endpoint, err := h.sessions.discover(ctx, h.Config.OIDCIssuer)
	if err != nil {
		return Errorf(http.StatusBadGateway, "The OpenID provider cannot be asked; check moldau.http.oidc.issuer: %v", err)
	}
	flow := oauth2.Config{
		ClientID: h.Config.OIDCClientID, ClientSecret: h.Config.OIDCClientSecret, Scopes: h.Config.OIDCScopes,
		Endpoint: *endpoint, RedirectURL: BaseURL(r) + "/session/oidc",
	}
	query := r.URL.Query()
	if !query.Has("code") && !query.Has("error") {
		state, verifier := rand.Text(), oauth2.GenerateVerifier()
		cookie := newCookie(r, "login", state+"."+verifier)
		cookie.SameSite, cookie.MaxAge = http.SameSiteLaxMode, 600
		http.SetCookie(w, cookie)
		http.Redirect(w, r, flow.AuthCodeURL(state, oauth2.S256ChallengeOption(verifier)), http.StatusFound)
		return nil
	}
	state, verifier, begun := strings.Cut(cookieValue(r, "login"), ".")
	if !begun || state != query.Get("state") {
		return Errorf(40101, "This login was not begun in this browser, or more than ten minutes ago: log in again")
	}
	dropCookie(w, r, "login")
	if query.Has("error") {
		return Errorf(40101, "The OpenID provider refuses the login: %s %s", query.Get("error"), query.Get("error_description"))
	}
	token, err := flow.Exchange(ctx, query.Get("code"), oauth2.VerifierOption(verifier))
	if err != nil {
		return Errorf(40101, "The OpenID provider gives no token; check moldau.http.oidc.client.id and .secret: %v", err)
	}
	id, err := h.identities.get(r.Context(), credentials{token: token.AccessToken}, remoteAddr(r))
	if err != nil {
		return err
	}
	defer id.Release()
	ctx = oidc.ClientContext(h.ctx, client) // Renewals outlive this request.
	h.sessions.begin(w, r, &session{principal: id.Principal, tokens: flow.TokenSource(ctx, token)})
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = io.WriteString(w, returnPage) // Whoever asked is gone otherwise.
	return nil
}

func (s *sessions) discover(ctx context.Context, issuer string) (*oauth2.Endpoint, error) {
	s.mu.Lock()
	known := s.provider
	s.mu.Unlock()
	if known != nil {
		return known, nil
	}
	provider, err := oidc.NewProvider(ctx, issuer)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.provider = new(provider.Endpoint())
	return s.provider, nil
}
