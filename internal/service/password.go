package service

import (
	"context"
	"crypto/tls"
	"errors"
	"net/netip"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"moldau.dev/moldau/internal/base/fair"
)

// RequiresLogin reports whether users must log in. Otherwise they are Anonymous, unless an Authenticator knows them.
func (h *Host) RequiresLogin() bool {
	return len(h.cluster.Mechanisms) > 0 || h.requiresAuthenticator()
}

// UsesSASL reports whether the host checks passwords and OAuth tokens by logging in to the cluster with them.
func (h *Host) UsesSASL() bool { return len(h.cluster.Mechanisms) > 0 && !h.requiresAuthenticator() }

func (h *Host) requiresAuthenticator() bool {
	return h.cluster.Authenticator != nil && h.cluster.Authenticator.IsRequired()
}

// PasswordVersion is Cluster.PasswordVersion, which must not be nil.
func (h *Host) PasswordVersion(mechanism, user string) string {
	return h.cluster.PasswordVersion(mechanism, user)
}

// VerifyPassword logs in to the cluster for a client that does not use HTTP, and returns the SASL mechanism that has
// accepted the password. It keeps no Identity. It tries the mechanisms for which isLikely is true first, because
// brokers delay each rejection. If all reject the password, the error has the status 401.
func (h *Host) VerifyPassword(
	ctx context.Context, user, password string, from netip.Addr, isLikely func(mechanism string) bool,
) (string, error) {
	c := credentials{user: user, password: password}
	if !c.isWellFormed() {
		return "", errCredentials
	}
	id := h.identities.newIdentity(c, from)
	defer id.end()
	ctx = fair.NewContext(ctx, fair.Client{Addr: from, Stats: h.stats})
	all := c.mechanisms(h.cluster.Mechanisms)
	likely := slices.DeleteFunc(slices.Clone(all), func(m sasl.Mechanism) bool { return !isLikely(m.Name()) })
	others := slices.DeleteFunc(all, func(m sasl.Mechanism) bool { return isLikely(m.Name()) })
	for _, m := range append(likely, others...) {
		if err := h.identities.verify(ctx, id, kgo.SASL(m)); !errors.Is(err, errCredentials) {
			return m.Name(), err
		}
	}
	return "", errCredentials
}

// Login admits and authenticates a client of another protocol exactly like an HTTP client. The password may be a login
// token. Without a password, the client's certificate logs in if its principal is the given user. state is nil without
// TLS. The caller must release the identity.
func (h *Host) Login(
	ctx context.Context, user, password string, state *tls.ConnectionState, from netip.Addr,
) (*Identity, error) {
	if err := h.enter(); err != nil {
		return nil, err
	}
	defer h.serving.RUnlock()
	if h.cluster.Admit != nil {
		if err := h.cluster.Admit(from); err != nil {
			return nil, err
		}
	}
	ctx = fair.NewContext(ctx, fair.Client{Addr: from, Stats: h.stats})
	if c := certificateCredentials(state); c.needsAuthenticator() && password == "" {
		// Some clients present a certificate from a default location, although the user has asked for another login.
		if id, err := h.identities.get(ctx, c, from); err == nil && id.Principal == "User:"+user {
			return id, nil
		} else if err == nil {
			id.Release()
		}
	}
	return h.identities.get(ctx, h.relevant(passwordCredentials(user, password)), from)
}
