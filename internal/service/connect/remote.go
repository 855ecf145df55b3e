package connect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/access"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/security/scram"
	"moldau.dev/moldau/internal/service"
)

// remotePermissions implements permissions for a standalone worker. It reads the ACLs and the SCRAM users with the
// worker's credentials, and decides as Kafka's StandardAuthorizer does.
type remotePermissions struct {
	// policy holds the brokers' settings, which a client cannot read.
	policy        acl.Policy
	requiresLogin bool
	// workerTopics lists the config, offset and status topics.
	workerTopics []string
	acls         snapshot[*acl.Index]
	users        snapshot[map[scramUser]bool]
}

type scramUser struct {
	name      string
	mechanism int8
}

func newRemotePermissions(s *settings, client *kgo.Client, requiresLogin bool) *remotePermissions {
	superUsers := strings.Split(s.String(superUsersKey), ";")
	for i := range superUsers {
		superUsers[i] = strings.TrimSpace(superUsers[i])
	}
	r := &remotePermissions{
		policy:        acl.Policy{SuperUsers: superUsers, AllowIfNoACL: s.Bool(allowIfNoACLKey)},
		requiresLogin: requiresLogin,
		workerTopics: []string{
			s.worker.ConfigTopic,
			s.worker.OffsetsTopic,
			s.worker.Properties["status.storage.topic"],
		},
	}
	r.acls.load = func(ctx context.Context) (*acl.Index, error) { return describeACLs(ctx, client) }
	r.users.load = func(ctx context.Context) (map[scramUser]bool, error) { return describeUsers(ctx, client) }
	return r
}

func (r *remotePermissions) authorize(ctx context.Context, s access.Subject, p connect.Permission) error {
	if s.Principal == "" || s.Principal == service.Anonymous && !r.requiresLogin {
		return r.authorizeAsWorker(p)
	}
	index, err := r.acls.get(ctx)
	if err != nil {
		return fmt.Errorf("read the ACLs, for which the worker needs DESCRIBE on the cluster: %w", err)
	}
	if index == nil || r.policy.Decide(index, s.Action(p)).Allowed {
		return nil
	}
	return fmt.Errorf("%w. If this is a super user, add it to the worker's setting %s", access.Denied(s.Action(p)),
		superUsersKey)
}

// authorizeAsWorker allows what the cluster allows the worker, except access to internal topics. The config topic has
// the secrets of all connectors, and its writer can name any creator.
func (r *remotePermissions) authorizeAsWorker(p connect.Permission) error {
	isInternal := slices.Contains(r.workerTopics, p.Name) || strings.HasPrefix(p.Name, "__") ||
		p.Name == "_schemas" && p.Operation != kmsg.ACLOperationRead
	if p.Resource == kmsg.ACLResourceTypeTopic && p.Operation != kmsg.ACLOperationDescribe && isInternal {
		return fmt.Errorf("%w: the topic %s is internal. Only a connector whose creator has logged in may use it",
			connect.ErrDenied, p.Name)
	}
	return nil
}

// passwordVersion only reports whether a SCRAM user exists, because Kafka reveals nothing about a password.
func (r *remotePermissions) passwordVersion(ctx context.Context, mechanism, user string) (string, error) {
	m, ok := scram.Parse(mechanism)
	if !ok {
		return "", nil
	}
	users, err := r.users.get(ctx)
	if err != nil {
		return "", fmt.Errorf("read the users, for which the worker needs DESCRIBE on the cluster: %w", err)
	}
	if users[scramUser{user, int8(m)}] {
		return "exists", nil
	}
	return "", nil
}

// describeACLs returns nil if the cluster has no authorizer.
func describeACLs(ctx context.Context, client *kgo.Client) (*acl.Index, error) {
	resp, err := acl.MatchAll().Request().RequestWith(ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if errors.Is(err, kerr.SecurityDisabled) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return acl.NewIndex(acl.FromDescribeResponse(resp)), nil
}

func describeUsers(ctx context.Context, client *kgo.Client) (map[scramUser]bool, error) {
	resp, err := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest().RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	users := map[scramUser]bool{}
	for _, result := range resp.Results {
		for _, info := range result.CredentialInfos {
			users[scramUser{result.User, info.Mechanism}] = true
		}
	}
	return users, kerr.ErrorForCode(resp.ErrorCode)
}

const (
	// snapshotLifetime is how long the ACLs and the users are cached, and also how long an error is.
	snapshotLifetime = 2 * time.Second
	loadTimeout      = 10 * time.Second
)

// snapshot caches one value that is read from the cluster. It is safe for concurrent use.
type snapshot[T any] struct {
	load func(context.Context) (T, error)

	mu      sync.Mutex // mu guards the fields below, and is held during load, which all callers need.
	value   T
	err     error
	expires time.Time
}

func (s *snapshot[T]) get(ctx context.Context) (T, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().After(s.expires) {
		// Other callers share the result, so the end of this caller's context must not cause an error.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), loadTimeout)
		defer cancel()
		s.value, s.err = s.load(ctx)
		s.expires = time.Now().Add(snapshotLifetime)
	}
	return s.value, s.err
}
