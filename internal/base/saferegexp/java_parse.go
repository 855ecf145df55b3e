package saferegexp

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// node is a part of a parsed Java expression.
type node struct {
	op   op
	subs []*node
	set  runeSet
	// holds reports whether an anchor matches between the two strings.
	holds func(before, after string) bool
	// text is an anchor in the syntax of RE2, or the name of a group.
	text string
	// group is the number of a capturing group, or of the group that a backreference refers to.
	group int
	// minCount and maxCount are the bounds of a repetition.
	minCount, maxCount int
	lazy, negated      bool
	// width is the largest number of characters that the node matches, and size is its approximate number of
	// instructions in package regexp. Both are capped at unbounded.
	width, size int
}

type op int8

const (
	opSet op = iota
	opAnchor
	opConcat
	opAlternate
	opRepeat
	opCapture
	opBackreference
	opAtomic
	opLookahead
	opLookbehind
)

const (
	unbounded = math.MaxInt32
	// maxNesting bounds how deep groups and classes nest.
	maxNesting = 200
	// maxRanges bounds the ranges of characters that parsing handles. \p{L} has about 700.
	maxRanges = 100_000
)

// measured returns n with its width and size computed from its subexpressions.
func measured(n node) *node {
	var width, size int64
	for _, sub := range n.subs {
		if size += int64(sub.size); n.op == opAlternate {
			width = max(width, int64(sub.width))
		} else {
			width += int64(sub.width)
		}
	}
	switch n.op {
	case opSet:
		width, size = 1, int64(len(n.set)/16)
	case opRepeat:
		width, size = width*int64(n.maxCount), size*int64(max(1, n.minCount, n.maxCount%unbounded))
	case opBackreference:
		width = unbounded
	case opLookahead, opLookbehind:
		width = 0
	}
	n.width, n.size = int(min(width, unbounded)), int(min(size+1, unbounded))
	return &n
}

// javaParser parses the syntax of java.util.regex.Pattern. It also accepts some JavaScript and RE2 syntax that Java
// rejects: a { that does not begin a repetition, (?P<name>…), \u{…}, and \p{Letter} or \p{Greek} without the prefix Is.
//
// After the first error, rest is empty, which ends all parsing loops.
type javaParser struct {
	rest string
	err  error
	// flags has the letters of the flags that are set.
	flags          string
	quoting        bool
	groups, ranges int
	nesting        int
	groupNamed     map[string]int

	root *node
	// backtracks names a construct in the expression that package regexp does not support, or is empty.
	backtracks     string
	hasLineAnchors bool
	hasDollar      bool
}

func parseJava(expression string) (*javaParser, error) {
	p := &javaParser{rest: strings.ToValidUTF8(expression, "\ufffd"), groupNamed: map[string]int{}}
	if len(expression) > maxSize {
		return p, errTooLarge
	}
	if p.root = p.alternatives(); p.rest != "" {
		p.invalid("unexpected )")
	}
	return p, p.err
}

func (p *javaParser) fail(err error) { p.err, p.rest = cmp.Or(p.err, err), "" }

func (p *javaParser) invalid(why string) {
	p.fail(fmt.Errorf("it is not a valid regular expression: %s", why))
}

func (p *javaParser) unsupported(what string) {
	p.fail(fmt.Errorf("%.80s %w: write the expression without it", what, ErrUnsupported))
}

func (p *javaParser) has(flag rune) bool { return strings.ContainsRune(p.flags, flag) }

func (p *javaParser) cut(prefix string) (found bool) {
	p.rest, found = strings.CutPrefix(p.rest, prefix)
	return found
}

// skip skips \Q and \E, and with the flag x also white space and comments. It reports whether any input remains.
func (p *javaParser) skip() bool {
	for p.rest != "" {
		switch {
		case p.quoting && p.cut(`\E`), !p.quoting && p.cut(`\Q`):
			p.quoting = !p.quoting
		case p.quoting || !p.has('x'):
			return true
		case p.cut("#"):
			p.rest = strings.TrimLeftFunc(p.rest, func(r rune) bool { return !isLineTerminator(r) })
		case strings.ContainsAny(p.rest[:1], " \t\n\v\f\r"):
			p.rest = p.rest[1:]
		default:
			return true
		}
	}
	return false
}

