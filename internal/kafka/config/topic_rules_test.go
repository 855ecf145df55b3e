package config

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const testRuleKey = topicRulePrefix + "r"

func staticWith(t testing.TB, overrides ...string) *Static {
	t.Helper()
	static, _, err := Load(Sources{Overrides: overrides, Defaults: Defaults()})
	if err != nil {
		t.Fatal(err)
	}
	return static
}

// stateOf parses a topic such as "name=a partitions=3 retention.ms=1". It returns nil for "new".
func stateOf(text string) *TopicState {
	if text == "new" {
		return nil
	}
	s := &TopicState{Name: "t", Partitions: 1, Replicas: 1, Overrides: map[string]string{}}
	for field := range strings.FieldsSeq(text) {
		switch key, value, _ := strings.Cut(field, "="); key {
		case subjectName:
			s.Name = value
		case subjectPartitions:
			s.Partitions, _ = strconv.Atoi(value)
		case subjectReplicas:
			s.Replicas, _ = strconv.Atoi(value)
		default:
			s.Overrides[key] = value
		}
	}
	return s
}

func TestTopicRulesDecide(t *testing.T) {
	static := staticWith(t)
	const compacted = "if cleanup.policy is not compact then retention.ms <= 1d"
	for _, c := range []struct {
		rule, before, after string
		// want is a part of the reason, or empty if the change is allowed.
		want string
	}{
		{"partitions <= 4", "new", "partitions=4", ""},
		{"partitions <= 4", "new", "partitions=5", "it requires 'partitions <= 4', but partitions would be '5'"},
		{"partitions <= 4 and replicas >= 2", "new", "", "'replicas >= 2'"},
		{"name is a.* or b", "new", "name=a.x", ""},
		{"name is a.* or b", "new", "name=b", ""},
		{"name is a.* or b", "new", "name=abx", "name would be 'abx'"},
		{"name is not *-tmp or x", "new", "name=a-tmp", "name would be"},
		{`name is "and"`, "new", "name=and", ""},
		{`name matches [a-z]+|x\d`, "new", "name=x1", ""},
		{`name matches [a-z]+|x\d`, "new", "name=ax1", "name would be"},
		{`if principal is "User:CN=a, O=*" then replicas is 3`, "new", "", "replicas would be"},
		{"if principal is User:bob then replicas is 3", "new", "", ""},
		{"if principal is not User:bob and name is x then replicas is 3", "new", "", ""},

		// Rules see the values that take effect.
		{"retention.ms <= 7d", "new", "", ""},
		{"retention.ms <= 1d", "new", "", "'604800000' (it is not set on the topic)"},
		{"retention.ms <= 1d", "retention.ms=1", "", "not set on the topic"},
		{"retention.ms <= 7d", "new", "retention.ms=-1", "would be unlimited"},
		{"retention.ms >= 7d", "new", "retention.ms=-1", ""},
		{"retention.bytes is not -1", "new", "retention.bytes=-7", "unlimited"},
		{"retention.bytes <= 1KiB", "new", "retention.bytes=1024", ""},
		{"local.retention.ms <= 1d", "new", "retention.ms=5", ""},
		{"local.retention.ms <= 1d", "new", "", "604800000"},
		{"segment.bytes >= 16MiB", "new", "internal.segment.bytes=100", "'100'"},
		{"unclean.leader.election.enable is false", "new", "unclean.leader.election.enable=TRUE", "'true'"},
		{"cleanup.policy is delete,compact", "new", "cleanup.policy=compact,delete", ""},
		{"cleanup.policy is delete or compact", "new", "cleanup.policy=", "would be ''"},
		{"min.cleanable.dirty.ratio >= 0.1", "new", "min.cleanable.dirty.ratio=0.01", "'0.01'"},

		// A topic that violates a rule can stay as it is, or come closer.
		{"name is a and partitions <= 4", "partitions=9", "partitions=9 retention.ms=1", ""},
		{"partitions <= 4", "partitions=9", "partitions=10", "'10'"},
		{"partitions >= 6 and partitions <= 8", "partitions=2", "partitions=3", ""},
		{"partitions >= 6 and partitions <= 8", "partitions=2", "partitions=9", "<= 8"},
		{"replicas is 3", "replicas=1", "replicas=2", ""},
		{"replicas is 3", "replicas=1", "replicas=4", "'4'"},
		{"replicas is 1 or 3", "replicas=1", "replicas=2", "'2'"},
		{"replicas is not 1 or 2", "replicas=2", "replicas=1", "'1'"},
		{"retention.ms <= 1d", "retention.ms=-1", "", ""},
		{"retention.ms <= 1d", "", "retention.ms=-1", "unlimited"},
		{"compression.type is zstd", "compression.type=gzip", "compression.type=lz4", "'lz4'"},
		{compacted, "", "segment.ms=9", ""},
		{compacted, "", "cleanup.policy=compact retention.ms=-1", ""},
		{compacted, "cleanup.policy=compact", "", "'retention.ms <= 1d'"},

		{"a rule of a later release", "", "", "an administrator must correct or delete the rule"},
	} {
		rules := ResolveTopicRules(static, map[string]string{testRuleKey: c.rule}, nil)
		v := rules.Check("User:CN=a, O=b", stateOf(c.before), *stateOf(c.after))
		if (v == nil) != (c.want == "") || v != nil && !strings.Contains(v.Reason, c.want) {
			t.Errorf("%s: from %q to %q: got %v, want %q", c.rule, c.before, c.after, v, c.want)
		}
	}
}

