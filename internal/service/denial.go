package service

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/acl"
)

// PredictDenial returns the error of Authorize if the cluster is known to deny an operation. It returns nil if the
// operation is allowed, or if the decision is unknown. It logs no denial. Use it to hide actions, and never to
// authorize them.
func (id *Identity) PredictDenial(ctx context.Context, op kmsg.ACLOperation, r acl.Resource) error {
	if r.Type == kmsg.ACLResourceTypeCluster {
		r = acl.Resource{Type: r.Type, Name: ClusterName}
	}
	switch {
	case !id.isDenied(ctx, op, r):
		return nil
	case r.Any:
		return Errorf(codeDenied, "%s does not have the ACL %v on %v. This command grants it: %s", id.Principal, op, r,
			id.SuggestCommand(acl.Action{Principal: id.Principal, Operation: op, Resource: r}.Hint(acl.Decision{})))
	default:
		return id.deniedError(r.Type, r.Name, op)
	}
}

func (id *Identity) isDenied(ctx context.Context, op kmsg.ACLOperation, r acl.Resource) bool {
	if node := id.host.Node; node != nil {
		return !node.Authorize(Action{
			Principal: id.Principal, Addr: id.Addr, Operation: op, Kind: r.Type, Name: r.Name, IsAnyName: r.Any,
			SkipLogging: true,
		})
	}
	if r.Any {
		return false // The protocol cannot ask this question.
	}
	operations, err := id.authorizedOperations(ctx, resource{r.Type, r.Name})
	isCluster := r.Type == kmsg.ACLResourceTypeCluster
	switch {
	case err != nil || operations < 0:
		return false
	case isCluster && op == kmsg.ACLOperationDelete:
		// Kafka does not report this operation, and its tools grant it only as a part of All, which includes Alter.
		op = kmsg.ACLOperationAlter
	case operations == 0:
		// Kafka reports nothing about a transactional ID, or about a cluster that the user may not describe.
		return isCluster && op == kmsg.ACLOperationDescribe
	}
	return operations&(1<<op) == 0
}
