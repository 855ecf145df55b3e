package saferegexp

import (
	"strings"
	"unicode/utf8"
)

const (
	// maxMatchDepth limits the recursion depth of the backtracking matcher, and thereby its stack to some tens of MiB.
	// Each repetition of a group uses several levels, so a group can repeat about ten thousand times. Java's matcher
	// overflows its stack sooner.
	maxMatchDepth = 50_000
	// visitsPerStep is the amount of work that the backtracking matcher counts as one step, in visited syntax tree
	// nodes or characters. The caller sets a limit on the number of steps.
	visitsPerStep = 4
)

// backtracker holds the state of one backtracking search. Positions are byte offsets in text.
type backtracker struct {
	text  string
	spend func(int) bool
	// captures has the start and end of each group, with a start of -1 if the group has not matched.
	captures      [][2]int
	visits, depth int
	// exhausted is set when the match exceeds its step limit or its recursion depth limit. From then on, every
	// subexpression fails to match, and the result is discarded.
	exhausted bool
}

func backtrack(j *Java, text string) (bool, error) {
	groups, err := j.FindGroups(text, 0)
	return groups != nil, err
}

// FindGroups returns the first match that starts at or after the byte offset from, or nil. The result has the start and
// the end of the whole match, followed by those of each group. A group that has not matched starts at -1. FindGroups
// always uses the backtracking matcher. The only error is ErrTooExpensive.
func (j *Java) FindGroups(text string, from int) ([][2]int, error) {
	m := backtracker{text: text, spend: j.spend, captures: make([][2]int, j.groups+1)}
	for i := range m.captures {
		m.captures[i][0] = -1
	}
	accept := func(end int) bool {
		m.captures[0][1] = end
		return true
	}
	m.visit(len(m.captures))
	for at := from; at <= len(text) && !m.exhausted; at++ {
		if m.isCharacterStart(at) && m.match(j.root, at, accept) && !m.exhausted {
			m.captures[0][0] = at
			return m.captures, nil
		}
	}
	if m.exhausted {
		return nil, ErrTooExpensive
	}
	return nil, nil
}

// visit adds n to the work that the current match has done, counted in syntax tree nodes or characters. It returns
// false once the work exceeds the caller's step limit.
func (m *backtracker) visit(n int) bool {
	m.visits += n
	if m.visits >= visitsPerStep {
		m.exhausted = m.exhausted || !m.spend(m.visits/visitsPerStep)
		m.visits %= visitsPerStep
	}
	return !m.exhausted
}

func (m *backtracker) isCharacterStart(at int) bool {
	return at == len(m.text) || utf8.RuneStart(m.text[at])
}

// match tries every possible match of the subexpression n at a position in the text, in the order in which Java tries
// them. It calls next with the end position of each match until next returns true.
func (m *backtracker) match(n *node, at int, next func(end int) bool) bool {
	m.depth++
	m.exhausted = m.exhausted || m.depth > maxMatchDepth
	found := m.visit(1) && m.matchOp(n, at, next)
	m.depth--
	return found
}

func (m *backtracker) matchOp(n *node, at int, next func(int) bool) bool {
	switch n.op {
	case opSet:
		end, ok := m.matchCharacter(n.set, at)
		return ok && next(end)
	case opAnchor:
		return n.anchorMatches(m.text[:at], m.text[at:]) && next(at)
	case opConcat:
		return m.matchConcat(n.subs, at, next)
	case opAlternate:
		for _, sub := range n.subs {
			if found := m.match(sub, at, next); found || m.exhausted {
				return found
			}
		}
		return false
	case opRepeat:
		if n.subs[0].op == opSet {
			return m.matchRepeatSet(n, at, next)
		}
		return m.matchRepeat(n, 0, at, next)
	case opCapture:
		return m.match(n.subs[0], at, func(end int) bool {
			before := m.captures[n.group]
			m.captures[n.group] = [2]int{at, end}
			if next(end) {
				return true
			}
			m.captures[n.group] = before
			return false
		})
	case opBackreference:
		if n.group >= len(m.captures) || m.captures[n.group][0] < 0 {
			return false
		}
		captured := m.text[m.captures[n.group][0]:m.captures[n.group][1]]
		return m.visit(len(captured)/64) && strings.HasPrefix(m.text[at:], captured) && next(at+len(captured))
	case opAtomic:
		first := at
		return m.match(n.subs[0], at, func(end int) bool {
			first = end
			return true
		}) && next(first)
	case opLookahead:
		return m.match(n.subs[0], at, func(int) bool { return true }) != n.negated && next(at)
	default:
		return m.matchLookbehind(n.subs[0], at) != n.negated && next(at)
	}
}

