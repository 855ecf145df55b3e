package ssl

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"moldau.dev/moldau/internal/base/saferegexp"
	"moldau.dev/moldau/internal/security/lettercase"
)

var errNoRule = errors.New("no rule of ssl.principal.mapping.rules applies")

// rules is the parsed value of ssl.principal.mapping.rules. The first rule that matches a name is used.
type rules []rule

// rule is one principal mapping rule of the form RULE:pattern/replacement/, optionally followed by L or U. The zero
// value is the rule DEFAULT.
type rule struct {
	pattern, whole *regexp.Regexp
	template       string // template is the replacement in the syntax of regexp.Expand.
	// matchesEnd is true if the pattern matches the empty string at the end of a distinguished name. It is needed to
	// emulate Java's replaceAll, which also replaces an empty match directly after another match. Go's regexp skips
	// such a match.
	matchesEnd bool
	letterCase string
}

func parseRules(text string) (all rules, err error) {
	text = strings.TrimSpace(text)
	if text == "" {
		return rules{{}}, nil
	}
	form := regexp.MustCompile(`^(?:(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,[,\s]*|$)`)
	for text != "" {
		m := form.FindStringSubmatch(text)
		if m == nil {
			return nil, fmt.Errorf("invalid rule `%s`: want DEFAULT or RULE:pattern/replacement/, optionally "+
				"followed by L for lower case or U for upper case", text)
		}
		var r rule
		if m[1] == "" {
			if r, err = newRule(m[2], m[3], m[4]); err != nil {
				return nil, fmt.Errorf("invalid rule `%s`: %w", m[0], err)
			}
		}
		all, text = append(all, r), text[len(m[0]):]
	}
	return all, nil
}

func newRule(expression, replacement, letterCase string) (r rule, err error) {
	if expression, err = saferegexp.ToRE2(expression); err != nil {
		return r, err
	}
	if r.pattern, err = regexp.Compile(expression); err != nil {
		return r, err
	}
	if r.whole, err = regexp.Compile(`\A(?:` + expression + `)\z`); err != nil {
		return r, err
	}
	r.template = saferegexp.ToTemplate(replacement, r.pattern.NumSubexp())
	r.letterCase = letterCase
	r.matchesEnd, err = regexp.MatchString(`\A.(?:`+expression+`)\z`, "x")
	return r, err
}

func (all rules) apply(name string) (string, error) {
	for _, r := range all {
		if r.pattern == nil {
			return name, nil
		}
		if r.whole.MatchString(name) {
			return r.replace(name), nil
		}
	}
	return "", fmt.Errorf("%w to %s", errNoRule, name)
}

func (r rule) replace(name string) string {
	user := r.pattern.ReplaceAllString(name, r.template)
	if r.matchesEnd {
		if matches := r.pattern.FindAllStringIndex(name, -1); matches[len(matches)-1][0] < len(name) {
			user += r.pattern.ReplaceAllString("", r.template)
		}
	}
	return lettercase.Apply(r.letterCase, user)
}
