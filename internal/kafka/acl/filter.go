package acl

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

// Filter selects ACLs. A field that is nil or ANY selects all, any other those that have just its
// value; but the pattern type MATCH selects all patterns that cover the name.
type Filter kmsg.DeleteACLsRequestFilter

// Everything selects all ACLs.
func Everything() Filter {
	return Filter{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}
}

// Filter selects this ACL alone.
func (b Binding) Filter() Filter {
	return Filter{
		ResourceType: b.Type, ResourceName: &b.Name, ResourcePatternType: b.PatternType,
		Principal: &b.Principal, Host: &b.Host, Operation: b.Operation, PermissionType: b.Permission,
	}
}

// Requested is the reverse of Filter.Request.
func Requested(r *kmsg.DescribeACLsRequest) Filter {
	return Filter{
		ResourceType: r.ResourceType, ResourceName: r.ResourceName, ResourcePatternType: r.ResourcePatternType,
		Principal: r.Principal, Host: r.Host, Operation: r.Operation, PermissionType: r.PermissionType,
	}
}

// Request asks for what the filter selects.
func (f Filter) Request() *kmsg.DescribeACLsRequest {
	return &kmsg.DescribeACLsRequest{
		ResourceType: f.ResourceType, ResourceName: f.ResourceName, ResourcePatternType: f.ResourcePatternType,
		Principal: f.Principal, Host: f.Host, Operation: f.Operation, PermissionType: f.PermissionType,
	}
}

// Validate gives INVALID_REQUEST if a number of the filter means nothing.
//
// Differs from Kafka: a request about ACLs that has UNKNOWN for a type, an operation or a permission
// is answered with an error; there the connection is closed.
func (f Filter) Validate() error {
	switch {
	case !known(f.ResourceType, kmsg.ACLResourceTypeUser) || !known(f.ResourcePatternType, Prefixed):
		return kafka.Errorf(kerr.InvalidRequest, "Unknown patternFilter.")
	case !known(f.Operation, TwoPhaseCommit) || !known(f.PermissionType, Allow):
		return kafka.Errorf(kerr.InvalidRequest, "Unknown entryFilter.")
	}
	return nil
}

func known[T ~int8](value, last T) bool { return value > 0 && value <= last }

// Matches reports whether the filter selects the ACL.
func (f Filter) Matches(b Binding) bool {
	return f.matchesPattern(b.Pattern) && is(f.Principal, b.Principal) && is(f.Host, b.Host) &&
		(f.Operation == kmsg.ACLOperationAny || f.Operation == b.Operation) &&
		(f.PermissionType == kmsg.ACLPermissionTypeAny || f.PermissionType == b.Permission)
}

func (f Filter) matchesPattern(p Pattern) bool {
	switch {
	case f.ResourceType != kmsg.ACLResourceTypeAny && f.ResourceType != p.Type:
		return false
	case f.ResourcePatternType == kmsg.ACLResourcePatternTypeMatch:
		return f.ResourceName == nil || p.Covers(*f.ResourceName)
	default:
		return (f.ResourcePatternType == kmsg.ACLResourcePatternTypeAny || f.ResourcePatternType == p.PatternType) && is(f.ResourceName, p.Name)
	}
}

func is(wanted *string, value string) bool { return wanted == nil || *wanted == value }
