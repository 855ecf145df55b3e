package function

import (
	"strings"
	"unicode/utf8"

	"moldau.dev/moldau/internal/sql/types"
)

// These stand for the wildcards in a compiled LIKE pattern.
const (
	anyCharacter rune = -1
	anyText      rune = -2
)

// Like returns the operator LIKE, whose arguments are the text and the pattern. escape is one character or empty.
func Like(escape string) *Call {
	var cache patternCache[[]rune]
	compile := func(pattern string) ([]rune, error) { return compileLike(pattern, escape) }
	return &Call{
		Parameters: []*types.Type{types.String, types.String},
		Type:       types.Boolean,
		Eval: func(b *Budget, a Args) (any, error) {
			pattern, err := cache.get(b, a.text(1), compile)
			if err != nil {
				return nil, err
			}
			return matchLike(b, a.text(0), pattern)
		},
	}
}

func compileLike(pattern, escape string) (compiled []rune, _ error) {
	isEscaped := false
	for _, r := range pattern {
		switch {
		case isEscaped:
			isEscaped = false
		case strings.ContainsRune(escape, r):
			isEscaped = true
			continue
		case r == '%':
			r = anyText
		case r == '_':
			r = anyCharacter
		}
		compiled = append(compiled, r)
	}
	if isEscaped {
		return nil, invalid("a LIKE pattern must not end with the escape character")
	}
	return compiled, nil
}

// matchLike compares from left to right. After a mismatch, the last % takes one more character. Earlier ones never need
// to, so the work is at most the product of the lengths.
func matchLike(b *Budget, text string, pattern []rune) (bool, error) {
	next, retryNext, retryText := 0, -1, ""
	for {
		r, size := utf8.DecodeRuneInString(text)
		switch hasNext := next < len(pattern); {
		case hasNext && pattern[next] == anyText:
			next++
			if next == len(pattern) {
				return true, nil
			}
			retryNext, retryText = next, text
		case text == "":
			return !hasNext, nil
		case hasNext && (pattern[next] == r || pattern[next] == anyCharacter):
			next, text = next+1, text[size:]
		case retryNext < 0:
			return false, nil
		default:
			if err := b.Spend(next - retryNext); err != nil {
				return false, err
			}
			retryText = retryText[byteOffset(retryText, 1):]
			next, text = retryNext, retryText
		}
	}
}