// sees reports whether the next token is the given operator, without consuming it.
func (p *javaParser) sees(operator string) bool {
	return p.skip() && !p.quoting && strings.HasPrefix(p.rest, operator)
}

func (p *javaParser) take(operator string) bool { return p.sees(operator) && p.cut(operator) }

func (p *javaParser) next() rune {
	r, size := utf8.DecodeRuneInString(p.rest)
	if p.rest = p.rest[size:]; size == 0 {
		p.invalid("it ends too early")
	}
	return r
}

// until consumes the input through the next delimiter, and returns the text before the delimiter.
func (p *javaParser) until(delimiter string) string {
	text, rest, found := strings.Cut(p.rest, delimiter)
	if p.rest = rest; !found {
		p.invalid("missing closing " + delimiter)
	}
	return text
}

// enter begins a group or class. The caller decrements nesting at its end.
func (p *javaParser) enter() {
	if p.nesting++; p.nesting > maxNesting {
		p.fail(errTooLarge)
	}
}

func (p *javaParser) alternatives() *node {
	var alternatives []*node
	for more := true; more; more = p.take("|") {
		var sequence []*node
		for p.skip() && !p.sees("|") && !p.sees(")") {
			if atom := p.atom(); atom != nil {
				sequence = append(sequence, p.repetitions(atom))
			}
		}
		alternatives = append(alternatives, combined(opConcat, sequence))
	}
	return combined(opAlternate, alternatives)
}

func combined(op op, subs []*node) *node {
	if len(subs) == 1 {
		return subs[0]
	}
	return measured(node{op: op, subs: subs})
}

func (p *javaParser) seesCount() bool {
	return p.sees("{") && len(p.rest) > 1 && unicode.IsDigit(rune(p.rest[1]))
}

// repetitions returns the atom with its quantifier, if it has one.
func (p *javaParser) repetitions(atom *node) *node {
	n := node{op: opRepeat, subs: []*node{atom}, maxCount: unbounded}
	switch {
	case p.take("*"):
	case p.take("+"):
		n.minCount = 1
	case p.take("?"):
		n.maxCount = 1
	case p.seesCount():
		minCount, maxCount, isRange := strings.Cut(strings.TrimPrefix(p.until("}"), "{"), ",")
		if n.minCount = p.count(minCount); !isRange {
			n.maxCount = n.minCount
		} else if maxCount != "" {
			n.maxCount = p.count(maxCount)
		}
		if n.maxCount < n.minCount {
			p.invalid("invalid repeat count")
		}
	default:
		return atom
	}
	if n.lazy = p.take("?"); !n.lazy && p.take("+") {
		p.backtracks = "a possessive quantifier"
		return measured(node{op: opAtomic, subs: []*node{measured(n)}})
	}
	return measured(n)
}

func (p *javaParser) count(digits string) int {
	n, err := strconv.ParseUint(strings.TrimSpace(digits), 10, 31)
	if err != nil {
		p.invalid("invalid repeat count")
	}
	return int(n)
}

