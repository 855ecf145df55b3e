package service

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"
)

const (
	sessionLifetime = 12 * time.Hour
	// These constants limit the number of sessions. At either limit, the oldest session ends. The limit per user keeps
	// one user from ending the sessions of all others. It counts the cookies and each service's tokens separately.
	maxSessions, maxSessionsPerUser = 10_000, 32
)

// sessions holds the browser logins of this process, and the tokens that it has issued (token.go). A cookie or a token
// is only a random secret and contains no credentials.
type sessions struct {
	mu       sync.Mutex // mu guards the fields below.
	all      []*session // all lists the sessions from oldest to newest.
	byKey    map[sessionKey]*session
	provider *oauth2.Endpoint
}

// sessionKey identifies a session. A token is not found as a cookie, nor as the token of another service.
type sessionKey struct {
	service Name
	hash    [sha256.Size]byte
}

func keyOf(service Name, secret string) sessionKey {
	return sessionKey{service, sha256.Sum256([]byte(secret))}
}

type session struct {
	key sessionKey
	// service is the only service that accepts the session's token. It is empty for a session with a cookie.
	service   Name
	principal string
	// ctx ends at logout or after sessionLifetime.
	ctx      context.Context
	end      context.CancelFunc
	password credentials
	// tokens provides the access tokens of a session that logged in with OpenID Connect. Such a session has no
	// password.
	tokens oauth2.TokenSource
}

// newCookie returns a cookie whose name includes a hash of the host and port, because browsers share cookies between
// all ports of a host. The hash also covers the prefix of BelowPrefix.
func newCookie(r *http.Request, purpose, value string) *http.Cookie {
	return &http.Cookie{
		Name:  fmt.Sprintf("moldau-%s-%08x", purpose, crc32.ChecksumIEEE([]byte(r.Host+prefixOf(r)))),
		Value: value, Path: "/",
		HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: strings.HasPrefix(BaseURL(r), "https:"),
	}
}

func cookieValue(r *http.Request, purpose string) string {
	if r.Header["Cookie"] == nil {
		return "" // This saves the time for computing the name.
	}
	if cookie, err := r.Cookie(newCookie(r, purpose, "").Name); err == nil {
		return cookie.Value
	}
	return ""
}

func dropCookie(w http.ResponseWriter, r *http.Request, purpose string) {
	cookie := newCookie(r, purpose, "")
	cookie.MaxAge = -1
	http.SetCookie(w, cookie)
}

// begin starts a console session, and sets its cookie.
func (s *sessions) begin(w http.ResponseWriter, r *http.Request, fresh *session) {
	http.SetCookie(w, newCookie(r, "session", s.add(fresh)))
}

// add starts a session, and returns its secret.
func (s *sessions) add(fresh *session) (secret string) {
	secret = rand.Text()
	fresh.key = keyOf(fresh.service, secret)
	fresh.ctx, fresh.end = context.WithTimeout(context.Background(), sessionLifetime)
	s.mu.Lock()
	defer s.mu.Unlock()
	own := slices.DeleteFunc(slices.Clone(s.all), func(o *session) bool {
		return o.principal != fresh.principal || o.service != fresh.service
	})
	if len(own) >= maxSessionsPerUser {
		s.endLocked(own[0])
	}
	for len(s.all) >= maxSessions || len(s.all) > 0 && s.all[0].ctx.Err() != nil {
		s.endLocked(s.all[0])
	}
	if s.byKey == nil {
		s.byKey = map[sessionKey]*session{}
	}
	s.all, s.byKey[fresh.key] = append(s.all, fresh), fresh
	return secret
}

// find returns the session that has a secret, or nil. service is empty for the secret of a cookie.
func (s *sessions) find(service Name, secret string) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byKey[keyOf(service, secret)]
}

// of returns the session of a request to a service, or nil. needed is false if the Authorization header has credentials
// for the cluster, so that the request needs no session.
func (s *sessions) of(service Name, r *http.Request) (found *session, needed bool) {
	c, inHeader := headerCredentials(r)
	if !inHeader {
		return s.find("", cookieValue(r, "session")), true
	}
	found = s.find(service, c.token)
	return found, found != nil
}

// credentials reports false if s is nil or has ended. It may wait for the OpenID provider to refresh a token.
func (s *session) credentials() (credentials, bool) {
	if s == nil || s.ctx.Err() != nil {
		return credentials{}, false
	}
	if s.tokens == nil {
		return s.password, true
	}
	token, err := s.tokens.Token()
	if err != nil {
		return credentials{}, false
	}
	return credentials{token: token.AccessToken}, true
}

// end ends a session, which may be nil.
func (s *sessions) end(old *session) {
	if old != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.endLocked(old)
	}
}

func (s *sessions) endLocked(old *session) {
	old.end()
	delete(s.byKey, old.key)
	s.all = slices.DeleteFunc(s.all, func(o *session) bool { return o == old })
}

// Session describes the login state to the console's web page.
type Session struct {
	// Principal is empty if the user has not logged in.
	Principal string `json:"principal"`
	// Password, OIDC and Code indicate which login methods are available. A code is a login token.
	Password bool `json:"password"`
	OIDC     bool `json:"oidc"`
	Code     bool `json:"code"`
	ReadOnly bool `json:"readOnly"`
}

// Session returns the response to GET /session for an identity, which may be nil.
func (h *Host) Session(id *Identity) Session {
	s := Session{
		Password: h.UsesSASL() && len(credentials{}.mechanisms(h.cluster.Mechanisms)) > 0, ReadOnly: h.Config.ReadOnly,
		Code: h.RequiresLogin() && h.cluster.Authenticator != nil,
		OIDC: h.UsesSASL() && h.Config.OIDCIssuer != "" && slices.Contains(h.cluster.Mechanisms, "OAUTHBEARER"),
	}
	if id != nil {
		s.Principal = id.Principal
	}
	return s
}

func (h *Host) serveSession(w http.ResponseWriter, r *http.Request) error {
	w.Header().Set("Cache-Control", "no-store")
	var id *Identity
	var err error
	switch route, methods := r.Method+" "+r.URL.Path, h.Session(nil); {
	case route == "GET /session":
		if id, err = h.identify(Console, r); err != nil && AsError(err).Status() != http.StatusUnauthorized {
			return err
		}
	case route == "POST /session" && (methods.Password || methods.Code):
		var form struct{ User, Password, Code string }
		if err := ReadJSON(r, &form); err != nil {
			return err
		}
		c := passwordCredentials(form.User, form.Password)
		if form.Code != "" {
			c = credentials{loginToken: strings.TrimSpace(form.Code)}
		}
		if id, err = h.loginForSession(r, c); err != nil {
			return err
		}
		h.sessions.begin(w, r, &session{principal: id.Principal, password: id.credentials})
	case route == "DELETE /session":
		h.sessions.end(h.sessions.find("", cookieValue(r, "session")))
		dropCookie(w, r, "session")
	case route == "GET /session/oidc" && methods.OIDC:
		return h.serveOIDC(w, r)
	default:
		return Errorf(http.StatusNotFound,
			"This login method is not configured: GET /session lists the available methods")
	}
	if id != nil {
		defer id.Release()
	}
	WriteJSON(w, http.StatusOK, h.Session(id))
	return nil
}
