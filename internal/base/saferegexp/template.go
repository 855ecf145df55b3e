package saferegexp

import (
	"regexp"
	"strconv"
	"strings"
)

// ToTemplate converts a replacement string from Java's syntax to that of regexp.Expand. In Java, a backslash escapes
// the next character, and $ consumes the longest run of digits that is a valid group number. A $ without a valid
// group number is kept as literal text.
func ToTemplate(replacement string, groups int) string {
	return regexp.MustCompile(`\\.|\$\{\w+\}|\$\d*`).ReplaceAllStringFunc(replacement, func(s string) string {
		switch {
		case s[0] == '\\':
			return strings.ReplaceAll(s[1:], "$", "$$")
		case strings.HasPrefix(s, "${"):
			return s
		}
		for end := len(s); end > 1; end-- {
			if n, err := strconv.Atoi(s[1:end]); err == nil && n <= groups {
				return "${" + strconv.Itoa(n) + "}" + s[end:]
			}
		}
		return "$" + s
	})
}