// atom parses one atom of the expression. It returns nil for a group that only sets flags.
func (p *javaParser) atom() *node {
	switch {
	case p.take("("):
		return p.group()
	case p.take("["):
		return setNode(p.class())
	case p.take("."):
		if p.has('s') {
			return setNode(runeSet{}.complement())
		}
		return setNode(rangesOf("\n\n\r\r\u0085\u0085\u2028\u2029").complement())
	case p.has('m') && p.take("^"):
		p.hasLineAnchors = true
		return anchor(`\A`, atLineStart)
	case p.has('m') && p.take("$"):
		p.hasLineAnchors = true
		return anchor(`\z`, atLineEnd)
	case p.take("^"), p.take(`\A`):
		return anchor(`\A`, atStart)
	case p.take("$"), p.take(`\Z`):
		p.hasDollar = true
		return anchor(`\z`, atLastLineEnd)
	case p.take(`\z`):
		return anchor(`\z`, atEnd)
	case p.take(`\b{g}`):
		p.unsupported(`\b{g}`)
	case p.take(`\b`):
		return anchor(`\b`, atWordBoundary)
	case p.take(`\B`):
		return anchor(`\B`, func(before, after string) bool { return !atWordBoundary(before, after) })
	case p.take(`\R`):
		crlf := combined(opConcat, []*node{setNode(rangesOf("\r\r")), setNode(rangesOf("\n\n"))})
		return combined(opAlternate, []*node{crlf, setNode(predefinedClass("v"))})
	case p.sees(`\k<`), p.sees(`\`) && len(p.rest) > 1 && '1' <= p.rest[1] && p.rest[1] <= '9':
		return p.backreference()
	case p.seesCount():
		return combined(opConcat, nil) // Java applies a repetition count without an operand to the empty string.
	case p.take("*"), p.take("+"), p.take("?"):
		p.invalid("missing argument to repetition operator")
	}
	if set, ok := p.classEscape(); ok {
		return setNode(set)
	}
	r := p.literal()
	return setNode(p.folded(runeSet{{r, r}}))
}

func setNode(set runeSet) *node { return measured(node{op: opSet, set: set}) }

func anchor(re2 string, holds func(before, after string) bool) *node {
	return measured(node{op: opAnchor, text: re2, holds: holds})
}

// group parses a group after its opening parenthesis.
func (p *javaParser) group() *node {
	n, outerFlags := node{op: opConcat}, p.flags
	switch {
	case p.sees("?=") || p.sees("?!"):
		n.op, n.negated, p.backtracks, p.rest = opLookahead, p.rest[1] == '!', "lookahead", p.rest[2:]
	case p.sees("?<=") || p.sees("?<!"):
		n.op, n.negated, p.backtracks, p.rest = opLookbehind, p.rest[2] == '!', "lookbehind", p.rest[3:]
	case p.take("?>"):
		n.op, p.backtracks = opAtomic, "an atomic group"
	case p.take("?<"), p.take("?P<"):
		p.groups++
		n.op, n.group, n.text = opCapture, p.groups, p.until(">")
		isInvalid := func(r rune) bool { return r > unicode.MaxASCII || !atWordBoundary("", string(r)) }
		if n.text == "" || strings.ContainsFunc(n.text, isInvalid) || p.groupNamed[n.text] != 0 {
			p.invalid("invalid or duplicate group name")
		}
		p.groupNamed[n.text] = n.group
	case p.take("?"):
		if p.setFlags(); p.cut(")") {
			return nil
		} else if !p.cut(":") {
			p.invalid("unknown kind of group")
		}
	default:
		p.groups++
		n.op, n.group = opCapture, p.groups
	}
	p.enter()
	if n.subs = []*node{p.alternatives()}; !p.take(")") {
		p.invalid("missing closing )")
	}
	p.nesting--
	if p.flags = outerFlags; n.op == opConcat {
		return n.subs[0]
	}
	return measured(n)
}

func (p *javaParser) setFlags() {
	for on := true; p.rest != "" && strings.ContainsAny(p.rest[:1], "-idmsuxU"); {
		switch flag := string(p.next()); {
		case flag == "-":
			on = false
		case !on:
			p.flags = strings.ReplaceAll(p.flags, flag, "")
		case flag == "d" || flag == "U":
			p.unsupported("the flag " + flag)
		case !strings.Contains(p.flags, flag):
			p.flags += flag
		}
	}
}

func (p *javaParser) backreference() *node {
	n := node{op: opBackreference}
	if p.cut(`\k<`) {
		if n.group = p.groupNamed[p.until(">")]; n.group == 0 {
			p.invalid(`\k names no earlier group`)
		}
	} else {
		// Further digits belong to the number as long as there is such a group.
		n.group, p.rest = int(p.rest[1]-'0'), p.rest[2:]
		for p.rest != "" && unicode.IsDigit(rune(p.rest[0])) && 10*n.group+int(p.rest[0]-'0') <= p.groups {
			n.group = 10*n.group + int(p.next()-'0')
		}
	}
	if p.backtracks = "a backreference"; p.has('i') {
		p.unsupported("a backreference that ignores case")
	}
	return measured(n)
}