// matchCharacter reports whether the character at byte offset at is in set, and returns the offset after that
// character.
func (m *backtracker) matchCharacter(set runeSet, at int) (end int, ok bool) {
	r, size := utf8.DecodeRuneInString(m.text[at:])
	return at + size, size > 0 && set.contains(r)
}

func (m *backtracker) matchConcat(nodes []*node, at int, next func(int) bool) bool {
	if len(nodes) == 0 {
		return next(at)
	}
	return m.match(nodes[0], at, func(end int) bool { return m.matchConcat(nodes[1:], end, next) })
}

// matchRepeat matches the remaining iterations of a quantified subexpression, such as (ab)*, after count iterations
// have matched.
func (m *backtracker) matchRepeat(n *node, count, at int, next func(int) bool) bool {
	again := func() bool {
		return count < n.maxCount && m.match(n.subs[0], at, func(end int) bool {
			if end == at { // Stop repeating after an empty match, which would otherwise loop forever.
				return next(end)
			}
			return m.matchRepeat(n, count+1, end, next)
		})
	}
	switch {
	case count < n.minCount:
		return again()
	case n.lazy:
		return next(at) || again()
	}
	return again() || m.visit(1) && next(at)
}

// matchRepeatSet is like matchRepeat, but for the repetition of a single character. It does not recurse, so it works on
// long strings.
func (m *backtracker) matchRepeatSet(n *node, at int, next func(int) bool) bool {
	count := 0
	for ; m.visit(1); count++ {
		if n.lazy && count >= n.minCount && next(at) {
			return true
		}
		end, ok := m.matchCharacter(n.subs[0].set, at)
		if !ok || count == n.maxCount {
			break
		}
		at = end
	}
	for ; !n.lazy && count >= n.minCount && m.visit(1); count-- {
		if next(at) {
			return true
		}
		_, size := utf8.DecodeLastRuneInString(m.text[:at])
		at -= size
	}
	return false
}

// matchLookbehind reports whether the subexpression n matches text that ends at byte offset at.
func (m *backtracker) matchLookbehind(n *node, at int) bool {
	for start := at; start >= 0 && (at-start)/utf8.UTFMax <= n.width && m.visit(1); start-- {
		if m.isCharacterStart(start) && m.match(n, start, func(end int) bool { return end == at }) {
			return true
		}
	}
	return false
}

// lineTerminators lists the characters that end a line in Java. The sequence "\r\n" also counts as one terminator.
const lineTerminators = "\n\r\u0085\u2028\u2029"

func isLineTerminator(r rune) bool { return strings.ContainsRune(lineTerminators, r) }

// Each anchor function receives the text before and after a position, and reports whether the anchor matches there.

func atStart(before, _ string) bool { return before == "" }

func atEnd(_, after string) bool { return after == "" }

func insideCRLF(before, after string) bool {
	return strings.HasSuffix(before, "\r") && strings.HasPrefix(after, "\n")
}

func atLineStart(before, after string) bool {
	last, _ := utf8.DecodeLastRuneInString(before)
	return after != "" && (before == "" || isLineTerminator(last) && !insideCRLF(before, after))
}

func atLineEnd(before, after string) bool {
	first, _ := utf8.DecodeRuneInString(after)
	return after == "" || isLineTerminator(first) && !insideCRLF(before, after)
}

func atLastLineEnd(before, after string) bool {
	_, size := utf8.DecodeRuneInString(after)
	return (size == len(after) || after == "\r\n") && atLineEnd(before, after)
}

// atWordBoundary reports whether \b matches. Only ASCII characters count as word characters, as in Java 19 and later.
func atWordBoundary(before, after string) bool {
	isWord := func(c byte) bool { return c == '_' || '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'z' }
	return (before != "" && isWord(before[len(before)-1])) != (after != "" && isWord(after[0]))
}
