package debezium

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/connect/connectors/debezium/incremental"
)

// The condition of a snapshot is SQL from a user who may only be allowed to write to the signal table or topic. It runs
// with the connector's credentials, and a read-only transaction would still let it drop replication slots, end
// sessions, or disclose other tables in an error message. It is therefore never passed on as text. It is split into
// tokens from a short list, and written again with the connector's own quoting. The server checks the grammar.

// conditionTokens matches a string, a quoted name, a number, now(), a word or an operator. Its groups are tokenKinds.
var conditionTokens = regexp.MustCompile(`^(?:('(?:[^'\x00]|'')*')|("(?:[^"]|"")+"|` + "`(?:[^`]|``)+`" +
	`)|(\d+(?:\.\d+)?\b|(?i:now)\(\)|<=|>=|<>|!=|[-+*/%=<>(),])|([\pL_][\pL\d_$]*))`)

// conditionKeywords lists the words that a condition may have besides the names of columns.
const conditionKeywords = " AND OR NOT IN BETWEEN LIKE ILIKE IS NULL TRUE FALSE CURRENT_DATE CURRENT_TIMESTAMP "

type tokenKind int

const (
	stringToken tokenKind = iota + 1
	quotedToken
	// plainToken is a number, an operator or a keyword.
	plainToken
	wordToken
)

type token struct {
	kind tokenKind
	// text has no quotes.
	text string
}

// lexCondition returns the tokens of a condition. It rejects function calls and unbalanced parentheses.
func lexCondition(condition string) (tokens []token, _ error) {
	const hint = "Use only columns, literals, comparisons, arithmetic, AND, OR, NOT, IN, BETWEEN, LIKE and IS NULL"
	if len(condition) > incremental.MaxConditionBytes {
		return nil, fmt.Errorf("the condition has more than %d bytes", incremental.MaxConditionBytes)
	}
	depth := 0
	for rest := strings.TrimSpace(condition); rest != "" && depth >= 0; {
		groups := conditionTokens.FindStringSubmatch(rest)
		if groups == nil {
			return nil, fmt.Errorf("the condition is not supported at %.20q. %s", rest, hint)
		}
		t := token{tokenKind(1 + slices.Index(groups[1:], groups[0])), groups[0]}
		rest = strings.TrimSpace(rest[len(t.text):])
		switch quote := t.text[:1]; {
		case t.kind == stringToken || t.kind == quotedToken:
			t.text = strings.ReplaceAll(t.text[1:len(t.text)-1], quote+quote, quote)
		case t.kind == wordToken && isListed(conditionKeywords, t.text):
			t = token{plainToken, strings.ToUpper(t.text)}
		case t.text == "(":
			depth++
		case t.text == ")":
			depth--
		}
		if (t.kind == wordToken || t.kind == quotedToken) && strings.HasPrefix(rest, "(") {
			return nil, fmt.Errorf("the condition must not call %.64q. %s", t.text, hint)
		}
		tokens = append(tokens, t)
	}
	if depth != 0 {
		return nil, errors.New("the parentheses of the condition are not balanced")
	}
	return tokens, nil
}

// isListed reports whether a list has a word, in any case. It folds only ASCII letters, as the servers do.
func isListed(list, word string) bool {
	upper := strings.ToUpper(word)
	return len(upper) == len(word) && strings.Contains(list, " "+upper+" ")
}

// SafeCondition returns a user's condition as SQL in parentheses, or "" if it is empty. The condition may use only the
// columns that the events show unchanged, because the selected rows would otherwise disclose the other values.
func (t *Table) SafeCondition(condition string, quoteName, quoteString func(string) string) (string, error) {
	tokens, err := lexCondition(condition)
	if err != nil || len(tokens) == 0 {
		return "", err
	}
	parts := make([]string, len(tokens))
	for i, next := range tokens {
		switch column, isShown := t.shownColumn(next.text); {
		case next.kind == plainToken || isTypeWord(tokens, i):
			parts[i] = next.text
		case next.kind == stringToken:
			parts[i] = quoteString(next.text)
		case isShown:
			parts[i] = quoteName(column)
		default:
			return "", &incremental.ConditionError{
				Err: fmt.Errorf("%.64q in the condition is not a column that the events show unchanged", next.text),
			}
		}
	}
	return "(" + strings.Join(parts, " ") + ")", nil
}

// shownColumn returns the column with a name, unless it is excluded, masked or truncated. An exact match takes
// precedence.
func (t *Table) shownColumn(name string) (found string, ok bool) {
	for _, field := range slices.Concat(t.key.fields, t.value.fields) {
		column := t.Columns[field.column].Name
		if field.transform == nil && strings.EqualFold(column, name) && found != name {
			found = column
		}
	}
	return found, found != ""
}

// isTypeWord reports whether the word at an index belongs to a literal, as in DATE '2026-01-01' or INTERVAL 1 DAY. In
// any other place, the server could resolve it to a column that the events do not show.
func isTypeWord(tokens []token, i int) bool {
	isAmount := func(i int) bool {
		return i < len(tokens) && (tokens[i].kind == stringToken || isDigit(rune(tokens[i].text[0])))
	}
	isInterval := func(i int) bool {
		return i >= 0 && tokens[i].kind == wordToken && strings.EqualFold(tokens[i].text, "INTERVAL") && isAmount(i+1)
	}
	word := tokens[i].text
	return tokens[i].kind == wordToken && (isInterval(i) ||
		isListed(" DATE TIME TIMESTAMP TIMESTAMPTZ ", word) && i+1 < len(tokens) && tokens[i+1].kind == stringToken ||
		isListed(" YEAR MONTH DAY HOUR MINUTE SECOND ", word) && isInterval(i-2))
}
