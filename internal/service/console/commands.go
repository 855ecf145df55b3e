package console

import (
	"context"
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/admin"
	"moldau.dev/moldau/internal/service"
)

// command is one that the console runs.
type command struct {
	// changes says that it does, unless it is a dry run.
	changes bool
	// flags are those that it may be given, with spaces between; name=value allows only that value.
	flags string
	// operation is what it does to its first argument, a resource of that kind, or to the cluster. The
	// cluster decides; this only serves to say which ACL it has missed.
	operation kmsg.ACLOperation
	kind      kmsg.ACLResourceType
}

const (
	topic       = kmsg.ACLResourceTypeTopic
	group       = kmsg.ACLResourceTypeGroup
	cluster     = kmsg.ACLResourceTypeCluster
	transaction = kmsg.ACLResourceTypeTransactionalId
	// configured is a topic or the cluster, as the first argument says.
	configured = kmsg.ACLResourceTypeAny
)

func commands() map[string]command {
	const (
		reads, changes = false, true
		resources      = "topic group cluster transactional-id delegation-token user host"
		targets        = "to-earliest to-latest to-time to-offset shift-by to-group from-file=-"
	)
	return map[string]command{
		"cluster log-dirs":          {reads, "broker", kmsg.ACLOperationDescribe, cluster},
		"topics describe":           {reads, "", kmsg.ACLOperationDescribe, topic},
		"topics create":             {changes, "partitions replicas config", kmsg.ACLOperationCreate, topic},
		"topics add-partitions":     {changes, "to", kmsg.ACLOperationAlter, topic},
		"topics delete-records":     {changes, "all", kmsg.ACLOperationDelete, topic},
		"topics delete":             {changes, "", kmsg.ACLOperationDelete, topic},
		"configs describe":          {reads, "all doc", kmsg.ACLOperationDescribeConfigs, configured},
		"configs set":               {changes, "", kmsg.ACLOperationAlterConfigs, configured},
		"configs unset":             {changes, "", kmsg.ACLOperationAlterConfigs, configured},
		"groups describe":           {reads, "", kmsg.ACLOperationDescribe, group},
		"groups explain":            {reads, "tolerance", kmsg.ACLOperationDescribe, group},
		"groups reset":              {changes, "dry-run=true topic " + targets, kmsg.ACLOperationRead, group},
		"groups delete":             {changes, "", kmsg.ACLOperationDelete, group},
		"transactions list":         {reads, "", kmsg.ACLOperationDescribe, transaction},
		"transactions describe":     {reads, "", kmsg.ACLOperationDescribe, transaction},
		"transactions find-hanging": {reads, "", kmsg.ACLOperationRead, topic},
		"transactions abort":        {changes, "topic partition start-offset", kmsg.ACLOperationWrite, transaction},
		"acls list":                 {reads, "", kmsg.ACLOperationDescribe, cluster},
		"acls explain":              {reads, resources, kmsg.ACLOperationDescribe, cluster},
		"acls allow":                {changes, "prefixed " + resources, kmsg.ACLOperationAlter, cluster},
		"acls deny":                 {changes, "prefixed " + resources, kmsg.ACLOperationAlter, cluster},
		"acls remove":               {changes, "prefixed deny " + resources, kmsg.ACLOperationAlter, cluster},
		"users list":                {reads, "", kmsg.ACLOperationDescribe, cluster},
		"users set":                 {changes, "", kmsg.ACLOperationAlter, cluster},
		"users delete":              {changes, "", kmsg.ACLOperationAlter, cluster},
		"quotas list":               {reads, "", kmsg.ACLOperationDescribeConfigs, cluster},
		"quotas set":                {changes, "user client-id ip", kmsg.ACLOperationAlterConfigs, cluster},
		"quotas delete":             {changes, "user client-id ip", kmsg.ACLOperationAlterConfigs, cluster},
	}
}

// missingACL names the ACL for want of which a command has failed with that problem; nil if it was something else.
func (c *console) missingACL(ctx context.Context, id *service.Identity, cmd command, args []string, err error, problem string) error {
	refusals := map[kmsg.ACLResourceType]*kerr.Error{
		topic: kerr.TopicAuthorizationFailed, group: kerr.GroupAuthorizationFailed,
		cluster: kerr.ClusterAuthorizationFailed, transaction: kerr.TransactionalIDAuthorizationFailed,
	}
	// A command that goes on after a failure gives only the text of it.
	refused := func(kind kmsg.ACLResourceType) bool { return strings.Contains(problem, refusals[kind].Message) }
	kind, name := cmd.kind, ""
	switch {
	case kind == configured && len(args) > 1 && args[0] == "topic":
		kind, name = topic, args[1]
	case kind == configured, kind == cluster:
		kind, name = cluster, service.ClusterName
	case len(args) > 0:
		name = args[0]
	}
	switch {
	// What one may not describe is not listed, and so seems not to be there. Only a node can tell.
	case errors.Is(err, admin.ErrMissing) && c.host.Node != nil && kind != cluster && name != "" && !id.May(ctx, kind, name, kmsg.ACLOperationDescribe),
		name != "" && refused(kind):
		return id.Explain(refusals[kind], kind, name, cmd.operation)
	case refused(topic): // Offsets and transactions are in topics.
		return service.Errorf(40301, "%s lacks the ACL READ on a topic: %s", id.Principal, problem)
	case refused(cluster) && cmd.kind == transaction:
		return id.Explain(refusals[cluster], cluster, service.ClusterName, kmsg.ACLOperationAlter)
	}
	return nil
}
