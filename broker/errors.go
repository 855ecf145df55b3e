package broker

import (
	"errors"

	"moldau.dev/moldau/broker/internal/logdirs"
)

// The errors of Start and Format can match these values. Use errors.Is to test for them. The message of the returned
// error describes the specific problem and how to fix it.
var (
	// ErrInvalidConfig indicates that the settings or the FormatOptions cannot be read, are invalid, or request an
	// unsupported feature. No directory or port has been touched, and a retry with the same input fails again. Errors
	// that are detected later in the startup, such as an unreadable key store, do not wrap ErrInvalidConfig.
	ErrInvalidConfig = errors.New("invalid configuration")
	// ErrLogDirLocked indicates that another node or process is using one of the log directories. A retry can succeed
	// after that node has stopped.
	ErrLogDirLocked = errors.New("log directory is locked")
	// ErrAlreadyFormatted indicates that Format found a formatted node, and that IgnoreFormatted is not set.
	ErrAlreadyFormatted = errors.New("node is already formatted")
)

// classifiedError wraps err so that errors.Is also matches sentinel. Its message is that of err.
type classifiedError struct {
	sentinel error
	err      error
}

func (e *classifiedError) Error() string        { return e.err.Error() }
func (e *classifiedError) Unwrap() error        { return e.err }
func (e *classifiedError) Is(target error) bool { return target == e.sentinel }

// classifyLogDirError makes an error of package logdirs match the corresponding sentinel error, if there is one.
func classifyLogDirError(err error) error {
	if _, ok := errors.AsType[*logdirs.LockedError](err); ok {
		return &classifiedError{ErrLogDirLocked, err}
	}
	if _, ok := errors.AsType[*logdirs.AlreadyFormattedError](err); ok {
		return &classifiedError{ErrAlreadyFormatted, err}
	}
	return err
}
