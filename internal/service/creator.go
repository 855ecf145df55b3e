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

// KnownAtMs returns a time at which the user had a SCRAM credential, in milliseconds since 1970. It returns 0 for a
// user without one, such as a user of OAuth. A service stores the value with work that outlasts the request, and passes
// it to Host.CheckCreator.
func (id *Identity) KnownAtMs() int64 {
	var createdMs int64
	exists := isSCRAM(id.mechanism)
	if name, ok := strings.CutPrefix(id.Principal, "User:"); ok && id.host.Node != nil {
		var isStored bool
		createdMs, isStored = id.host.Node.UserCreated(name)
		exists = exists || isStored
	}
	if !exists {
		return 0
	}
	// The clock of the controller that has created the user may be ahead of this one.
	return max(cmp.Or(id.loginTime, time.Now()).UnixMilli(), createdMs)
}

// CheckCreator returns nil if the creator of a query or a connector still exists. knownAtMs is the creator's
// Identity.KnownAtMs. A user who was created after that time is another user with the same name. Outside a broker,
// remote must not be nil. It cannot tell when a user was created.
//
// If knownAtMs is 0, the creator has no credential that the cluster could delete, or an older version has stored the
// work. Such a creator must exist only if all users of this host log in with SCRAM.
func (h *Host) CheckCreator(ctx context.Context, remote *access.Remote, principal string, knownAtMs int64) error {
	name, isUser := strings.CutPrefix(principal, "User:")
	if !isUser || principal == Anonymous || knownAtMs == 0 && !h.hasOnlySCRAMUsers() {
		return nil
	}
	createdMs, exists, err := h.lookUpUser(ctx, remote, name)
	switch {
	case err != nil:
		return fmt.Errorf("read the users, for which this service needs DESCRIBE on the cluster: %w", err)
	case !exists:
		return fmt.Errorf("%s %w", principal, ErrUserDeleted)
	case knownAtMs != 0 && createdMs > knownAtMs:
		return fmt.Errorf("%s %w, and a new user has the same name", principal, ErrUserDeleted)
	}
	return nil
}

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

func (h *Host) hasOnlySCRAMUsers() bool {
	return h.RequiresLogin() && !slices.ContainsFunc(h.cluster.Mechanisms, func(m string) bool { return !isSCRAM(m) })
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
