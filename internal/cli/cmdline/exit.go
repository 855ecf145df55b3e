package cmdline

import (
	"errors"
	"fmt"
	"strings"

	"moldau.dev/moldau/internal/client"
)

// Exit codes of the process.
const (
	// ExitOK indicates that all operations succeeded.
	ExitOK = 0
	// ExitFailure indicates that at least one operation failed.
	ExitFailure = 1
	// ExitUsage indicates that the command line was invalid and nothing was changed.
	ExitUsage = 2
	// ExitDrift indicates that the cluster differs from a file.
	ExitDrift = 3
	// ExitIncomplete indicates that a check has found no problem, but could not run completely.
	ExitIncomplete = 4
	// ExitInterrupted indicates that a signal canceled the command. Shells use this code for SIGINT.
	ExitInterrupted = 130
)

// ErrReported indicates that a command has already printed its errors. The process exits with ExitFailure and prints
// nothing more.
var ErrReported = errors.New("some operations failed; see above")

// ErrDrift indicates that a command has printed differences. The process exits with ExitDrift and prints nothing more.
var ErrDrift = fmt.Errorf("the cluster differs from the file: %w", ErrReported)

// ErrIncomplete is like ErrReported, but the process exits with ExitIncomplete.
var ErrIncomplete = fmt.Errorf("a check is incomplete: %w", ErrReported)

// Incomplete marks err as the reason why the result of a check is unknown. The process prints err, and exits with
// ExitIncomplete.
func Incomplete(err error) error { return incompleteError{err} }

type incompleteError struct{ error }

func (e incompleteError) Unwrap() error { return e.error }

// ErrDone ends a command early and successfully, for example after -X list. The process exits with ExitOK.
var ErrDone = errors.New("done")

// WithHint attaches advice for the user to err, which Report prints below the error. See [client.WithHint].
func WithHint(err error, format string, args ...any) error {
	return client.WithHint(err, format, args...)
}

// Hint returns the outermost hint of err, and reports whether there is one.
func Hint(err error) (string, bool) { return client.Hint(err) }

// KafkaError makes a Kafka protocol error readable. See [client.ExplainError].
func KafkaError(err error, message string) error { return client.ExplainError(err, message) }

// Report writes an error and its hint to standard error.
func (e *Env) Report(err error) {
	e.Notef("%s %s", e.paintErr(red, "moldau:"), strings.ReplaceAll(err.Error(), "\n", "\n  "))
	if hint, ok := Hint(err); ok {
		e.Notef("  %s %s", e.paintErr(cyan, "hint:"), strings.ReplaceAll(hint, "\n", "\n        "))
	}
}

// ExitCode returns the exit code for a command that returned err.
func ExitCode(err error) int {
	var usage usageError
	switch {
	case err == nil:
		return ExitOK
	case errors.Is(err, ErrDrift):
		return ExitDrift
	case errors.As(err, &usage):
		return ExitUsage
	case errors.Is(err, ErrIncomplete), errors.As(err, new(incompleteError)):
		return ExitIncomplete
	default:
		return ExitFailure
	}
}
