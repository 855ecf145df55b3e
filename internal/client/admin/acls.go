package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/acl"
)

// ACLResources names the resources of ACLs. The name "*" stands for all resources of a type.
type ACLResources struct {
	Topics           []string
	Groups           []string
	TransactionalIDs []string
	DelegationTokens []string
	// Users lists resources of the type USER (KIP-373). Their ACLs control who may create or describe delegation tokens
	// for those users.
	Users []string
	// Mirrors lists the names of mirrors. See acl.MirrorName.
	Mirrors []string
	// Cluster selects the cluster resource.
	Cluster bool
	// Prefixed treats the resource names as prefixes. It does not apply to the cluster.
	Prefixed bool
}

// Patterns returns one resource pattern for each named resource, or nil if there is none.
func (r *ACLResources) Patterns() (all []acl.Pattern) {
	byType := [...][]string{
		kmsg.ACLResourceTypeTopic:           r.Topics,
		kmsg.ACLResourceTypeGroup:           r.Groups,
		kmsg.ACLResourceTypeTransactionalId: r.TransactionalIDs,
		kmsg.ACLResourceTypeDelegationToken: r.DelegationTokens,
		kmsg.ACLResourceTypeUser:            r.Users,
	}
	for t, names := range byType {
		for _, name := range names {
			p := acl.Pattern{Type: kmsg.ACLResourceType(t), Name: name, PatternType: acl.Literal}
			if p.Type == kmsg.ACLResourceTypeUser && name != acl.Wildcard {
				p.Name = aclPrincipal(name)
			}
			if r.Prefixed {
				p.PatternType = acl.Prefixed
			}
			all = append(all, p)
		}
	}
	for _, name := range r.Mirrors {
		p := acl.Pattern{Type: kmsg.ACLResourceTypeCluster, Name: acl.MirrorName(name), PatternType: acl.Literal}
		if name == acl.Wildcard {
			p.Name = acl.MirrorPrefix
		}
		if r.Prefixed || name == acl.Wildcard {
			p.PatternType = acl.Prefixed
		}
		all = append(all, p)
	}
	if r.Cluster {
		all = append(all, acl.Pattern{
			Type:        kmsg.ACLResourceTypeCluster,
			Name:        acl.ClusterName,
			PatternType: acl.Literal,
		})
	}
	return all
}

func (r *ACLResources) validate() error {
	if r.Prefixed && r.Cluster && len(r.Patterns()) == 1 {
		return invalidf("the cluster has no name, so it cannot be prefixed")
	}
	return nil
}

// filterCovering returns the ACLs whose resource pattern matches at least one of the resources in r. If r is empty, it
// returns all ACLs.
func (r *ACLResources) filterCovering(all []acl.Binding) []acl.Binding {
	named := r.Patterns()
	if len(r.Mirrors) > 0 { // An ACL on the cluster applies to all mirrors.
		named = append(named, acl.Pattern{Type: kmsg.ACLResourceTypeCluster, Name: acl.ClusterName})
	}
	return slices.DeleteFunc(all, func(b acl.Binding) bool {
		return named != nil &&
			!slices.ContainsFunc(named, func(p acl.Pattern) bool { return b.Type == p.Type && b.Covers(p.Name) })
	})
}

// ACL is an access control entry together with its resource pattern.
type ACL struct {
	Permission   string `json:"permission"`
	Principal    string `json:"principal"`
	Operation    string `json:"operation"`
	ResourceType string `json:"resourceType"`
	ResourceName string `json:"resourceName"`
	PatternType  string `json:"patternType"`
	Host         string `json:"host"`
	// Binding holds this ACL in typed form, with enum values instead of strings.
	Binding acl.Binding `json:"-"`
}

func toACLs(all []acl.Binding) []ACL {
	listed := []ACL{}
	for _, b := range all {
		listed = append(listed, ACL{
			b.Permission.String(), b.Principal, acl.Name(b.Operation), b.Type.String(), b.Name, b.PatternType.String(),
			b.Host, b,
		})
	}
	return listed
}

// ListACLsRequest selects ACLs. The zero value selects all.
type ListACLsRequest struct {
	// Principal, if not nil, selects the ACLs that apply to this principal, including those for all users. A name
	// without a type is a user.
	Principal *string
	// Resources, if not empty, selects the ACLs that cover one of these resources.
	Resources ACLResources
}

// ListACLs returns the selected ACLs, sorted.
func (cl *Client) ListACLs(ctx context.Context, req ListACLsRequest) (_ []ACL, err error) {
	defer convertError(&err)
	all, err := readACLs(ctx, cl.kgo)
	if err != nil {
		return nil, err
	}
	return toACLs(slices.DeleteFunc(req.Resources.filterCovering(all), func(b acl.Binding) bool {
		return req.Principal != nil && b.Principal != aclPrincipal(*req.Principal) &&
			b.Principal != acl.WildcardPrincipal
	})), nil
}

// readACLs returns all ACLs, sorted.
func readACLs(ctx context.Context, from kmsg.Requestor) ([]acl.Binding, error) {
	resp, err := acl.MatchAll().Request().RequestWith(ctx, from)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("read the ACLs: %w", err)
	}
	return sorts.SortedFunc(slices.Values(acl.FromDescribeResponse(resp)), acl.Binding.Compare), nil
}

// aclPrincipal adds the type "User:" to a principal name that has no type.
func aclPrincipal(name string) string {
	if strings.Contains(name, ":") {
		return name
	}
	return "User:" + name
}

// parseACLOperations parses a list such as "read,DescribeConfigs,ALTER_CONFIGS".
func parseACLOperations(list string) (ops []kmsg.ACLOperation, err error) {
	bare := strings.NewReplacer("-", "", "_", "").Replace
	words := ACLOperationNames(-1)
	for word := range strings.SplitSeq(list, ",") {
		i := slices.IndexFunc(words, func(w string) bool { return strings.EqualFold(bare(w), bare(word)) })
		if i < 0 {
			return nil, invalidf("%q is not an operation: use %s", word, strings.Join(words, ", "))
		}
		ops = append(ops, kmsg.ACLOperationAll+kmsg.ACLOperation(i))
	}
	return ops, nil
}

// ACLOperationNames returns the names of the ACL operations in a bit set, in which bit n stands for operation code n.
// Pass -1 to get all names.
func ACLOperationNames(bits int32) (words []string) {
	for op := kmsg.ACLOperationAll; op <= acl.TwoPhaseCommit; op++ {
		if bits&(1<<op) != 0 {
			words = append(words, acl.CLIName(op))
		}
	}
	return words
}
