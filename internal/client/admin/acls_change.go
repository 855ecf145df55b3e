package admin

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/acl"
)

// These constants limit the ACLs that one CreateACLsRequest may create. A short request can expand to billions of ACLs,
// and the web console expands it in memory before the cluster checks the user's permissions.
const (
	maxNewACLs = 10_000
	// maxNewACLBytes limits the combined length of the principals, resource names and hosts of the ACLs that one
	// request creates.
	maxNewACLBytes = 2 << 20
)

// CreateACLsRequest describes one ACL for each combination of operation, resource and host. There may be at most 10,000
// combinations, with at most 2 MiB of names in total.
type CreateACLsRequest struct {
	// Permission is acl.Allow or acl.Deny.
	Permission kmsg.ACLPermissionType
	// Principal is a name such as "User:alice". A name without a type is a user.
	Principal string
	// Operations is a comma-separated list of ACLOperationNames. Case, hyphens and underscores are ignored.
	Operations string
	Resources  ACLResources
	// Hosts lists IP addresses or ranges. Nil means all hosts.
	Hosts []string
	// DryRun returns the ACLs without creating them.
	DryRun bool
}

// CreateACLs creates ACLs and waits until the brokers have applied them. It returns the ACLs that were created. An
// ACL that the cluster rejects is a partial failure.
func (cl *Client) CreateACLs(ctx context.Context, req CreateACLsRequest) (_ []ACL, err error) {
	defer convertError(&err)
	principal := aclPrincipal(req.Principal)
	if !strings.HasPrefix(principal, "User:") {
		cl.warnf("%s matches no user, unless brokers of Apache Kafka have a principal.builder.class: "+
			"a user is User:NAME, even if the name has colons", principal)
	}
	wanted, err := req.Bindings()
	if err != nil {
		return nil, err
	}
	for _, b := range wanted {
		if err := CheckACLEffect(b); err != nil {
			return nil, err
		}
	}
	if req.DryRun {
		return toACLs(wanted), nil
	}
	return cl.AddACLs(ctx, wanted)
}

// AddACLs is like CreateACLs, but takes a list of ACLs and does not validate them. It sends one request, which may have
// at most 10,000 ACLs.
func (cl *Client) AddACLs(ctx context.Context, wanted []acl.Binding) (_ []ACL, err error) {
	defer convertError(&err)
	create := kmsg.NewPtrCreateACLsRequest()
	for _, b := range wanted {
		create.Creations = append(create.Creations, b.ToCreation())
	}
	resp, err := create.RequestWith(ctx, cl.kgo)
	if err != nil {
		return nil, err
	}
	done, failed := cl.finishACLs(ctx, wanted[:min(len(wanted), len(resp.Results))], "add",
		func(i int) (int16, *string) {
			return resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage
		})
	return done, failed.partialError()
}

// Bindings returns one ACL for each combination of resource, operation and host in the request.
func (req *CreateACLsRequest) Bindings() (all []acl.Binding, err error) {
	principal := aclPrincipal(req.Principal)
	if err := req.Resources.validate(); err != nil {
		return nil, err
	}
	ops, err := parseACLOperations(req.Operations)
	if err != nil {
		return nil, err
	}
	hosts := req.Hosts
	if hosts == nil {
		hosts = []string{acl.Wildcard}
	}
	size := 0
	for _, p := range req.Resources.Patterns() {
		for _, op := range ops {
			for _, host := range hosts {
				b := acl.Binding{
					Pattern:    p,
					Principal:  principal,
					Host:       host,
					Operation:  op,
					Permission: req.Permission,
				}
				all = append(all, b)
				size += len(principal) + len(p.Name) + len(host)
				if len(all) > maxNewACLs || size > maxNewACLBytes {
					return nil, invalidf("the request expands to more than %d ACLs or %d bytes: split it",
						maxNewACLs, maxNewACLBytes)
				}
			}
		}
	}
	if all == nil {
		return nil, invalidf(
			"name a resource: --topic, --group, --transactional-id, --cluster, --mirror, --user or --delegation-token")
	}
	return all, nil
}

// mirrorOperations is the bit set of the operations on a mirror.
const mirrorOperations int32 = 1<<kmsg.ACLOperationAll | 1<<kmsg.ACLOperationAlter | 1<<kmsg.ACLOperationDescribe

