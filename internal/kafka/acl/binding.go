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
	// Wildcard is the literal resource name that matches all resources of a type, and the host that matches all hosts.
	// It has no special meaning in a prefixed pattern.
	Wildcard = "*"
	// WildcardPrincipal is the principal that matches all principals.
	WildcardPrincipal = "User:*"
	// ClusterName is the name of the resource of the type CLUSTER that stands for the whole cluster.
	ClusterName = "kafka-cluster"
	// MirrorPrefix starts the result of MirrorName.
	MirrorPrefix = "mirror:"
)

// MirrorName returns the name of the resource of the type CLUSTER that stands for one mirror. KIP-1279 has a resource
// type for mirrors, but Kafka 4.4 could not read it from the metadata.
func MirrorName(mirror string) string { return MirrorPrefix + mirror }

// These are the pattern types and permission types of an ACL.
const (
	Literal  = kmsg.ACLResourcePatternTypeLiteral
	Prefixed = kmsg.ACLResourcePatternTypePrefixed
	Allow    = kmsg.ACLPermissionTypeAllow
	Deny     = kmsg.ACLPermissionTypeDeny
)

// Resource is an object that ACLs protect, such as a topic or a group.
type Resource struct {
	Type kmsg.ACLResourceType
	Name string
	// Any, if true, asks whether the action is allowed on at least one resource of the type. Name is then ignored.
	Any bool
}

// String returns a description such as "topic orders", "any topic" or "the cluster".
func (r Resource) String() string {
	switch {
	case r.Type == kmsg.ACLResourceTypeCluster && strings.HasPrefix(r.Name, MirrorPrefix):
		return "mirror " + strings.TrimPrefix(r.Name, MirrorPrefix)
	case r.Type == kmsg.ACLResourceTypeCluster:
		return "the cluster"
	case r.Any:
		return "any " + CLIName(r.Type)
	default:
		return CLIName(r.Type) + " " + r.Name
	}
}

// Name returns Kafka's name of a resource type or operation, such as TRANSACTIONAL_ID.
func Name(value fmt.Stringer) string {
	if value == TwoPhaseCommit { // The kmsg package has no name for the operation TWO_PHASE_COMMIT.
		return "TWO_PHASE_COMMIT"
	}
	return value.String()
}

// CLIName returns the name of a resource type or operation as the command line spells it, such as transactional-id.
func CLIName(value fmt.Stringer) string {
	return strings.ReplaceAll(strings.ToLower(Name(value)), "_", "-")
}

