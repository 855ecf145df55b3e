package config

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/kafka"
)

// messageDifferences maps Kafka's error messages to Moldau's where they differ. Most of these Kafka messages expose a
// Java exception or a missing Java class.
var messageDifferences = map[string]string{
	"/ by zero": "Invalid dynamic configuration: " +
		"Dynamic thread count update validation failed for log.cleaner.threads=0, value should be at least 1",
	"Invalid dynamic configuration: Log cleaner threads cannot be increased to more than double the current " +
		"value 1": "Invalid dynamic configuration: Dynamic thread count update validation failed for " +
		"log.cleaner.threads=9, value should not be greater than double the current value 1",
	"Error parsing configuration property 'max.connections.per.ip.overrides': begin 0, end -1, " +
		"length 1": `Error parsing configuration property 'max.connections.per.ip.overrides': "a" has no colon`,
	`For input string: "x"`: `max.connections.per.ip.overrides: the limit "x" of a is not a number`,
	"Invalid dynamic configuration: Validation of dynamic config update of Set(metric.reporters) failed with class " +
		"class kafka.server.DynamicMetricsReporters": "OK",
	"Invalid value x.y for configuration principal.builder.class: Class x.y could not " +
		"be found.": "Invalid dynamic configuration: principal.builder.class requires an unsupported feature: Java " +
		"classes are not supported. " +
		"Remove it, and map principals with ssl.principal.mapping.rules or sasl.kerberos.principal.to.local.rules.",
	"Configuration 'sasl.enabled.mechanisms' values must not be " +
		"duplicated.": "OK",
	"Cannot update these configs dynamically: [node.id, " +
		"log.dirs]": "Cannot update these configs dynamically: [log.dirs, node.id]",
	"Invalid dynamic configuration: Security protocol cannot be updated for existing listener " +
		"ListenerName(PLAINTEXT)": "Invalid dynamic configuration: " +
		"Security protocol cannot be updated for existing listener PLAINTEXT",
}

// The golden file was recorded from a Kafka broker that had the same dynamic configuration as at the end of
// TestDescribeConfigsMatchesKafka.
func TestAlterConfigsValidationMatchesKafka(t *testing.T) {
	static, _, err := Load(Sources{File: "testdata/describe.properties"})
	if err != nil {
		t.Fatal(err)
	}
	state := map[string]map[string]string{
		"broker ": {
			"min.insync.replicas":                   "1",
			"log.retention.ms":                      "7200000",
			"message.max.bytes":                     "2000000",
			"num.io.threads":                        "5",
			"max.connections":                       "77",
			"group.consumer.assignment.interval.ms": "2000",
			"unclean.leader.election.enable":        "true",
			"leader.replication.throttled.rate":     "1000",
			"dynamic.plugin.secret":                 "x",
		},
		"broker 1": {
			"log.retention.ms":                        "3600000",
			"log.roll.ms":                             "999999",
			"follower.replication.throttled.rate":     "5000",
			"listener.name.plaintext.max.connections": "50",
			"log.cleaner.io.max.bytes.per.second":     "1.0E7",
			"log.cleanup.policy":                      "compact",
		},
		"topic plain": {}, "group g1": {}, "metrics m1": {},
	}
	golden, err := os.ReadFile("testdata/alter.txt")
	if err != nil {
		t.Fatal(err)
	}
	cases := 0
	for line := range strings.Lines(string(golden)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		var fields []string
		if err := json.Unmarshal([]byte(line), &fields); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		resource := fields[0] + " " + fields[1]
		changes := fields[2 : len(fields)-1]
		want := fields[len(fields)-1]
		next := maps.Clone(state[resource])
		for i := 0; i < len(changes); i += 2 {
			next[changes[i]] = changes[i+1]
		}
		got := formatResult(alter(static, state, resource, next))
		want = expectedResult(want)
		if want == "OK" && changes[0] == "listeners" {
			// Kafka accepts a new address for an existing listener, and ignores it.
			want = "INVALID_REQUEST|Invalid dynamic configuration: The address of existing listener PLAINTEXT"
			got = got[:min(len(got), len(want))]
		}
		if want == "OK" && isSASLKey(changes[0]) {
			want = "INVALID_REQUEST|Invalid dynamic configuration: " + changes[0] + " is only read at startup: " +
				"change it in server.properties and restart the node"
		}
		if got != want {
			t.Errorf("%s %q:\n got %s\nwant %s", resource, changes, got, want)
		}
		if got == "OK" {
			state[resource] = next
		}
		cases++
	}
	if cases < 100 {
		t.Errorf("only %d cases", cases)
	}
}

