package request

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Resource is an ACL resource, such as a topic or a group.
type Resource = acl.Resource

var (
	// Cluster is the ACL resource for cluster-wide operations.
	Cluster = Resource{Type: kmsg.ACLResourceTypeCluster, Name: acl.ClusterName}
	// AnyTopic is the resource for checking whether an operation is allowed on at least one topic.
	AnyTopic = Resource{Type: kmsg.ACLResourceTypeTopic, Any: true}
)

// Topic returns the ACL resource for a topic.
func Topic(name string) Resource { return Resource{Type: kmsg.ACLResourceTypeTopic, Name: name} }

// Group returns the ACL resource for a group.
func Group(id string) Resource { return Resource{Type: kmsg.ACLResourceTypeGroup, Name: id} }

// TransactionalID returns the ACL resource for a transactional ID.
func TransactionalID(id string) Resource {
	return Resource{Type: kmsg.ACLResourceTypeTransactionalId, Name: id}
}

// Purpose is the reason for an authorization check, such as enforcing a permission or listing the authorized
// operations. It determines how the result is logged.
type Purpose uint8

const (
	// Required marks an authorization check whose denial fails the request, or the part of it that concerns the
	// resource.
	Required Purpose = iota
	// Optional marks an authorization check whose denial does not fail the request, because another permission may
	// suffice or because the check only filters a list.
	Optional
	// Informational marks an authorization check that is never logged, such as one for the AuthorizedOperations field
	// of a response.
	Informational
)

// Authorizer decides whether a client may perform an operation on a resource. It is called for each resource of each
// request, and must be safe for concurrent use.
type Authorizer interface {
	Authorize(rc *Context, op kmsg.ACLOperation, resource Resource, purpose Purpose) bool
}

// Authorize checks that the client may perform op on all of the resources. Otherwise it returns the authorization error
// for the response.
func (rc *Context) Authorize(op kmsg.ACLOperation, resources ...Resource) error {
	for _, resource := range resources {
		if !rc.isAuthorized(op, resource, Required) {
			return rc.authorizationError(op, resource.Type)
		}
	}
	return nil
}

// AuthorizeOnCluster is Authorize for the cluster resource. It implements rpc.Caller.
func (rc *Context) AuthorizeOnCluster(op kmsg.ACLOperation) error { return rc.Authorize(op, Cluster) }

// Allows reports whether the client may perform op on a resource. Use it instead of Authorize when a denial does not
// fail the request.
func (rc *Context) Allows(op kmsg.ACLOperation, resource Resource) bool {
	return rc.isAuthorized(op, resource, Optional)
}

// Split divides list into the elements for which allow returns true and those for which it returns false.
func Split[T any](list []T, allow func(*T) bool) (allowed, denied []T) {
	for i := range list {
		if allow(&list[i]) {
			allowed = append(allowed, list[i])
		} else {
			denied = append(denied, list[i])
		}
	}
	return allowed, denied
}

// AuthorizedOperations returns the operations that the client may perform on a resource, as the bit set used in
// responses. For the cluster resource, it returns 0 unless the client may describe the cluster.
func (rc *Context) AuthorizedOperations(resource Resource) int32 {
	all := acl.Operations(resource.Type)
	if rc.Node.Authorizer == nil {
		return all
	}
	if resource.Type == kmsg.ACLResourceTypeCluster && !rc.Allows(kmsg.ACLOperationDescribe, resource) {
		return 0
	}
	var bits int32
	for op := kmsg.ACLOperation(0); op < 32; op++ {
		if all&(1<<op) != 0 && rc.isAuthorized(op, resource, Informational) {
			bits |= 1 << op
		}
	}
	return bits
}

func (rc *Context) isAuthorized(op kmsg.ACLOperation, resource Resource, purpose Purpose) bool {
	return rc.Node.Authorizer == nil || rc.Node.Authorizer.Authorize(rc, op, resource, purpose)
}

func (rc *Context) authorizationError(op kmsg.ACLOperation, t kmsg.ACLResourceType) error {
	switch t {
	case kmsg.ACLResourceTypeTopic:
		return kerr.TopicAuthorizationFailed
	case kmsg.ACLResourceTypeGroup:
		return kerr.GroupAuthorizationFailed
	case kmsg.ACLResourceTypeTransactionalId:
		return kerr.TransactionalIDAuthorizationFailed
	case kmsg.ACLResourceTypeDelegationToken, kmsg.ACLResourceTypeUser:
		return kerr.DelegationTokenAuthorizationFailed
	default:
		return kafka.Errorf(kerr.ClusterAuthorizationFailed, "Request %s needs %v permission.",
			protocol.KeyName(rc.Key), op)
	}
}
