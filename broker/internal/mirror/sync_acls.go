package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// maxACLs limits the ACLs that one mirror copies.
const maxACLs = 50_000

// copyACLs copies the ACLs of topics, groups and transactional IDs. Those of the cluster stay behind, because they
// would let the source's administrators and brokers control this cluster.
//
// Besides the full rounds, it runs when the mirror has a new topic or group. A failover would otherwise leave a group
// with its offsets, but without its permissions.
func (r *round) copyACLs(ctx context.Context) {
	if !r.definition.Spec.ACLs || r.isStopped {
		r.aclProblems = nil
		return
	}
	scopes := r.aclScopes()
	if !r.isFull && maps.EqualFunc(scopes, r.copiedScopes, (*aclScope).hasSameNames) {
		return
	}
	r.copiedScopes = scopes
	r.aclProblems = nil
	all, err := r.source.readACLs(ctx)
	if err == nil {
		all, err = narrowACLs(all, scopes)
	}
	if err == nil {
		err = r.service.commitAll(ctx, metadata.MirrorChange{Mirror: r.name, ACLs: all})
	}
	if err != nil {
		r.aclProblems = []problem{{mirrortag.Problem{
			Message: fmt.Sprint("the ACLs are not copied: ", err),
			Hint:    "both clusters need an authorizer, and the mirror's user needs DESCRIBE on the source cluster",
		}, effectOf(err)}}
	}
}

func (s *source) readACLs(ctx context.Context) ([]acl.Binding, error) {
	req := &kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}
	resp, err := req.RequestWith(ctx, s.client)
	if err != nil {
		return nil, err
	}
	return acl.FromDescribeResponse(resp), sourceError(resp.ErrorCode)
}

// aclScope describes the resources of one type that a mirror covers.
type aclScope struct {
	// isWhole is true if the mirror has no patterns for this type.
	isWhole bool
	selects func(name string) bool
	// names holds the sorted names of the resources that exist.
	names []string
}

func (s *aclScope) hasSameNames(other *aclScope) bool { return slices.Equal(s.names, other.names) }

func (r *round) aclScopes() map[kmsg.ACLResourceType]*aclScope {
	isEmpty := func(f mirrortag.Filter) bool { return len(f.Include)+len(f.Exclude) == 0 }
	topics := &aclScope{isWhole: isEmpty(r.definition.Spec.Topics), selects: r.selectsTopic}
	for topic := range r.service.image().TopicsOfMirror(r.name) {
		topics.names = append(topics.names, topic.Name)
	}
	groups := &aclScope{isWhole: isEmpty(r.definition.Spec.Groups), selects: r.selectsGroup}
	for _, g := range r.groups {
		groups.names = append(groups.names, g.Group.Group)
	}
	return map[kmsg.ACLResourceType]*aclScope{
		kmsg.ACLResourceTypeTopic: topics, kmsg.ACLResourceTypeGroup: groups,
		kmsg.ACLResourceTypeTransactionalId: {isWhole: true},
	}
}

// narrowACLs returns the ACLs to copy, which is never nil. If the mirror covers only some resources of a type, an ACL
// with a wildcard or a prefix becomes one ACL for each of them. It must not apply to this cluster's other resources.
func narrowACLs(all []acl.Binding, scopes map[kmsg.ACLResourceType]*aclScope) ([]acl.Binding, error) {
	copied := []acl.Binding{}
	for _, b := range all {
		switch scope := scopes[b.Type]; {
		case scope == nil:
		case scope.isWhole:
			copied = append(copied, b)
		default:
			for _, name := range scope.matches(b.Pattern) {
				b.Name = name
				b.PatternType = acl.Literal
				if name != acl.Wildcard { // A group can have this name.
					copied = append(copied, b)
				}
			}
		}
		if len(copied) > maxACLs {
			return nil, kafka.Errorf(kerr.PolicyViolation, "there are more than %d", maxACLs)
		}
	}
	return copied, nil
}

// matches returns the names of the mirrored resources to which a pattern applies.
func (s *aclScope) matches(p acl.Pattern) []string {
	first, exists := slices.BinarySearch(s.names, p.Name)
	switch {
	case p.PatternType == acl.Prefixed:
		end := first
		for end < len(s.names) && strings.HasPrefix(s.names[end], p.Name) {
			end++
		}
		return s.names[first:end]
	case p.Name == acl.Wildcard:
		return s.names
	case exists || s.selects(p.Name):
		return []string{p.Name}
	}
	return nil
}
