package controller

import (
	"fmt"
	"strings"
	"testing"
)

func TestTopicRulesCoverEveryChange(t *testing.T) {
	type request struct{ command, json string }
	create := func(name string, partitions, replicas int, more string) request {
		return request{"create-topics", fmt.Sprintf(
			`"Topics": [{"Topic": %q, "NumPartitions": %d, "ReplicationFactor": %d%s}]`,
			name, partitions, replicas, more)}
	}
	configs := func(command, resourceType, name, configs string) request {
		return request{command, fmt.Sprintf(`"Resources": [{"ResourceType": %q, "ResourceName": %q, "Configs": [%s]}]`,
			resourceType, name, configs)}
	}
	alter := func(topic, op, key, value string) request {
		change := fmt.Sprintf(`{"Name": %q, "Op": %q, "Value": %q}`, key, op, value)
		return configs("incremental", "TOPIC", topic, change)
	}
	setRule := func(broker, name, rule string) request {
		return configs("incremental", "BROKER", broker, fmt.Sprintf(`{"Name": "moldau.topic.rule.%s", "Value": %q}`,
			name, rule))
	}
	grow := func(topic string, count int) request {
		return request{"create-partitions", fmt.Sprintf(`"Topics": [{"Topic": %q, "Count": %d}]`, topic, count)}
	}
	reassign := func(topic string, partition int, replicas string) request {
		return request{"reassign", fmt.Sprintf(
			`"Topics": [{"Topic": %q, "Partitions": [{"Partition": %d, "Replicas": %s}]}]`, topic, partition, replicas)}
	}
	dryRun := func(r request) request { return request{r.command, r.json + `, "ValidateOnly": true`} }
	const set, remove, add, subtract = "SET", "DELETE", "APPEND", "SUBTRACT"
	const short = `, "Configs": [{"Name": "retention.ms", "Value": "1000"}]`
	alice, bob := Requester{Principal: "User:alice"}, Requester{Principal: "User:bob"}
	service := Requester{Principal: "User:alice", IsService: true}

	b := newHarness(t)
	b.start(4)
	for i, step := range []struct {
		as Requester
		request
		// want is the name of the violated rule or of another error code. It is empty if the request must succeed.
		want string
	}{
		{bob, create("old", 9, 1, ""), ""},
		{bob, setRule("", "names", "if principal is User:alice then name is a*"), ""},
		{bob, setRule("", "partitions", "partitions <= 4"), ""},
		{bob, setRule("", "replicas", "replicas >= 3"), ""},
		{bob, setRule("", "retention", "retention.ms <= 1d and cleanup.policy is delete"), ""},
		{bob, setRule("", "invalid", "replicas"), "INVALID_REQUEST"},
		{bob, setRule("1", "local", "replicas is 1"), "INVALID_REQUEST"},

		{alice, create("b", 1, 3, short), "names"},
		{bob, create("b", 1, 3, short), ""},
		{alice, create("a", 5, 3, short), "partitions"},
		{alice, dryRun(create("a", 5, 3, short)), "partitions"},
		{alice, create("a", -1, -1, short), "replicas"},
		{alice, create("a", -1, -1, short+`, "ReplicaAssignment": [{"Replicas": [1, 2]}]`), "replicas"},
		{alice, create("a", 2, 3, ""), "retention"},
		{alice, create("a", 2, 3, short), ""},

		{alice, grow("a", 5), "partitions"},
		{alice, grow("a", 4), ""},
		{alice, alter("a", set, "retention.ms", "-1"), "retention"},
		{alice, alter("a", remove, "retention.ms", ""), "retention"},
		{alice, alter("a", add, "cleanup.policy", "compact"), "retention"},
		{alice, alter("a", subtract, "cleanup.policy", "delete"), "retention"},
		{alice, configs("alter-configs", "TOPIC", "a", `{"Name": "segment.ms", "Value": "9"}`), "retention"},
		{alice, reassign("a", 1, "[1, 2]"), "replicas"},
		{alice, reassign("a", 1, "[1, 2, 3, 4]"), ""},

		// The topic "old" violates all rules.
		{alice, alter("old", set, "segment.ms", "9"), ""},
		{alice, alter("old", set, "retention.ms", "500000000"), ""},
		{alice, alter("old", remove, "retention.ms", ""), "retention"},
		{alice, grow("old", 10), "partitions"},
		{alice, reassign("old", 2, "[4]"), ""},
		{alice, reassign("old", 1, "[1, 2]"), ""},
		{alice, reassign("old", 1, "[1]"), "replicas"},
		{alice, reassign("old", 1, "null"), ""},

		{alice, create("__consumer_offsets", 50, 1, ""), ""},
		{alice, create("__mine", 1, 3, short), "names"},
		{alice, create("_moldau-sql-x", 1, 3, short), "names"},
		{service, create("_moldau-sql-x", 9, 1, ""), ""},
		{service, create("c", 1, 3, short), "names"},
	} {
		result, violations := b.core.WithTopicRules(step.as, func() Result {
			return b.operations()[step.command]("{" + step.json + "}")
		})
		got, want := show(result.Response), step.want
		if len(violations) == 1 && strings.Contains(got, "POLICY_VIOLATION") {
			want = "violates the topic rule '" + want + "'"
		}
		isApplied := len(result.Records) > 0
		if isApplied != (step.want == "") || !strings.Contains(got, want) {
			t.Errorf("step %d, %v: want %q, got %d records and %s", i, step.request, want, len(result.Records), got)
		}
	}
}

// Any client can send a request that runs under the rules, even one without permissions.
func TestTopicRulesAreNotCompiledForEachRequest(t *testing.T) {
	b := newHarness(t, "moldau.topic.rule.names=name is a* or b* or c*")
	b.start(1)
	allocations := testing.AllocsPerRun(3, func() {
		b.core.WithTopicRules(Requester{Principal: "User:alice"}, func() Result { return Result{} })
	})
	if allocations > 10 {
		t.Errorf("an empty request has made %.0f allocations", allocations)
	}
}
