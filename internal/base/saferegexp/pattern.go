// Package saferegexp evaluates the regular expressions that clients and operators supply, at a bounded cost.
//
// [CompileFullMatch] takes RE2 syntax, which Kafka uses for subscriptions and transactional IDs. Matching time is
// proportional to the size of the compiled program, which can be large even for a short expression such as x{1000}.
//
// [ToRE2] and [CompileJava] take the syntax of java.util.regex, which Kafka's configuration and Confluent's services
// use. Go's package regexp rejects some of that syntax, such as \u0041, and interprets some differently, such as
// [a-z&&[^x]]. These functions either match as Java does or return an error that names the cause.
//
// Apache Kafka does not limit the cost of regular expressions.
package saferegexp

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"strings"
	"unicode/utf8"
)

// maxSize limits both the length of a regular expression in bytes and the size of its compiled program, as estimated by
// Size.
const maxSize = 16 << 10

var errTooLarge = errors.New("it is too large: use fewer alternatives or smaller repetition counts")

// CompileFullMatch compiles an RE2 expression and returns a function that reports whether the expression matches an
// entire name. It returns an error if the expression is invalid or too large.
//
// Differs from Kafka: a regular expression with more than 16,384 bytes or instructions is rejected.
func CompileFullMatch(expression string) (func(name string) bool, error) {
	if len(expression) > maxSize || FoldingSize(expression) > maxSize {
		return nil, errTooLarge
	}
	// Replace invalid UTF-8 as Java does when it decodes the string.
	expression = strings.ToValidUTF8(expression, "\ufffd")
	if parsed, err := syntax.Parse(expression, syntax.Perl); err == nil && Size(parsed) > maxSize {
		return nil, errTooLarge
	}
	re, err := regexp.Compile(expression)
	if err != nil {
		return nil, err
	}
	re.Longest()
	return func(name string) bool {
		at := re.FindStringIndex(name)
		return at != nil && at[1]-at[0] == len(name)
	}, nil
}

// Size estimates the number of instructions and characters in the compiled program of an expression.
func Size(r *syntax.Regexp) int {
	size := 1 + len(r.Rune)
	for _, sub := range r.Sub {
		size += Size(sub)
	}
	return size * max(1, r.Min, r.Max)
}

// FoldingSize estimates the extra cost of parsing a case-insensitive regular expression, in the same unit as Size. Call
// it before parsing. Go's parser case-folds each character of a range such as [a-z] separately, so even a short
// expression with a wide range can take milliseconds.
func FoldingSize(expression string) int {
	const (
		lastFoldedRune = 0x1e943
		runesPerUnit   = 8
	)
	ignoresCase := false
	for _, flags := range strings.Split(expression, "(?")[1:] {
		ignoresCase = ignoresCase || strings.HasPrefix(strings.TrimLeft(flags, "msU"), "i")
	}
	if !ignoresCase {
		return 0
	}
	size := 0
	for _, rest := range strings.Split(expression, "-")[1:] {
		end, _ := utf8.DecodeRuneInString(rest)
		if strings.HasPrefix(rest, `\x{`) {
			end = lastFoldedRune
		}
		if rest != "" {
			size += int(min(end, lastFoldedRune)) / runesPerUnit
		}
	}
	return size
}
