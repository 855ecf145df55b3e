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

// returnPage is an HTML page that redirects the browser to the console after an OpenID Connect login. An HTTP redirect
// would not work, because a browser does not send the SameSite=Strict session cookie in a redirect chain that began at
// the identity provider.
const returnPage = `<!DOCTYPE html><html lang="en"><title>Moldau</title><meta http-equiv="refresh" content="0; ` +
	`url=../"><a href="../">Continue</a>`

// serveOIDC handles both the start and the callback of the authorization code flow with PKCE (RFC 7636). Between the
// two, only a cookie in the browser holds the state. The token is not trusted until the cluster has accepted it.
func (h *Host) serveOIDC(w http.ResponseWriter, r *http.Request) error {
	client := &http.Client{Timeout: Timeout / 3}
	ctx := context.WithValue(r.Context(), oauth2.HTTPClient, client)
	endpoint, err := h.sessions.discover(ctx, client, h.Config.OIDCIssuer)
	if err != nil {
		return Errorf(http.StatusBadGateway,
			"Cannot get the configuration of the OpenID provider; check moldau.http.oidc.issuer: %v", err)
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
	state, verifier, started := strings.Cut(cookieValue(r, "login"), ".")
	if !started || state != query.Get("state") {
		return Errorf(40101,
			"This login was not started in this browser, or was started more than ten minutes ago: log in again")
	}
	dropCookie(w, r, "login")
	if query.Has("error") {
		return Errorf(40101, "The OpenID provider rejected the login: %s %s",
			query.Get("error"), query.Get("error_description"))
	}
	token, err := flow.Exchange(ctx, query.Get("code"), oauth2.VerifierOption(verifier))
	if err != nil {
		return Errorf(40101, "The OpenID provider did not issue a token; "+
			"check moldau.http.oidc.client.id and moldau.http.oidc.client.secret: %v", err)
	}
	id, err := h.identities.get(r.Context(), credentials{token: token.AccessToken}, remoteAddr(r))
	if err != nil {
		return err
	}
	defer id.Release()
	// Use the host's context, because the session refreshes its OAuth token after this request has ended.
	ctx = context.WithValue(h.ctx, oauth2.HTTPClient, client)
	h.sessions.begin(w, r, &session{principal: id.Principal, tokens: flow.TokenSource(ctx, token)})
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = io.WriteString(w, returnPage) // Ignore a write error, which means that the client has disconnected.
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
