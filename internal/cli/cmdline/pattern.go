package cmdline

import (
	"regexp"

	"moldau.dev/moldau/internal/client"
)

// CompileNamePattern compiles a regular expression that must match a whole name. An invalid expression is a usage
// error.
func CompileNamePattern(expression string) (*regexp.Regexp, error) {
	pattern, err := client.CompileNamePattern(expression)
	return pattern, AsUsage(err)
}

// PatternError turns the error from compiling a regular expression into a usage error.
func PatternError(expression string, err error) error {
	return AsUsage(client.PatternError(expression, err))
}
