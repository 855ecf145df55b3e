package config

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/saferegexp"
	"moldau.dev/moldau/internal/kafka"
)

// These are the subjects of a topic rule, besides the topic keys.
const (
	subjectPrincipal  = "principal"
	subjectName       = "name"
	subjectPartitions = "partitions"
	subjectReplicas   = "replicas"
)

// These are the operators of a topic rule.
const (
	opAtMost  = "<="
	opAtLeast = ">="
	opIs      = "is"
	opIsNot   = "is not"
	opMatches = "matches"
)

// maxRuleSize limits the total size of a rule's patterns, as estimated by saferegexp.Size. The controller serves no
// other request while it compiles or matches them.
const maxRuleSize = 32 << 10

// ruleWord matches one word of a rule. A word in double quotes can contain spaces, and is never a keyword.
var ruleWord = regexp.MustCompile(`"[^"]*"|\S+`)

// parseTopicRule parses the key and the value of a rule. If they are invalid, it sets the rule's err. The grammar is:
//
//	rule        = [ "if" comparisons "then" ] comparisons
//	comparisons = comparison { "and" comparison }
//	comparison  = subject operator value { "or" value }
func parseTopicRule(key, text string) topicRule {
	rule := topicRule{name: strings.TrimPrefix(key, topicRulePrefix)}
	if err := rule.parse(ruleWord.FindAllString(text, -1)); err != nil {
		rule.err = fmt.Errorf("%.100s is invalid: %w", key, err)
	}
	return rule
}

func (r *topicRule) parse(words []string) (err error) {
	if !topicRuleName.MatchString(r.name) {
		return errors.New("the name of a rule has 1 to 64 letters, digits, '.', '_' and '-'")
	}
	if len(words) > 0 && words[0] == "if" {
		then := slices.Index(words, "then")
		if then < 0 {
			return errors.New("'if' needs a 'then'")
		}
		if r.conditions, err = r.parseComparisons(words[1:then]); err != nil {
			return err
		}
		words = words[then+1:]
	}
	r.requirements, err = r.parseComparisons(words)
	return err
}

func (r *topicRule) parseComparisons(words []string) (all []comparison, _ error) {
	for _, part := range splitWords(words, "and") {
		if len(part) < 3 {
			return nil, fmt.Errorf("expected a comparison such as 'partitions <= 48', with spaces, but found '%.100s'",
				strings.Join(part, " "))
		}
		c := comparison{text: strings.Join(part, " "), subject: part[0], operator: part[1]}
		operands := part[2:]
		if c.operator == opIs && operands[0] == "not" {
			c.operator, operands = opIsNot, operands[1:]
		}
		if err := c.parse(operands, &r.size); err != nil {
			return nil, fmt.Errorf("in '%.100s': %w", c.text, err)
		}
		all = append(all, c)
	}
	return all, nil
}

// splitWords splits words at each separator. Like strings.Split, it returns at least one part.
func splitWords(words []string, separator string) (parts [][]string) {
	for {
		i := slices.Index(words, separator)
		if i < 0 {
			return append(parts, words)
		}
		parts, words = append(parts, words[:i]), words[i+1:]
	}
}

// parse checks the subject and the operator of c, and adds the alternatives in operands. It adds the size of their
// patterns to ruleSize.
func (c *comparison) parse(operands []string, ruleSize *int) error {
	add := func(word string) error { return c.addPattern(word, ruleSize) }
	operators := []string{opIs, opIsNot, opMatches}
	if c.subject != subjectName && c.subject != subjectPrincipal {
		k, err := subjectKey(c.subject)
		if err != nil {
			return err
		}
		add, operators = func(word string) error { return c.addValue(k, word) }, []string{opIs, opIsNot}
		if isNumeric(k) {
			operators = append(operators, opAtMost, opAtLeast)
		}
	}
	if !slices.Contains(operators, c.operator) {
		return fmt.Errorf("the operators for %s are '%s'", c.subject, strings.Join(operators, "', '"))
	}
	for _, words := range splitWords(operands, "or") {
		if len(words) != 1 {
			return errors.New("expected one value, or several values with 'or' between them; " +
				"separate comparisons with 'and', and put a value with spaces in double quotes")
		}
		word := words[0]
		if n := strings.Count(word, `"`); n == 2 && word[0] == '"' {
			word = word[1 : len(word)-1]
		} else if n > 0 {
			return errors.New("double quotes must enclose a whole value")
		}
		if err := add(word); err != nil {
			return err
		}
	}
	return nil
}

