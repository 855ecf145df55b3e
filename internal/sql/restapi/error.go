package restapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/httperror"
	"moldau.dev/moldau/internal/sql/restapi/wire"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// These are ksqlDB's error codes.
const (
	codeBadRequest      = 40000
	codeBadStatement    = 40001
	codeWrongEndpoint   = 40002
	codeForbidden       = 40300
	codeDenied          = 40301
	codeNotFound        = 40400
	codeNotAcceptable   = 40600
	codeTooLarge        = 41300
	codeAssertionFailed = 41700
	codeTooManyRequests = 42900
	codeServerError     = 50000
	codeNotReady        = 50302
)

func errorf(code int, format string, args ...any) error {
	return &wire.Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// statementError is the failure of one statement of a script.
type statementError struct {
	error
	statement syntax.Piece
	// entities holds the results of the earlier statements.
	entities []json.RawMessage
}

func (e *statementError) Unwrap() error { return e.error }

// errorBody is ksqlDB's KsqlErrorMessage or KsqlStatementErrorMessage.
type errorBody struct {
	Type string `json:"@type"`
	wire.Error
	StatementText string            `json:"statementText,omitempty"`
	Entities      []json.RawMessage `json:"entities,omitzero"`
}

// ErrorBody converts an error of the HTTP host, such as a failed login, to ksqlDB's form.
func ErrorBody(e *httperror.Error) any {
	return errorBody{Type: "generic_error", Error: wire.Error{Code: e.Status() * 100, Message: e.Message}}
}

func toErrorBody(ctx context.Context, err error) errorBody {
	body := errorBody{Type: "generic_error", Error: toWireError(ctx, err)}
	failed, ok := errors.AsType[*statementError](err)
	if !ok {
		return body
	}
	body.Type, body.StatementText, body.Entities = "statement_error", failed.statement.Text, nonNil(failed.entities)
	// The engine has seen only the statement, but the client needs the position in the script.
	if body.Line == 1 {
		body.Column += failed.statement.Column - 1
	}
	if body.Line > 0 {
		body.Line += failed.statement.Line - 1
	}
	if body.Code == codeBadStatement && !errors.Is(err, types.ErrSyntax) && startsWith(failed.statement, "ASSERT") {
		body.Code = codeAssertionFailed
	}
	return body
}

func toWireError(ctx context.Context, err error) wire.Error {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return *e
	}
	if busy, ok := errors.AsType[*fair.Error](errors.Join(context.Cause(ctx), err)); ok {
		return wire.Error{Code: codeTooManyRequests, Message: busy.Error()}
	}
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return wire.Error{
			Code: codeTooLarge, Message: fmt.Sprintf("A row is larger than %d bytes.", large.Limit),
			Hint: "Send one row on each line, or raise moldau.http.max.request.bytes.",
		}
	}
	if ctx.Err() != nil {
		return wire.Error{
			Code:    codeNotReady,
			Message: "The statement was canceled, because the node is stopping or the login has ended.",
		}
	}
	e := types.AsError(err)
	return wire.Error{
		Code: codeOf(e.Class), Message: e.Message, Hint: e.Hint, Line: e.Position.Line, Column: e.Position.Column,
	}
}

func codeOf(class types.Class) int {
	switch class {
	case types.ErrDenied:
		return codeDenied
	case types.ErrReadOnly:
		return codeForbidden
	case types.ErrUnavailable:
		return codeNotReady
	case types.ErrInternal:
		return codeServerError
	}
	return codeBadStatement
}
