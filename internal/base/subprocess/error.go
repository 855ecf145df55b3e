package subprocess

import (
	"errors"

	"moldau.dev/moldau/internal/base/httperror"
)

// Error is the form in which an error is sent to the other process as JSON. Both sides use the same list of sentinels.
type Error struct {
	Message string
	// Sentinels holds the indexes of the sentinels that the error matches.
	Sentinels []int
	HTTP      *httperror.Error
}

// EncodeError returns nil if err is nil.
func EncodeError(err error, sentinels []error) *Error {
	if err == nil {
		return nil
	}
	e := &Error{Message: err.Error()}
	for i, sentinel := range sentinels {
		if errors.Is(err, sentinel) {
			e.Sentinels = append(e.Sentinels, i)
		}
	}
	e.HTTP, _ = errors.AsType[*httperror.Error](err)
	return e
}

// Decode returns an error that matches the same sentinels as the original, and also wraps causes. It is nil if e is.
func (e *Error) Decode(sentinels []error, causes ...error) error {
	if e == nil {
		return nil
	}
	for _, i := range e.Sentinels {
		if i >= 0 && i < len(sentinels) {
			causes = append(causes, sentinels[i])
		}
	}
	if e.HTTP != nil {
		causes = append(causes, e.HTTP)
	}
	return &decodedError{e.Message, causes}
}

type decodedError struct {
	message string
	causes  []error
}

func (e *decodedError) Error() string   { return e.message }
func (e *decodedError) Unwrap() []error { return e.causes }
