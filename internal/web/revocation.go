package web

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// PasswordsChanged makes the host verify the cached logins whose Cluster.PasswordVersion has changed. The requests,
// clients and consumer instances of a login that the cluster refuses then end. PasswordsChanged does not block.
func (h *Host) PasswordsChanged() {
	h.identities.mu.Lock()
	defer h.identities.mu.Unlock()
	for _, id := range h.identities.all {
		select {
		case id.wake <- struct{}{}:
		default:
		}
	}
}

// confirm returns nil if a cached identity is still valid. It logs in again only if the user's password has been set
// or deleted since the last login, so an identity survives when the same password is set again.
func (p *identities) confirm(ctx context.Context, key identityKey, id *Identity) error {
	if err := id.refusal(); err != nil {
		return err
	}
	if verified := id.verified.Load(); verified == nil || *verified == id.passwordVersion() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout*2/3)
	defer cancel()
	err := p.verify(ctx, id)
	if errors.Is(err, errCredentials) {
		p.revoke(key, id)
	}
	if err != nil && id.revoked.Load() { // A concurrent call may have revoked the identity and ended this login.
		return errCredentials
	}
	return err
}

// revoke ends an identity whose credentials are no longer valid, even if it is in use.
func (p *identities) revoke(key identityKey, id *Identity) {
	id.revoked.Store(true)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all[key] == id {
		delete(p.all, key)
	}
	id.end()
}

func (id *Identity) passwordVersion() string {
	if version := id.host.cluster.PasswordVersion; version != nil {
		return version(id.mechanism, id.credentials.user)
	}
	return ""
}

func (id *Identity) expired() bool { return !id.expires.IsZero() && !time.Now().Before(id.expires) }

// refusal returns the 401 error of an identity that is known to be invalid, and nil otherwise.
func (id *Identity) refusal() error {
	switch {
	case id.expired():
		return errTokenExpired
	case id.revoked.Load():
		return errCredentials
	}
	return nil
}

// boundResponse is the response to a request that is cancelled when its login ends. A service sees only a cancelled
// context or a closed Kafka connection then, and reports a server error. boundResponse replaces that error with 401.
type boundResponse struct {
	http.ResponseWriter
	id       *Identity
	session  *session // Nil unless a session cookie authenticated the request.
	stops    []func() bool
	replaced bool
}

// bindToLogin calls cancel when the identity or the console session of a request ends. The caller must call unbind.
func (h *Host) bindToLogin(id *Identity, w http.ResponseWriter, r *http.Request, cancel func()) *boundResponse {
	b := &boundResponse{ResponseWriter: w, id: id, stops: []func() bool{context.AfterFunc(id.ctx, cancel)}}
	if r.Header.Get("Authorization") == "" && len(h.cluster.Mechanisms) > 0 {
		if b.session = h.sessions.find(r); b.session != nil {
			b.stops = append(b.stops, context.AfterFunc(b.session.ctx, cancel))
		} else {
			cancel() // The session has ended since the request was identified.
		}
	}
	return b
}

func (b *boundResponse) unbind() {
	for _, stop := range b.stops {
		stop()
	}
}

func (b *boundResponse) Unwrap() http.ResponseWriter { return b.ResponseWriter }

func (b *boundResponse) WriteHeader(status int) {
	refusal := b.id.refusal()
	if b.session != nil && b.session.ctx.Err() != nil {
		refusal = ErrLogin
	}
	if status < http.StatusInternalServerError || refusal == nil {
		b.ResponseWriter.WriteHeader(status)
		return
	}
	b.replaced = true
	for _, name := range []string{"Content-Length", "Retry-After"} {
		b.Header().Del(name)
	}
	WriteError(b.ResponseWriter, refusal)
}

func (b *boundResponse) Write(p []byte) (int, error) {
	if b.replaced {
		return len(p), nil
	}
	return b.ResponseWriter.Write(p)
}
