package request

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Resource is something on which clients have rights.
type Resource = acl.Resource

var (
	// Cluster is the resource of what concerns no topic, group or the like.
	Cluster = Resource{Type: kmsg.ACLResourceTypeCluster, Name: acl.ClusterName}
	// AnyTopic is for rights that one needs on some topic.
	AnyTopic = Resource{Type: kmsg.ACLResourceTypeTopic, Any: true}
)

// Topic names a topic.
func Topic(name string) Resource { return Resource{Type: kmsg.ACLResourceTypeTopic, Name: name} }

// Group names a group.
func Group(id string) Resource { return Resource{Type: kmsg.ACLResourceTypeGroup, Name: id} }

// TransactionalID names the transactions of a producer.
func TransactionalID(id string) Resource {
	return Resource{Type: kmsg.ACLResourceTypeTransactionalId, Name: id}
}

// Purpose is why somebody asks for a right, which decides what is logged.
type Purpose uint8

const (
	// Needed rights are what the request, or what it asks of the resource, fails without.
	Needed Purpose = iota
	// Sufficient rights are one way among others, or else the resource is left out of a list:
	// a denial is nobody's mistake.
	Sufficient
	// Told rights are only listed to the client.
	Told
)

// Authorizer decides what clients may do. It is used by all connections at once, for each
// resource of each request.
type Authorizer interface {
	Authorize(rc *Context, op kmsg.ACLOperation, resource Resource, purpose Purpose) bool
}

// Authorize checks that the client may do this to all of the resources. The error is the
// one that its answer has to have.
func (rc *Context) Authorize(op kmsg.ACLOperation, resources ...Resource) error {
	for _, resource := range resources {
		if !rc.may(op, resource, Needed) {
			return rc.denied(op, resource.Type)
		}
	}
	return nil
}

// Allows reports whether the client may do this to a resource, where the request does not fail
// if it may not.
func (rc *Context) Allows(op kmsg.ACLOperation, resource Resource) bool {
	return rc.may(op, resource, Sufficient)
}

// Split sorts what a request names into what the client may have and what not.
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

// AuthorizedOperations gives what the client may do to a resource, as answers tell it: a bit
// for each operation. Of the cluster they tell it only to those who may describe it.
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
		if all&(1<<op) != 0 && rc.may(op, resource, Told) {
			bits |= 1 << op
		}
	}
	return bits
}

func (rc *Context) may(op kmsg.ACLOperation, resource Resource, purpose Purpose) bool {
	return rc.Node.Authorizer == nil || rc.Node.Authorizer.Authorize(rc, op, resource, purpose)
}

func (rc *Context) denied(op kmsg.ACLOperation, t kmsg.ACLResourceType) error {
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
		return kafka.Errorf(kerr.ClusterAuthorizationFailed, "Request %s needs %v permission.", protocol.KeyName(rc.Key), op)
	}
}
