package function

import (
	"errors"
	"strings"

	"moldau.dev/moldau/internal/base/saferegexp"
	"moldau.dev/moldau/internal/sql/types"
)

func regexpFunctions() []*Function {
	return []*Function{
		define("REGEXP_LIKE", "Reports whether a pattern matches a part of a string, like the operator `~`.",
			`REGEXP_LIKE('order-17', '\d+$')`, `true`,
			regexpVariant("text STRING, pattern STRING -> BOOLEAN", 1, func(m matcher, a Args) (any, error) {
				return m.Find(a.text(0))
			})),
		define("REGEXP_EXTRACT", "Returns the first match or one of its groups, or NULL if there is none.",
			`REGEXP_EXTRACT('(\w+)@', 'to eva@example.com', 1)`, `"eva"`,
			regexpVariant("pattern STRING, text STRING, group INTEGER? -> STRING", 0, matcher.extract)),
		define("REGEXP_EXTRACT_ALL", "Returns all matches, or one group of each.",
			`REGEXP_EXTRACT_ALL('\d+', '3 of 12')`, `["3","12"]`,
			regexpVariant("pattern STRING, text STRING, group INTEGER? -> ARRAY<STRING>", 0, matcher.extractAll)),
		define("REGEXP_REPLACE", "Replaces all matches. The replacement refers to a group as `$1` or `${name}`.",
			`REGEXP_REPLACE('3 of 12', '(\d+)', '#$1')`, `"#3 of #12"`,
			regexpVariant("text STRING, pattern STRING, replacement STRING -> STRING", 1, matcher.replace)),
		define("REGEXP_SPLIT_TO_ARRAY", "Splits a string at each match.",
			`REGEXP_SPLIT_TO_ARRAY('a, b;c', '[,;] *')`, `["a","b","c"]`,
			regexpVariant("text STRING, pattern STRING -> ARRAY<STRING>", 1, matcher.split)),
	}
}

// matcher is a regular expression with the budget of one row.
type matcher struct {
	*saferegexp.Java
	budget *Budget
}

func regexpVariant(signature string, patternIndex int, eval func(matcher, Args) (any, error)) Variant {
	const workPerStep = 16
	return prepared(signature, func(c *Call) error {
		var cache patternCache[*saferegexp.Java]
		c.Eval = func(b *Budget, a Args) (result any, err error) {
			spend := func(steps int) bool { return b.Spend(steps*workPerStep) == nil }
			re, err := cache.get(b, a.text(patternIndex), func(pattern string) (*saferegexp.Java, error) {
				return saferegexp.CompileJava(pattern, spend)
			})
			if err == nil {
				result, err = eval(matcher{re.WithBudget(spend), b}, a)
			}
			return result, regexpError(err)
		}
		return nil
	}).checking(func(pattern string) error { return regexpError(saferegexp.CheckJava(pattern)) }, patternIndex)
}

// regexpError converts an error of package saferegexp, which may be nil.
func regexpError(err error) error {
	switch {
	case err == nil, errors.Is(err, types.ErrLimit):
		return err
	case errors.Is(err, saferegexp.ErrTooExpensive):
		return types.ErrLimit.Errorf("regular expression: %v", err)
	}
	return invalid("the pattern cannot be applied: %v", err)
}

// each calls visit with the groups of each match.
func (m matcher) each(text string, visit func(groups [][2]int) error) error {
	for from := 0; ; {
		groups, err := m.FindGroups(text, from)
		if groups == nil {
			return err
		}
		if err := m.budget.Allocate(elementSize); err != nil {
			return err
		}
		if err := visit(groups); err != nil {
			return err
		}
		from = max(groups[0][1], groups[0][0]+1)
	}
}

func groupText(text string, span [2]int) any {
	if span[0] < 0 {
		return nil
	}
	return detach(text[span[0]:span[1]])
}

func (m matcher) extract(a Args) (any, error) {
	group := int(optional[int32](a, 2, 0))
	groups, err := m.FindGroups(a.text(1), 0)
	if group < 0 || group >= len(groups) {
		return nil, err
	}
	return groupText(a.text(1), groups[group]), nil
}

func (m matcher) extractAll(a Args) (any, error) {
	group, matches, size := int(optional[int32](a, 2, 0)), []any{}, 0
	if group < 0 || group > m.Groups() {
		return nil, nil
	}
	err := m.each(a.text(1), func(groups [][2]int) error {
		matches = append(matches, groupText(a.text(1), groups[group]))
		size += groups[group][1] - groups[group][0]
		return m.budget.fits(size)
	})
	return matches, err
}

func (m matcher) split(a Args) (any, error) {
	text, start, parts := a.text(0), 0, []any{}
	err := m.each(text, func(groups [][2]int) error {
		// An empty match at either end does not split.
		if match := groups[0]; match[1] > 0 && match[0] < len(text) {
			parts = append(parts, detach(text[start:match[0]]))
			start = match[1]
		}
		return nil
	})
	return append(parts, detach(text[start:])), err
}

func (m matcher) replace(a Args) (any, error) {
	var result strings.Builder
	text, start := a.text(0), 0
	err := m.each(text, func(groups [][2]int) error {
		result.WriteString(text[start:groups[0][0]])
		start = groups[0][1]
		return m.expand(&result, a.text(2), text, groups)
	})
	result.WriteString(text[start:])
	return result.String(), err
}

// expand writes a replacement in the syntax of Java's Matcher.appendReplacement.
func (m matcher) expand(result *strings.Builder, replacement, text string, groups [][2]int) error {
	err := m.budget.Spend(len(replacement))
	for rest := replacement; rest != "" && err == nil; err = m.budget.fits(result.Len()) {
		if rest[0] != '$' {
			if rest[0] == '\\' && len(rest) > 1 {
				rest = rest[1:]
			}
			result.WriteByte(rest[0])
			rest = rest[1:]
			continue
		}
		group, after, ok := m.cutGroup(rest[1:])
		if !ok {
			return errors.New(`a $ in the replacement does not name a group. Write \$ for a dollar sign`)
		}
		if span := groups[group]; span[0] >= 0 {
			result.WriteString(text[span[0]:span[1]])
		}
		rest = after
	}
	return err
}

// cutGroup removes a name in braces, or the longest valid group number, from the start of s.
func (m matcher) cutGroup(s string) (group int, rest string, ok bool) {
	if strings.HasPrefix(s, "{") {
		name, rest, ok := strings.Cut(s[1:], "}")
		group = m.GroupNamed(name)
		return group, rest, ok && group > 0
	}
	for s != "" && '0' <= s[0] && s[0] <= '9' && group*10+int(s[0]-'0') <= m.Groups() {
		group, s, ok = group*10+int(s[0]-'0'), s[1:], true
	}
	return group, s, ok
}
