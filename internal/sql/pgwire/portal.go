package pgwire

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/pgcatalog"
)

const (
	allRows = math.MaxInt64
	// probeInterval is how often a session that waits for rows checks that its client is still connected.
	probeInterval = time.Second
)

// portal is one execution of a statement. The client can fetch its rows in several steps.
type portal struct {
	statement  *statement
	parameters []api.Parameter
	formats    formats
	// sendsDescription is true in the simple protocol, where the client learns the columns from the execution.
	sendsDescription bool
	skipsRows        bool        // true during MOVE
	copy             *copyWriter // nil unless the rows are those of COPY
	size             int         // as charged to session.heldSize

	query   *query // nil before the first fetch
	header  api.Header
	pending []api.Row
	// hasEnded is true if the engine has no more rows.
	hasEnded       bool
	hasWarnedOfNUL bool
	// err is the error of an earlier fetch.
	err error
}

func (p *portal) close() {
	if p.query != nil {
		p.query.stop()
	}
}

// execute runs a portal until it ends or has sent maxRows rows.
func (s *session) execute(ctx context.Context, p *portal, maxRows int64) error {
	st := p.statement
	if err := cmp.Or(s.conn.err, context.Cause(ctx), s.checkTransaction(st)); err != nil {
		return err
	}
	var tag string
	var err error
	switch {
	case st.text == "":
		s.conn.send(&pgproto3.EmptyQueryResponse{})
		return nil
	case st.action != nil:
		if p.sendsDescription && len(st.resultColumns()) > 0 {
			s.conn.send(describeRows(st.resultColumns(), nil))
		}
		tag, err = st.action(ctx, p)
	default:
		var sent int64
		if sent, err = s.fetch(ctx, p, maxRows); err == nil && sent == maxRows {
			s.conn.send(&pgproto3.PortalSuspended{})
			return nil
		}
		tag = "SELECT " + strconv.FormatInt(sent, 10)
	}
	if err == nil {
		s.conn.send(&pgproto3.CommandComplete{CommandTag: []byte(tag)})
	}
	return err
}

// fetch sends the next maxRows rows of the engine, or fewer if the query ends. An error stops the query.
func (s *session) fetch(ctx context.Context, p *portal, maxRows int64) (sent int64, err error) {
	if timeout := s.settings.statementTimeout; timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, timeout,
			errorf(queryCanceled, "canceling statement due to statement timeout"))
		defer cancel()
	}
	if p.query == nil {
		p.query = s.startQuery(s.request(p.statement.text, p.parameters))
	}
	var encoder rowEncoder
	for p.err == nil && sent < maxRows {
		switch {
		case len(p.pending) > 0 && p.skipsRows:
			p.pending = p.pending[1:]
			sent++
		case len(p.pending) > 0:
			values := p.pending[0].Values
			if i := slices.IndexFunc(values, hasNUL); i >= 0 && !p.hasWarnedOfNUL {
				p.hasWarnedOfNUL = true
				s.warnf("PostgreSQL's text cannot hold the character NUL, so it is replaced by U+FFFD in the column "+
					"%s. To get the exact text, select TO_BYTES(column, 'utf8').", p.header.Columns[i].Name)
			}
			if row := encoder.encode(p.header.Columns, p.formats, values); p.copy != nil {
				s.conn.send(p.copy.frame(row))
			} else {
				s.conn.send(row)
			}
			p.pending = p.pending[1:]
			sent++
		case p.hasEnded:
			return sent, nil
		default:
			p.err = s.awaitEvent(ctx, p)
		}
	}
	if p.err != nil {
		p.close()
	}
	return sent, p.err
}

func (s *session) awaitEvent(ctx context.Context, p *portal) error {
	if p.header.IsPush {
		s.conn.flush()
	}
	for s.conn.err == nil {
		select {
		case e := <-p.query.events:
			return s.handleEvent(p, e)
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(probeInterval):
			s.conn.probe()
		}
	}
	return s.conn.err
}

func (s *session) handleEvent(p *portal, e event) error {
	p.pending, p.hasEnded = e.rows, e.isLast
	switch {
	case e.err != nil:
		return p.statement.locate(e.err)
	case e.header != nil:
		return s.handleHeader(p, *e.header)
	case e.result != nil:
		return s.handleResult(p, e.result)
	case e.warning != "":
		s.warnf("%s", e.warning)
	}
	return nil
}

func (s *session) handleHeader(p *portal, header api.Header) error {
	p.header = header
	if !p.sendsDescription {
		return checkSameColumns(p.statement.columns, header.Columns)
	}
	p.statement.setColumns(header.Columns)
	s.conn.send(describeRows(p.statement.columns, nil))
	return nil
}

func (s *session) handleResult(p *portal, result *api.Result) error {
	if result.Session != nil {
		return s.settings.setEngineSession(*result.Session)
	}
	if result.Message != "" {
		s.notify(result.Message)
	}
	if result.Table == nil {
		return nil
	}
	for _, texts := range result.Table.Rows {
		values := make([]any, len(texts))
		for i, text := range texts {
			values[i] = text
		}
		p.pending = append(p.pending, api.Row{Values: values})
	}
	return s.handleHeader(p, api.Header{Columns: textColumns(result.Table.Columns...)})
}

// checkSameColumns returns an error if a source has changed since the client learned the columns of a statement.
func checkSameColumns(described, actual []catalog.Column) error {
	if slices.EqualFunc(described, actual, func(a, b catalog.Column) bool {
		return strings.EqualFold(a.Name, b.Name) && pgcatalog.TypeOf(a.Type).OID == pgcatalog.TypeOf(b.Type).OID
	}) {
		return nil
	}
	// Drivers recognize this message or this routine, and prepare the statement again.
	return &pgError{
		Code: featureNotSupported, Message: "cached plan must not change result type", Routine: "RevalidateCachedQuery",
		Hint: "prepare the statement again, because the columns of a stream or table have changed",
	}
}
