// Package wire defines the JSON of POST /statements, which Moldau adds to ksqlDB's REST API for the shell and the
// console. The endpoint runs statements of any kind, and returns every result in the same form.
//
// The response has one Event on each line. Each statement yields a Header, any number of rows, and an End. An Error
// is the last event of a response, and later statements do not run. A failure before the server has sent an event is an
// HTTP error whose body is an Error. The server may hold back 32 KiB of a result that ends. A client stops a query by
// closing the response.
package wire

import "encoding/json"

// Path is the path of the endpoint, and ContentType is the media type of its responses.
const (
	Path        = "/statements"
	ContentType = "application/x-ndjson"
)

// Request is the body of a request. It is also that of ksqlDB's /query-stream.
type Request struct {
	// SQL holds one or more statements.
	SQL string `json:"sql"`
	Session
}

// Session is the state that SET and DEFINE change. The client keeps it, and sends it with each request.
type Session struct {
	Properties map[string]string `json:"properties,omitempty"`
	Variables  map[string]string `json:"sessionVariables,omitempty"`
}

// Event is one line of a response. At most one of Header, Row, Warning, End and Error is set. The server sends an empty
// event periodically, so that proxies keep the connection open.
type Event struct {
	Header *Header `json:"header,omitempty"`
	// Row has one value for each column, in the JSON form of its type.
	Row []json.RawMessage `json:"row,omitempty"`
	// Key identifies the row of a table that Row replaces or deletes. It is opaque, and set only if Header.IsTable is.
	Key string `json:"key,omitempty"`
	// IsDeleted is true if the row with Key has been deleted.
	IsDeleted bool `json:"deleted,omitempty"`
	// Warning is a warning that has come up after the header.
	Warning string `json:"warning,omitempty"`
	End     *End   `json:"end,omitempty"`
	Error   *Error `json:"error,omitempty"`
}

// Header starts the result of a statement.
type Header struct {
	Statement string `json:"statement"`
	// QueryID identifies the query that the statement is or has started.
	QueryID string `json:"queryId,omitempty"`
	// Columns is empty if the result is only End.Message.
	Columns []Column `json:"columns,omitempty"`
	// IsPush is true if rows arrive until the query reaches its limit or the client stops it.
	IsPush bool `json:"push,omitempty"`
	// IsTable is true if the rows are changes of a table.
	IsTable  bool     `json:"table,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

// Column describes one column of a result.
type Column struct {
	Name string `json:"name"`
	// Type is the SQL type, for example ARRAY<STRING>.
	Type  string `json:"type"`
	IsKey bool   `json:"key,omitempty"`
}

// End completes the result of a statement.
type End struct {
	// Message is text to show after the rows. It may have several lines, for example after EXPLAIN.
	Message string `json:"message,omitempty"`
	// Session, if not nil, replaces the client's session.
	Session *Session `json:"session,omitempty"`
}

// Error describes a failure. It has the fields of ksqlDB's errors, and adds a position and a hint.
type Error struct {
	// Code is ksqlDB's error code. Its first three digits are the HTTP status.
	Code    int    `json:"error_code"`
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
	// Line and Column locate the error in Request.SQL. They start at 1, and are 0 if the error has no position.
	Line   int `json:"line,omitempty"`
	Column int `json:"column,omitempty"`
}

func (e *Error) Error() string { return e.Message }
