package pgwire

import (
	"context"
	"strconv"

	"moldau.dev/moldau/internal/sql/syntax"
)

// parseDeclare handles DECLARE name CURSOR FOR query, which creates a portal. Before version 17, psql needs a cursor to
// show the rows of a query that has not ended. The command is left with the text of the query.
func (s *session) parseDeclare(c *command) (action, error) {
	name := c.name()
	c.accept("NO", "SCROLL")
	if !c.accept("CURSOR", "FOR") && !c.accept("CURSOR", "WITHOUT", "HOLD", "FOR") || len(c.head) == 0 {
		return nil, errorf(featureNotSupported, "this form of DECLARE is not supported").
			withHint("write DECLARE name CURSOR FOR query")
	}
	c.dropConsumed()
	return func(ctx context.Context, p *portal) (string, error) {
		if s.status == idle {
			return "", errorf(noActiveTransaction, "a cursor needs a transaction").withHint("run BEGIN first")
		}
		cursor := &portal{statement: &statement{command: c, columns: p.statement.columns}, parameters: p.parameters}
		if cursor.statement.columns == nil {
			if err := s.prepare(ctx, cursor.statement, nil); err != nil {
				return "", err
			}
		}
		return "DECLARE CURSOR", s.addPortal(name, cursor)
	}, nil
}

// parseFetch handles FETCH, and MOVE, which skips the rows.
func (s *session) parseFetch(st *statement) (action, error) {
	n := int64(1)
	_ = st.accept("FORWARD") || st.accept("NEXT")
	if st.accept("ALL") {
		n = allRows
	} else if len(st.head) > 0 && st.head[0].Kind == syntax.NumberToken {
		n, _ = strconv.ParseInt(st.next().Text, 10, 64) // A fraction becomes 0, which is rejected below.
	}
	_ = st.accept("FROM") || st.accept("IN")
	name := st.name()
	if len(st.head) > 0 || n == 0 {
		return nil, errorf(featureNotSupported, "a cursor can only move forward").
			withHint("write FETCH count FROM name")
	}
	cursor, err := s.findCursor(name)
	if err != nil {
		return nil, err
	}
	columns, isMove := cursor.statement.columns, st.verb == "MOVE"
	if !isMove {
		st.columns = columns
	}
	return func(ctx context.Context, p *portal) (string, error) {
		cursor, err := s.findCursor(name)
		if err != nil {
			return "", err
		}
		if err := checkSameColumns(columns, cursor.statement.columns); err != nil {
			return "", err
		}
		if !isMove {
			cursor.formats = p.formats
		}
		cursor.skipsRows = isMove
		sent, err := s.fetch(ctx, cursor, n)
		cursor.skipsRows = false
		return st.verb + " " + strconv.FormatInt(sent, 10), err
	}, nil
}

func (s *session) findCursor(name string) (*portal, error) {
	p, err := s.findPortal(name)
	if err == nil && p.statement.action != nil {
		return nil, errorf(invalidCursorName, "the portal %q is not a query", name)
	}
	return p, err
}

func (s *session) parseClose(c *command) action {
	isAll, name := c.accept("ALL"), c.name()
	return func(context.Context, *portal) (string, error) {
		if isAll {
			s.closePortals()
			return "CLOSE CURSOR ALL", nil
		}
		_, err := s.findPortal(name)
		s.closePortal(name)
		return "CLOSE CURSOR", err
	}
}
