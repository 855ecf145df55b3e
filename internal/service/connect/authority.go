package connect

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/netip"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/service"
)

// permissions is the source of a cluster's ACLs and users.
type permissions interface {
	// authorize is like access.Authority.Authorize, but does not check the subject's login.
	authorize(ctx context.Context, s access.Subject, p connect.Permission) error
	// passwordVersion returns a value that changes when the user of a login is deleted.
	passwordVersion(ctx context.Context, mechanism, user string) (string, error)
}

// authority implements access.Authority.
type authority struct {
	host *service.Host
	// devices checks the passwords of the clients of tasks.
	devices *service.Host
	permissions
	// defaultCreator replaces an empty principal. It is empty if such connectors have the worker's permissions.
	defaultCreator string
	// rejectsAnonymous is as in blueprint.
	rejectsAnonymous bool
}

func (a *authority) Authorize(ctx context.Context, s access.Subject, p connect.Permission) error {
	if s.Mechanism != "" {
		if version, err := a.passwordVersion(ctx, s.Mechanism, s.User); err != nil {
			return err
		} else if version != s.PasswordVersion {
			return access.ErrStaleLogin
		}
	}
	s.Principal = cmp.Or(s.Principal, a.defaultCreator)
	for _, needed := range access.Required(p) {
		if err := a.authorize(ctx, s, needed); err != nil {
			return err
		}
	}
	return nil
}

func (a *authority) Login(ctx context.Context, user, password string, from netip.Addr) (access.Subject, error) {
	if !a.devices.UsesSASL() && a.rejectsAnonymous {
		return access.Subject{}, fmt.Errorf("%w: the worker cannot check passwords, because it does not use SASL. "+
			"Change its security.protocol, or set %s=true and require certificates in the connector",
			connect.ErrDenied, anonymousDevicesKey)
	} else if !a.devices.UsesSASL() {
		return access.Subject{Principal: service.Anonymous}, nil
	}
	// Read the versions first. If the password changes during the login, the subject is then stale.
	versions := map[string]string{}
	for _, mechanism := range scramMechanisms() {
		var err error
		if versions[mechanism], err = a.passwordVersion(ctx, mechanism, user); err != nil {
			return access.Subject{}, err
		}
	}
	isLikely := func(mechanism string) bool { return versions[mechanism] != "" }
	mechanism, err := a.devices.VerifyPassword(ctx, user, password, from, isLikely)
	if err != nil && service.AsError(err).Status() == http.StatusUnauthorized {
		err = fmt.Errorf("%w: the user name or the password is wrong", connect.ErrDenied)
	}
	return access.Subject{
		Principal: "User:" + user, User: user, Mechanism: mechanism, PasswordVersion: versions[mechanism],
	}, err
}

func scramMechanisms() []string { return []string{"SCRAM-SHA-256", "SCRAM-SHA-512"} }

func (a *authority) Registry(principal string) registryclient.Transport {
	if a.host.Node == nil {
		return nil
	}
	return a.host.RegistryFor(cmp.Or(principal, a.defaultCreator))
}
