package service

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"moldau.dev/moldau/internal/base/fair"
)

// RequiresLogin reports whether users must log in. Otherwise all of them are Anonymous.
func (h *Host) RequiresLogin() bool { return len(h.cluster.Mechanisms) > 0 }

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

// Login admits and authenticates a client of another protocol exactly like an HTTP client. The user and the password
// are ignored unless the host RequiresLogin. The caller must release the identity.
func (h *Host) Login(ctx context.Context, user, password string, from netip.Addr) (*Identity, error) {
	if err := h.enter(); err != nil {
		return nil, err
	}
	defer h.serving.RUnlock()
	if h.cluster.Admit != nil {
		if err := h.cluster.Admit(from); err != nil {
			return nil, err
		}
	}
	var c credentials
	if h.RequiresLogin() {
		c = credentials{user: user, password: password}
	}
	return h.identities.get(fair.NewContext(ctx, fair.Client{Addr: from, Stats: h.stats}), c, from)
}
