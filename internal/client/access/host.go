package access

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/schema/registryclient"
)

// Authority knows the logins and the ACLs of a cluster. Its methods must be safe for concurrent use.
type Authority interface {
	// Authorize is like task.Host.Authorize. It returns ErrStaleLogin if the subject must log in again.
	Authorize(ctx context.Context, s Subject, p connect.Permission) error
	// Login checks a password. If it is wrong, the error matches connect.ErrDenied.
	Login(ctx context.Context, user, password string, from netip.Addr) (Subject, error)
	// Registry is like task.Host.Registry.
	Registry(principal string) registryclient.Transport
}

// Subject is the creator of a connector, or a client that has logged in to a task.
type Subject struct {
	// Principal is empty for a connector without a creator.
	Principal string
	// Addr is the address of a client. It is zero for a creator, to whom only the ACLs for all hosts apply.
	Addr netip.Addr
	// User and Mechanism describe the SASL login of a client. PasswordVersion changes when the password does.
	User, Mechanism, PasswordVersion string
}

// Action returns the action that the ACLs must allow for the subject to have a permission.
func (s Subject) Action(p connect.Permission) acl.Action {
	return acl.Action{
		Principal: s.Principal, Host: s.Addr.Unmap().String(), Operation: p.Operation,
		Resource: acl.Resource{Type: p.Resource, Name: p.Name},
	}
}

// Required returns the permissions that a subject needs so that a service may use p on its behalf.
func Required(p connect.Permission) []connect.Permission {
	if p.Operation == kmsg.ACLOperationWrite && kafka.WriteNeedsClusterAction(p.Name) {
		// The broker checks this too, but it sees only the service.
		return []connect.Permission{
			{Operation: kmsg.ACLOperationClusterAction, Resource: kmsg.ACLResourceTypeCluster, Name: "kafka-cluster"},
			p,
		}
	}
	return []connect.Permission{p}
}

// Denied returns the error for an action that the ACLs do not allow.
func Denied(a acl.Action) error {
	return fmt.Errorf("%w: %s does not have the ACL %v on %v. Unless a DENY rule applies, this command grants it: %s",
		connect.ErrDenied, a.Principal, a.Operation, a.Resource, a.Hint(acl.Decision{}))
}

// ErrStaleLogin means that the password of a Subject has been changed or deleted since its login.
var ErrStaleLogin = errors.New("the password has changed since the login")

const (
	// decisionLifetime is how long the result of an authorization is cached.
	decisionLifetime = 3 * time.Second
	// loginLifetime is how long a password is accepted without a new login, unless it is known to have changed. A SCRAM
	// login takes milliseconds of CPU time, and thousands of devices may share one password.
	loginLifetime = 10 * time.Second
)

// Host implements task.Host. The exported fields must not change after the first call.
type Host struct {
	// Clients returns the current settings for connections.
	Clients   func() Clients
	Authority Authority

	decisions cache[decisionKey, struct{}]
	logins    cache[[sha256.Size]byte, Subject]
}

type decisionKey struct {
	Subject
	connect.Permission
}

// NewClient implements task.Host.
func (h *Host) NewClient(overrides map[string]string, opts ...kgo.Opt) (*kgo.Client, error) {
	clients := h.Clients()
	return clients.NewClient(overrides, opts...)
}

// Registry implements task.Host.
func (h *Host) Registry(principal string) registryclient.Transport {
	return h.Authority.Registry(principal)
}

// Authorize implements task.Host.
func (h *Host) Authorize(ctx context.Context, principal string, p connect.Permission) error {
	return h.authorize(ctx, Subject{Principal: principal}, p)
}

func (h *Host) authorize(ctx context.Context, s Subject, p connect.Permission) error {
	_, err := h.decisions.get(ctx, decisionKey{s, p}, decisionLifetime, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, h.Authority.Authorize(ctx, s, p)
	})
	return err
}

// Login implements task.Host.
func (h *Host) Login(ctx context.Context, name, password string, from netip.Addr) (connect.User, error) {
	// The arguments may be parts of a large packet.
	u := &user{host: h, name: strings.Clone(name), password: strings.Clone(password), addr: from}
	if err := u.login(ctx); err != nil {
		return nil, err
	}
	return u, nil
}

// user implements connect.User. It keeps the password, so that it stays logged in if the same password is set again.
type user struct {
	host           *Host
	name, password string
	addr           netip.Addr
	subject        atomic.Pointer[Subject]
}

func (u *user) key() [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%q%q", u.name, u.password))
}

func (u *user) login(ctx context.Context) error {
	s, err := u.host.logins.get(ctx, u.key(), loginLifetime, func(ctx context.Context) (Subject, error) {
		return u.host.Authority.Login(ctx, u.name, u.password, u.addr)
	})
	if err == nil {
		s.Addr = u.addr
		u.subject.Store(&s)
	}
	return err
}

func (u *user) Principal() string { return u.subject.Load().Principal }

func (u *user) Authorize(ctx context.Context, p connect.Permission) error {
	stale := *u.subject.Load()
	err := u.host.authorize(ctx, stale, p)
	if !errors.Is(err, ErrStaleLogin) {
		return err
	}
	u.host.logins.forget(u.key(), func(s Subject) bool { return s.PasswordVersion == stale.PasswordVersion })
	if err := u.login(ctx); err != nil {
		return err
	}
	return u.host.authorize(ctx, *u.subject.Load(), p)
}
