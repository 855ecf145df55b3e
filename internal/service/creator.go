package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/security/scram"
)

// ErrUserDeleted is matched by the error of Host.CheckCreator if the work of a user must stop.
var ErrUserDeleted = errors.New("has been deleted")

// knownFromConfiguration is the Identity.KnownAtMs of a user of PLAIN, who has no time of creation.
const knownFromConfiguration = -1

// knownFromGrant is the Identity.KnownAtMs of a user whom only a Grant names, such as the owner of a certificate.
const knownFromGrant = -2

// KnownAtMs returns a time at which the user had a SCRAM credential, in milliseconds since 1970. It returns
// knownFromConfiguration for a node's user of PLAIN, and knownFromGrant or 0 for a user whom the cluster does not
// store. A service stores the value with work that outlasts the request, and passes it to Host.CheckCreator.
func (id *Identity) KnownAtMs() int64 {
	var createdMs int64
	var isStored bool
	name, isUser := strings.CutPrefix(id.Principal, "User:")
	if isUser && id.host.Node != nil {
		createdMs, isStored = id.host.Node.UserCreated(name)
	}
	grant := id.credentials.grant
	switch {
	case isStored || isSCRAM(id.mechanism) || grant != nil && grant.IsSCRAMUser:
		// The clock of the controller that has created the user may be ahead of this one.
		return max(cmp.Or(id.loginTime, time.Now()).UnixMilli(), createdMs)
	case isUser && id.host.isPlainUser(name):
		return knownFromConfiguration
	case grant != nil || id.Forwarded && id.host.cluster.Authenticator != nil:
		// A relayed request does not tell how its user has logged in.
		return knownFromGrant
	}
	return 0
}

// CheckCreator returns nil if the creator of a query or a connector still exists. knownAtMs is the creator's
// Identity.KnownAtMs. A user who was created after that time is another user with the same name. Outside a broker,
// remote must not be nil. It cannot tell when a user was created.
//
// If knownAtMs is 0, the cluster does not store the creator, or an older version has stored the work. Such a creator
// must exist only if the host knows all of its users. An older version records no time of creation either, so a user
// who has one is new.
func (h *Host) CheckCreator(ctx context.Context, remote *access.Remote, principal string, knownAtMs int64) error {
	name, isUser := strings.CutPrefix(principal, "User:")
	switch {
	case !isUser || principal == Anonymous || knownAtMs == knownFromGrant,
		knownAtMs == 0 && !h.knowsAllUsers(),
		knownAtMs == knownFromConfiguration && h.Node == nil,
		knownAtMs <= 0 && h.isPlainUser(name):
		return nil
	}
	createdMs, exists, err := h.lookUpUser(ctx, remote, name)
	switch {
	case err != nil:
		return fmt.Errorf("read the users, for which this service needs DESCRIBE on the cluster: %w", err)
	case !exists:
		return fmt.Errorf("%s %w", principal, ErrUserDeleted)
	case createdMs > max(knownAtMs, 0):
		return fmt.Errorf("%s %w, and a new user has the same name", principal, ErrUserDeleted)
	}
	return nil
}

func (h *Host) isPlainUser(name string) bool { return h.Node != nil && h.Node.IsPlainUser(name) }

func (h *Host) lookUpUser(
	ctx context.Context, remote *access.Remote, name string,
) (createdMs int64, exists bool, err error) {
	if h.Node != nil {
		createdMs, exists = h.Node.UserCreated(name)
		return createdMs, exists, nil
	}
	for _, m := range scram.Mechanisms() {
		if exists, err := remote.HasUser(ctx, m, name); exists || err != nil {
			return 0, exists, err
		}
	}
	return 0, false, nil
}

// knowsAllUsers reports whether the host can look up every user who logs in to it.
func (h *Host) knowsAllUsers() bool {
	return h.UsesSASL() && !slices.ContainsFunc(h.cluster.Mechanisms, func(m string) bool {
		return !isSCRAM(m) && (m != "PLAIN" || h.Node == nil)
	})
}

func isSCRAM(mechanism string) bool {
	_, ok := scram.Parse(mechanism)
	return ok
}

// OwnPrincipal returns the principal of the clients that act as the service itself, or "" if there are none. These are
// the clients of a service outside a node that requires no login.
func (h *Host) OwnPrincipal() string {
	if h.Node != nil || h.RequiresLogin() {
		return ""
	}
	return Anonymous
}
