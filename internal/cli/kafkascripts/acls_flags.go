package kafkascripts

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/acl"
)

// requestedACLs returns the sorted ACLs that the command line of kafka-acls describes, by resource pattern. A pattern
// has no ACLs if the command line names no principal.
func requestedACLs(in *invocation) (map[acl.Pattern][]acl.Binding, error) {
	patterns, err := aclPatterns(in)
	if err != nil {
		return nil, err
	}
	if len(patterns) == 0 {
		return nil, usagef("You must provide at least one resource: --topic <topic> or --cluster or --group <group> " +
			"or --delegation-token <Delegation Token ID>")
	}
	subjects, err := aclSubjects(in)
	if err != nil {
		return nil, err
	}
	wanted := map[acl.Pattern][]acl.Binding{}
	for _, p := range patterns {
		supported := acl.Operations(p.Type) | 1<<kmsg.ACLOperationAll
		for _, op := range aclOperations(in, p.Type) {
			if len(subjects) > 0 && supported&(1<<op) == 0 {
				return nil, usagef("ResourceType %v only supports operations [%s]", p.Type, operationNames(supported))
			}
			bindings := wanted[p]
			for _, b := range subjects {
				b.Pattern = p
				b.Operation = op
				bindings = append(bindings, b)
			}
			sorts.SortFunc(bindings, acl.Binding.Compare)
			wanted[p] = slices.Compact(bindings)
		}
	}
	return wanted, nil
}

// aclPatterns returns the resource patterns that the command line names.
func aclPatterns(in *invocation) ([]acl.Pattern, error) {
	patternType, err := aclPatternType(in)
	if err != nil {
		return nil, err
	}
	var patterns []acl.Pattern
	for flagName, resourceType := range map[string]kmsg.ACLResourceType{
		"topic":            kmsg.ACLResourceTypeTopic,
		"group":            kmsg.ACLResourceTypeGroup,
		"transactional-id": kmsg.ACLResourceTypeTransactionalId,
		"delegation-token": kmsg.ACLResourceTypeDelegationToken,
		"user-principal":   kmsg.ACLResourceTypeUser,
	} {
		for _, name := range in.values(flagName) {
			if resourceType != kmsg.ACLResourceTypeTransactionalId {
				name = strings.TrimSpace(name)
			}
			patterns = append(patterns, acl.Pattern{Type: resourceType, Name: name, PatternType: patternType})
		}
	}
	if in.has("idempotent") || in.has("cluster") && patternType == acl.Literal {
		patterns = append(patterns, acl.Pattern{
			Type:        kmsg.ACLResourceTypeCluster,
			Name:        acl.ClusterName,
			PatternType: acl.Literal,
		})
	}
	sorts.SortFunc(patterns, comparePatterns)
	return patterns, nil
}

func aclPatternType(in *invocation) (kmsg.ACLResourcePatternType, error) {
	name := in.value("resource-pattern-type")
	patternType, err := kmsg.ParseACLResourcePatternType(name)
	if err != nil {
		return 0, &exception{
			class:   "joptsimple.OptionArgumentConversionException",
			message: "Cannot parse argument '" + name + "' of option resource-pattern-type",
		}
	}
	return patternType, nil
}

// aclSubjects returns one binding for each combination of principal and host. Only the principal, the host and the
// permission are set.
func aclSubjects(in *invocation) ([]acl.Binding, error) {
	var subjects []acl.Binding
	for _, permission := range []kmsg.ACLPermissionType{acl.Allow, acl.Deny} {
		prefix := acl.CLIName(permission)
		principals, err := aclPrincipals(in, prefix+"-principal")
		if err != nil {
			return nil, err
		}
		for _, principal := range principals {
			for _, host := range valuesOrFallback(in, prefix+"-host") {
				host = strings.TrimSpace(host)
				subjects = append(subjects, acl.Binding{Principal: principal, Host: host, Permission: permission})
			}
		}
	}
	return subjects, nil
}

func aclPrincipals(in *invocation, flagName string) ([]string, error) {
	var principals []string
	for _, principal := range in.values(flagName) {
		principal = strings.TrimSpace(principal)
		if !strings.Contains(principal, ":") {
			return nil, illegalArgumentf("expected a string in format principalType:principalName but got %s",
				principal)
		}
		principals = append(principals, principal)
	}
	return sortedSet(principals), nil
}

// aclOperations returns the operations that the command line requests for a type of resource.
func aclOperations(in *invocation, resourceType kmsg.ACLResourceType) []kmsg.ACLOperation {
	var ops []kmsg.ACLOperation
	if in.count("producer", "consumer") == 0 {
		for _, name := range valuesOrFallback(in, "operation") {
			ops = append(ops, parseOperation(name))
		}
	}
	if in.has("producer") {
		switch {
		case resourceType == kmsg.ACLResourceTypeTopic:
			ops = append(ops, kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe, kmsg.ACLOperationCreate)
		case resourceType == kmsg.ACLResourceTypeTransactionalId:
			ops = append(ops, kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe)
		case resourceType == kmsg.ACLResourceTypeCluster && in.has("idempotent"):
			ops = append(ops, kmsg.ACLOperationIdempotentWrite)
		}
	}
	if in.has("consumer") && resourceType == kmsg.ACLResourceTypeTopic {
		ops = append(ops, kmsg.ACLOperationRead, kmsg.ACLOperationDescribe)
	}
	if in.has("consumer") && resourceType == kmsg.ACLResourceTypeGroup {
		ops = append(ops, kmsg.ACLOperationRead)
	}
	return ops
}

// parseOperation returns the operation with a name such as DescribeConfigs, in any case and with or without
// underscores. For other names it returns UNKNOWN, which no resource type supports.
func parseOperation(name string) kmsg.ACLOperation {
	bare := strings.NewReplacer("_", "", " ", "").Replace
	for op := kmsg.ACLOperationAll; op <= acl.TwoPhaseCommit; op++ {
		if strings.EqualFold(bare(name), bare(acl.Name(op))) {
			return op
		}
	}
	return kmsg.ACLOperationUnknown
}

// operationNames lists the operations in a bit set.
func operationNames(bits int32) string {
	var names []string
	for op := kmsg.ACLOperationAll; op <= acl.TwoPhaseCommit; op++ {
		if bits&(1<<op) != 0 {
			names = append(names, acl.Name(op))
		}
	}
	return strings.Join(names, ", ")
}

func valuesOrFallback(in *invocation, flagName string) []string {
	if in.has(flagName) {
		return in.values(flagName)
	}
	return []string{in.value(flagName)}
}

func comparePatterns(a, b acl.Pattern) int {
	return acl.Binding{Pattern: a}.Compare(acl.Binding{Pattern: b})
}
