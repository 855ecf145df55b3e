package cmdline

import (
	"errors"
	"strings"

	"moldau.dev/moldau/internal/client"
)

// Exit codes of the process.
const (
	// ExitOK says that everything that was asked for is done.
	ExitOK = 0
	// ExitFailure says that something failed, even if other parts succeeded.
	ExitFailure = 1
	// ExitUsage says that the command line was wrong and nothing was done.
	ExitUsage = 2
	// ExitInterrupted says that SIGINT ended the command, as shells count it.
	ExitInterrupted = 130
)

// ErrReported is the error of a command that has already told everything about
// its failure: the process exits with ExitFailure and prints nothing more.
var ErrReported = errors.New("some of it failed; see above")

// ErrDone ends a command that has done all it was asked for, before what it does
// otherwise: the process exits with ExitOK.
var ErrDone = errors.New("done")

// WithHint attaches advice for the user to err, which Report prints below the error. See [client.WithHint].
func WithHint(err error, format string, args ...any) error {
	return client.WithHint(err, format, args...)
}

// Hint returns the outermost hint of err, and reports whether there is one.
func Hint(err error) (string, bool) { return client.Hint(err) }

// KafkaError makes a Kafka protocol error readable. See [client.ExplainError].
func KafkaError(err error, message string) error { return client.ExplainError(err, message) }

// Report writes an error to standard error as the whole command line does it,
// its cause and its hint.
func (e *Env) Report(err error) {
	e.Notef("%s %s", e.paintErr(red, "moldau:"), strings.ReplaceAll(err.Error(), "\n", "\n  "))
	if hint, ok := Hint(err); ok {
		e.Notef("  %s %s", e.paintErr(cyan, "hint:"), strings.ReplaceAll(hint, "\n", "\n        "))
	}
}

// ExitCode is the exit code of a command that ended with err.
func ExitCode(err error) int {
	var usage usageError
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &usage):
		return ExitUsage
	default:
		return ExitFailure
	}
}
