package rest

import (
	"cmp"
	"encoding"
	"errors"
	"net/http"
	"net/url"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/service"
)

// binding is an ACL binding in the JSON format of API v3.
type binding struct {
	ResourceType kmsg.ACLResourceType        `json:"resource_type"`
	ResourceName string                      `json:"resource_name"`
	PatternType  kmsg.ACLResourcePatternType `json:"pattern_type"`
	Principal    string                      `json:"principal"`
	Host         string                      `json:"host"`
	Operation    kmsg.ACLOperation           `json:"operation"`
	Permission   kmsg.ACLPermissionType      `json:"permission"`
}

func (b binding) query() url.Values {
	return url.Values{
		"resource_type": {b.ResourceType.String()},
		"resource_name": {b.ResourceName},
		"pattern_type":  {b.PatternType.String()},
		"principal":     {b.Principal},
		"host":          {b.Host},
		"operation":     {b.Operation.String()},
		"permission":    {b.Permission.String()},
	}
}

func (c *call) aclURL(b binding) string {
	return c.url(resourcePath{"acls"}) + "?" + b.query().Encode()
}

func (c *call) acl(b binding) object {
	acl := object{"kind": "KafkaAcl", "cluster_id": c.clusterID, "metadata": object{"self": c.aclURL(b)}}
	for name, values := range b.query() {
		acl[name] = values[0]
	}
	return acl
}

// aclFilter parses an ACL filter from the query parameters. Missing enum parameters default to ANY, except in a DELETE
// request, which must specify them.
func (c *call) aclFilter() (f kmsg.DeleteACLsRequestFilter, err error) {
	q := c.parameters()
	for name, field := range map[string]encoding.TextUnmarshaler{
		"resource_type": &f.ResourceType,
		"pattern_type":  &f.ResourcePatternType,
		"operation":     &f.Operation,
		"permission":    &f.PermissionType,
	} {
		if q.Get(name) == "" && c.r.Method == http.MethodDelete {
			q.check(name, errors.New("it is missing; use ANY to match all values"))
		}
		q.check(name, field.UnmarshalText([]byte(cmp.Or(q.Get(name), "ANY"))))
	}
	for name, field := range map[string]**string{
		"resource_name": &f.ResourceName,
		"principal":     &f.Principal,
		"host":          &f.Host,
	} {
		if value := q.Get(name); value != "" {
			*field = &value
		}
	}
	return f, q.err
}

func (c *call) acls() (found []object, err error) {
	f, err := c.aclFilter()
	if err != nil {
		return nil, err
	}
	req := kmsg.DescribeACLsRequest{
		ResourceType: f.ResourceType, ResourceName: f.ResourceName, ResourcePatternType: f.ResourcePatternType,
		Principal: f.Principal, Host: f.Host, Operation: f.Operation, PermissionType: f.PermissionType,
	}
	resp, err := req.RequestWith(c.ctx, c.id.Client())
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			found = append(found, c.acl(binding{
				r.ResourceType, r.ResourceName, r.ResourcePatternType, a.Principal, a.Host, a.Operation,
				a.PermissionType,
			}))
		}
	}
	return found, c.explainClusterError(responseError(resp.ErrorCode, resp.ErrorMessage), kmsg.ACLOperationDescribe)
}

func (c *call) createACL() (any, error) {
	var b binding
	if err := service.ReadJSON(c.r, &b); err != nil {
		return nil, err
	}
	if err := c.createBindings([]binding{b}); err != nil {
		return nil, err
	}
	c.w.Header().Set("Location", c.aclURL(b))
	c.w.WriteHeader(http.StatusCreated)
	return responseWritten{}, nil
}

func (c *call) createACLs() (any, error) {
	var body struct{ Data []binding }
	if err := service.ReadJSON(c.r, &body); err != nil {
		return nil, err
	}
	return nil, c.createBindings(body.Data)
}

func (c *call) createBindings(bindings []binding) error {
	var req kmsg.CreateACLsRequest
	for _, b := range bindings {
		if b.ResourceType <= kmsg.ACLResourceTypeAny || b.PatternType <= kmsg.ACLResourcePatternTypeMatch ||
			b.Operation <= kmsg.ACLOperationAny ||
			b.Permission <= kmsg.ACLPermissionTypeAny || b.Host == "" {
			return service.Errorf(http.StatusBadRequest, "An ACL needs resource_type, resource_name, pattern_type, "+
				"principal, host, operation and permission, and none of them may be ANY or MATCH")
		}
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: b.ResourceType, ResourceName: b.ResourceName, ResourcePatternType: b.PatternType,
			Principal: b.Principal, Host: b.Host, Operation: b.Operation, PermissionType: b.Permission,
		})
	}
	resp, err := req.RequestWith(c.ctx, c.id.Client())
	if err != nil {
		return err
	}
	for _, result := range resp.Results {
		err = cmp.Or(err, responseError(result.ErrorCode, result.ErrorMessage))
	}
	return c.explainClusterError(err, kmsg.ACLOperationAlter)
}

func (c *call) deleteACLs() (any, error) {
	f, err := c.aclFilter()
	if err != nil {
		return nil, err
	}
	resp, err := (&kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{f}}).RequestWith(c.ctx, c.id.Client())
	if err != nil {
		return nil, err
	}
	deleted := []object{}
	for _, result := range resp.Results {
		err = cmp.Or(err, responseError(result.ErrorCode, result.ErrorMessage))
		for _, a := range result.MatchingACLs {
			err = cmp.Or(err, responseError(a.ErrorCode, a.ErrorMessage))
			deleted = append(deleted, c.acl(binding{
				a.ResourceType, a.ResourceName, a.ResourcePatternType, a.Principal, a.Host, a.Operation,
				a.PermissionType,
			}))
		}
	}
	return object{"data": deleted}, c.explainClusterError(err, kmsg.ACLOperationAlter)
}
