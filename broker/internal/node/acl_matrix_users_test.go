package node_test

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/acl"
)

// user is a test principal with a set of ACLs.
type user struct {
	name, label string
	// baseline is another user, with either no permissions or all permissions. To keep the golden files short, they
	// list this user's response only if it differs from the baseline user's response.
	baseline *user
	acls     []acl.Binding
}

func wildcardACL(permission kmsg.ACLPermissionType, op kmsg.ACLOperation, t kmsg.ACLResourceType) acl.Binding {
	b := acl.Binding{
		Pattern:    acl.Pattern{Type: t, Name: acl.Wildcard, PatternType: acl.Literal},
		Host:       acl.Wildcard,
		Operation:  op,
		Permission: permission,
	}
	if t == kmsg.ACLResourceTypeCluster {
		b.Name = acl.ClusterName
	}
	return b
}

// users returns all test users. The first has no permissions, and the second has all permissions.
func users() []*user {
	nothing, everything := &user{label: "nothing"}, &user{label: "everything"}
	for t := kmsg.ACLResourceTypeTopic; t <= kmsg.ACLResourceTypeUser; t++ {
		everything.acls = append(everything.acls, wildcardACL(acl.Allow, kmsg.ACLOperationAll, t))
	}
	all := []*user{nothing, everything}
	both := func(what string, b acl.Binding) {
		denied := b
		denied.Permission = acl.Deny
		all = append(all, &user{label: "+" + what, baseline: nothing, acls: []acl.Binding{b}},
			&user{label: "-" + what, baseline: everything, acls: append(slices.Clone(everything.acls), denied)})
	}
	for t := kmsg.ACLResourceTypeTopic; t <= kmsg.ACLResourceTypeUser; t++ {
		for op := kmsg.ACLOperationAll; op <= acl.TwoPhaseCommit; op++ {
			if op == kmsg.ACLOperationAll || acl.Operations(t)&(1<<op) != 0 ||
				op == kmsg.ACLOperationDelete && t == kmsg.ACLResourceTypeCluster {
				both(acl.CLIName(t)+":"+acl.CLIName(op), wildcardACL(acl.Allow, op, t))
			}
		}
	}
	for _, narrow := range []struct {
		what, name, host string
		patternType      kmsg.ACLResourcePatternType
	}{
		{"topic=t1", "t1", "*", acl.Literal},
		{"topic=t…", "t", "*", acl.Prefixed},
		{"topic=*…", "*", "*", acl.Prefixed},
		{"topic@127.0.0.1", "*", "127.0.0.1", acl.Literal},
		{"topic@127.9.9.9/8", "*", "127.9.9.9/8", acl.Literal},
		{"topic@10.0.0.0/8", "*", "10.0.0.0/8", acl.Literal},
	} {
		b := wildcardACL(acl.Allow, kmsg.ACLOperationAll, kmsg.ACLResourceTypeTopic)
		b.Name = narrow.name
		b.Host = narrow.host
		b.PatternType = narrow.patternType
		both(narrow.what, b)
	}
	for i, u := range all {
		u.name = fmt.Sprint("u", i)
		for j := range u.acls {
			u.acls[j].Principal = "User:" + u.name
		}
	}
	return all
}
