package catalog

import "fmt"

// Error is a rejected request with an error_code of Confluent's API. It is a separate type from
// httperror.Error, so that the registry can distinguish a rejection by the catalog from a failure of the cluster.
type Error struct {
	Code    int
	Message string
}

func (e *Error) Error() string { return e.Message }

// These are the error codes of Confluent's API. The first three digits are the HTTP status.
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

// Errorf returns an *Error with the given code and a formatted message.
func Errorf(code int, format string, args ...any) error {
	return &Error{code, fmt.Sprintf(format, args...)}
}

// ErrNoSchema indicates that a schema was not found. Clients match the text of the "not found" errors, so these errors
// use exactly Confluent's wording.
var ErrNoSchema = Errorf(SchemaNotFound, "Schema not found")

func subjectNotFoundError(s Subject) error {
	return Errorf(SubjectNotFound, "Subject '%s' not found.", s)
}
