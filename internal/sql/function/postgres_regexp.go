package function

import (
	"cmp"
	"io"
	"regexp"
	"regexp/syntax"
	"strconv"
	"strings"
	"unicode/utf8"

	"moldau.dev/moldau/internal/base/saferegexp"
	"moldau.dev/moldau/internal/sql/types"
)

func postgresRegexps() []*Function {
	return []*Function{
		postgres("REGEXP_LIKE", posixVariant("text STRING, pattern STRING, flags STRING? -> BOOLEAN", 2,
			func(m *posixMatcher, a Args) (any, error) {
				if m.isGlobal {
					return nil, invalid("the flag g is not allowed here")
				}
				groups, err := m.find(a.text(0), 0)
				return groups != nil, err
			})),
		postgres("REGEXP_REPLACE", posixVariant(
			"text STRING, pattern STRING, replacement STRING, flags STRING? -> STRING", 3, (*posixMatcher).replace)),
		postgres("REGEXP_SPLIT_TO_ARRAY", posixVariant("text STRING, pattern STRING -> ARRAY<STRING>", -1,
			(*posixMatcher).split)),
	}
}

// posixPattern is a regular expression of PostgreSQL. Unlike one of Java, it finds the longest match, and its dot also
// matches a line break. Only the syntax that means the same in Go's package regexp is accepted.
type posixPattern struct {
	// inside is for a search that begins after the start of the text. Its ^ never matches.
	atStart, inside *regexp.Regexp
	size            int
	// hasAmbiguousGroups is true if the pattern has alternatives or repeated groups. Go and PostgreSQL can then divide
	// the same match among the groups in different ways.
	hasAmbiguousGroups bool
}

type posixMatcher struct {
	*posixPattern
	budget   *Budget
	isGlobal bool
}

// posixVariant returns a variant whose second argument is a pattern. flagsIndex is negative if it has no flags.
func posixVariant(signature string, flagsIndex int, eval func(*posixMatcher, Args) (any, error)) Variant {
	return prepared(signature, func(c *Call) error {
		var caches [2]patternCache[*posixPattern]
		c.Eval = func(b *Budget, a Args) (any, error) {
			flags, cache, mode := "", &caches[0], "(?s)"
			if flagsIndex >= 0 {
				flags = optional(a, flagsIndex, "")
			}
			if strings.Trim(flags, "gi") != "" {
				return nil, invalid("only the flags g and i are supported")
			}
			if strings.Contains(flags, "i") {
				cache, mode = &caches[1], "(?is)"
			}
			pattern, err := cache.get(b, a.text(1), func(text string) (*posixPattern, error) {
				return compilePOSIX(b, mode, text)
			})
			if err != nil {
				return nil, err
			}
			return eval(&posixMatcher{pattern, b, strings.Contains(flags, "g")}, a)
		}
		return nil
	})
}

func compilePOSIX(b *Budget, mode, text string) (*posixPattern, error) {
	const maxLength, workPerInstruction, matchesNothing = 4096, 1024, `[^\x00-\x{10FFFF}]`
	if len(text) > maxLength {
		return nil, types.ErrLimit.Errorf("the pattern is longer than %d bytes", maxLength)
	}
	if rest, ok := strings.CutPrefix(text, "(?i)"); ok {
		mode, text = "(?is)", rest
	}
	p := new(posixPattern)
	pieces, err := p.translate(text)
	if err != nil {
		return nil, err
	}
	expression := mode + strings.Join(pieces, "^")
	// A class such as \pL has hundreds of ranges, and folding the case of a range takes a step for each character.
	cost := 64*strings.Count(expression, `\p`) + saferegexp.FoldingSize(expression)
	if err := b.Spend(workPerInstruction * cost); err != nil {
		return nil, err
	}
	parsed, err := syntax.Parse(expression, syntax.Perl)
	if err == nil {
		p.size = saferegexp.Size(parsed)
		if err := b.Spend(workPerInstruction * p.size); err != nil {
			return nil, err
		}
		p.atStart, err = regexp.Compile(expression)
	}
	if err == nil {
		p.inside, err = regexp.Compile(mode + strings.Join(pieces, matchesNothing))
	}
	if err != nil {
		return nil, invalid("the pattern is not a valid regular expression")
	}
	p.atStart.Longest()
	p.inside.Longest()
	return p, nil
}

