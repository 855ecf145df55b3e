package client

import (
	"errors"
	"fmt"
	"regexp"
)

// hintedError is an error with advice for the user.
type hintedError struct {
	err  error
	hint string
}

func (e hintedError) Error() string { return e.err.Error() }
func (e hintedError) Unwrap() error { return e.err }

// WithHint attaches advice for the user to err. The hint is a sentence without a full stop, and is not part of the
// error's text. WithHint returns nil if err is nil.
func WithHint(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return hintedError{err, fmt.Sprintf(format, args...)}
}

// Hint returns the outermost hint that WithHint attached to err, and reports whether there is one.
func Hint(err error) (string, bool) {
	hinted, ok := errors.AsType[hintedError](err)
	return hinted.hint, ok
}

// quotedCommand matches a command that a message suggests, such as 'moldau topics list'. Its arguments may be quoted
// by human.ShellQuote.
var quotedCommand = regexp.MustCompile(`'moldau( ([^' \n]+|'[^'\n]*'(\\''[^'\n]*')*))+'`)

// RewriteCommands replaces each single-quoted moldau command in message with the result of rewrite. Callers use it to
// add the cluster's address to the commands that an error message suggests.
func RewriteCommands(message string, rewrite func(command string) string) string {
	return quotedCommand.ReplaceAllStringFunc(message, func(quoted string) string {
		return "'" + rewrite(quoted[1:len(quoted)-1]) + "'"
	})
}
