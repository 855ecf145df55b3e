package syntax

import (
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/spelling"
	"moldau.dev/moldau/internal/sql/types"
)

// Errorf returns an error of the class types.ErrInvalid that points at a node.
func Errorf(n Node, format string, args ...any) *types.Error {
	return types.Errorf(types.Position(n.Position()), format, args...)
}

func errorf(n Node, format string, args ...any) *types.Error {
	return types.ErrSyntax.Errorf(format, args...).At(types.Position(n.Position()))
}

func limitErrorf(n Node, format string, args ...any) *types.Error {
	return types.ErrLimit.Errorf(format, args...).At(types.Position(n.Position()))
}

const (
	// probeBudget limits the terminals that are parsed to explain one error.
	probeBudget = 20_000
	// maxExpected limits the alternatives that a hint lists.
	maxExpected = 14
	// maxShownWord limits the bytes of a word in a message.
	maxShownWord = 64
)

// mismatch explains why an input does not match the grammar. It needs no knowledge of the rules, because it probes: it
// changes the input, parses it again, and checks whether the parser gets further.
type mismatch struct {
	input    []terminal
	index    int // of the first terminal that does not fit; len(input) if the input ends too early
	end      Pos
	progress func([]terminal) int
	budget   int
}

// progress returns the number of terminals that fit the rule R, plus one if the input is complete.
func progress[R any](input []terminal) int {
	matched, n := match[R](input)
	if matched != nil {
		n++
	}
	return n
}

func (m *mismatch) explain() error {
	if hint := m.commonMistake(); hint != "" {
		return m.unexpected(m.index).WithHint("%s", hint)
	}
	if i, keyword := m.findMisspelling(); keyword != "" {
		return m.unexpected(i).WithHint("did you mean %s?", keyword)
	}
	err := m.unexpected(m.index)
	if m.index < len(m.input) {
		if word := m.input[m.index].Value; isReserved(word) && word != "FROM" && m.isRepairedBy(m.index, "X") {
			return err.WithHint("%s is a reserved word; to use it as a name, write %s", word, backquote(word))
		}
	}
	if expected := m.expected(); len(expected) > 0 && len(expected) <= maxExpected && m.budget >= 0 {
		last := len(expected) - 1
		if last == 0 {
			return err.WithHint("expected %s", expected[0])
		}
		return err.WithHint("expected %s or %s", strings.Join(expected[:last], ", "), expected[last])
	}
	return err
}

// commonMistake returns a hint for an unquoted topic name, or for syntax that only other databases have.
func (m *mismatch) commonMistake() string {
	if m.index == len(m.input) {
		return ""
	}
	switch word, isFirst := m.input[m.index].Value, m.index == 0; {
	case isFirst && word == "DESC":
		return "did you mean DESCRIBE?"
	case isFirst && word == "UPDATE":
		return "to replace a row of a table, INSERT a row with the same key"
	case isFirst && word == "DELETE":
		return "to delete a row of a table, produce a record with its key and a null value"
	case isFirst:
	case m.isInOver():
		return "only ROW_NUMBER() OVER (PARTITION BY ... ORDER BY ...) is supported, in a SELECT without EMIT; " +
			"for frames and named windows, see docs/guides/flink-sql.md"
	case word == "-" && m.input[m.index-1].Type == nameTerminal:
		return "write a name with a hyphen in backquotes, as in `my-topic`"
	case word == "," && m.input[0].Value == "INSERT" && m.input[m.index-1].Value == ")" && m.accepts(";"):
		return "write one INSERT for each row"
	}
	return ""
}

// isInOver reports whether the error is at the frame or at the name of a window function.
func (m *mismatch) isInOver() bool {
	isOver := func(t terminal) bool { return t.Value == "OVER" }
	isFrame := slices.Contains([]string{"ROWS", "RANGE", "GROUPS"}, m.input[m.index].Value)
	return isOver(m.input[m.index-1]) || isFrame && slices.ContainsFunc(m.input[:m.index], isOver)
}

