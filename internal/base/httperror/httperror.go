// Package httperror defines the error response of Confluent's HTTP APIs. The HTTP services and their clients share it.
package httperror

import (
	"cmp"
	"encoding/json"
	"net/http"
)

// Error is the JSON body of an error response. Do not add fields, because old Confluent clients reject unknown fields.
type Error struct {
	// Code is an HTTP status, optionally followed by two more digits, as in 40403.
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

func (e *Error) Error() string { return e.Message }

// Status returns the HTTP status of the error.
func (e *Error) Status() int {
	if e.Code >= 10_000 {
		return e.Code / 100
	}
	return e.Code
}

// DecodeResponse decodes the JSON body of a response into v, unless v is nil. If the status is 400 or higher, it
// returns an *Error instead, even if the body is not a valid error response.
func DecodeResponse(status int, body []byte, v any) error {
	if status < http.StatusBadRequest {
		if v == nil {
			return nil
		}
		return json.Unmarshal(body, v)
	}
	var e Error
	if json.Unmarshal(body, &e) != nil || e.Status() != status {
		return &Error{Code: status, Message: cmp.Or(e.Message, http.StatusText(status))}
	}
	return &e
}
