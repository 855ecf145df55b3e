package debezium

import (
	"errors"
	"strings"
	"sync"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/saferegexp"
)

// maxMatchSteps limits the compilation of a regular expression, and each match, to about 100 ms.
const maxMatchSteps = 1_000_000

// pattern is a Java regular expression that must match a whole name, without regard to case.
type pattern struct {
	setting, expression string

	// mu is held during a match, so that a Config is safe for concurrent use.
	mu       sync.Mutex
	compiled *saferegexp.Java
	steps    int
}

func (p *pattern) find(name string) (bool, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.steps = 0
	return p.compiled.Find(name)
}

func (p *pattern) spend(steps int) bool {
	p.steps += steps
	return p.steps <= maxMatchSteps
}

type patterns []*pattern

func settingPatterns(settings *connect.Config, key string) (patterns, error) {
	return compilePatterns(key, splitExpressions(settings.String(key)))
}

// splitExpressions splits a list at the commas that no backslash precedes.
func splitExpressions(list string) (expressions []string) {
	const escapedComma = "\x00"
	for expression := range strings.SplitSeq(strings.ReplaceAll(list, `\,`, escapedComma), ",") {
		expression = strings.TrimSpace(expression)
		if expression != "" {
			expressions = append(expressions, strings.ReplaceAll(expression, escapedComma, ","))
		}
	}
	return expressions
}

func compilePatterns(setting string, expressions []string) (compiled patterns, err error) {
	for _, expression := range expressions {
		p := &pattern{setting: setting, expression: expression}
		if p.compiled, err = saferegexp.CompileJava(`(?i)\A(?:`+expression+`)\z`, p.spend); err != nil {
			return nil, connect.Invalidf(setting, "the regular expression %s is invalid: %w", expression, err)
		}
		compiled = append(compiled, p)
	}
	return compiled, nil
}

// index returns the position of the first pattern that matches the name, or -1.
func (list patterns) index(name string) (int, error) {
	for i, p := range list {
		switch found, err := p.find(name); {
		case err != nil:
			return -1, connect.Invalidf(p.setting, "cannot match %s against %s: %w", p.expression, name, err)
		case found:
			return i, nil
		}
	}
	return -1, nil
}

func (list patterns) matches(name string) (bool, error) {
	i, err := list.index(name)
	return i >= 0, err
}

// Filter is a pair of an include list and an exclude list.
type Filter struct{ include, exclude patterns }

// NewFilter parses the settings that Lists declares for a kind of name.
func NewFilter(settings *connect.Config, kind string) (Filter, error) {
	include, includeErr := settingPatterns(settings, kind+".include.list")
	exclude, excludeErr := settingPatterns(settings, kind+".exclude.list")
	if len(include) > 0 && len(exclude) > 0 {
		excludeErr = connect.Invalidf(kind+".exclude.list", "it cannot be combined with %s.include.list", kind)
	}
	return Filter{include, exclude}, errors.Join(includeErr, excludeErr)
}

// Selects reports whether a name passes the filter. It fails if an expression takes too long to match.
func (f Filter) Selects(name string) (bool, error) {
	if len(f.include) > 0 {
		return f.include.matches(name)
	}
	excluded, err := f.exclude.matches(name)
	return !excluded && err == nil, err
}

// NewPatternFilter returns a filter that selects the matches of one regular expression from a setting.
func NewPatternFilter(setting, expression string) (Filter, error) {
	include, err := compilePatterns(setting, []string{expression})
	return Filter{include: include}, err
}
