package console

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/service"
)

// itemErrors returns the individual errors in an *admin.MultiError, such as one per topic. For any other error, it
// returns a slice that contains only err.
func itemErrors(err error) []error {
	if multi, ok := errors.AsType[*admin.MultiError](err); ok {
		return multi.Errs
	}
	return []error{err}
}

// errorText returns the message and the hint of each failure in err, on separate lines. It returns "" if err is nil.
func errorText(id *service.Identity, err error) string {
	if err == nil {
		return ""
	}
	var lines []string
	for _, err := range itemErrors(err) {
		if !client.IsExplained(err) {
			err = client.ExplainError(err, "")
		}
		lines = append(lines, err.Error())
		if hint, ok := client.Hint(err); ok {
			lines = append(lines, hint)
		}
	}
	return client.RewriteCommands(strings.Join(lines, "\n"), withBrokers(id))
}

// withBrokers returns a function that adds the cluster's address to a moldau command, so that a copied command cannot
// act on another cluster. The function leaves other text unchanged, and also commands that already name a cluster.
func withBrokers(id *service.Identity) func(command string) string {
	return func(command string) string {
		words := strings.Fields(command)
		if len(words) < 3 || words[0] != "moldau" || slices.Contains(words, "-b") {
			return command
		}
		return id.SuggestCommand(command)
	}
}

// errorCode returns the service.Error code for an operation that failed without a result.
func errorCode(err error) int {
	if len(itemErrors(err)) > 1 {
		return http.StatusUnprocessableEntity
	}
	switch code := service.AsError(err).Code; {
	case isUnlisted(err), errors.Is(err, kerr.ResourceNotFound):
		return http.StatusNotFound
	case code == http.StatusInternalServerError:
		// Report status 422, because the error comes from input validation in package admin and not from the cluster or
		// the network.
		return http.StatusUnprocessableEntity
	default:
		return code
	}
}

// isUnlisted reports whether err means that a single resource was missing from the cluster's list of topics, groups or
// other resources. It reports false if a broker responded with an error code.
func isUnlisted(err error) bool {
	return len(itemErrors(err)) == 1 && errors.Is(err, admin.ErrNotFound) && !errors.As(err, new(*kerr.Error))
}

// missingACLError returns an error that names the ACL whose absence caused err. It returns nil if err has another
// cause. problem is the text of err.
func (c *console) missingACLError(ctx context.Context, call *call, needs permission, err error, problem string) error {
	if needs.resource == severalResources {
		if errors.Is(err, admin.ErrUnauthorized) {
			return service.Errorf(40301, "%s lacks a permission: %s", call.id.Principal, problem)
		}
		return nil
	}
	codes := map[kmsg.ACLResourceType]*kerr.Error{
		topic: kerr.TopicAuthorizationFailed, group: kerr.GroupAuthorizationFailed,
		cluster: kerr.ClusterAuthorizationFailed, transaction: kerr.TransactionalIDAuthorizationFailed,
	}
	denied := func(resource kmsg.ACLResourceType) bool { return errors.Is(err, codes[resource]) }
	id := call.id
	resource, name := needs.target(call.args)
	// Kafka does not list a resource that the user may not describe, so the resource seems not to exist. Only a
	// console that runs inside a node can distinguish the two cases, by consulting the authorizer.
	hidden := isUnlisted(err) && c.host.Node != nil && resource != cluster && name != "" &&
		!id.IsAllowed(ctx, resource, name, kmsg.ACLOperationDescribe)
	switch {
	case hidden, name != "" && denied(resource):
		return id.Explain(codes[resource], resource, name, needs.operation)
	case denied(topic):
		// An operation on a group or transaction can also be denied because the user may not read one of its topics.
		return service.Errorf(40301, "%s does not have the ACL READ on a topic: %s", id.Principal, problem)
	case denied(cluster) && needs.resource == transaction:
		return id.Explain(codes[cluster], cluster, service.ClusterName, kmsg.ACLOperationAlter)
	}
	return nil
}

// target returns the type and name of the ACL resource for a console operation with the given arguments. The name is
// empty if the arguments do not name a resource.
func (p permission) target(args []string) (kmsg.ACLResourceType, string) {
	switch {
	case p.resource == configResource && len(args) > 1 && args[0] == "topic":
		return topic, args[1]
	case p.resource == configResource, p.resource == cluster:
		return cluster, service.ClusterName
	case len(args) > 0:
		return p.resource, args[0]
	default:
		return p.resource, ""
	}
}
