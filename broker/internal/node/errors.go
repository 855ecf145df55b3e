package node

import (
	"errors"

	"moldau.dev/moldau/broker/internal/node/logdirs"
)

// Package broker exports and documents these errors.
var (
	ErrInvalidConfig    = errors.New("invalid configuration")
	ErrLogDirLocked     = errors.New("log directory is locked")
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
