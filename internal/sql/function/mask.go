package function

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

const maskParameters = "upper STRING, lower STRING, digit STRING, other STRING"

func maskFunctions() []*Function {
	all := func(_ *Budget, a Args) (any, error) { return mask(a[0], 0, len(a.text(0)), a[1:]) }
	return []*Function{
		define("MASK", "Replaces upper-case letters with X, lower-case letters with x, digits with n and other "+
			"characters with a hyphen. Four more arguments replace these defaults, and NULL keeps a class unchanged.",
			`MASK('Ab 12')`, `"Xx-nn"`,
			fallible("text STRING -> STRING", all),
			fallible("text STRING, "+maskParameters+" -> STRING", all).withNulls()),
		define("MASK_LEFT", "Masks the first characters, as MASK does.", `MASK_LEFT('Ab 12', 2)`, `"Xx 12"`,
			partialMask(func(_, n int) (int, int) { return 0, n })...),
		define("MASK_RIGHT", "Masks the last characters, as MASK does.", `MASK_RIGHT('Ab 12', 2)`, `"Ab nn"`,
			partialMask(func(length, n int) (int, int) { return length - n, length })...),
		define("MASK_KEEP_LEFT", "Masks all but the first characters, as MASK does.",
			`MASK_KEEP_LEFT('Ab 12', 2)`, `"Ab-nn"`,
			partialMask(func(length, n int) (int, int) { return n, length })...),
		define("MASK_KEEP_RIGHT", "Masks all but the last characters, as MASK does.",
			`MASK_KEEP_RIGHT('Ab 12', 2)`, `"Xx-12"`,
			partialMask(func(length, n int) (int, int) { return 0, length - n })...),
	}
}

func partialMask(span func(length, n int) (start, end int)) []Variant {
	eval := func(_ *Budget, a Args) (any, error) {
		if a[1] == nil {
			return nil, nil
		}
		if a.int(1) < 0 {
			return nil, invalid("the number of characters must not be negative")
		}
		start, end := span(length(a.text(0)), a.int(1))
		return mask(a[0], start, end, a[2:])
	}
	return []Variant{
		fallible("text STRING, count INTEGER -> STRING", eval),
		fallible("text STRING, count INTEGER, "+maskParameters+" -> STRING", eval).withNulls(),
	}
}

// mask replaces the characters with an index in [start, end).
func mask(text any, start, end int, replacements Args) (any, error) {
	if text == nil {
		return nil, nil
	}
	if len(replacements) == 0 {
		replacements = Args{"X", "x", "n", "-"}
	}
	for _, r := range replacements {
		if r != nil && length(r) != 1 {
			return nil, invalid("a mask must be one character or NULL")
		}
	}
	index := -1
	return strings.Map(func(r rune) rune {
		index++
		if replacement := replacements.text(maskClass(r)); index >= start && index < end && replacement != "" {
			r, _ = utf8.DecodeRuneInString(replacement)
		}
		return r
	}, text.(string)), nil
}

// maskClass returns the index in maskParameters that applies to a character.
func maskClass(r rune) int {
	switch {
	case unicode.IsUpper(r):
		return 0
	case unicode.IsLower(r):
		return 1
	case unicode.IsDigit(r):
		return 2
	}
	return 3
}
