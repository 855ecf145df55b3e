package console

import (
	"context"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

// MaxPermissions is the maximum number of permissions in one request to /api/v1/denials.
const MaxPermissions = 128

// serveDenials tells a page which actions to hide. The request is a list of permissions of the form "OPERATION TYPE
// NAME", such as "write topic orders". Without a name, a permission applies to at least one resource of the type. The
// type "subject" stands for the topic whose ACLs protect a subject.
//
// The response has a text for each permission. It names the missing ACL, or is empty if the permission is granted or
// unknown. The response does not depend on whether a resource exists.
func (c *console) serveDenials(r *http.Request, id *service.Identity) (any, error) {
	var permissions []string
	if err := service.ReadJSON(r, &permissions); err != nil {
		return nil, err
	}
	if len(permissions) > MaxPermissions {
		return nil, invalidf("The console checks up to %d permissions: send fewer at once", MaxPermissions)
	}
	ctx, cancel := context.WithTimeout(r.Context(), operationTimeout)
	defer cancel()
	if c.host.Node == nil { // Each check may be a request to the cluster.
		slot, err := c.operationSlots.Acquire(ctx, 1)
		if err != nil {
			return nil, err
		}
		defer slot.Release()
	}
	denials := make([]string, len(permissions))
	for i, text := range permissions {
		var err error
		if denials[i], err = c.predictDenial(ctx, id, text); err != nil {
			return nil, err
		}
	}
	return denials, nil
}

func (c *console) predictDenial(ctx context.Context, id *service.Identity, permission string) (string, error) {
	operation, rest, _ := strings.Cut(permission, " ")
	kind, name, hasName := strings.Cut(rest, " ")
	if kind == "subject" {
		if c.host.Config.RegistryURL != "" {
			return "", nil // An external registry has its own permissions.
		}
		kind, name = "topic", catalog.Subject(name).Topic()
	}
	op, opErr := kmsg.ParseACLOperation(operation)
	resourceType, typeErr := kmsg.ParseACLResourceType(kind)
	if opErr != nil || typeErr != nil || op <= kmsg.ACLOperationAll || acl.Operations(resourceType) == 0 {
		return "", invalidf("%.100q is not a permission: want a text such as \"write topic orders\"", permission)
	}
	if denial := id.PredictDenial(ctx, op, acl.Resource{Type: resourceType, Name: name, Any: !hasName}); denial != nil {
		return service.AsError(denial).Message, nil
	}
	return "", nil
}
