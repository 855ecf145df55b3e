package manifest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/security/scram"
)

// withACLs returns the state of a cluster that has the ACLs in a YAML list.
func withACLs(t *testing.T, policy acl.Policy, list string) *state {
	m, err := parseText("acls: " + list)
	if err != nil {
		t.Fatal(err)
	}
	have := &state{hasAuthorizer: true, policy: policy}
	for _, a := range m.ACLs {
		have.acls = append(have.acls, a.bindings...)
	}
	return have
}

func withUsers(have *state, password comparison, names ...string) *state {
	have.users = map[credentialID]*credentialState{}
	for _, name := range names {
		have.users[credentialID{name, scram.SHA512}] = &credentialState{scram.MinIterations, password}
	}
	return have
}

// describePlan returns one line for each change, warning and problem.
func describePlan(plan *Plan, problems Problems) (lines []string) {
	for _, change := range plan.Changes {
		lines = append(lines, fmt.Sprint(change.Action, " ", change.Resource))
	}
	return slices.AppendSeq(append(lines, plan.Warnings...), strings.Lines(describeProblems(problems)))
}

func TestDiff(t *testing.T) {
	const (
		adminACL = "{principal: admin, operations: alter, cluster: true}"
		otherACL = "{principal: other, operations: alter, cluster: true}"
		nodeACL  = "{principal: node, operations: cluster-action, cluster: true}"
		userACL  = "{principal: a, operations: alter, cluster: true}"
		userA    = "users: [{name: a, mechanism: SCRAM-SHA-512, passwordEnv: SET}]"
	)
	topic := &topicState{TopicLayout: admin.TopicLayout{Partitions: 1, ReplicationFactors: []int{1}}}
	pruneAs := func(caller string, kinds ...Kind) Options { return Options{Caller: caller, Prune: kinds} }
	for _, test := range []struct {
		name, file string
		have       *state
		opts       Options
		// want has one line for each change, warning and problem. Each is a prefix of the actual line.
		want []string
	}{
		{
			"internal topics are not pruned", "topics: []",
			&state{auditTopic: "audit", topics: map[string]*topicState{
				"__consumer_offsets": topic, "_schemas": topic, "audit": topic, "_own": topic,
			}},
			pruneAs("", Topics),
			[]string{"delete topic _own"},
		},
		{
			"a section without a value is not pruned", "topics:",
			&state{topics: map[string]*topicState{"a": topic}}, pruneAs("", Topics),
			[]string{"cannot prune topics"},
		},
		{
			"temporary and hidden settings are not pruned", "settings: {}",
			&state{
				defaults: settingsState{values: map[string]string{
					"min.insync.replicas": "1", "moldau.balancer.paused": "true",
				}},
				brokers: map[int32]settingsState{1: {
					values: map[string]string{"cordoned.log.dirs": "*", "leader.replication.throttled.rate": "1"},
					hidden: []string{"listener.name.ssl.ssl.key.password"},
				}},
				downBrokers: []int32{2},
			},
			pruneAs("", BrokerSettings),
			[]string{"the settings of broker 2 are not pruned"},
		},
		{
			"a broker that is down has unknown settings", "settings: {brokers: {2: {num.io.threads: 9}}}",
			&state{downBrokers: []int32{2}},
			Options{},
			[]string{"dir/f:1: broker 2 is not running"},
		},
		{
			"a password that cannot be compared is kept", userA, withUsers(new(state), notCompared, "a"),
			Options{},
			[]string{"the passwords of these users cannot be compared"},
		},
		{
			"a password that cannot be compared is reset on request", userA,
			withUsers(new(state), notCompared, "a"),
			Options{ResetPasswords: true},
			[]string{"update user a"},
		},
		{
			"a new user needs a password", "users: [{name: a, passwordEnv: UNSET}]", new(state),
			Options{},
			[]string{"dir/f:1: cannot create user a without a password; set the environment variable UNSET"},
		},
		{
			"the caller, super users and nodes are not pruned", "users: []",
			withUsers(withACLs(t, acl.Policy{SuperUsers: []string{"User:root"}}, "["+nodeACL+"]"),
				notCompared, "admin", "node", "other", "root"),
			pruneAs("User:admin", Users),
			[]string{"delete user other", "user admin", "user node", "user root"},
		},
		{
			"ACLs are added before others are deleted, and the caller's password changes last",
			userA + "\nacls: [{principal: a, operations: all, cluster: true}]\ntopics: [{name: t}]",
			withUsers(withACLs(t, acl.Policy{}, "["+userACL+"]"), otherPassword, "a"),
			pruneAs("User:a", ACLs),
			[]string{"create topic t", "create ACL", "delete ACL", "update user a"},
		},
		{
			"another administrator's ACL is pruned", "acls: [" + adminACL + "]",
			withACLs(t, acl.Policy{}, "["+adminACL+","+otherACL+"]"), pruneAs("User:admin", ACLs),
			[]string{"delete ACL ALLOW User:other"},
		},
		{
			"the caller's ACL is not pruned", "acls: [" + otherACL + "]",
			withACLs(t, acl.Policy{}, "["+adminACL+","+otherACL+"]"), pruneAs("User:admin", ACLs),
			[]string{"delete ACL", "the ACLs would take the permission to alter the cluster from User:admin"},
		},
		{
			"the caller's ACL for some hosts is not pruned", "acls: []",
			withACLs(t, acl.Policy{}, "[{principal: '*', operations: alter, cluster: true, hosts: 10.0.0.0/8}]"),
			pruneAs("User:admin", ACLs),
			[]string{"delete ACL", "the ACLs would take the permission to alter the cluster from User:admin"},
		},
		{
			"every administrator may be an unknown caller", "acls: [" + adminACL + "]",
			withACLs(t, acl.Policy{}, "["+adminACL+","+otherACL+"]"), pruneAs("User:CN=mapped", ACLs),
			[]string{"delete ACL", "the ACLs would take the permission to alter the cluster from User:other"},
		},
		{
			"the first ACL of an open cluster must include the caller", "acls: [" + otherACL + "]",
			withACLs(t, acl.Policy{AllowIfNoACL: true}, "[]"), pruneAs("User:admin"),
			[]string{"create ACL", "the ACLs would take the permission to alter the cluster from User:admin"},
		},
		{
			"the ACL of the nodes is not pruned", "acls: []",
			withACLs(t, acl.Policy{SuperUsers: []string{"User:admin"}}, "["+nodeACL+"]"), pruneAs("User:admin", ACLs),
			[]string{"delete ACL", "the ACLs would take the permission cluster-action from User:node"},
		},
		{
			"a new ACL must have an effect", "acls: [{principal: a, operations: read, topics: a*}]",
			withACLs(t, acl.Policy{}, "[]"),
			Options{},
			[]string{"dir/f:1: the ACL would have no effect"},
		},
		{
			"references must not form a cycle",
			"schemas: [{subject: a, schema: x, references: [{name: a, subject: a}]}]", new(state),
			Options{},
			[]string{"dir/f:1: the references of subject a form a cycle"},
		},
		{
			"Apache Kafka has no mirrors", "mirrors: [{name: a, source: {bootstrap.servers: b}}]", new(state),
			Options{},
			[]string{"dir/f:1: the cluster does not support mirrors"},
		},
		{
			"a schema must be valid", "schemas: [{subject: a, schema: x}]", new(state),
			Options{},
			[]string{"dir/f:1: the avro schema of subject a is invalid"},
		},
		{
			"a subject is pruned before its references, and only if no declared subject needs it",
			"schemas: [{subject: kept, compatibility: FULL}]",
			&state{levels: map[string]string{"kept": "FULL"}, subjects: map[string][]registeredSchema{
				"kept": {{References: []Reference{{Subject: "needed"}}}}, "needed": {{}},
				"a": {{}}, "b": {{References: []Reference{{Subject: "a"}}}},
			}},
			pruneAs("", Schemas),
			[]string{"delete subject b", "delete subject a"},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			m, err := parseText(test.file)
			if err != nil {
				t.Fatal(err)
			}
			got := describePlan(diff(m, test.have, test.opts))
			if !slices.EqualFunc(got, test.want, strings.HasPrefix) {
				t.Errorf("got %q\nwant %q", got, test.want)
			}
		})
	}
}
