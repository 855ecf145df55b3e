package saferegexp

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// runeSet is a character class, stored as inclusive ranges that are sorted and neither overlap nor adjoin.
type runeSet [][2]rune

// union returns the set of the characters in any of the lists of ranges, which need not be sorted.
func union(lists ...runeSet) (set runeSet) {
	all := slices.Concat(lists...)
	slices.SortFunc(all, func(a, b [2]rune) int { return cmp.Compare(a[0], b[0]) })
	for _, r := range all {
		if last := len(set) - 1; last >= 0 && r[0] <= set[last][1]+1 {
			set[last][1] = max(set[last][1], r[1])
		} else {
			set = append(set, r)
		}
	}
	return set
}

// rangesOf builds a set from a string in which each pair of characters gives the first and the last character of a
// range.
func rangesOf(bounds string) (set runeSet) {
	for pair := range slices.Chunk([]rune(bounds), 2) {
		set = append(set, [2]rune(pair))
	}
	return union(set)
}

func tableSet(tables ...*unicode.RangeTable) (set runeSet) {
	add := func(first, last, stride rune) {
		if stride == 1 {
			set = append(set, [2]rune{first, last})
			return
		}
		for r := first; r <= last; r += stride {
			set = append(set, [2]rune{r, r})
		}
	}
	for _, table := range tables {
		for _, r := range table.R16 {
			add(rune(r.Lo), rune(r.Hi), rune(r.Stride))
		}
		for _, r := range table.R32 {
			add(rune(r.Lo), rune(r.Hi), rune(r.Stride))
		}
	}
	return union(set)
}

func (s runeSet) contains(r rune) bool {
	i, _ := slices.BinarySearchFunc(s, r, func(pair [2]rune, r rune) int { return cmp.Compare(pair[1], r) })
	return i < len(s) && s[i][0] <= r
}

func (s runeSet) complement() (others runeSet) {
	first := rune(0)
	for _, r := range s {
		if r[0] > first {
			others = append(others, [2]rune{first, r[0] - 1})
		}
		first = r[1] + 1
	}
	if first <= unicode.MaxRune {
		others = append(others, [2]rune{first, unicode.MaxRune})
	}
	return others
}

func (s runeSet) intersect(other runeSet) runeSet {
	return union(s.complement(), other.complement()).complement()
}

// lastCased is an upper bound for the code points of all characters that have an uppercase or lowercase variant.
const lastCased = 0x1FFFF

// withOtherCases returns s with the uppercase and lowercase variants of its characters added. It ignores code points
// greater than last. It also returns the number of characters that it examined, as a measure of its cost.
func (s runeSet) withOtherCases(last rune) (_ runeSet, work int) {
	var others runeSet
	for _, pair := range s {
		for r := pair[0]; r <= min(pair[1], last); r++ {
			work++
			for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
				if other <= last {
					others = append(others, [2]rune{other, other})
				}
			}
		}
	}
	return union(s, others), work
}

// writeRE2 writes the character class in the syntax of package regexp. The output is compact, because the translated
// expression has a length limit.
func (s runeSet) writeRE2(b *strings.Builder) {
	spell := func(r rune) string {
		switch {
		case !utf8.ValidRune(r):
			return fmt.Sprintf(`\x{%x}`, r)
		case r == '-':
			return `\-`
		}
		return regexp.QuoteMeta(string(r))
	}
	if len(s) == 1 && s[0][0] == s[0][1] {
		b.WriteString(spell(s[0][0]))
		return
	}
	b.WriteByte('[')
	if len(s) == 0 {
		b.WriteString(`^\s\S`)
	} else if others := s.complement(); 0 < len(others) && len(others) < len(s) {
		b.WriteByte('^')
		s = others
	}
	for _, r := range s {
		b.WriteString(spell(r[0]))
		if r[1] > r[0] {
			b.WriteString("-" + spell(r[1]))
		}
	}
	b.WriteByte(']')
}

// predefinedClass returns the class of an escape such as \d, or of a POSIX name such as Alpha, or nil.
func predefinedClass(name string) runeSet {
	return rangesOf(map[string]string{
		"d": "09", "w": "09AZ__az", "s": "\t\r  ", "v": "\n\r\u0085\u0085\u2028\u2029",
		"h":     "\t\t  \u00a0\u00a0\u1680\u1680\u180e\u180e\u2000\u200a\u202f\u202f\u205f\u205f\u3000\u3000",
		"Lower": "az", "Upper": "AZ", "ASCII": "\x00\x7f", "Alpha": "AZaz", "Digit": "09", "Alnum": "09AZaz",
		"Punct": "!/:@[`{~", "Graph": "!~", "Print": " ~", "Blank": "\t\t  ", "Cntrl": "\x00\x1f\x7f\x7f",
		"XDigit": "09AFaf", "Space": "\t\r  ",
	}[name])
}

// unicodeClass returns the class of a Unicode category, script or property as it is named in \p{…}, or nil.
func unicodeClass(name string) runeSet {
	for prefix := range strings.FieldsSeq("Is gc= general_category= General_Category= sc= script= Script=") {
		name = strings.TrimPrefix(name, prefix)
	}
	switch strings.ToLower(name) {
	case "alphabetic":
		return tableSet(unicode.L, unicode.Nl, unicode.Other_Alphabetic)
	case "lowercase":
		return tableSet(unicode.Ll, unicode.Other_Lowercase)
	case "uppercase":
		return tableSet(unicode.Lu, unicode.Other_Uppercase)
	case "white_space", "whitespace":
		return tableSet(unicode.White_Space)
	case "digit":
		return tableSet(unicode.Nd)
	}
	if table := cmp.Or(unicode.Categories[name], unicode.Categories[unicode.CategoryAliases[name]]); table != nil {
		return tableSet(table)
	}
	for script, table := range unicode.Scripts {
		if strings.EqualFold(script, name) {
			return tableSet(table)
		}
	}
	return nil
}