// An operator who turns the balancer off must not be told that it has worked when the value is ignored.
func TestIgnoredMoldauKeysRejectDynamicUpdates(t *testing.T) {
	static, _, err := Load(Sources{})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"moldau.balancer.mod": "did you mean moldau.balancer.mode?",
		BalancerModeKey:       "applies to the whole cluster",
	} {
		set := map[string]string{name: BalancerOff}
		if got := formatResult(ValidateBroker(static, nil, nil, true, set)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %q", name, got, want)
		}
		if err := ValidateBroker(static, nil, set, true, set); err != nil {
			t.Errorf("%s: a value stored by another version blocks other changes: %v", name, err)
		}
	}
	if err := ValidateBroker(static, nil, nil, true, map[string]string{balancerThrottleKey: "1000"}); err != nil {
		t.Errorf("the throttle of one broker: %v", err)
	}
}

func TestDisklessDefaultNeedsAStore(t *testing.T) {
	static, _, err := Load(Sources{})
	if err != nil {
		t.Fatal(err)
	}
	set := map[string]string{"log.diskless.enable": "true"}
	if got := formatResult(ValidateBroker(static, nil, nil, false, set)); !strings.Contains(got, "moldau.store.url") {
		t.Errorf("got %s", got)
	}
	if err := ValidateBroker(static, set, nil, false, set); err != nil {
		t.Errorf("a stored value blocks other changes: %v", err)
	}
}

// Keys such as super.users take effect only at startup. A dynamic update must be rejected, because the operator would
// otherwise assume that the new value is in use.
func TestStartupOnlyKeysRejectDynamicUpdates(t *testing.T) {
	static, _, err := Load(Sources{Overrides: []string{"super.users=User:a", "authorizer.class.name="}})
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{
		SuperUsersKey:       "User:b",
		AllowIfNoACLKey:     "false",
		"moldau.audit.file": "audit",
	} {
		set := map[string]string{name: value}
		for _, perBroker := range []bool{true, false} {
			got := formatResult(ValidateBroker(static, nil, nil, perBroker, set))
			if !strings.Contains(got, name+" is only read at startup") {
				t.Errorf("%s: %s", name, got)
			}
			if err := ValidateBroker(static, set, set, perBroker, set); err != nil {
				t.Errorf("%s: a value stored by Apache Kafka blocks other changes: %v", name, err)
			}
		}
		for _, e := range DescribeBroker(static, set, set) {
			if e.Name == name && (e.Source == sourceBroker || e.Value != nil && *e.Value == value) {
				t.Errorf("%s: the ignored dynamic value is described as effective", name)
			}
		}
	}
}

func alter(static *Static, state map[string]map[string]string, resource string, next map[string]string) error {
	dynDefault, dynBroker := state["broker "], state["broker 1"]
	b := ResolveBroker(static, dynDefault, dynBroker)
	switch resource {
	case "topic plain":
		return b.ValidateTopic(state[resource], next)
	case "group g1":
		return b.ValidateGroup(next)
	case "metrics m1":
		return ValidateClientMetrics(next)
	}
	return ValidateBroker(static, dynDefault, dynBroker, resource == "broker 1", next)
}

func formatResult(err error) string {
	var e *kafka.Error
	switch {
	case err == nil:
		return "OK"
	case errors.As(err, &e):
		return e.Code.Message + "|" + e.Message
	}
	return "not a protocol error: " + err.Error()
}

// expectedResult converts a validation result recorded from Apache Kafka to the result expected from Moldau, whose
// error messages differ in a few cases.
func expectedResult(want string) string {
	code, message, ok := strings.Cut(want, "|")
	if !ok {
		return want
	}
	if reason, ok := strings.CutPrefix(message, "Invalid value org.apache.kafka.common.config.ConfigException: "); ok {
		message = "Invalid dynamic configuration: " +
			strings.TrimSuffix(reason, " for configuration Invalid dynamic configuration")
	}
	if other, ok := messageDifferences[message]; ok {
		message = other
	}
	if message == "OK" {
		return message
	}
	return code + "|" + message
}

func TestSASLKeysRejectDynamicUpdates(t *testing.T) {
	static, _, err := Load(Sources{})
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{
		"listener.name.plaintext.plain.sasl.jaas.config":  "com.sun.security.auth.module.JndiLoginModule required;",
		"listener.name.plaintext.sasl.enabled.mechanisms": "PLAIN",
	} {
		got := formatResult(ValidateBroker(static, nil, nil, true, map[string]string{name: value}))
		if !strings.Contains(got, name+" is only read at startup") {
			t.Errorf("%s: %s", name, got)
		}
	}
	// The tests of librdkafka set this key, which Moldau ignores.
	ignored := map[string]string{"sasl.kerberos.min.time.before.relogin": "58000"}
	if err := ValidateBroker(static, nil, nil, true, ignored); err != nil {
		t.Error(err)
	}
}