// posixClass returns the content of Go's bracket expression for a class of PostgreSQL, or "".
func posixClass(name string) string {
	switch name {
	case `\d`, "[:digit:]":
		return "0-9"
	case `\s`, "[:space:]":
		return `\t-\r\x{85}\p{Z}`
	case `\w`, "[:word:]":
		return `\pL0-9_`
	case "[:alpha:]":
		return `\pL`
	case "[:alnum:]":
		return `\pL0-9`
	case "[:upper:]":
		return `\p{Lu}`
	case "[:lower:]":
		return `\p{Ll}`
	}
	return ""
}

// translate returns the pattern in Go's syntax, divided at each anchor ^.
func (p *posixPattern) translate(text string) ([]string, error) {
	pieces, inBrackets, previous := []string{""}, false, ""
	for text != "" {
		token := nextPatternToken(text, inBrackets)
		text = text[len(token):]
		out, isQuantifier := token, strings.Contains("*+?{", token)
		isSupported := true
		switch class, negated := posixClass(token), posixClass(strings.ToLower(token)); {
		case class != "" && inBrackets:
			out = class
		case class != "":
			out = "[" + class + "]"
		case negated != "" && !inBrackets:
			out = "[^" + negated + "]"
		case token[0] == '\\':
			isSupported = len(token) == 2 && (!isAlphanumeric(token[1]) || strings.Contains("nrtfv", token[1:]))
		case inBrackets:
			inBrackets, isSupported = token != "]", token[0] != '[' || token == "["
			if token == "-" && len(text) > 2 && text[0] != ']' && text[1] == '-' && text[2] != ']' {
				isSupported = false // Two ranges share an end, as in a-c-e.
			}
		case token[0] == '[':
			inBrackets = true
		case token == "^":
			pieces, out = append(pieces, ""), ""
		case token == "{" && !startsWithBounds(text):
			isSupported = false
		case token == "|", isQuantifier && previous == ")":
			p.hasAmbiguousGroups = true
		case isQuantifier:
			isSupported = previous == "" || !strings.Contains("(*+?}^$", previous)
		}
		if !isSupported {
			return nil, types.ErrData.Errorf("the pattern has syntax that is not supported here").WithHint(
				`avoid lookaround, lazy quantifiers, backreferences, and escapes other than \d, \s and \w`)
		}
		pieces[len(pieces)-1] += out
		previous = token
	}
	return pieces, nil
}

func nextPatternToken(text string, inBrackets bool) string {
	prefixes := []string{"(?:", "[^]", "[]", "[^"}
	if inBrackets {
		if end := strings.Index(text, ":]"); strings.HasPrefix(text, "[:") && end > 0 {
			return text[:end+2]
		}
		prefixes = []string{"[:", "[.", "[="}
	}
	for _, prefix := range prefixes {
		if strings.HasPrefix(text, prefix) {
			return prefix
		}
	}
	start := 0
	if text[0] == '\\' {
		start = 1
	}
	_, size := utf8.DecodeRuneInString(text[start:])
	return text[:start+size]
}

// startsWithBounds reports whether text is the rest of a quantifier such as {2} or {2,5}, with counts up to 255.
func startsWithBounds(text string) bool {
	bounds, _, found := strings.Cut(text, "}")
	low, high, _ := strings.Cut(bounds, ",")
	_, lowErr := strconv.ParseUint(low, 10, 8)
	_, highErr := strconv.ParseUint(cmp.Or(high, low), 10, 8)
	return found && lowErr == nil && highErr == nil
}

