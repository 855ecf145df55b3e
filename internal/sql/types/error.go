package types

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/spelling"
)

// Class is the category of an Error. An API derives its status code from it. Test for it with errors.Is.
type Class string

// These are the classes of errors.
const (
	ErrSyntax      Class = "syntax error"
	ErrInvalid     Class = "invalid statement"
	ErrNotFound    Class = "not found"
	ErrConflict    Class = "conflict"
	ErrData        Class = "invalid value"
	ErrDenied      Class = "permission denied"
	ErrReadOnly    Class = "read-only access"
	ErrLimit       Class = "limit exceeded"
	ErrUnavailable Class = "temporarily unavailable"
	ErrInternal    Class = "internal error"
)

func (c Class) Error() string { return string(c) }

// Errorf returns an Error of the class without a position.
func (c Class) Errorf(format string, args ...any) *Error {
	return &Error{Class: c, Message: fmt.Sprintf(format, args...)}
}

// Position locates a word in the text of a statement. The zero value means that the position is unknown.
type Position struct {
	// Offset is the number of bytes before the word.
	Offset int `json:"offset"`
	// Line and Column start at 1. Column counts characters.
	Line   int `json:"line"`
	Column int `json:"column"`
}

// Error is an error for the author of a statement. It keeps its meaning when it is sent as JSON.
type Error struct {
	Class    Class    `json:"class"`
	Message  string   `json:"message"`
	Position Position `json:"position,omitzero"`
	// Hint says what to do. It may be empty.
	Hint string `json:"hint,omitempty"`
}

// Errorf returns an Error of the class ErrInvalid.
func Errorf(at Position, format string, args ...any) *Error {
	return ErrInvalid.Errorf(format, args...).At(at)
}

// AsError converts an error that is not nil. The result has the whole text of err, and the class, the position and the
// hint of an Error that err wraps. Without a class, it has ErrInternal.
func AsError(err error) *Error {
	result := Error{Class: ErrInternal}
	if wrapped, ok := errors.AsType[*Error](err); ok {
		result = *wrapped
	} else if class, ok := errors.AsType[Class](err); ok {
		result.Class = class
	}
	result.Message = err.Error()
	return &result
}

// At returns a copy of the error with the given position, unless it already has one.
func (e *Error) At(at Position) *Error {
	located := *e
	if e.Position == (Position{}) {
		located.Position = at
	}
	return &located
}

// WithHint returns a copy of the error with a hint.
func (e *Error) WithHint(format string, args ...any) *Error {
	hinted := *e
	hinted.Hint = fmt.Sprintf(format, args...)
	return &hinted
}

// Suggest returns the error with the hint "did you mean X?" if a candidate is similar to word, ignoring case. Otherwise
// it returns the error unchanged.
func (e *Error) Suggest(word string, candidates []string) *Error {
	const maxLength = 255 // The cost of a comparison is quadratic.
	if len(word) > maxLength {
		return e
	}
	folded := make([]string, len(candidates))
	for i, c := range candidates {
		folded[i] = strings.ToLower(c)
	}
	if nearest, ok := spelling.Nearest(strings.ToLower(word), folded); ok {
		return e.WithHint("did you mean %s?", candidates[slices.Index(folded, nearest)])
	}
	return e
}

// Error returns the message, without the position and the hint.
func (e *Error) Error() string { return e.Message }

// Unwrap returns the class.
func (e *Error) Unwrap() error { return e.Class }
