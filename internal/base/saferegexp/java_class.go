package saferegexp

import (
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
)

// parseClass parses a character class after its opening bracket. A ^ negates the whole class, including its
// intersections.
func (p *javaParser) parseClass() runeSet {
	p.enterNesting()
	negated := p.cut("^")
	set := runeSet{}.complement()
	members := runeSet{}
	empty := true
	endOperand := func() {
		if !empty { // Java ignores a missing left operand of &&.
			set = p.countRanges(set.intersect(union(members)))
			members = nil
			empty = true
		}
	}
	for first := true; first || !p.consume("]"); first = false {
		if !p.skip() {
			p.failInvalid("missing closing ]")
			break
		}
		switch {
		case p.consume("&&&"):
			// Reject &&& in a character class, because its meaning in Java depends on the surrounding class members.
			p.failUnsupported("&&& in a class")
		case p.consume("&&]"):
			// Reject && at the end of a character class, because its meaning in Java depends on the kind of the last
			// class member.
			p.failUnsupported("&& at the end of a class")
		case p.consume("&&"):
			endOperand()
		default:
			members, empty = append(members, p.parseClassMember()...), false
		}
	}
	endOperand()
	p.nesting--
	if negated {
		return set.complement()
	}
	return set
}

func (p *javaParser) parseClassMember() runeSet {
	if p.consume("[") {
		return p.parseClass()
	}
	if set, ok := p.parseClassEscape(); ok {
		return set
	}
	first := p.parseLiteral()
	last := first
	if !p.peekIs("-]") && !p.peekIs("-[") && p.consume("-") {
		p.skip()
		if p.rest != "" {
			last = p.parseLiteral()
		}
	}
	if last < first {
		p.failInvalid("invalid character class range")
		return nil
	}
	return p.foldCase(runeSet{{first, last}})
}

// countRanges adds the set's character ranges to the parser's total, and returns the set. Parsing fails if the total
// exceeds maxRanges.
func (p *javaParser) countRanges(set runeSet) runeSet {
	p.ranges += len(set)
	if p.ranges > maxRanges {
		p.fail(errTooLarge)
	}
	return set
}

// foldCase adds case variants to the set if the flag i is set. It folds only ASCII letters unless the flag u is also
// set.
func (p *javaParser) foldCase(set runeSet) runeSet {
	if !p.hasFlag('i') {
		return set
	}
	last := rune(unicode.MaxASCII)
	if p.hasFlag('u') {
		last = lastCased
	}
	set, work := set.withOtherCases(last)
	p.ranges += work / 16
	return p.countRanges(set)
}

// parseClassEscape reads an escape that stands for a class, such as \d or \P{Lu}, and reports whether there was one.
func (p *javaParser) parseClassEscape() (set runeSet, ok bool) {
	if !p.peekIs(`\`) || len(p.rest) < 2 || !strings.ContainsAny(p.rest[1:2], "dDhHsSvVwWpP") {
		return nil, false
	}
	letter := p.rest[1:2]
	p.rest = p.rest[2:]
	lower := strings.ToLower(letter)
	switch {
	case lower != "p":
		set = predefinedClass(lower)
	case p.cut("{"):
		set = p.propertySet(p.readUntil("}"))
	default:
		set = p.propertySet(string(p.next()))
	}
	if letter != lower {
		set = set.complement()
	}
	return p.countRanges(set), true
}

func (p *javaParser) propertySet(name string) runeSet {
	if set := predefinedClass(name); set != nil && len(name) > 1 {
		if p.hasFlag('i') {
			set, _ = set.withOtherCases(unicode.MaxASCII)
		}
		return set
	}
	set := unicodeClass(name)
	if set == nil {
		p.failUnsupported(`the Unicode property \p{` + name + "}")
	}
	if !p.hasFlag('i') {
		return set
	}
	// With the flag i, Java treats an uppercase, lowercase or titlecase class as the union of all three.
	for _, cases := range [][]string{{"Lu", "Ll", "Lt"}, {"uppercase", "lowercase", "Lt"}} {
		if slices.ContainsFunc(cases, func(c string) bool {
			return slices.Equal(p.countRanges(unicodeClass(c)), set)
		}) {
			return union(unicodeClass(cases[0]), unicodeClass(cases[1]), unicodeClass(cases[2]))
		}
	}
	return set
}

// parseLiteral reads one character, which may be escaped.
func (p *javaParser) parseLiteral() rune {
	if p.quoting || !p.cut(`\`) {
		return p.next()
	}
	r := p.next()
	if i := strings.IndexRune("tnrfae", r); i >= 0 {
		return rune("\t\n\r\f\a\x1b"[i])
	}
	switch {
	case r == 'c':
		return p.next() ^ 0x40
	case r == '0':
		return p.parseOctal()
	case (r == 'x' || r == 'u') && p.cut("{"):
		return p.codePoint(p.readUntil("}"), 16)
	case r == 'x':
		return p.parseHex(2)
	case r == 'u':
		return p.parseUTF16()
	case r == 'G' || r == 'N' || r == 'X':
		p.failUnsupported(`\` + string(r))
	case r <= unicode.MaxASCII && (unicode.IsLetter(r) || unicode.IsDigit(r)):
		p.failInvalid(`invalid escape sequence \` + string(r))
	}
	return r
}

// parseOctal reads an octal escape of up to three digits, whose value is at most 0377.
func (p *javaParser) parseOctal() rune {
	n := min(3, len(p.rest)-len(strings.TrimLeft(p.rest, "01234567")))
	if n == 3 && p.rest[0] > '3' {
		n = 2
	}
	digits := p.rest[:n]
	p.rest = p.rest[n:]
	return p.codePoint(digits, 8)
}

// parseUTF16 reads the digits of a \u escape, and a second escape if the two are a surrogate pair.
func (p *javaParser) parseUTF16() rune {
	r := p.parseHex(4)
	if rest := p.rest; utf16.IsSurrogate(r) && p.cut(`\u`) {
		if pair := utf16.DecodeRune(r, p.parseHex(4)); pair != unicode.ReplacementChar || p.err != nil {
			return pair
		}
		p.rest = rest
	}
	return r
}

func (p *javaParser) parseHex(n int) rune {
	digits := ""
	if len(p.rest) >= n {
		digits, p.rest = p.rest[:n], p.rest[n:]
	}
	return p.codePoint(digits, 16)
}

func (p *javaParser) codePoint(digits string, base int) rune {
	n, err := strconv.ParseUint(digits, base, 31)
	if err != nil || n > unicode.MaxRune {
		p.failInvalid("invalid character code")
		return 0
	}
	return rune(n)
}
