package catalog

import "fmt"

// Error is a refusal with the error_code of Confluent's API.
type Error struct {
	Code    int
	Message string
}

func (e *Error) Error() string { return e.Message }

// The codes. The first three digits are the status of HTTP.
const (
	SubjectNotFound       = 40401
	VersionNotFound       = 40402
	SchemaNotFound        = 40403
	SubjectSoftDeleted    = 40404
	SubjectNotSoftDeleted = 40405
	VersionSoftDeleted    = 40406
	VersionNotSoftDeleted = 40407
	NoOwnConfig           = 40408
	NoOwnMode             = 40409
	Incompatible          = 409
	InvalidSchema         = 42201
	InvalidVersion        = 42202
	InvalidConfig         = 42203
	InvalidMode           = 42204
	NotPermitted          = 42205
	StillReferenced       = 42206
	InvalidSubject        = 42208
	TooLarge              = 42209
	InvalidRuleSet        = 42210
	ContextNotEmpty       = 42211
	StoreFailed           = 50001
	TimedOut              = 50002
)

// Errorf makes an *Error.
func Errorf(code int, format string, args ...any) error {
	return &Error{code, fmt.Sprintf(format, args...)}
}

// ErrNoSchema is for a schema that is not there. Clients compare the words of this and the other
// errors of what is not found, so these are Confluent's and no more.
var ErrNoSchema = Errorf(SchemaNotFound, "Schema not found")

func noSubject(s Subject) error { return Errorf(SubjectNotFound, "Subject '%s' not found.", s) }
