package acl

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

// Filter selects ACLs. A field that is nil or ANY matches every ACL, and any other value must match exactly. As an
// exception, the pattern type MATCH selects all patterns that cover the resource name.
type Filter kmsg.DeleteACLsRequestFilter

// MatchAll returns a filter that selects all ACLs.
func MatchAll() Filter {
	return Filter{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}
}

// Filter returns a filter that selects only this ACL.
func (b Binding) Filter() Filter {
	return Filter{
		ResourceType: b.Type, ResourceName: &b.Name, ResourcePatternType: b.PatternType,
		Principal: &b.Principal, Host: &b.Host, Operation: b.Operation, PermissionType: b.Permission,
	}
}

// FilterFromRequest returns the filter of a DescribeAcls request.
func FilterFromRequest(r *kmsg.DescribeACLsRequest) Filter {
	return Filter{
		ResourceType: r.ResourceType, ResourceName: r.ResourceName, ResourcePatternType: r.ResourcePatternType,
		Principal: r.Principal, Host: r.Host, Operation: r.Operation, PermissionType: r.PermissionType,
	}
}

// Request returns a DescribeAcls request for the filter.
func (f Filter) Request() *kmsg.DescribeACLsRequest {
	return &kmsg.DescribeACLsRequest{
		ResourceType: f.ResourceType, ResourceName: f.ResourceName, ResourcePatternType: f.ResourcePatternType,
		Principal: f.Principal, Host: f.Host, Operation: f.Operation, PermissionType: f.PermissionType,
	}
}

// Validate returns INVALID_REQUEST if an enum field of the filter has an unknown value.
//
// Differs from Kafka: an ACL request with UNKNOWN as a type, operation or permission gets an error response. Kafka
// closes the connection.
func (f Filter) Validate() error {
	switch {
	case !isKnownEnum(f.ResourceType, kmsg.ACLResourceTypeUser) || !isKnownEnum(f.ResourcePatternType, Prefixed):
		return kafka.Errorf(kerr.InvalidRequest, "Unknown patternFilter.")
	case !isKnownEnum(f.Operation, TwoPhaseCommit) || !isKnownEnum(f.PermissionType, Allow):
		return kafka.Errorf(kerr.InvalidRequest, "Unknown entryFilter.")
	}
	return nil
}

func isKnownEnum[T ~int8](value, last T) bool { return value > 0 && value <= last }

// Matches reports whether the filter selects the ACL.
func (f Filter) Matches(b Binding) bool {
	return f.matchesPattern(b.Pattern) && matchesOptional(f.Principal, b.Principal) &&
		matchesOptional(f.Host, b.Host) &&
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
		return (f.ResourcePatternType == kmsg.ACLResourcePatternTypeAny || f.ResourcePatternType == p.PatternType) &&
			matchesOptional(f.ResourceName, p.Name)
	}
}

func matchesOptional(filter *string, value string) bool { return filter == nil || *filter == value }