// unexpected returns an error about the terminal with index i. It never quotes a string, which may be a password.
func (m *mismatch) unexpected(i int) *types.Error {
	if i == len(m.input) {
		return errorf(m.end, "unexpected end of the statement")
	}
	switch t := m.input[i]; {
	case t.Value == ";":
		return errorf(posOf(t), "unexpected end of the statement")
	case t.Type == stringTerminal:
		return errorf(posOf(t), "unexpected string")
	case isWordByte(t.Value[0]):
		return errorf(posOf(t), "unexpected %.*s", maxShownWord, t.Value)
	default:
		return errorf(posOf(t), "unexpected %.*q", maxShownWord, t.Value)
	}
}

// findMisspelling returns the index of a misspelled keyword and its correct spelling. It also checks the word before
// the error, because the parser takes a misspelled keyword for an alias, as in FROM s WINDW TUMBLING.
func (m *mismatch) findMisspelling() (int, string) {
	const attemptsPerWord = 3
	for i := max(m.index-1, 0); i <= m.index && i < len(m.input); i++ {
		candidates := Keywords()
		for range attemptsPerWord {
			keyword, ok := spelling.Nearest(m.input[i].Value, candidates)
			if !ok || !isWord(m.input[i].Value) || isReserved(m.input[i].Value) {
				break
			}
			if m.isRepairedBy(i, keyword) {
				return i, keyword
			}
			candidates = slices.DeleteFunc(candidates, func(c string) bool { return c == keyword })
		}
	}
	return 0, ""
}

// isRepairedBy reports whether the parser gets past the error and the terminal after it if text replaces terminal i.
func (m *mismatch) isRepairedBy(i int, text string) bool {
	return m.probe(slices.Concat(m.input[:i], sample(text), m.input[i+1:])) > min(m.index+1, len(m.input))
}

// expected describes what could stand in the place of the error.
func (m *mismatch) expected() []string {
	if m.accepts("CAST (") {
		return []string{"an expression"}
	}
	if m.accepts(";") {
		if m.index < len(m.input) && m.probe(m.input[m.index:]) > 1 {
			return []string{`";" and one statement at a time`}
		}
		return nil
	}
	var expected []string
	add := func(text, description string) {
		if m.accepts(text) {
			expected = append(expected, description)
		}
	}
	// After a value, the operators are too many to be useful.
	if m.accepts(":: X") {
		for _, text := range []string{",", ")", "]", ":=", "AS", "WHEN", "THEN", "ELSE", "END"} {
			add(text, either(isWord(text), text, strconv.Quote(text)))
		}
		return append(expected, "an operator")
	}
	add("''", "a string in single quotes")
	add("1", "a number")
	if m.accepts("X") {
		add(")", `")"`)
		add("ON", "ON")
		return append(expected, either(m.accepts("ARRAY < X >"), "a type", "a name"))
	}
	for _, symbol := range []string{",", "(", ")", "]", "<", ">", "=", ":="} {
		add(symbol, strconv.Quote(symbol))
	}
	// After an item of a list, the separator is more likely than any keyword that could extend the item.
	if m.accepts(",") {
		return slices.DeleteFunc(expected, func(e string) bool { return e == `"("` })
	}
	for _, keyword := range keywords() {
		add(keyword, keyword)
	}
	return expected
}

// accepts reports whether text can follow the terminals that fit.
func (m *mismatch) accepts(text string) bool {
	if m.budget < 0 {
		return false
	}
	input := slices.Concat(m.input[:m.index], sample(text))
	return m.probe(input) >= len(input)
}

func (m *mismatch) probe(input []terminal) int {
	m.budget -= len(input)
	if m.budget < 0 {
		return 0
	}
	return m.progress(input)
}

func sample(text string) []terminal {
	var input []terminal
	for t := range Tokens(text) {
		input = append(input, terminalOf(t, ""))
	}
	return input
}
