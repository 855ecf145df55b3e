package config

import (
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// topicRulePrefix starts the key of each topic rule. The rest of the key is the name of the rule.
const topicRulePrefix = "moldau.topic.rule."

// MaxTopicRules is the maximum number of topic rules in the dynamic configuration of a cluster.
const MaxTopicRules = 100

var topicRuleName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

// topicRuleKey returns the definition of a key that holds a topic rule. It has no validator, because brokers resolve
// their configuration often and need not compile the rules. ValidateTopicRules checks the values instead.
func topicRuleKey(name string) (*Key, bool) {
	if !strings.HasPrefix(name, topicRulePrefix) {
		return nil, false
	}
	return &Key{
		Name: name, Type: String, Importance: Medium, Dynamic: ClusterWide, MoldauOnly: true,
		Doc: "A rule that the controllers enforce when a client creates or changes a topic, such as " +
			"'if principal is User:alice then name is shop.* and partitions <= 48'. " +
			"The last part of the key is the name of the rule. A rule cannot be set for a single broker.",
	}, true
}

// ValidateTopicRules checks the topic rules in a dynamic broker configuration. perBroker is false for the cluster-wide
// defaults. Errors are INVALID_REQUEST.
func ValidateTopicRules(perBroker bool, dynamic map[string]string) error {
	keys := topicRuleKeys(dynamic)
	switch {
	case perBroker && len(keys) > 0:
		return invalidRequest("%s applies to the whole cluster: set it as the default of all brokers", keys[0])
	case len(keys) > MaxTopicRules:
		return invalidRequest("A cluster can have at most %d topic rules: combine or delete some", MaxTopicRules)
	}
	for _, key := range keys {
		if rule := parseTopicRule(key, dynamic[key]); rule.err != nil {
			return invalidRequest("%v", rule.err)
		}
	}
	return nil
}

// topicRuleKeys returns the sorted keys of the topic rules in a configuration.
func topicRuleKeys(raw map[string]string) (keys []string) {
	for key := range raw {
		if strings.HasPrefix(key, topicRulePrefix) {
			keys = append(keys, key)
		}
	}
	sorts.Sort(keys)
	return keys
}

// TopicRules decides whether a principal may create or change a topic. It takes the place of Kafka's CreateTopicPolicy
// and AlterConfigPolicy (KIP-108, KIP-133). Those see only the request. A rule sees the topic that would result,
// including its defaults, so the same rule covers every API. TopicRules is immutable.
type TopicRules struct {
	rules []topicRule
	// broker provides the defaults of topics.
	broker values
}

// ResolveTopicRules returns the topic rules of a controller, or nil if there are none. A cluster-wide rule takes
// precedence over a static rule with the same name. dynBroker affects only the defaults of topics.
func ResolveTopicRules(static *Static, dynDefault, dynBroker map[string]string) *TopicRules {
	raw := map[string]string{}
	maps.Copy(raw, static.explicit)
	maps.Copy(raw, dynDefault)
	var rules []topicRule
	for _, key := range topicRuleKeys(raw) {
		rules = append(rules, parseTopicRule(key, raw[key]))
	}
	if rules == nil {
		return nil
	}
	return &TopicRules{rules: rules, broker: ResolveBroker(static, dynDefault, dynBroker).values}
}

// TopicState is a topic before or after a change.
type TopicState struct {
	Name                 string
	Partitions, Replicas int
	// Overrides holds the configs that are set on the topic itself.
	Overrides map[string]string
}

// TopicRuleViolation is the reason why a topic rule rejects a change.
type TopicRuleViolation struct {
	Rule, Topic string
	// Reason states the requirement, and the value that does not meet it.
	Reason string
}

// Err returns the POLICY_VIOLATION error for the client.
func (v *TopicRuleViolation) Err() error {
	return kafka.Errorf(kerr.PolicyViolation, "Topic '%s' violates the topic rule '%s': %s.", v.Topic, v.Rule, v.Reason)
}

// Check returns the first violation of a rule by a change of a topic, or nil. before is nil for a new topic.
//
// A topic may be older than a rule, or belong to a principal with other rules. If the topic already violates a
// requirement, the value may therefore stay as it is, or move towards an allowed value.
//
// A rule that cannot be parsed rejects every change, because ignoring it would silently lift a restriction. Only other
// software can have stored such a rule.
func (r *TopicRules) Check(principal string, before *TopicState, after TopicState) *TopicRuleViolation {
	next := r.factsOf(principal, after)
	var previous *topicFacts
	if before != nil {
		previous = r.factsOf(principal, *before)
	}
	for _, rule := range r.rules {
		if reason := rule.check(previous, next); reason != "" {
			return &TopicRuleViolation{Rule: rule.name, Topic: after.Name, Reason: reason}
		}
	}
	return nil
}

// topicRule requires a topic to pass all comparisons in requirements, if it passes all those in conditions.
type topicRule struct {
	name                     string
	conditions, requirements []comparison
	// size is the total size of the patterns in the comparisons.
	size int
	// err is set if the rule is invalid.
	err error
}

// check returns the reason why the rule rejects a change, or "". before is nil for a new topic.
func (r *topicRule) check(before, after *topicFacts) string {
	if r.err != nil {
		return fmt.Sprintf("an administrator must correct or delete the rule, because %v", r.err)
	}
	if !r.appliesTo(after) {
		return ""
	}
	appliedBefore := before != nil && r.appliesTo(before)
	for _, c := range r.requirements {
		value := after.value(c.subject)
		if c.holds(value) || appliedBefore && c.isNoWorse(before.value(c.subject), value) {
			continue
		}
		return fmt.Sprintf("it requires '%s', but %s would be %s", c.text, c.subject, after.describe(c.subject))
	}
	return ""
}

func (r *topicRule) appliesTo(facts *topicFacts) bool {
	return !slices.ContainsFunc(r.conditions, func(c comparison) bool { return !c.holds(facts.value(c.subject)) })
}

// comparison is one test of a rule, such as "partitions <= 48".
type comparison struct {
	text, subject, operator string
	// matchers has one function for each alternative on the right side. It reports whether a value matches.
	matchers []func(ruleValue) bool
	// numbers holds the alternatives if the subject is a number.
	numbers []float64
}

func (c *comparison) holds(v ruleValue) bool {
	matches := slices.ContainsFunc(c.matchers, func(match func(ruleValue) bool) bool { return match(v) })
	return matches != (c.operator == opIsNot)
}

// isNoWorse reports whether a change is acceptable although the new value fails the comparison. That is so if the value
// is unchanged, or if the old value also failed and the new value has moved towards an allowed one.
func (c *comparison) isNoWorse(before, after ruleValue) bool {
	if before.text == after.text {
		return true
	}
	return c.operator != opIsNot && !c.holds(before) && slices.ContainsFunc(c.numbers, func(allowed float64) bool {
		return min(before.number, allowed) <= after.number && after.number <= max(before.number, allowed)
	})
}

// ruleValue is a value in the form in which rules compare it.
type ruleValue struct {
	text string
	// number is set for a numeric subject. It is infinite for a retention without a limit.
	number float64
}

// newRuleValue converts the parsed value of a subject.
func newRuleValue(subject string, parsed any) ruleValue {
	if list, ok := parsed.([]string); ok {
		parsed = slices.Compact(sorts.Sorted(slices.Values(list)))
	}
	number, _ := toFloat(parsed)
	if number < 0 && isRetention(subject) {
		number = math.Inf(1)
	}
	return ruleValue{text: format(parsed), number: number}
}

// isRetention reports whether a negative value of a topic key means that there is no limit.
func isRetention(key string) bool {
	key = strings.TrimPrefix(key, "local.")
	return key == "retention.ms" || key == "retention.bytes"
}

// topicFacts holds the values of all subjects for one state of a topic.
type topicFacts struct {
	values    values
	overrides map[string]string
}

func (r *TopicRules) factsOf(principal string, t TopicState) *topicFacts {
	v := topicValues(r.broker, t.Overrides)
	v[subjectPrincipal], v[subjectName] = principal, t.Name
	v[subjectPartitions], v[subjectReplicas] = int64(t.Partitions), int64(t.Replicas)
	// Use the values that take effect, so that a client cannot avoid a rule through another key.
	if size := v["internal.segment.bytes"]; size != nil {
		v["segment.bytes"] = size
	}
	for _, key := range []string{"retention.ms", "retention.bytes"} {
		if v.int64("local."+key) == sameAsRetention {
			v["local."+key] = v[key]
		}
	}
	return &topicFacts{values: v, overrides: t.Overrides}
}

// sameAsRetention is the value of local.retention.ms and local.retention.bytes that selects the total retention.
const sameAsRetention = -2

func (f *topicFacts) value(subject string) ruleValue { return newRuleValue(subject, f.values[subject]) }

// describe returns the value of a subject for an error message.
func (f *topicFacts) describe(subject string) string {
	v := f.value(subject)
	// A list can have kilobytes, so the message quotes only the start of the value.
	text := fmt.Sprintf("'%.300s'", v.text)
	if math.IsInf(v.number, 1) {
		text = "unlimited"
	}
	_, isConfig := topicDef.Lookup(subject)
	if _, isSet := f.overrides[subject]; isConfig && !isSet {
		text += " (it is not set on the topic)"
	}
	return text
}