func isAlphanumeric(c byte) bool { return '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'z' }

// meteredReader charges the work of matching each character. It ends early if the budget is exhausted.
type meteredReader struct {
	*strings.Reader
	matcher *posixMatcher
}

func (r meteredReader) ReadRune() (rune, int, error) {
	if r.matcher.budget.Spend(r.matcher.size) != nil {
		return 0, 0, io.EOF
	}
	return r.Reader.ReadRune()
}

// find returns the start and the end of each group of the first match from an offset, or nil.
func (m *posixMatcher) find(text string, from int) ([]int, error) {
	re := m.atStart
	if from > 0 {
		re = m.inside
	}
	groups := re.FindReaderSubmatchIndex(meteredReader{strings.NewReader(text[from:]), m})
	for i := range groups {
		if groups[i] >= 0 {
			groups[i] += from
		}
	}
	return groups, m.budget.Spend(elementSize)
}

// each calls visit for each match. An empty match may directly follow another match.
func (m *posixMatcher) each(text string, visit func(groups []int) error) error {
	for from := 0; from <= len(text); {
		groups, err := m.find(text, from)
		if groups == nil || err != nil {
			return err
		}
		if err := visit(groups); err != nil || !m.isGlobal {
			return err
		}
		from = groups[1]
		if groups[0] == groups[1] {
			from += max(byteOffset(text[from:], 1), 1)
		}
	}
	return nil
}

// group returns the text of a group, or NULL.
func (m *posixMatcher) group(text string, groups []int, n int) (any, error) {
	switch {
	case 2*n >= len(groups):
		return nil, nil
	case n > 0 && m.hasAmbiguousGroups:
		return nil, types.ErrData.Errorf("cannot use a group of a pattern that has | or a repeated group").
			WithHint("use REGEXP_EXTRACT, which has Java's rules")
	}
	return groupText(text, [2]int(groups[2*n:])), nil
}

// extract returns the first group of the first match, or the whole match if the pattern has no group.
func (m *posixMatcher) extract(a Args) (any, error) {
	groups, err := m.find(a.text(0), 0)
	if err != nil {
		return nil, err
	}
	return m.group(a.text(0), groups, min(m.atStart.NumSubexp(), 1))
}

func (m *posixMatcher) replace(a Args) (any, error) {
	var result strings.Builder
	text, start := a.text(0), 0
	err := m.each(text, func(groups []int) error {
		result.WriteString(text[start:groups[0]])
		start = groups[1]
		return m.expand(&result, a.text(2), text, groups)
	})
	result.WriteString(text[start:])
	return result.String(), err
}

// expand writes a replacement, in which \1 to \9 stand for groups, \& for the match, and \\ for a backslash.
func (m *posixMatcher) expand(result *strings.Builder, replacement, text string, groups []int) error {
	err := m.budget.Spend(len(replacement))
	for rest := replacement; rest != "" && err == nil; err = m.budget.fits(result.Len()) {
		n := -1
		if rest[0] == '\\' && len(rest) > 1 {
			n = strings.IndexByte(`&123456789\`, rest[1])
		}
		switch n {
		case -1:
			result.WriteByte(rest[0])
			rest = rest[1:]
		case 10:
			result.WriteByte('\\')
			rest = rest[2:]
		default:
			group, err := m.group(text, groups, n)
			if err != nil {
				return err
			}
			result.WriteString(valueOrZero[string](group))
			rest = rest[2:]
		}
	}
	return err
}

func (m *posixMatcher) split(a Args) (any, error) {
	text, start, parts := a.text(0), 0, []any{}
	m.isGlobal = true
	err := m.each(text, func(groups []int) error {
		// An empty match does not split at either end of the text, or directly after another match.
		if groups[1] > start && groups[0] < len(text) {
			parts, start = append(parts, detach(text[start:groups[0]])), groups[1]
		}
		return m.budget.fits(len(parts) * elementSize)
	})
	return append(parts, detach(text[start:])), err
}
