package acl

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

const (
	// Wildcard is the literal name that stands for all resources of a type, and the host that
	// stands for all hosts. As a prefix it is a character like any other.
	Wildcard = "*"
	// Everybody is the principal that stands for all principals.
	Everybody = "User:*"
	// ClusterName is the name of the only resource of the type CLUSTER.
	ClusterName = "kafka-cluster"
)

// The pattern types and permissions that an ACL can have.
const (
	Literal  = kmsg.ACLResourcePatternTypeLiteral
	Prefixed = kmsg.ACLResourcePatternTypePrefixed
	Allow    = kmsg.ACLPermissionTypeAllow
	Deny     = kmsg.ACLPermissionTypeDeny
)

// Resource is something on which clients have rights.
type Resource struct {
	Type kmsg.ACLResourceType
	Name string
	// Any stands for all resources of the type, whatever their names: a right on one
	// of them is enough.
	Any bool
}

// String gives "topic orders", "any topic" or "the cluster".
func (r Resource) String() string {
	switch {
	case r.Type == kmsg.ACLResourceTypeCluster:
		return "the cluster"
	case r.Any:
		return "any " + Word(r.Type)
	default:
		return Word(r.Type) + " " + r.Name
	}
}

// Name gives Kafka's name of a resource type or an operation: TRANSACTIONAL_ID.
func Name(value fmt.Stringer) string {
	if value == TwoPhaseCommit { // kmsg has none.
		return "TWO_PHASE_COMMIT"
	}
	return value.String()
}

// Word returns the Name as the command line has it: transactional-id.
func Word(value fmt.Stringer) string {
	return strings.ReplaceAll(strings.ToLower(Name(value)), "_", "-")
}

// Operations has the bit 1<<operation for each operation that exists on a type of resource.
func Operations(t kmsg.ACLResourceType) int32 {
	const (
		describe = 1 << kmsg.ACLOperationDescribe
		common   = describe | 1<<kmsg.ACLOperationDescribeConfigs | 1<<kmsg.ACLOperationAlterConfigs
	)
	switch t {
	case kmsg.ACLResourceTypeTopic:
		return common | 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationWrite | 1<<kmsg.ACLOperationCreate | 1<<kmsg.ACLOperationDelete | 1<<kmsg.ACLOperationAlter
	case kmsg.ACLResourceTypeGroup:
		return common | 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationDelete
	case kmsg.ACLResourceTypeCluster:
		return common | 1<<kmsg.ACLOperationCreate | 1<<kmsg.ACLOperationAlter | 1<<kmsg.ACLOperationClusterAction | 1<<kmsg.ACLOperationIdempotentWrite
	case kmsg.ACLResourceTypeTransactionalId:
		return describe | 1<<kmsg.ACLOperationWrite | 1<<TwoPhaseCommit
	case kmsg.ACLResourceTypeDelegationToken:
		return describe
	case kmsg.ACLResourceTypeUser:
		return 1<<kmsg.ACLOperationCreateTokens | 1<<kmsg.ACLOperationDescribeTokens
	default:
		return 0
	}
}

// TwoPhaseCommit is the last of the operations (KIP-939).
const TwoPhaseCommit kmsg.ACLOperation = 15

// Pattern names resources of one type: one, all (Wildcard), or those that begin alike (KIP-290).
type Pattern struct {
	Name        string
	Type        kmsg.ACLResourceType
	PatternType kmsg.ACLResourcePatternType
}

// Covers reports whether the resource of that name, and of the pattern's type, is among them.
func (p Pattern) Covers(name string) bool {
	if p.PatternType == Prefixed {
		return strings.HasPrefix(name, p.Name)
	}
	return p.Name == name || p.Name == Wildcard
}

// String gives "topic orders", "every topic" or "every topic that begins with orders-".
func (p Pattern) String() string {
	switch {
	case p.PatternType == Prefixed:
		return "every " + Word(p.Type) + " that begins with " + p.Name
	case p.Name == Wildcard:
		return "every " + Word(p.Type)
	default:
		return Resource{Type: p.Type, Name: p.Name}.String()
	}
}

// Binding is one ACL.
type Binding struct {
	Pattern
	// Principal is a type and a name, such as User:alice; or Everybody.
	Principal string
	// Host is an IP address, a range of them in CIDR notation, or Wildcard.
	Host       string
	Operation  kmsg.ACLOperation
	Permission kmsg.ACLPermissionType
}

// String gives "ALLOW User:alice READ on topic orders from 10.0.0.0/8".
func (b Binding) String() string {
	s := fmt.Sprintf("%v %s %v on %v", b.Permission, b.Principal, Name(b.Operation), b.Pattern)
	if b.Host != Wildcard {
		s += " from " + b.Host
	}
	return s
}

// Compare orders ACLs by pattern, then by principal.
func (b Binding) Compare(other Binding) int {
	return cmp.Or(cmp.Compare(b.Type, other.Type), cmp.Compare(b.Name, other.Name), cmp.Compare(b.PatternType, other.PatternType),
		cmp.Compare(b.Principal, other.Principal), cmp.Compare(b.Permission, other.Permission), cmp.Compare(b.Operation, other.Operation),
		cmp.Compare(b.Host, other.Host))
}

