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
	// These constants limit the number of console sessions. At either limit, the oldest session ends. The limit per
	// user keeps one user from ending the sessions of all others.
	maxSessions, maxSessionsPerUser = 10_000, 32
)

// sessions holds the browser logins of this process. A session cookie is only a random key and contains no credentials.
type sessions struct {
	mu       sync.Mutex // mu guards the fields below.
	all      []*session // all lists the sessions from oldest to newest.
	byCookie map[[sha256.Size]byte]*session
	provider *oauth2.Endpoint
}

type session struct {
	cookie    [sha256.Size]byte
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
// all ports of a host.
func newCookie(r *http.Request, purpose, value string) *http.Cookie {
	return &http.Cookie{
		Name: fmt.Sprintf("moldau-%s-%08x", purpose, crc32.ChecksumIEEE([]byte(r.Host))), Value: value, Path: "/",
		HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: strings.HasPrefix(BaseURL(r), "https:"),
	}
}

func cookieValue(r *http.Request, purpose string) string {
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

func (s *sessions) begin(w http.ResponseWriter, r *http.Request, fresh *session) {
	cookie := newCookie(r, "session", rand.Text())
	http.SetCookie(w, cookie)
	fresh.cookie = sha256.Sum256([]byte(cookie.Value))
	fresh.ctx, fresh.end = context.WithTimeout(context.Background(), sessionLifetime)
	s.mu.Lock()
	defer s.mu.Unlock()
	own := slices.DeleteFunc(slices.Clone(s.all), func(o *session) bool { return o.principal != fresh.principal })
	if len(own) >= maxSessionsPerUser {
		s.endLocked(own[0])
	}
	for len(s.all) >= maxSessions || len(s.all) > 0 && s.all[0].ctx.Err() != nil {
		s.endLocked(s.all[0])
	}
	if s.byCookie == nil {
		s.byCookie = map[[sha256.Size]byte]*session{}
	}
	s.all, s.byCookie[fresh.cookie] = append(s.all, fresh), fresh
}

func (s *sessions) find(r *http.Request) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byCookie[sha256.Sum256([]byte(cookieValue(r, "session")))]
}

// credentials returns the credentials of a request's session. It may wait for the OpenID provider to refresh a token.
func (s *sessions) credentials(r *http.Request) (credentials, bool) {
	found := s.find(r)
	if found == nil || found.ctx.Err() != nil {
		return credentials{}, false
	}
	if found.tokens == nil {
		return found.password, true
	}
	token, err := found.tokens.Token()
	if err != nil {
		return credentials{}, false
	}
	return credentials{token: token.AccessToken}, true
}

func (s *sessions) end(r *http.Request) {
	if found := s.find(r); found != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.endLocked(found)
	}
}

func (s *sessions) endLocked(old *session) {
	old.end()
	delete(s.byCookie, old.cookie)
	s.all = slices.DeleteFunc(s.all, func(o *session) bool { return o == old })
}

// Session describes the login state to the console's web page.
type Session struct {
	// Principal is empty if the user has not logged in.
	Principal string `json:"principal"`
	// Password and OIDC indicate which login methods are available.
	Password bool `json:"password"`
	OIDC     bool `json:"oidc"`
	ReadOnly bool `json:"readOnly"`
}

// Session returns the response to GET /session for an identity, which may be nil.
func (h *Host) Session(id *Identity) Session {
	s := Session{
		Password: len(credentials{}.mechanisms(h.cluster.Mechanisms)) > 0, ReadOnly: h.Config.ReadOnly,
		OIDC: h.Config.OIDCIssuer != "" && slices.Contains(h.cluster.Mechanisms, "OAUTHBEARER"),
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
		if id, err = h.identify(r); err != nil && AsError(err).Status() != http.StatusUnauthorized {
			return err
		}
	case route == "POST /session" && methods.Password:
		var form struct{ User, Password string }
		if err := ReadJSON(r, &form); err != nil {
			return err
		}
		c := credentials{user: form.User, password: form.Password}
		if id, err = h.identities.get(r.Context(), c, remoteAddr(r)); err != nil {
			return err
		}
		h.sessions.begin(w, r, &session{principal: id.Principal, password: c})
	case route == "DELETE /session":
		h.sessions.end(r)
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
