package saferegexp

import (
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
)

// class parses a character class after its opening bracket. A ^ negates the whole class, including its intersections.
func (p *javaParser) class() runeSet {
	p.enter()
	negated := p.cut("^")
	set, members, empty := runeSet{}.complement(), runeSet{}, true
	endOperand := func() {
		if !empty { // Java ignores a missing left operand of &&.
			set, members, empty = p.counted(set.intersect(union(members))), nil, true
		}
	}
	for first := true; first || !p.take("]"); first = false {
		if !p.skip() {
			p.invalid("missing closing ]")
			break
		}
		switch {
		case p.take("&&&"): // Java's interpretation of &&& depends on the surrounding class members.
			p.unsupported("&&& in a class")
		case p.take("&&]"): // Java intersects the class with its last member, for some kinds of members.
			p.unsupported("&& at the end of a class")
		case p.take("&&"):
			endOperand()
		default:
			members, empty = append(members, p.classMember()...), false
		}
	}
	endOperand()
	if p.nesting--; negated {
		return set.complement()
	}
	return set
}

func (p *javaParser) classMember() runeSet {
	if p.take("[") {
		return p.class()
	}
	if set, ok := p.classEscape(); ok {
		return set
	}
	first := p.literal()
	last := first
	if !p.sees("-]") && !p.sees("-[") && p.take("-") {
		if p.skip(); p.rest != "" {
			last = p.literal()
		}
	}
	if last < first {
		p.invalid("invalid character class range")
		return nil
	}
	return p.folded(runeSet{{first, last}})
}

// counted returns the set, and fails if parsing has handled too many ranges.
func (p *javaParser) counted(set runeSet) runeSet {
	if p.ranges += len(set); p.ranges > maxRanges {
		p.fail(errTooLarge)
	}
	return set
}

// folded adds case variants to the set if the flag i is set. It folds only ASCII letters unless the flag u is also set.
func (p *javaParser) folded(set runeSet) runeSet {
	if !p.has('i') {
		return set
	}
	last := rune(unicode.MaxASCII)
	if p.has('u') {
		last = lastCased
	}
	set, work := set.withOtherCases(last)
	p.ranges += work / 16
	return p.counted(set)
}

// classEscape reads an escape that stands for a class, such as \d or \P{Lu}, and reports whether there was one.
func (p *javaParser) classEscape() (set runeSet, ok bool) {
	if !p.sees(`\`) || len(p.rest) < 2 || !strings.ContainsAny(p.rest[1:2], "dDhHsSvVwWpP") {
		return nil, false
	}
	letter := p.rest[1:2]
	p.rest = p.rest[2:]
	lower := strings.ToLower(letter)
	switch {
	case lower != "p":
		set = predefinedClass(lower)
	case p.cut("{"):
		set = p.property(p.until("}"))
	default:
		set = p.property(string(p.next()))
	}
	if letter != lower {
		set = set.complement()
	}
	return p.counted(set), true
}

func (p *javaParser) property(name string) runeSet {
	if set := predefinedClass(name); set != nil && len(name) > 1 {
		if p.has('i') {
			set, _ = set.withOtherCases(unicode.MaxASCII)
		}
		return set
	}
	set := unicodeClass(name)
	if set == nil {
		p.unsupported(`the Unicode property \p{` + name + "}")
	}
	if !p.has('i') {
		return set
	}
	// With the flag i, Java treats an uppercase, lowercase or titlecase class as the union of all three.
	for _, cases := range [][]string{{"Lu", "Ll", "Lt"}, {"uppercase", "lowercase", "Lt"}} {
		if slices.ContainsFunc(cases, func(c string) bool { return slices.Equal(p.counted(unicodeClass(c)), set) }) {
			return union(unicodeClass(cases[0]), unicodeClass(cases[1]), unicodeClass(cases[2]))
		}
	}
	return set
}

// literal reads one character, which may be escaped.
func (p *javaParser) literal() rune {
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
		return p.octal()
	case (r == 'x' || r == 'u') && p.cut("{"):
		return p.codePoint(p.until("}"), 16)
	case r == 'x':
		return p.hexadecimal(2)
	case r == 'u':
		return p.utf16()
	case r == 'G' || r == 'N' || r == 'X':
		p.unsupported(`\` + string(r))
	case r <= unicode.MaxASCII && (unicode.IsLetter(r) || unicode.IsDigit(r)):
		p.invalid(`invalid escape sequence \` + string(r))
	}
	return r
}

// octal reads up to three digits that are at most 0377.
func (p *javaParser) octal() rune {
	n := min(3, len(p.rest)-len(strings.TrimLeft(p.rest, "01234567")))
	if n == 3 && p.rest[0] > '3' {
		n = 2
	}
	digits := p.rest[:n]
	p.rest = p.rest[n:]
	return p.codePoint(digits, 8)
}

// utf16 reads the digits of a \u escape, and a second escape if the two are a surrogate pair.
func (p *javaParser) utf16() rune {
	r := p.hexadecimal(4)
	if rest := p.rest; utf16.IsSurrogate(r) && p.cut(`\u`) {
		if pair := utf16.DecodeRune(r, p.hexadecimal(4)); pair != unicode.ReplacementChar || p.err != nil {
			return pair
		}
		p.rest = rest
	}
	return r
}

func (p *javaParser) hexadecimal(n int) rune {
	digits := ""
	if len(p.rest) >= n {
		digits, p.rest = p.rest[:n], p.rest[n:]
	}
	return p.codePoint(digits, 16)
}

func (p *javaParser) codePoint(digits string, base int) rune {
	n, err := strconv.ParseUint(digits, base, 31)
	if err != nil || n > unicode.MaxRune {
		p.invalid("invalid character code")
		return 0
	}
	return rune(n)
}
