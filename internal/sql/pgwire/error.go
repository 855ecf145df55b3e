package pgwire

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgproto3"

	"moldau.dev/moldau/internal/sql/pgtext"
	"moldau.dev/moldau/internal/sql/types"
)

// These are SQLSTATE codes, from appendix A of the PostgreSQL manual.
const (
	successfulCompletion  = "00000"
	warning               = "01000"
	protocolViolation     = "08P01"
	featureNotSupported   = "0A000"
	dataException         = "22000"
	invalidParameterValue = "22023"
	invalidRepresentation = "22P02"
	readOnlyTransaction   = "25006"
	noActiveTransaction   = "25P01"
	inFailedTransaction   = "25P02"
	invalidStatementName  = "26000"
	invalidAuthorization  = "28000"
	invalidPassword       = "28P01"
	invalidCursorName     = "34000"
	invalidStatement      = "42000"
	insufficientPrivilege = "42501"
	syntaxError           = "42601"
	undefinedTable        = "42P01"
	duplicateCursor       = "42P03"
	duplicateStatement    = "42P05"
	tooManyConnections    = "53300"
	programLimitExceeded  = "54000"
	objectNotInState      = "55000"
	queryCanceled         = "57014"
	systemError           = "58000"
	internalError         = "XX000"
)

// pgError is an error with the fields that a client receives.
type pgError pgproto3.ErrorResponse

func errorf(code, format string, args ...any) *pgError {
	return &pgError{Code: code, Message: fmt.Sprintf(format, args...)}
}

func (e *pgError) Error() string { return e.Message }

func (e *pgError) withHint(hint string) *pgError {
	e.Hint = hint
	return e
}

func (e *pgError) response(severity string) *pgproto3.ErrorResponse {
	r := pgproto3.ErrorResponse(*e)
	r.Severity, r.SeverityUnlocalized = severity, severity
	r.Message, r.Hint = pgtext.Sanitize(r.Message), pgtext.Sanitize(r.Hint)
	return &r
}

func asPGError(err error) *pgError {
	if converted, ok := errors.AsType[*pgError](err); ok {
		return converted
	}
	e := types.AsError(err)
	return &pgError{Code: sqlState(e.Class), Message: e.Message, Hint: e.Hint}
}

// locate converts an error of the engine about a command. The protocol counts characters from the start of the message,
// and the first has the position 1.
func (c *command) locate(err error) error {
	converted := asPGError(err)
	if at := types.AsError(err).Position; at.Line > 0 && at.Offset <= len(c.text) {
		converted.Position = int32(utf8.RuneCountInString(c.script[:c.offset+at.Offset]) + 1)
	}
	return converted
}

func sqlState(class types.Class) string {
	switch class {
	case types.ErrSyntax:
		return syntaxError
	case types.ErrInvalid:
		return invalidStatement
	case types.ErrNotFound:
		return undefinedTable
	case types.ErrConflict:
		return objectNotInState
	case types.ErrData:
		return dataException
	case types.ErrDenied:
		return insufficientPrivilege
	case types.ErrReadOnly:
		return readOnlyTransaction
	case types.ErrLimit:
		return programLimitExceeded
	case types.ErrUnavailable:
		return systemError
	}
	return internalError
}