// subjectKey returns the key that defines the values of a subject other than the name and the principal.
func subjectKey(subject string) (*Key, error) {
	if subject == subjectPartitions || subject == subjectReplicas {
		return &Key{Name: subject, Type: Int, Validator: atLeast(1)}, nil
	}
	if k, ok := topicDef.Lookup(subject); ok && !k.Internal {
		return k, nil
	}
	const expected = "a comparison starts with principal, name, partitions, replicas or a topic setting"
	if near, ok := topicDef.Nearest(subject); ok && near != subject {
		return nil, fmt.Errorf("%s; did you mean %s?", expected, near)
	}
	return nil, errors.New(expected)
}

func isNumeric(k *Key) bool { return slices.Contains([]Type{Short, Int, Long, Double}, k.Type) }

// addPattern adds an alternative for a name or a principal. It rejects patterns that can never match, because such a
// condition would silently disable its rule.
func (c *comparison) addPattern(pattern string, ruleSize *int) error {
	switch {
	case c.operator == opMatches:
	case c.subject == subjectPrincipal && !strings.Contains(pattern, ":") && !strings.HasPrefix(pattern, "*"):
		return errors.New("a principal starts with its type, as in User:alice")
	case c.subject == subjectName && kafka.ValidateTopicName(strings.ReplaceAll(pattern, "*", "x")) != nil:
		return errors.New("expected a topic name, in which * stands for any text; " +
			"use 'matches' for a regular expression")
	default:
		pattern = "(?s)" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*")
	}
	matches, err := saferegexp.CompileFullMatch(pattern)
	if err != nil {
		return err
	}
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return err
	}
	*ruleSize += saferegexp.Size(parsed)
	if *ruleSize > maxRuleSize {
		return errors.New("the rule is too large: use fewer alternatives or smaller repetition counts")
	}
	c.matchers = append(c.matchers, func(v ruleValue) bool { return matches(v.text) })
	return nil
}

// addValue adds an alternative for a subject whose values k defines.
func (c *comparison) addValue(k *Key, word string) error {
	parsed, err := k.Parse(withoutUnit(k.Name, word))
	if err != nil {
		return err
	}
	if isRetention(k.Name) && parsed == int64(sameAsRetention) {
		return errors.New("a rule compares the retention that takes effect, which is never -2")
	}
	want := newRuleValue(k.Name, parsed)
	match := func(v ruleValue) bool { return v.text == want.text }
	if isNumeric(k) {
		c.numbers = append(c.numbers, want.number)
		switch c.operator {
		case opAtMost:
			match = func(v ruleValue) bool { return v.number <= want.number }
		case opAtLeast:
			match = func(v ruleValue) bool { return v.number >= want.number }
		default:
			match = func(v ruleValue) bool { return v.number == want.number }
		}
	}
	c.matchers = append(c.matchers, match)
	return nil
}

// withoutUnit converts a duration such as 7d to milliseconds, and a size such as 1GiB to bytes, if the key has that
// unit. It returns any other value unchanged.
func withoutUnit(key, value string) string {
	if _, err := strconv.ParseFloat(value, 64); err == nil {
		return value
	}
	if d, err := human.ParseDuration(value); strings.HasSuffix(key, ".ms") && err == nil && d%time.Millisecond == 0 {
		return human.Number(d.Milliseconds())
	}
	var size human.Size
	if strings.HasSuffix(key, ".bytes") && size.Set(value) == nil {
		return human.Number(size)
	}
	return value
}
