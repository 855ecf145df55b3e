package authn

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/internal/security/scram"
)

// sessions tracks the connections that logged in with a credential from the metadata, and closes them when the
// credential is revoked. The checks run when the metadata changes, so they add nothing to the cost of a request.
//
// No revocation is missed, because the methods add and Follow both read the latest metadata image while they hold mu.
// The method add sees every earlier revocation. Follow sees every later one, and by then the session is tracked.
//
// A password change does not close connections. A user has only one password for each mechanism. If the connections
// were closed, the user's clients, which may include nodes, could not reconnect until they had been reconfigured.
type sessions struct {
	image  func() *metadata.Image
	logger *slog.Logger

	mu   sync.Mutex // mu guards open and the timer of each session.
	open map[*session]struct{}
}

// session is one login with a SCRAM credential or a delegation token.
type session struct {
	sasl.Identity
	conn      *network.Conn
	mechanism scram.Mechanism
	// stop unregisters the callback that runs when the connection closes and removes this session.
	stop func() bool
	// timer closes the connection when its delegation token expires. It is set only if the token's expiry has been
	// moved to before the end of the SASL session.
	timer *time.Timer
}

// add tracks a login, so that its connection can be closed if the credential is revoked. Tracking ends when ctx is
// canceled or remove is called. add returns nil unless the login used a SCRAM credential or a delegation token.
//
// It rejects a credential that was revoked or replaced during the SASL exchange. A client could otherwise delay the
// exchange to keep using an old credential.
func (all *sessions) add(
	ctx context.Context, conn *network.Conn, mechanism string, identity *sasl.Identity,
) (*session, *sasl.Rejection) {
	if identity.TokenID == "" && identity.StoredKey == nil {
		return nil, nil
	}
	s := &session{Identity: *identity, conn: conn}
	// Parsing cannot fail, because only SCRAM logins use credentials from the metadata and reach this point.
	s.mechanism, _ = scram.Parse(mechanism)
	all.mu.Lock()
	defer all.mu.Unlock()
	if s.passwordChanged(all.image()) || all.checkTokenLocked(s) != "" {
		return nil, &sasl.Rejection{
			User: s.user(), Reason: "the credential was revoked or replaced during the login",
			Hint: "log in with a current credential",
		}
	}
	if all.open == nil {
		all.open = map[*session]struct{}{}
	}
	all.open[s] = struct{}{}
	s.stop = context.AfterFunc(ctx, func() { all.remove(s) })
	return s, nil
}

func (all *sessions) remove(s *session) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.removeLocked(s)
}

func (all *sessions) removeLocked(s *session) {
	delete(all.open, s)
	if s.timer != nil {
		s.timer.Stop()
	}
}

// Follow closes the connections whose credentials were revoked by a metadata change. It does not block.
//
// Differs from Kafka: deleting a SCRAM credential, or expiring a delegation token, closes the connections that logged
// in with it. Kafka serves them until they have to re-authenticate. By default, a password login never has to
// re-authenticate.
func (all *Logins) Follow(delta *metadata.Delta) {
	if delta.ScramChanged() || delta.DelegationTokensChanged() {
		all.sessions.follow(delta)
	}
}

func (all *sessions) follow(delta *metadata.Delta) {
	all.mu.Lock()
	defer all.mu.Unlock()
	image := all.image()
	for s := range all.open {
		// Check the metadata delta as well as the resulting image, because one delta may delete the user and create it
		// again with another password.
		deleted := s.passwordChanged(image) &&
			(s.credential(image) == nil || delta.ScramRemoved(int8(s.mechanism), s.user()))
		if deleted {
			all.evictLocked(s, "the SCRAM credential was deleted")
		} else if reason := all.checkTokenLocked(s); reason != "" {
			all.evictLocked(s, reason)
		}
	}
}

// checkTokenLocked returns a reason to close the connection if the session's delegation token has been removed or has
// expired, and "" otherwise. If the token's lifetime was shortened to end before the SASL session, it schedules another
// check for the new expiry time.
func (all *sessions) checkTokenLocked(s *session) (reason string) {
	if s.TokenID == "" {
		return ""
	}
	token := all.image().DelegationToken(s.TokenID)
	if token == nil {
		return "the delegation token was removed"
	}
	expires := time.UnixMilli(token.ExpirationTimestamp)
	switch left := time.Until(expires); {
	case !expires.Before(s.Expires):
		// No timer is needed, because the connection's SASL session already expires no later than the token.
	case left <= 0:
		return "the delegation token was expired"
	case s.timer == nil:
		s.timer = time.AfterFunc(left, func() { all.recheckToken(s) })
	default:
		s.timer.Reset(left)
	}
	return ""
}

func (all *sessions) recheckToken(s *session) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if _, open := all.open[s]; !open {
		return
	}
	if reason := all.checkTokenLocked(s); reason != "" {
		all.evictLocked(s, reason)
	}
}

func (all *sessions) evictLocked(s *session, reason string) {
	all.removeLocked(s)
	s.conn.Evict()
	all.logger.Warn("Closing connection whose credential was revoked",
		"reason", reason, "principal", s.Principal, "listener", s.conn.Listener, "connection", s.conn.ID)
}

func (s *session) user() string { return strings.TrimPrefix(s.Principal, "User:") }

func (s *session) credential(image *metadata.Image) *metadata.UserScramCredentialRecord {
	return image.ScramCredential(int8(s.mechanism), s.user())
}

// passwordChanged reports whether the session logged in with a password that has since been deleted or set again.
func (s *session) passwordChanged(image *metadata.Image) bool {
	if s.StoredKey == nil {
		return false
	}
	current := s.credential(image)
	return current == nil || !bytes.Equal(current.StoredKey, s.StoredKey)
}