// Operations returns a bit set with the bit 1<<operation for each operation that applies to a resource type.
func Operations(t kmsg.ACLResourceType) int32 {
	const (
		describe = 1 << kmsg.ACLOperationDescribe
		common   = describe | 1<<kmsg.ACLOperationDescribeConfigs | 1<<kmsg.ACLOperationAlterConfigs
	)
	switch t {
	case kmsg.ACLResourceTypeTopic:
		return common | 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationWrite | 1<<kmsg.ACLOperationCreate |
			1<<kmsg.ACLOperationDelete | 1<<kmsg.ACLOperationAlter
	case kmsg.ACLResourceTypeGroup:
		return common | 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationDelete
	case kmsg.ACLResourceTypeCluster:
		return common | 1<<kmsg.ACLOperationCreate | 1<<kmsg.ACLOperationAlter | 1<<kmsg.ACLOperationClusterAction |
			1<<kmsg.ACLOperationIdempotentWrite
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

// TwoPhaseCommit is the TWO_PHASE_COMMIT operation (KIP-939), which has the highest operation code.
const TwoPhaseCommit kmsg.ACLOperation = 15

// Pattern matches resources of one type by literal name, by Wildcard, or by name prefix (KIP-290).
type Pattern struct {
	Name        string
	Type        kmsg.ACLResourceType
	PatternType kmsg.ACLResourcePatternType
}

// Covers reports whether the pattern matches the resource of its type with the given name.
func (p Pattern) Covers(name string) bool {
	if p.PatternType == Prefixed {
		return strings.HasPrefix(name, p.Name)
	}
	return p.Name == name || p.Name == Wildcard
}

// String returns a description such as "topic orders", "every topic" or "every topic that begins with orders-".
func (p Pattern) String() string {
	switch {
	case p.PatternType == Prefixed:
		return "every " + CLIName(p.Type) + " that begins with " + p.Name
	case p.Name == Wildcard:
		return "every " + CLIName(p.Type)
	default:
		return Resource{Type: p.Type, Name: p.Name}.String()
	}
}

// Binding is one ACL.
type Binding struct {
	Pattern
	// Principal is a type and a name, such as User:alice, or WildcardPrincipal.
	Principal string
	// Host is an IP address, an address range in CIDR notation, or Wildcard.
	Host       string
	Operation  kmsg.ACLOperation
	Permission kmsg.ACLPermissionType
}

// String returns a description such as "ALLOW User:alice READ on topic orders from 10.0.0.0/8".
func (b Binding) String() string {
	s := fmt.Sprintf("%v %s %v on %v", b.Permission, b.Principal, Name(b.Operation), b.Pattern)
	if b.Host != Wildcard {
		s += " from " + b.Host
	}
	return s
}

// Compare orders ACLs by pattern, then by principal.
func (b Binding) Compare(other Binding) int {
	return cmp.Or(cmp.Compare(b.Type, other.Type), cmp.Compare(b.Name, other.Name),
		cmp.Compare(b.PatternType, other.PatternType),
		cmp.Compare(b.Principal, other.Principal), cmp.Compare(b.Permission, other.Permission),
		cmp.Compare(b.Operation, other.Operation),
		cmp.Compare(b.Host, other.Host))
}

// HasRange reports whether the host contains a slash and is therefore treated as a CIDR range.
func (b Binding) HasRange() bool { return strings.Contains(b.Host, "/") }

// Validate returns INVALID_REQUEST if the binding is not a valid ACL. Like Kafka, it accepts ACLs that can never match,
// such as one with a host name or with an operation that does not apply to the resource type.
//
// Differs from Kafka: ANY or MATCH in one ACL of a CreateAcls request causes INVALID_REQUEST for that ACL. Kafka
// returns UNKNOWN_SERVER_ERROR for all ACLs of the request.
func (b Binding) Validate() error {
	invalid := func(format string, args ...any) error { return kafka.Errorf(kerr.InvalidRequest, format, args...) }
	switch {
	case b.Type == kmsg.ACLResourceTypeCluster && b.Name != ClusterName && !strings.HasPrefix(b.Name, MirrorPrefix):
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
		return invalid("Could not parse principal from `%s` (no colon is present separating the principal type from "+
			"the principal name)", b.Principal)
	case b.Host == "":
		return invalid("Host pattern cannot be null or empty")
	case b.HasRange() && !parseHostRange(b.Host).IsValid():
		return invalid(
			"Invalid CIDR notation '%s': write an address and a prefix length, as in 10.0.0.0/8 or 2001:db8::/32",
			b.Host)
	}
	return nil
}

// parseHostRange returns the address range of an ACL's host. It returns an invalid prefix if the host is not an IP
// address or a CIDR range.
//
// Differs from Kafka: an IPv6 address in an ACL matches in any notation. In Kafka, 0:0:0:0:0:0:0:1 matches but ::1
// never does.
func parseHostRange(host string) netip.Prefix {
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

// operations returns a bit set of the operations that the ACL applies to. As in Kafka, allowing READ, WRITE, DELETE or
// ALTER implies DESCRIBE, and allowing ALTER_CONFIGS implies DESCRIBE_CONFIGS. A DENY ACL implies nothing.
func (b Binding) operations() uint32 {
	bits := operationBit(b.Operation)
	switch {
	case b.Operation == kmsg.ACLOperationAll:
		return ^uint32(0)
	case b.Permission == Deny:
	case bits&
		(1<<kmsg.ACLOperationRead|1<<kmsg.ACLOperationWrite|1<<kmsg.ACLOperationDelete|1<<kmsg.ACLOperationAlter) != 0:
		bits |= 1 << kmsg.ACLOperationDescribe
	case b.Operation == kmsg.ACLOperationAlterConfigs:
		bits |= 1 << kmsg.ACLOperationDescribeConfigs
	}
	return bits
}

func operationBit(op kmsg.ACLOperation) uint32 { return 1 << uint8(op) }

// ToCreation converts the ACL to an entry of a CreateAcls request.
func (b Binding) ToCreation() kmsg.CreateACLsRequestCreation {
	return kmsg.CreateACLsRequestCreation{
		ResourceType: b.Type, ResourceName: b.Name, ResourcePatternType: b.PatternType,
		Principal: b.Principal, Host: b.Host, Operation: b.Operation, PermissionType: b.Permission,
	}
}

// FromCreation converts an entry of a CreateAcls request to a Binding.
func FromCreation(c kmsg.CreateACLsRequestCreation) Binding {
	return Binding{
		Pattern{c.ResourceName, c.ResourceType, c.ResourcePatternType},
		c.Principal,
		c.Host,
		c.Operation,
		c.PermissionType,
	}
}

// FromDeletion converts an entry of a DeleteAcls response to a Binding.
func FromDeletion(m kmsg.DeleteACLsResponseResultMatchingACL) Binding {
	return Binding{
		Pattern{m.ResourceName, m.ResourceType, m.ResourcePatternType},
		m.Principal,
		m.Host,
		m.Operation,
		m.PermissionType,
	}
}

// FromDescribeResponse returns the ACLs in a DescribeAcls response. The caller must check the response's error code.
func FromDescribeResponse(resp *kmsg.DescribeACLsResponse) (all []Binding) {
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			all = append(all, Binding{
				Pattern{r.ResourceName, r.ResourceType, r.ResourcePatternType},
				a.Principal,
				a.Host,
				a.Operation,
				a.PermissionType,
			})
		}
	}
	return all
}
