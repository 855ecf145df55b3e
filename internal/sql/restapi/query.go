package restapi

import (
	"context"
	"errors"
	"io"
	"net/http"

	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/types"
)

// errQueryClosed is the cause with which /close-query cancels a query.
var errQueryClosed = errors.New("the client has closed the query")

func (s *server) serveQuery(w *response, r *http.Request) error {
	contentType, err := negotiate(r, typeV1, typeJSON, typeDelimited)
	if err != nil {
		return err
	}
	w.setContentType(contentType)
	if contentType == typeDelimited {
		return s.respondToQuery(w, r, &arrayWriter{list: list{w: w}})
	}
	return s.respondToQuery(w, r, &objectWriter{w: w, sendsEmptyLines: true})
}

func (s *server) serveQueryStream(w *response, r *http.Request) error {
	contentType, err := negotiate(r, typeDelimited, typeJSON, typeV1)
	if err != nil {
		return err
	}
	w.setContentType(contentType)
	if contentType == typeV1 {
		return s.respondToQuery(w, r, &objectWriter{w: w})
	}
	// Some clients parse each HTTP/2 frame as one row, because ksqlDB sends its rows that way.
	w.isUnbuffered = r.ProtoMajor == 2
	return s.respondToQuery(w, r, &arrayWriter{list: list{w: w, isArray: contentType == typeJSON}})
}

func (s *server) respondToQuery(w *response, r *http.Request, writer resultWriter) error {
	query, err := s.readQuery(r, r.Body)
	if err != nil {
		return err
	}
	if startsWith(query.statements[0], "PRINT") {
		writer = &printWriter{writeLine: func(line string) error { return w.write([]byte(line + "\n")) }}
	}
	message, err := s.runQuery(r.Context(), query, writer, w.flush)
	// Ignore the errors of the last write, which mean that the client has disconnected.
	switch isCommitted := w.settle(); {
	case err == nil:
		_ = writer.end(message)
	case isCommitted:
		_ = writer.fail(toErrorBody(r.Context(), err))
	default:
		return err
	}
	return nil
}

// readQuery returns a script with one statement, which cannot change anything.
func (s *server) readQuery(r *http.Request, from io.Reader) (*script, error) {
	query, err := s.readScript(r, from)
	if err != nil {
		return nil, err
	}
	if n := len(query.statements); n != 1 {
		return nil, errorf(codeBadRequest, "The request has %d statements. Send exactly one query.", n)
	}
	query.session.IsReadOnly = true
	return query, nil
}

// runQuery passes the header and the rows of a query to writer. It returns the final message for a push query.
func (s *server) runQuery(ctx context.Context, query *script, writer resultWriter, flush func() error) (string, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	id := ownedID{principal: query.session.User.Principal}
	defer func() { s.pushQueries.Delete(id) }()
	out := &queryOutput{writer: writer, flush: flush, onPush: func(queryID string) {
		id.id = queryID
		s.pushQueries.Store(id, cancel)
	}}
	result, err := s.Engine.Execute(ctx, query.request(query.statements[0]), out)
	switch {
	case errors.Is(context.Cause(ctx), errQueryClosed):
		return "Query Completed", nil
	case result != nil || errors.Is(err, types.ErrReadOnly):
		err = errorf(codeBadStatement, "This endpoint runs only SELECT and PRINT. Send other statements to /ksql.")
	case err == nil:
		return "Limit Reached", nil
	}
	return "", &statementError{error: err, statement: query.statements[0]}
}

// queryOutput adapts a resultWriter to api.Output.
type queryOutput struct {
	writer resultWriter
	flush  func() error
	onPush func(queryID string)
	isPush bool
}

func (o *queryOutput) Header(h api.Header) error {
	o.isPush = h.IsPush
	if h.IsPush {
		o.onPush(h.QueryID)
	}
	if err := o.writer.begin(h); err != nil || !o.isPush {
		return err
	}
	return o.flush()
}

func (o *queryOutput) Rows(rows []api.Row) error {
	for _, row := range rows {
		if err := o.writer.row(row); err != nil {
			return err
		}
	}
	if !o.isPush {
		return nil
	}
	return o.flush()
}

// Warning drops the message, because ksqlDB's formats for queries have no place for it.
func (*queryOutput) Warning(string) error { return nil }

func (s *server) serveCloseQuery(_ *response, r *http.Request) error {
	var body struct {
		QueryID string `json:"queryId"`
	}
	if err := readJSON(r.Body, &body); err != nil {
		return err
	}
	cancel, ok := s.pushQueries.Load(ownedID{s.User(r).Principal, body.QueryID})
	if !ok {
		return errorf(codeBadRequest, "You have no push query with the ID %.100q on this node.", body.QueryID)
	}
	cancel(errQueryClosed)
	return nil
}
