package datagen

import (
	"fmt"
	"math/rand/v2"
	"regexp/syntax"
	"unicode/utf8"

	"moldau.dev/moldau/internal/schema/jsontree"
)

// extraRepeats is the maximum number of repetitions that * and + add to their minimum.
const extraRepeats = 8

// text returns a generator of strings.
func (p *plan) text(args jsontree.Node, copies int64) (generator, error) {
	prefix, suffix := args.Get("prefix").Text(), args.Get("suffix").Text()
	low, high := lengthBounds(args.Get("length"))
	expression := args.Get("regex").Text()
	if expression == "" {
		length, _, err := p.length(args, copies)
		return func(r *rand.Rand) any {
			letters := make([]byte, length(r))
			for i := range letters {
				letters[i] = 'a' + byte(r.IntN(26))
			}
			return prefix + string(letters) + suffix
		}, err
	}
	pattern, err := syntax.Parse(expression, syntax.Perl)
	if err != nil {
		return nil, fmt.Errorf("regex: %w", err)
	}
	m := matcher{extra: extraRepeats}
	if args.Get("length") == nil {
		low, high = 0, maxRecordSize
	} else {
		m.extra = int(min(max(high, 0), maxRecordSize))
	}
	return func(r *rand.Rand) any {
		return prefix + string(m.withLength(r, pattern, low, high)) + suffix
	}, m.reserve(p, pattern, copies)
}

// matcher generates strings that match a regular expression.
type matcher struct {
	// extra is the maximum number of repetitions that * and + add to their minimum.
	extra int
}

// withLength tries a number of times to generate a match with a length from low to high-1.
func (m matcher) withLength(r *rand.Rand, pattern *syntax.Regexp, low, high int64) (text []byte) {
	for range 100 {
		text = m.append(text[:0], r, pattern)
		if length := int64(utf8.RuneCount(text)); low <= length && length < high {
			break
		}
	}
	return text
}

// repeats returns the bounds for the repetitions of the children of an expression.
func (m matcher) repeats(re *syntax.Regexp) (low, high int) {
	switch {
	case re.Op == syntax.OpQuest:
		return 0, 1
	case re.Op == syntax.OpStar:
		return 0, m.extra
	case re.Op == syntax.OpPlus:
		return 1, 1 + m.extra
	case re.Op == syntax.OpRepeat && re.Max < 0:
		return re.Min, re.Min + m.extra
	case re.Op == syntax.OpRepeat:
		return re.Min, re.Max
	}
	return 1, 1
}

func (m matcher) reserve(p *plan, re *syntax.Regexp, copies int64) error {
	_, high := m.repeats(re)
	copies, err := p.reserve(copies, int64(max(high, len(re.Rune))))
	for i := 0; i < len(re.Sub) && err == nil; i++ {
		err = m.reserve(p, re.Sub[i], copies)
	}
	return err
}

func (m matcher) append(dst []byte, r *rand.Rand, re *syntax.Regexp) []byte {
	switch re.Op {
	case syntax.OpLiteral:
		return append(dst, string(re.Rune)...)
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return appendFromClass(dst, r, []rune{' ', '~'})
	case syntax.OpCharClass:
		return appendFromClass(dst, r, re.Rune)
	case syntax.OpAlternate:
		return m.append(dst, r, re.Sub[r.IntN(len(re.Sub))])
	}
	low, high := m.repeats(re)
	for range low + r.IntN(high-low+1) {
		for _, sub := range re.Sub {
			dst = m.append(dst, r, sub)
		}
	}
	return dst
}

// appendFromClass appends a character from pairs of inclusive bounds. It prefers printable ASCII, because a class such
// as [^,] would otherwise give mostly unassigned code points.
func appendFromClass(dst []byte, r *rand.Rand, ranges []rune) []byte {
	var buffer [95]byte
	printable := buffer[:0]
	for i := 0; i < len(ranges); i += 2 {
		for c := max(ranges[i], ' '); c <= min(ranges[i+1], '~'); c++ {
			printable = append(printable, byte(c))
		}
	}
	switch {
	case len(printable) > 0:
		return append(dst, printable[r.IntN(len(printable))])
	case len(ranges) == 0:
		return dst
	}
	i := 2 * r.IntN(len(ranges)/2)
	return utf8.AppendRune(dst, ranges[i]+r.Int32N(ranges[i+1]-ranges[i]+1))
}
