package syntax

import (
	"maps"
	"math"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
)

// Piece is the text of one statement of a script.
type Piece struct {
	Pos
	Text       string    // from the first token up to and including the semicolon
	Comments   []Comment // between the previous statement and this one
	Terminated bool      // false if the script ends before the semicolon
}

// Comment is a comment, including its -- or /* */.
type Comment struct {
	Pos
	Text string
}

// Split divides a script at the semicolons outside strings, quoted names and comments. It omits empty statements and
// the comments after the last statement.
func Split(script string) []Piece { return SplitN(script, math.MaxInt) }

// SplitN is like Split, but it stops after n statements, where n is positive. Use it for untrusted scripts, because a
// Piece needs much more memory than the shortest statement.
func SplitN(script string, n int) []Piece {
	var pieces []Piece
	var piece Piece
	for t := range Tokens(script) {
		if piece.Text == "" {
			piece.Pos = t.Pos
		}
		switch {
		case t.Kind == CommentToken:
			if piece.Text == "" {
				piece.Comments = append(piece.Comments, Comment{t.Pos, t.Text})
			}
		case t.Text != ";":
			piece.Text = script[piece.Offset:t.End()]
		case piece.Text != "":
			piece.Text, piece.Terminated = script[piece.Offset:t.End()], true
			pieces = append(pieces, piece)
			if len(pieces) == n {
				return pieces
			}
			piece = Piece{}
		}
	}
	if piece.Text != "" {
		pieces = append(pieces, piece)
	}
	return pieces
}

// Incomplete reports whether a script ends inside a statement or a comment.
func Incomplete(script string) bool {
	incomplete := false
	for t := range Tokens(script) {
		if t.Kind != CommentToken {
			incomplete = t.Text != ";"
		}
	}
	return incomplete
}

// ParseScript parses all statements of a script. The last one needs no semicolon.
func ParseScript(script string) ([]Statement, error) {
	var statements []Statement
	for _, piece := range Split(script) {
		statement, err := piece.Parse()
		if err != nil {
			return nil, err
		}
		statements = append(statements, statement)
	}
	return statements, nil
}

// Substitute replaces each ${name} in a statement with the value of the variable, ignoring the case of the name.
//
// A value cannot change the structure of the statement. In a string or a quoted name, the value is escaped, and a
// reference to an undefined variable stays, because connectors use the same notation. There, $${name} stands for the
// text ${name}. Elsewhere, the variable must be defined, and its value must be one name or one literal.
func Substitute(text string, variables map[string]string) (string, error) {
	piece, err := wholeText(text).Substitute(variables)
	return piece.Text, err
}

// EscapeVariables returns a statement that Substitute turns back into text, whichever variables are defined. Use it for
// a statement whose variables have already been substituted.
func EscapeVariables(text string) string { return strings.ReplaceAll(text, "${", "$${") }

// Substitute is like the function Substitute. The position of an error is relative to the script.
func (p Piece) Substitute(variables map[string]string) (Piece, error) {
	if !strings.Contains(p.Text, "${") {
		return p, nil
	}
	values := newVariableValues(variables)
	var out strings.Builder
	copied := 0
	for t := range tokensAt(p.Text, p.Pos) {
		replacement, err := values.replace(t)
		if err != nil {
			return Piece{}, err
		}
		out.WriteString(p.Text[copied : t.Offset-p.Offset])
		if mergesWith(out.String(), replacement) {
			out.WriteByte(' ')
		}
		out.WriteString(replacement)
		copied = t.End() - p.Offset
		if out.Len() > MaxStatementBytes {
			return Piece{}, errTooLong(t)
		}
	}
	p.Text = out.String() + p.Text[copied:]
	return p, nil
}

// mergesWith reports whether appending a token to text would start a comment or a string with escapes.
func mergesWith(text, token string) bool {
	if text == "" {
		return false
	}
	last := text[len(text)-1]
	return last == '-' && token[0] == '-' || (last == 'e' || last == 'E' || last == '\'') && token[0] == '\''
}

// variableValues holds each value under the name of its variable, and under that name in upper case.
type variableValues map[string]string

func newVariableValues(variables map[string]string) variableValues {
	values := variableValues{}
	for _, name := range sorts.SortedKeys(variables) {
		values[strings.ToUpper(name)] = variables[name]
	}
	maps.Copy(values, variables)
	return values
}

func (v variableValues) lookup(name string) (string, bool) {
	value, ok := v[name]
	if !ok {
		value, ok = v[strings.ToUpper(name)]
	}
	return value, ok
}

// replace returns the text that takes the place of a token.
func (v variableValues) replace(t Token) (string, error) {
	switch {
	case !strings.Contains(t.Text, "${"):
	case t.Kind == StringToken:
		return QuoteString(v.expand(t.Value)), nil
	case t.Kind == QuotedToken:
		return backquote(v.expand(t.Value)), nil
	case t.Kind == VariableToken:
		value, ok := v.lookup(t.Value)
		if !ok {
			return "", errUndefined(t)
		}
		if !isNameOrLiteral(value) {
			return "", errorf(t, "the value of the variable %s is not one name or one literal", t.Value).
				WithHint("write '%s' to use the value as a string", t.Text)
		}
		return value, nil
	}
	return t.Text, nil
}

// expand replaces the defined variables in s. It stops early if the result is too long for a statement.
func (v variableValues) expand(s string) string {
	var out strings.Builder
	for s != "" && out.Len() <= MaxStatementBytes {
		text, size := s[:1], 1
		if strings.HasPrefix(s, "$${") {
			text, size = "${", len("$${")
		} else if n := variableSize(s); n > 0 {
			if value, ok := v.lookup(s[2 : n-1]); ok {
				text, size = value, n
			}
		}
		out.WriteString(text)
		s = s[size:]
	}
	return out.String()
}

func isNameOrLiteral(value string) bool {
	value, negative := strings.CutPrefix(value, "-")
	if value == "" {
		return false
	}
	kind, size := scan(value)
	if size < len(value) {
		return false
	}
	isPlainString := kind == StringToken && value[0] == '\''
	return kind == NumberToken || !negative && (kind == WordToken || kind == QuotedToken || isPlainString)
}

func errUndefined(variable Token) error {
	return errorf(variable, "the variable %s is not defined", variable.Value).
		WithHint("define it with DEFINE %s = 'value';", variable.Value)
}