func TestInvalidTopicRulesAreRejected(t *testing.T) {
	for rule, want := range map[string]string{
		"":                               "expected a comparison",
		"partitions<=4":                  "with spaces",
		"partitions <= 4 and":            "expected a comparison",
		"if name is a":                   "needs a 'then'",
		"if then name is a":              "expected a comparison",
		"partitions < 4":                 "the operators for partitions are",
		"cleanup.policy <= delete":       "the operators for cleanup.policy are",
		"partitions <= 0":                "must be at least 1",
		"partitions <= 4 replicas is 3":  "separate comparisons with 'and'",
		"name is a or partitions <= 4":   "expected one value",
		"name is not":                    "expected one value",
		`name is "a`:                     "enclose a whole value",
		"name is [a-z]+":                 "use 'matches'",
		"name matches (":                 "missing closing )",
		"principal is alice":             "User:alice",
		"retention.mss <= 1":             "did you mean retention.ms?",
		"internal.segment.bytes >= 1":    "or a topic setting",
		"retention.ms <= 1GiB":           "Not a number",
		"local.retention.ms is -2":       "never -2",
		"compression.type is zstd or xz": "must be one of",
	} {
		err := ValidateBrokerDynamic(false, map[string]string{testRuleKey: rule})
		if err == nil || !strings.Contains(err.Error(), testRuleKey) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", rule, err, want)
		}
	}
	const valid = "replicas is 3"
	many := map[string]string{}
	for i := range MaxTopicRules + 1 {
		many[fmt.Sprint(testRuleKey, i)] = valid
	}
	_, _, staticErr := Load(Sources{Overrides: []string{testRuleKey + "=x"}, Defaults: Defaults()})
	for want, err := range map[string]error{
		"at most 100":           ValidateBrokerDynamic(false, many),
		"the whole cluster":     ValidateBrokerDynamic(true, map[string]string{testRuleKey: valid}),
		"the name of a rule":    ValidateBrokerDynamic(false, map[string]string{topicRulePrefix: valid}),
		"expected a comparison": staticErr,
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestDynamicTopicRuleReplacesStaticRuleAndIsVisible(t *testing.T) {
	static := staticWith(t, testRuleKey+"=retention.ms <= 1h")
	if ResolveTopicRules(static, nil, nil).Check("User:a", nil, *stateOf("")) == nil {
		t.Error("the static rule has no effect")
	}
	dynamic := map[string]string{testRuleKey: "retention.ms <= 1d", "log.retention.ms": "7200000"}
	if err := ValidateBroker(static, nil, nil, false, dynamic); err != nil {
		t.Error(err)
	}
	if v := ResolveTopicRules(static, dynamic, nil).Check("User:a", nil, *stateOf("")); v != nil {
		t.Error(v)
	}
	e := DescribeBrokerDefaults(static, dynamic)[1]
	if e.Value == nil || *e.Value != dynamic[testRuleKey] || !IsPublic(kmsg.ConfigResourceTypeBroker, e.Name) {
		t.Errorf("the rule is hidden: %+v", e)
	}
}

func TestEveryTopicKeyCanBeTheSubjectOfARule(t *testing.T) {
	static := staticWith(t)
	for name, value := range topicValues(static.values, nil) {
		if topicDef.index[name].Internal || value == int64(sameAsRetention) {
			continue
		}
		rules := ResolveTopicRules(static, map[string]string{testRuleKey: name + ` is "` + format(value) + `"`}, nil)
		if v := rules.Check("User:a", nil, *stateOf("")); v != nil {
			t.Error(v)
		}
	}
}

func FuzzTopicRule(f *testing.F) {
	f.Add(`if principal is not "User:a b" or * and name matches x+ then retention.ms <= 1d and iceberg.mode is append`)
	static := staticWith(f)
	f.Fuzz(func(t *testing.T, rule string) {
		dynamic := map[string]string{testRuleKey: rule}
		v := ResolveTopicRules(static, dynamic, nil).Check("User:c", stateOf(""), *stateOf(""))
		if isValid := ValidateTopicRules(false, dynamic) == nil; isValid != (v == nil) {
			t.Errorf("valid: %t, but a request that changes nothing got %v", isValid, v)
		}
	})
}

func TestPatternsOfATopicRuleAreLimitedTogether(t *testing.T) {
	for rule, isValid := range map[string]bool{
		"name is " + strings.Repeat("shop.orders.* or ", 500) + "x":           true,
		"name matches " + strings.Repeat(".{999} or ", 50) + "x":              false,
		strings.Repeat("principal matches .{999} and ", 50) + "replicas is 1": false,
	} {
		if err := ValidateTopicRules(false, map[string]string{testRuleKey: rule}); (err == nil) != isValid {
			t.Errorf("%.40s: got %v", rule, err)
		}
	}
}