// HasRange reports whether the host is meant to be in CIDR notation.
func (b Binding) HasRange() bool { return strings.Contains(b.Host, "/") }

// Validate gives INVALID_REQUEST for what cannot be an ACL. Like Kafka it lets pass what merely
// never matches: a host's name, an operation that the type does not have.
//
// Differs from Kafka: ANY or MATCH in one ACL of a CreateAcls request is INVALID_REQUEST for that
// ACL; there it is UNKNOWN_SERVER_ERROR for all of them.
func (b Binding) Validate() error {
	invalid := func(format string, args ...any) error { return kafka.Errorf(kerr.InvalidRequest, format, args...) }
	switch {
	case b.Type == kmsg.ACLResourceTypeCluster && b.Name != ClusterName:
		return invalid("The only valid name for the CLUSTER resource is %s", ClusterName)
	case b.Name == "":
		return invalid("Invalid empty resource name")
	case Operations(b.Type) == 0:
		return invalid("Invalid resourceType %v", b.Type)
	case b.PatternType != Literal && b.PatternType != Prefixed:
		return invalid("Invalid patternType %v", b.PatternType)
	case b.Operation < kmsg.ACLOperationAll || b.Operation > TwoPhaseCommit:
		return invalid("Invalid operation %v", b.Operation)
	case b.Permission != Allow && b.Permission != Deny:
		return invalid("Invalid permissionType %v", b.Permission)
	case !strings.Contains(b.Principal, ":"):
		return invalid("Could not parse principal from `%s` (no colon is present separating the principal type from the principal name)", b.Principal)
	case b.Host == "":
		return invalid("Host pattern cannot be null or empty")
	case b.HasRange() && !hostsOf(b.Host).IsValid():
		return invalid("Invalid CIDR notation '%s': write an address and the number of bits that count, as in 10.0.0.0/8 or 2001:db8::/32", b.Host)
	}
	return nil
}

// hostsOf returns the addresses that an ACL's host stands for; it is invalid if there are none.
//
// Differs from Kafka: an IPv6 address in an ACL counts however it is written; there ::1 matches
// nobody, and only 0:0:0:0:0:0:0:1 does.
func hostsOf(host string) netip.Prefix {
	if host == Wildcard {
		return netip.Prefix{}
	}
	if addr, err := netip.ParseAddr(host); err == nil {
		return netip.PrefixFrom(addr.Unmap(), addr.Unmap().BitLen())
	}
	if hosts, err := netip.ParsePrefix(host); err == nil && !hosts.Addr().Is4In6() {
		return hosts
	}
	return netip.Prefix{}
}

// operations has a bit for each operation that the ACL decides. What is allowed implies the right
// to describe; what is denied implies nothing.
func (b Binding) operations() uint32 {
	bits := bit(b.Operation)
	switch {
	case b.Operation == kmsg.ACLOperationAll:
		return ^uint32(0)
	case b.Permission == Deny:
	case bits&(1<<kmsg.ACLOperationRead|1<<kmsg.ACLOperationWrite|1<<kmsg.ACLOperationDelete|1<<kmsg.ACLOperationAlter) != 0:
		bits |= 1 << kmsg.ACLOperationDescribe
	case b.Operation == kmsg.ACLOperationAlterConfigs:
		bits |= 1 << kmsg.ACLOperationDescribeConfigs
	}
	return bits
}

func bit(op kmsg.ACLOperation) uint32 { return 1 << uint8(op) }

// Creation returns the ACL as CreateAcls has it.
func (b Binding) Creation() kmsg.CreateACLsRequestCreation {
	return kmsg.CreateACLsRequestCreation{
		ResourceType: b.Type, ResourceName: b.Name, ResourcePatternType: b.PatternType,
		Principal: b.Principal, Host: b.Host, Operation: b.Operation, PermissionType: b.Permission,
	}
}

// Created is the reverse of Binding.Creation.
func Created(c kmsg.CreateACLsRequestCreation) Binding {
	return Binding{Pattern{c.ResourceName, c.ResourceType, c.ResourcePatternType}, c.Principal, c.Host, c.Operation, c.PermissionType}
}

// Deleted returns an ACL that DeleteAcls has answered with.
func Deleted(m kmsg.DeleteACLsResponseResultMatchingACL) Binding {
	return Binding{Pattern{m.ResourceName, m.ResourceType, m.ResourcePatternType}, m.Principal, m.Host, m.Operation, m.PermissionType}
}

// Described returns the ACLs that DescribeAcls has answered with. Its error code is the caller's to look at.
func Described(resp *kmsg.DescribeACLsResponse) (all []Binding) {
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			all = append(all, Binding{Pattern{r.ResourceName, r.ResourceType, r.ResourcePatternType}, a.Principal, a.Host, a.Operation, a.PermissionType})
		}
	}
	return all
}