// CheckACLEffect returns an error for an ACL that the brokers would store but that could never match a request.
func CheckACLEffect(b acl.Binding) error {
	has := acl.Operations(b.Type) | 1<<kmsg.ACLOperationAll
	if b.Type == kmsg.ACLResourceTypeCluster {
		// Accept an ACL for the Delete operation on the cluster resource. It allows deleting any topic, although
		// brokers do not list Delete as an operation of that resource.
		has |= 1 << kmsg.ACLOperationDelete
	}
	_, addrErr := netip.ParseAddr(b.Host)
	switch {
	case b.Type == kmsg.ACLResourceTypeCluster && strings.HasPrefix(b.Name, acl.MirrorPrefix) &&
		mirrorOperations&(1<<b.Operation) == 0:
		return invalidf("a mirror has no operation %s, only %s",
			acl.CLIName(b.Operation), strings.Join(ACLOperationNames(mirrorOperations), ", "))
	case has&(1<<b.Operation) == 0:
		return invalidf("a %s has no operation %s, only %s",
			acl.CLIName(b.Type), acl.CLIName(b.Operation), strings.Join(ACLOperationNames(has), ", "))
	case strings.HasSuffix(b.Name, "*") && (b.Name != acl.Wildcard || b.PatternType == acl.Prefixed):
		return invalidf("the * in %q would be matched literally: give the prefix and --prefixed, or '*' alone", b.Name)
	case addrErr != nil && b.Host != acl.Wildcard && !b.HasRange():
		return invalidf(
			"brokers do not resolve host names such as %q: give an IP address, or a range such as 10.0.0.0/8", b.Host)
	}
	return nil
}

// DeleteACLsRequest selects ACLs by exact match. A nil or empty field matches any value, but the request must name a
// principal or a resource.
type DeleteACLsRequest struct {
	// Deny selects deny ACLs instead of allow ACLs.
	Deny bool
	// Principal and Operations have the same form as in CreateACLsRequest.
	Principal, Operations *string
	Resources             ACLResources
	Hosts                 []string
}

// PlanDeleteACLs returns the ACLs that the request selects. It fails with ErrNotFound if there are none.
func (cl *Client) PlanDeleteACLs(ctx context.Context, req DeleteACLsRequest) (_ *Plan[ACL], err error) {
	defer convertError(&err)
	if err := req.Resources.validate(); err != nil {
		return nil, err
	}
	patterns := req.Resources.Patterns()
	if req.Principal == nil && patterns == nil {
		return nil, invalidf("name a principal or a resource")
	}
	var ops []kmsg.ACLOperation
	if req.Operations != nil {
		if ops, err = parseACLOperations(*req.Operations); err != nil {
			return nil, err
		}
	}
	all, err := readACLs(ctx, cl.kgo)
	if err != nil {
		return nil, err
	}
	selected := slices.DeleteFunc(all, func(b acl.Binding) bool {
		return req.Deny != (b.Permission == acl.Deny) ||
			req.Resources.Prefixed && patterns == nil && b.PatternType != acl.Prefixed ||
			req.Principal != nil && b.Principal != aclPrincipal(*req.Principal) ||
			excludes(ops, b.Operation) || excludes(patterns, b.Pattern) || excludes(req.Hosts, b.Host)
	})
	if len(selected) == 0 {
		return nil, withHint(notFoundf("there is no such ACL"),
			"'moldau acls list' lists them; check --deny and --prefixed")
	}
	return &Plan[ACL]{Items: toACLs(selected)}, nil
}

// DeleteACLs deletes the ACLs that the plan lists, and waits until the brokers have applied the change. Afterwards
// plan.Items holds the ACLs that were deleted. If only some deletions fail, it returns their errors as plan.Err().
func (cl *Client) DeleteACLs(ctx context.Context, plan *Plan[ACL]) (err error) {
	defer convertError(&err)
	var selected []acl.Binding
	req := kmsg.NewPtrDeleteACLsRequest()
	for _, a := range plan.Items {
		selected = append(selected, a.Binding)
		req.Filters = append(req.Filters, kmsg.DeleteACLsRequestFilter(a.Binding.Filter()))
	}
	resp, err := req.RequestWith(ctx, cl.kgo)
	if err != nil {
		return err
	}
	plan.Items, plan.failed = cl.finishACLs(ctx, selected[:min(len(selected), len(resp.Results))], "remove",
		func(i int) (int16, *string) {
			return resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage
		})
	return plan.Err()
}

// finishACLs waits until the brokers have applied a CreateACLs or DeleteACLs request. It returns the ACLs that were
// added or removed, and the errors of the others.
func (cl *Client) finishACLs(
	ctx context.Context, requested []acl.Binding, verb string, result func(i int) (code int16, message *string),
) ([]ACL, failures) {
	var done []acl.Binding
	var failed failures
	for i, b := range requested {
		code, message := result(i)
		failed.add(client.ExplainCode(code, message), "%s %v", verb, b)
		if code == 0 {
			done = append(done, b)
		}
	}
	awaitAllBrokers(ctx, cl, readACLs, func(has []acl.Binding) bool {
		return !slices.ContainsFunc(done, func(b acl.Binding) bool {
			return slices.Contains(has, b) != (verb == "add")
		})
	})
	return toACLs(done), failed
}
