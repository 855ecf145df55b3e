package access

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/security/scram"
)

// Remote knows the ACLs and the SCRAM users of a cluster, for a process outside its brokers. Its client needs DESCRIBE
// on the cluster. It is safe for concurrent use.
type Remote struct {
	policy acl.Policy
	acls   snapshot[*acl.Index]
	users  snapshot[map[scramUser]bool]
}

type scramUser struct {
	name      string
	mechanism int8
}

// NewRemote returns a Remote that reads with client. policy holds the brokers' settings, which a client cannot read.
func NewRemote(client *kgo.Client, policy acl.Policy) *Remote {
	r := &Remote{policy: policy}
	r.acls.load = func(ctx context.Context) (*acl.Index, error) { return describeACLs(ctx, client) }
	r.users.load = func(ctx context.Context) (map[scramUser]bool, error) { return describeUsers(ctx, client) }
	return r
}

// IsAllowed decides as Kafka's StandardAuthorizer does.
func (r *Remote) IsAllowed(ctx context.Context, a acl.Action) (bool, error) {
	index, err := r.acls.get(ctx)
	return err == nil && (index == nil || r.policy.Decide(index, a).Allowed), err
}

// HasUser reports whether a user has a password for a SCRAM mechanism.
func (r *Remote) HasUser(ctx context.Context, m scram.Mechanism, user string) (bool, error) {
	users, err := r.users.get(ctx)
	return users[scramUser{user, int8(m)}], err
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
