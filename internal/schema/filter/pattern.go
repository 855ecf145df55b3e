package filter

import (
	"errors"
	"regexp/syntax"

	"moldau.dev/moldau/internal/base/saferegexp"
)

// maxPatternsSize bounds the cost of compiling all regular expressions of one filter (see measurePattern).
const maxPatternsSize = 64 << 10

// CheckPattern returns an error if a client's regular expression is invalid, or too expensive to compile or to run.
func CheckPattern(text string) error {
	_, _, err := measurePattern(text, maxPatternsSize)
	return err
}

// measurePattern returns the approximate number of instructions of a regular expression, and the cost of compiling it
// in units of saferegexp.Size. It returns an error if there are more than 2,000 instructions or the cost exceeds
// maxSize.
func measurePattern(text string, maxSize int) (steps, size int, err error) {
	const maxInstructions = 2000
	size = saferegexp.FoldingSize(text)
	if len(text) <= maxFilterSize && size <= maxSize {
		parsed, err := syntax.Parse(text, syntax.Perl)
		if err != nil {
			return 0, 0, err
		}
		steps, size = instructions(parsed), size+saferegexp.Size(parsed)
		if steps <= maxInstructions && size <= maxSize {
			return steps, size, nil
		}
	}
	return 0, 0, errors.New("the regular expression is too large: write a shorter one, without long repetitions")
}

func instructions(re *syntax.Regexp) int {
	n := 1
	if re.Op == syntax.OpLiteral {
		n = len(re.Rune)
	}
	for _, sub := range re.Sub {
		n += instructions(sub)
	}
	return n * max(1, re.Min, re.Max)
}
