package saferegexp

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

var (
	// ErrUnsupported is wrapped by the error for an expression that is valid in Java but cannot be evaluated here.
	ErrUnsupported = errors.New("is not supported")
	// ErrTooExpensive is returned if matching a regular expression needs more steps than the caller allows.
	ErrTooExpensive = errors.New("matching takes too long: avoid nested repetitions, or use shorter strings")
)

// ToRE2 translates a java.util.regex expression to the syntax of Go's package regexp. The result has the same capturing
// groups, and matches the same strings provided that they contain no line terminators. It always compiles, to at most
// about 16,384 instructions. If the expression needs backtracking, as lookahead does, the error wraps ErrUnsupported.
func ToRE2(expression string) (string, error) {
	p, err := parseJava(expression)
	if err != nil {
		return "", err
	}
	re, err := p.compileRE2()
	if err != nil {
		return "", err
	}
	return re.String(), nil
}

// CompileJavaFullMatch compiles a java.util.regex expression into a Go regexp that must match the whole input. It
// returns the same errors as ToRE2.
func CompileJavaFullMatch(expression string) (*regexp.Regexp, error) {
	translated, err := ToRE2(expression)
	if err != nil {
		return nil, err
	}
	return regexp.Compile(`\A` + translated + `\z`)
}

func (p *javaParser) compileRE2() (*regexp.Regexp, error) {
	switch {
	case p.backtrackReason != "":
		return nil, fmt.Errorf("%s %w here: write the expression without it", p.backtrackReason, ErrUnsupported)
	case p.root.size > maxSize:
		return nil, errTooLarge
	}
	var b strings.Builder
	p.root.writeRE2(&b)
	re, err := regexp.Compile(b.String())
	if err != nil {
		// The Java parser has already validated the expression. The only remaining cause of a regexp.Compile error is a
		// repetition count above 1,000.
		return nil, fmt.Errorf("repeating more than 1,000 times %w here: use + or *", ErrUnsupported)
	}
	return re, nil
}

func (n *node) writeRE2(b *strings.Builder) {
	list := func(open, separator string) {
		b.WriteString(open)
		for i, sub := range n.subs {
			if i > 0 {
				b.WriteString(separator)
			}
			sub.writeRE2(b)
		}
		b.WriteByte(')')
	}
	switch n.op {
	case opSet:
		n.set.writeRE2(b)
	case opAnchor:
		b.WriteString(n.text)
	case opAlternate:
		list("(?:", "|")
	case opCapture:
		if n.text != "" {
			list("(?P<"+n.text+">", "")
		} else {
			list("(", "")
		}
	case opRepeat:
		list("(?:", "")
		fmt.Fprintf(b, "{%d,", n.minCount)
		if n.maxCount < unbounded {
			fmt.Fprint(b, n.maxCount)
		}
		b.WriteByte('}')
		if n.lazy {
			b.WriteByte('?')
		}
	default:
		list("(?:", "")
	}
}

// Java is a compiled regular expression in the syntax of java.util.regex. It is not safe for concurrent use.
//
// If possible, it is matched by package regexp in linear time. Expressions with lookaround, backreferences, atomic
// groups or long repetitions use a backtracking matcher, whose number of steps is limited.
type Java struct {
	root       *node
	groups     int
	groupNamed map[string]int
	// linear is the equivalent Go regexp, which matches in linear time. It is nil if the expression needs backtracking.
	linear *regexp.Regexp
	// hasDollar is set if the expression has $ or \Z.
	hasDollar bool
	spend     func(steps int) bool
}

// CompileJava parses a Java regular expression. Compiling and matching report their work to the function spend, which
// returns false if the budget is exhausted. One step of work takes up to about 100 ns.
//
// Unicode blocks, most binary Unicode properties, \G, \N, \X, the flags d and U, and case-insensitive backreferences
// cause an error that wraps ErrUnsupported.
func CompileJava(expression string, spend func(steps int) bool) (*Java, error) {
	p, err := parseJava(expression)
	if !spend(20*len(expression) + 10*p.ranges) {
		return nil, ErrTooExpensive
	}
	if err != nil {
		return nil, err
	}
	j := &Java{root: p.root, groups: p.groups, groupNamed: p.groupNamed, hasDollar: p.hasDollar, spend: spend}
	if !p.hasLineAnchors && p.root.size <= maxSize && spend(20*p.root.size) {
		// If package regexp cannot compile the expression, Find falls back to backtracking.
		j.linear, _ = p.compileRE2()
	}
	return j, nil
}

// CheckJava returns the syntax error of an expression, or nil. It is cheaper than CompileJava.
func CheckJava(expression string) error {
	_, err := parseJava(expression)
	return err
}

// WithBudget returns a copy that reports its work to spend. Different copies may be used concurrently.
func (j *Java) WithBudget(spend func(steps int) bool) *Java {
	c := *j
	c.spend = spend
	return &c
}

// Groups returns the number of capturing groups.
func (j *Java) Groups() int { return j.groups }

// GroupNamed returns the number of a named group, or 0 if there is no such group.
func (j *Java) GroupNamed(name string) int { return j.groupNamed[name] }

// Find reports whether the expression matches anywhere in s. The only error is ErrTooExpensive.
func (j *Java) Find(s string) (bool, error) {
	if j.linear == nil {
		return backtrack(j, s)
	}
	if !j.spend(1 + j.root.size*(len(s)/16+1)) {
		return false, ErrTooExpensive
	}
	found := j.linear.MatchString(s)
	// Unlike Go's $, Java's $ also matches before a final line terminator, so retry such input with the backtracking
	// matcher.
	if last, _ := utf8.DecodeLastRuneInString(s); !found && j.hasDollar && isLineTerminator(last) {
		return backtrack(j, s)
	}
	return found, nil
}
