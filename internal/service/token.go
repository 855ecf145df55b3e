package service

import (
	"crypto/rand"
	"net/http"
	"time"
)

const (
	grantClientCredentials = "client_credentials"                              //nolint:gosec // This is not a secret.
	grantTokenExchange     = "urn:ietf:params:oauth:grant-type:token-exchange" //nolint:gosec // This is not a secret.
)

// serveToken is the OAuth token endpoint of a service. The client ID and the client secret are the name and password of
// a Kafka user (RFC 6749, section 4.4). The token is the secret of a session, so it is revoked and limited like one.
//
// Iceberg's Java client renews a token by exchanging it for a new one (RFC 8693). The old token stays valid until it
// expires, because other threads of the client may still use it.
func (h *Host) serveToken(service Name, w http.ResponseWriter, r *http.Request) error {
	w.Header().Set("Cache-Control", "no-store")
	if err := r.ParseForm(); err != nil {
		// The error is left out, because it may quote a part of the password.
		writeOAuthError(w, http.StatusBadRequest, "invalid_request", "The request is not a URL-encoded form")
		return nil //nolint:nilerr // The response reports the error.
	}
	if grant := r.PostForm.Get("grant_type"); grant != grantClientCredentials && grant != grantTokenExchange {
		writeOAuthError(w, http.StatusBadRequest, "unsupported_grant_type",
			"Send a form with grant_type=client_credentials, a user name as client_id and a password as client_secret")
		return nil
	}
	token, lifetime, err := h.issueToken(service, r)
	if err != nil {
		if e := AsError(err); e.Status() == http.StatusUnauthorized {
			writeOAuthError(w, e.Status(), "invalid_client", e.Message)
			return nil
		}
		return err
	}
	WriteJSON(w, http.StatusOK, map[string]any{
		"access_token": token, "token_type": "bearer", "expires_in": int(lifetime / time.Second),
		"issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
	})
	return nil
}

// issueToken verifies the credentials of a token request, whose form has been parsed, and starts a session.
func (h *Host) issueToken(service Name, r *http.Request) (token string, lifetime time.Duration, _ error) {
	user, password := r.PostForm.Get("client_id"), r.PostForm.Get("client_secret")
	if password == "" {
		user, password, _ = r.BasicAuth()
	}
	c := passwordCredentials(user, password)
	if password == "" && r.PostForm.Get("grant_type") == grantTokenExchange {
		c, _ = h.sessions.find(service, r.PostForm.Get("subject_token")).credentials()
	}
	if !h.RequiresLogin() && !h.relevant(c).needsAuthenticator() {
		return rand.Text(), sessionLifetime, nil // The cluster has no login, so the host ignores the token.
	}
	id, err := h.loginForSession(r, c)
	if err != nil {
		return "", 0, err
	}
	defer id.Release()
	lifetime = sessionLifetime
	if !id.expires.IsZero() {
		lifetime = min(lifetime, time.Until(id.expires))
	}
	return h.sessions.add(&session{service: service, principal: id.Principal, password: id.credentials}), lifetime, nil
}

// writeOAuthError writes an error in the format of RFC 6749, section 5.2.
func writeOAuthError(w http.ResponseWriter, status int, code, description string) {
	WriteJSON(w, status, map[string]string{"error": code, "error_description": description})
}
