package connect

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/service"
)

// users implements worker.Users.
type users struct {
	host *service.Host
	// remote is nil in a node.
	remote *access.Remote
}

func (users) KnownAtMs(ctx context.Context) int64 { return service.IdentityFrom(ctx).KnownAtMs() }

func (u users) CheckCreator(ctx context.Context, principal string, knownAtMs int64) error {
	err := u.host.CheckCreator(ctx, u.remote, principal, knownAtMs)
	if errors.Is(err, service.ErrUserDeleted) {
		return fmt.Errorf("%w: the connector's creator %w", connect.ErrDenied, err)
	}
	return err
}

func (u users) MaskedTopics(principal string) (patterns []string) {
	if slices.Contains(u.host.Config.UnmaskedUsers, principal) {
		return nil
	}
	for _, field := range u.host.Config.MaskedFields {
		patterns = append(patterns, field.Topics)
	}
	return patterns
}
