package kafka

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Error is a protocol error with a message for the client. Code becomes the response's error code, and Message becomes
// its error message if the API has one. errors.Is and errors.As match the code.
type Error struct {
	Code    *kerr.Error
	Message string
}

// Errorf returns an Error with the given code and a formatted message.
func Errorf(code *kerr.Error, format string, args ...any) error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string { return e.Code.Message + ": " + e.Message }

// Unwrap returns the protocol error code, so that errors.Is can match it.
func (e *Error) Unwrap() error { return e.Code }

// ResponseError returns an *Error for the error code and the message of a response, or nil if the code is 0. Without a
// message, it uses the description of the code.
func ResponseError(code int16, message *string) error {
	known := kerr.TypedErrorForCode(code)
	if known == nil {
		return nil
	}
	return &Error{Code: known, Message: *cmp.Or(message, &known.Description)}
}
