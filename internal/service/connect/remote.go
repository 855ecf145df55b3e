package connect

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/security/scram"
	"moldau.dev/moldau/internal/service"
)

// remotePermissions implements permissions for a standalone worker. It reads the ACLs and the SCRAM users with the
// worker's credentials, and decides as Kafka's StandardAuthorizer does.
type remotePermissions struct {
	cluster       *access.Remote
	requiresLogin bool
	// workerTopics lists the config, offset and status topics.
	workerTopics []string
}

func newRemotePermissions(s *settings, client *kgo.Client, requiresLogin bool) *remotePermissions {
	superUsers := strings.Split(s.String(superUsersKey), ";")
	for i := range superUsers {
		superUsers[i] = strings.TrimSpace(superUsers[i])
	}
	policy := acl.Policy{SuperUsers: superUsers, AllowIfNoACL: s.Bool(allowIfNoACLKey)}
	return &remotePermissions{
		cluster:       access.NewRemote(client, policy),
		requiresLogin: requiresLogin,
		workerTopics:  s.worker.ControlTopics,
	}
}

func (r *remotePermissions) authorize(ctx context.Context, s access.Subject, p connect.Permission) error {
	if s.Principal == "" || s.Principal == service.Anonymous && !r.requiresLogin {
		return r.authorizeAsWorker(p)
	}
	isAllowed, err := r.cluster.IsAllowed(ctx, s.Action(p))
	if err != nil {
		return fmt.Errorf("read the ACLs, for which the worker needs DESCRIBE on the cluster: %w", err)
	}
	if isAllowed {
		return nil
	}
	return fmt.Errorf("%w. If this is a super user, add it to the worker's setting %s", access.Denied(s.Action(p)),
		superUsersKey)
}

// authorizeAsWorker allows what the cluster allows the worker, except access to internal topics. The config topic has
// the secrets of all connectors, and its writer can name any creator.
func (r *remotePermissions) authorizeAsWorker(p connect.Permission) error {
	isInternal := kafka.IsControlTopic(p.Name, r.workerTopics...) &&
		(p.Name != kafka.SchemasTopic || p.Operation != kmsg.ACLOperationRead)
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
	exists, err := r.cluster.HasUser(ctx, m, user)
	if err != nil {
		return "", fmt.Errorf("read the users, for which the worker needs DESCRIBE on the cluster: %w", err)
	}
	if exists {
		return "exists", nil
	}
	return "", nil
}
