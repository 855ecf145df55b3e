package service

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// CredentialsChanged makes the host check each Grant, and the cached logins whose Cluster.PasswordVersion has changed.
// If a login is no longer valid, its requests, clients and consumer instances end. CredentialsChanged does not block.
func (h *Host) CredentialsChanged() {
	h.identities.mu.Lock()
	defer h.identities.mu.Unlock()
	for _, id := range h.identities.all {
		select {
		case id.wake <- struct{}{}:
		default:
		}
	}
}

// confirm returns nil if the credentials of a cached identity are still valid. If the user's password has been set or
// deleted since the last login, it logs in again to find out. Setting the same password again therefore does not end
// the user's sessions.
func (p *identityCache) confirm(ctx context.Context, key identityKey, id *Identity) error {
	if err := id.invalidReason(); err != nil {
		return err
	}
	if g := id.credentials.grant; g != nil && g.Check() != nil {
		p.revoke(key, id)
		return errGrantEnded
	}
	if verified := id.verifiedVersion.Load(); verified == nil || *verified == id.passwordVersion() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout*2/3)
	defer cancel()
	err := p.verify(ctx, id)
	if errors.Is(err, errCredentials) {
		p.revoke(key, id)
	}
	if err != nil && id.revoked.Load() {
		// A concurrent check may have found the credentials invalid and canceled this login attempt. Report that as
		// rejected credentials.
		return errCredentials
	}
	return err
}

// revoke removes an identity from the cache and cancels its context, even if requests are still using it. It is called
// when the credentials have become invalid.
func (p *identityCache) revoke(key identityKey, id *Identity) {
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

func (id *Identity) isExpired() bool { return !id.expires.IsZero() && !time.Now().Before(id.expires) }

// invalidReason returns the 401 error of an identity that is known to be invalid, and nil otherwise.
func (id *Identity) invalidReason() error {
	switch {
	case id.credentials.grant != nil && (id.isExpired() || id.revoked.Load()):
		return errGrantEnded
	case id.isExpired():
		return errTokenExpired
	case id.revoked.Load():
		return errCredentials
	}
	return nil
}

// bindToLogin arranges for cancel to be called when the user's identity or console session ends, for example at logout.
// Calling unbind undoes this.
func (h *Host) bindToLogin(service Name, id *Identity, w *response, r *http.Request, cancel func()) (unbind func()) {
	w.id = id
	stopIdentity := context.AfterFunc(id.ctx, cancel)
	stopSession := func() bool { return false }
	if s, needed := h.sessions.of(service, r); s != nil || needed && id.credentials.chain == "" && h.RequiresLogin() {
		w.session = s
		if w.session != nil {
			stopSession = context.AfterFunc(w.session.ctx, cancel)
		} else {
			cancel() // Cancel the request, because its console session has ended since the request was authenticated.
		}
	}
	return func() {
		stopIdentity()
		stopSession()
	}
}

// loginError returns the 401 error of a request whose identity or session has ended, and nil otherwise.
func (w *response) loginError() error {
	switch {
	case w.session != nil && w.session.ctx.Err() != nil:
		return ErrLogin
	case w.id != nil:
		return w.id.invalidReason()
	}
	return nil
}
