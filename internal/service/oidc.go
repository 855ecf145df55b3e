package service

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"

	"golang.org/x/oauth2"
)

// returnPage leads back to the console. After a redirect that began at the provider, a browser
// would not send the session's strict cookie.
const returnPage = `<!DOCTYPE html><html lang="en"><title>Moldau</title><meta http-equiv="refresh" content="0; url=../"><a href="../">Continue</a>`

// serveOIDC is both halves of the authorization code flow with PKCE (RFC 7636). In between, the
// browser alone keeps the state. Nothing is believed of the token until the cluster has taken it.
func (h *Host) serveOIDC(w http.ResponseWriter, r *http.Request) error {
	client := &http.Client{Timeout: Timeout / 3}
	ctx := context.WithValue(r.Context(), oauth2.HTTPClient, client)
	endpoint, err := h.sessions.discover(ctx, client, h.Config.OIDCIssuer)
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
	ctx = context.WithValue(h.ctx, oauth2.HTTPClient, client) // Renewals outlive this request.
	h.sessions.begin(w, r, &session{principal: id.Principal, tokens: flow.TokenSource(ctx, token)})
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = io.WriteString(w, returnPage) // Whoever asked is gone otherwise.
	return nil
}

// discover returns the endpoints of the OpenID provider. It caches the first successful result.
func (s *sessions) discover(ctx context.Context, client *http.Client, issuer string) (*oauth2.Endpoint, error) {
	s.mu.Lock()
	known := s.provider
	s.mu.Unlock()
	if known != nil {
		return known, nil
	}
	endpoint, err := fetchProviderEndpoint(ctx, client, issuer)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.provider = endpoint
	return s.provider, nil
}

// maxProviderConfigBytes limits the size of an OpenID provider's configuration document.
const maxProviderConfigBytes = 1 << 20

// fetchProviderEndpoint reads the configuration document of an OpenID provider (OpenID Connect Discovery 1.0, section
// 4). It rejects a document that names another issuer, as section 4.3 requires.
func fetchProviderEndpoint(ctx context.Context, client *http.Client, issuer string) (*oauth2.Endpoint, error) {
	address := strings.TrimSuffix(issuer, "/") + "/.well-known/openid-configuration"
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: %s", address, resp.Status)
	}
	var document struct {
		Issuer   string `json:"issuer"`
		AuthURL  string `json:"authorization_endpoint"`
		TokenURL string `json:"token_endpoint"`
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxProviderConfigBytes)).Decode(&document); err != nil {
		return nil, fmt.Errorf("decode %s: %w", address, err)
	}
	if document.Issuer != issuer {
		return nil, fmt.Errorf("the provider's issuer is %q, not %q", document.Issuer, issuer)
	}
	return &oauth2.Endpoint{AuthURL: document.AuthURL, TokenURL: document.TokenURL}, nil
}
