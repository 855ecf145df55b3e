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

// node is a node in the syntax tree of a Java regular expression.
type node struct {
	op   op
	subs []*node
	set  runeSet
	// anchorMatches reports whether an anchor matches at a position, given the text before and after that position.
	anchorMatches func(before, after string) bool
	// text is the RE2 syntax of an anchor node, such as ^, or the name of a named group.
	text string
	// group is the number of a capturing group, or of the group that a backreference refers to.
	group int
	// minCount and maxCount are the bounds of a repetition.
	minCount, maxCount int
	lazy, negated      bool
	// width is the maximum number of characters that the subexpression matches. size is the approximate number of
	// instructions that package regexp would compile it to. Both are capped at math.MaxInt32.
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
	// maxRanges limits the total number of character ranges, such as a-z, in one regular expression. For comparison,
	// the class \p{L} has about 700.
	maxRanges = 100_000
)

// newNode returns a copy of the syntax tree node n with two fields computed from its subexpressions: width, the maximum
// match length, and size, the estimated size of the compiled program.
func newNode(n node) *node {
	var width, size int64
	for _, sub := range n.subs {
		size += int64(sub.size)
		if n.op == opAlternate {
			width = max(width, int64(sub.width))
		} else {
			width += int64(sub.width)
		}
	}
	switch n.op {
	case opSet:
		width, size = 1, int64(len(n.set)/16)
	case opRepeat:
		width = width * int64(n.maxCount)
		size = size * int64(max(1, n.minCount, n.maxCount%unbounded))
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
// On the first error, the parser discards the remaining input, which ends all parsing loops.
type javaParser struct {
	rest string
	err  error
	// flags holds the letters of the regular expression flags that are currently set, such as i and x.
	flags          string
	quoting        bool
	groups, ranges int
	nesting        int
	groupNamed     map[string]int

	root *node
	// backtrackReason names a construct in the expression that package regexp does not support, or is empty.
	backtrackReason string
	hasLineAnchors  bool
	hasDollar       bool
}

func parseJava(expression string) (*javaParser, error) {
	p := &javaParser{rest: strings.ToValidUTF8(expression, "\ufffd"), groupNamed: map[string]int{}}
	if len(expression) > maxSize {
		return p, errTooLarge
	}
	p.root = p.parseAlternatives()
	if p.rest != "" {
		p.failInvalid("unexpected )")
	}
	return p, p.err
}

func (p *javaParser) fail(err error) { p.err, p.rest = cmp.Or(p.err, err), "" }

func (p *javaParser) failInvalid(why string) {
	p.fail(fmt.Errorf("it is not a valid regular expression: %s", why))
}

func (p *javaParser) failUnsupported(what string) {
	p.fail(fmt.Errorf("%.80s %w: write the expression without it", what, ErrUnsupported))
}

func (p *javaParser) hasFlag(flag rune) bool { return strings.ContainsRune(p.flags, flag) }

func (p *javaParser) cut(prefix string) (found bool) {
	p.rest, found = strings.CutPrefix(p.rest, prefix)
	return found
}

// skip advances the parser past the quoting markers \Q and \E, and in comments mode, (?x), also past white space and
// comments. It reports whether any input remains.
func (p *javaParser) skip() bool {
	for p.rest != "" {
		switch {
		case p.quoting && p.cut(`\E`), !p.quoting && p.cut(`\Q`):
			p.quoting = !p.quoting
		case p.quoting || !p.hasFlag('x'):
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

// peekIs reports whether the next token is the given operator, without consuming it.
func (p *javaParser) peekIs(operator string) bool {
	return p.skip() && !p.quoting && strings.HasPrefix(p.rest, operator)
}

func (p *javaParser) consume(operator string) bool { return p.peekIs(operator) && p.cut(operator) }

func (p *javaParser) next() rune {
	r, size := utf8.DecodeRuneInString(p.rest)
	p.rest = p.rest[size:]
	if size == 0 {
		p.failInvalid("it ends too early")
	}
	return r
}

// readUntil consumes the input through the next delimiter, and returns the text before the delimiter.
func (p *javaParser) readUntil(delimiter string) string {
	text, rest, found := strings.Cut(p.rest, delimiter)
	p.rest = rest
	if !found {
		p.failInvalid("missing closing " + delimiter)
	}
	return text
}

// enterNesting increments the nesting depth at the start of a group or character class, and fails if the depth exceeds
// maxNesting. The caller must decrement the depth afterwards.
func (p *javaParser) enterNesting() {
	p.nesting++
	if p.nesting > maxNesting {
		p.fail(errTooLarge)
	}
}

func (p *javaParser) parseAlternatives() *node {
	var alternatives []*node
	for more := true; more; more = p.consume("|") {
		var sequence []*node
		for p.skip() && !p.peekIs("|") && !p.peekIs(")") {
			if atom := p.parseAtom(); atom != nil {
				sequence = append(sequence, p.parseQuantifier(atom))
			}
		}
		alternatives = append(alternatives, newCompoundNode(opConcat, sequence))
	}
	return newCompoundNode(opAlternate, alternatives)
}

func newCompoundNode(op op, subs []*node) *node {
	if len(subs) == 1 {
		return subs[0]
	}
	return newNode(node{op: op, subs: subs})
}

func (p *javaParser) peekIsCount() bool {
	return p.peekIs("{") && len(p.rest) > 1 && unicode.IsDigit(rune(p.rest[1]))
}

// parseQuantifier returns the atom with its quantifier, if it has one.
func (p *javaParser) parseQuantifier(atom *node) *node {
	n := node{op: opRepeat, subs: []*node{atom}, maxCount: unbounded}
	switch {
	case p.consume("*"):
	case p.consume("+"):
		n.minCount = 1
	case p.consume("?"):
		n.maxCount = 1
	case p.peekIsCount():
		minCount, maxCount, isRange := strings.Cut(strings.TrimPrefix(p.readUntil("}"), "{"), ",")
		n.minCount = p.parseCount(minCount)
		if !isRange {
			n.maxCount = n.minCount
		} else if maxCount != "" {
			n.maxCount = p.parseCount(maxCount)
		}
		if n.maxCount < n.minCount {
			p.failInvalid("invalid repeat count")
		}
	default:
		return atom
	}
	n.lazy = p.consume("?")
	if !n.lazy && p.consume("+") {
		p.backtrackReason = "a possessive quantifier"
		return newNode(node{op: opAtomic, subs: []*node{newNode(n)}})
	}
	return newNode(n)
}

func (p *javaParser) parseCount(digits string) int {
	n, err := strconv.ParseUint(strings.TrimSpace(digits), 10, 31)
	if err != nil {
		p.failInvalid("invalid repeat count")
	}
	return int(n)
}

// parseAtom parses one atom of the expression. It returns nil for a group that only sets flags.
func (p *javaParser) parseAtom() *node {
	switch {
	case p.consume("("):
		return p.parseGroup()
	case p.consume("["):
		return setNode(p.parseClass())
	case p.consume("."):
		if p.hasFlag('s') {
			return setNode(runeSet{}.complement())
		}
		return setNode(rangesOf("\n\n\r\r\u0085\u0085\u2028\u2029").complement())
	case p.hasFlag('m') && p.consume("^"):
		p.hasLineAnchors = true
		return newAnchorNode(`\A`, atLineStart)
	case p.hasFlag('m') && p.consume("$"):
		p.hasLineAnchors = true
		return newAnchorNode(`\z`, atLineEnd)
	case p.consume("^"), p.consume(`\A`):
		return newAnchorNode(`\A`, atStart)
	case p.consume("$"), p.consume(`\Z`):
		p.hasDollar = true
		return newAnchorNode(`\z`, atLastLineEnd)
	case p.consume(`\z`):
		return newAnchorNode(`\z`, atEnd)
	case p.consume(`\b{g}`):
		p.failUnsupported(`\b{g}`)
	case p.consume(`\b`):
		return newAnchorNode(`\b`, atWordBoundary)
	case p.consume(`\B`):
		return newAnchorNode(`\B`, func(before, after string) bool { return !atWordBoundary(before, after) })
	case p.consume(`\R`):
		crlf := newCompoundNode(opConcat, []*node{setNode(rangesOf("\r\r")), setNode(rangesOf("\n\n"))})
		return newCompoundNode(opAlternate, []*node{crlf, setNode(predefinedClass("v"))})
	case p.peekIs(`\k<`), p.peekIs(`\`) && len(p.rest) > 1 && '1' <= p.rest[1] && p.rest[1] <= '9':
		return p.parseBackreference()
	case p.peekIsCount():
		return newCompoundNode(opConcat, nil) // In Java, {2} with nothing before it repeats the empty string.
	case p.consume("*"), p.consume("+"), p.consume("?"):
		p.failInvalid("missing argument to repetition operator")
	}
	if set, ok := p.parseClassEscape(); ok {
		return setNode(set)
	}
	r := p.parseLiteral()
	return setNode(p.foldCase(runeSet{{r, r}}))
}

func setNode(set runeSet) *node { return newNode(node{op: opSet, set: set}) }

func newAnchorNode(re2 string, holds func(before, after string) bool) *node {
	return newNode(node{op: opAnchor, text: re2, anchorMatches: holds})
}

// parseGroup parses a group after its opening parenthesis.
func (p *javaParser) parseGroup() *node {
	n, outerFlags := node{op: opConcat}, p.flags
	switch {
	case p.peekIs("?=") || p.peekIs("?!"):
		n.op = opLookahead
		n.negated = p.rest[1] == '!'
		p.backtrackReason = "lookahead"
		p.rest = p.rest[2:]
	case p.peekIs("?<=") || p.peekIs("?<!"):
		n.op = opLookbehind
		n.negated = p.rest[2] == '!'
		p.backtrackReason = "lookbehind"
		p.rest = p.rest[3:]
	case p.consume("?>"):
		n.op, p.backtrackReason = opAtomic, "an atomic group"
	case p.consume("?<"), p.consume("?P<"):
		p.groups++
		n.op = opCapture
		n.group = p.groups
		n.text = p.readUntil(">")
		isInvalid := func(r rune) bool { return r > unicode.MaxASCII || !atWordBoundary("", string(r)) }
		if n.text == "" || strings.ContainsFunc(n.text, isInvalid) || p.groupNamed[n.text] != 0 {
			p.failInvalid("invalid or duplicate group name")
		}
		p.groupNamed[n.text] = n.group
	case p.consume("?"):
		p.setFlags()
		if p.cut(")") {
			return nil
		} else if !p.cut(":") {
			p.failInvalid("unknown kind of group")
		}
	default:
		p.groups++
		n.op, n.group = opCapture, p.groups
	}
	p.enterNesting()
	n.subs = []*node{p.parseAlternatives()}
	if !p.consume(")") {
		p.failInvalid("missing closing )")
	}
	p.nesting--
	p.flags = outerFlags
	if n.op == opConcat {
		return n.subs[0]
	}
	return newNode(n)
}

func (p *javaParser) setFlags() {
	for on := true; p.rest != "" && strings.ContainsAny(p.rest[:1], "-idmsuxU"); {
		switch flag := string(p.next()); {
		case flag == "-":
			on = false
		case !on:
			p.flags = strings.ReplaceAll(p.flags, flag, "")
		case flag == "d" || flag == "U":
			p.failUnsupported("the flag " + flag)
		case !strings.Contains(p.flags, flag):
			p.flags += flag
		}
	}
}

func (p *javaParser) parseBackreference() *node {
	n := node{op: opBackreference}
	if p.cut(`\k<`) {
		n.group = p.groupNamed[p.readUntil(">")]
		if n.group == 0 {
			p.failInvalid(`\k names no earlier group`)
		}
	} else {
		// As in Java, a further digit is part of the backreference's number only if a group with that number exists.
		n.group, p.rest = int(p.rest[1]-'0'), p.rest[2:]
		for p.rest != "" && unicode.IsDigit(rune(p.rest[0])) && 10*n.group+int(p.rest[0]-'0') <= p.groups {
			n.group = 10*n.group + int(p.next()-'0')
		}
	}
	p.backtrackReason = "a backreference"
	if p.hasFlag('i') {
		p.failUnsupported("a backreference that ignores case")
	}
	return newNode(n)
}
