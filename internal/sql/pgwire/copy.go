package pgwire

import (
	"context"
	"encoding/binary"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5/pgproto3"

	"moldau.dev/moldau/internal/sql/syntax"
)

const (
	// copyHeader has the signature of the binary format, no flags and no extension.
	copyHeader  = "PGCOPY\n\xff\r\n\x00" + "\x00\x00\x00\x00" + "\x00\x00\x00\x00"
	copyTrailer = "\xff\xff"
)

// parseCopy handles COPY (query) TO STDOUT in the binary format, with which ADBC reads results. The command is left
// with the text of the query.
func (s *session) parseCopy(c *command) (action, error) {
	if !c.keepCopiedQuery() {
		return nil, errorf(featureNotSupported, "this form of COPY is not supported").
			withHint("write COPY (query) TO STDOUT (FORMAT binary), or run the query with psql --csv")
	}
	return func(ctx context.Context, _ *portal) (string, error) {
		writer := &copyWriter{buffer: []byte(copyHeader)}
		p := &portal{statement: &statement{command: c}, formats: formats{pgproto3.BinaryFormat}, copy: writer}
		defer p.close()
		if err := s.prepare(ctx, p.statement, nil); err != nil {
			return "", err
		}
		if len(p.statement.columns) == 0 || len(p.statement.parameters) > 0 {
			return "", errorf(featureNotSupported, "COPY needs a query that returns rows and has no parameters").
				withHint("run the statement without COPY")
		}
		s.conn.send(&pgproto3.CopyOutResponse{
			OverallFormat:     pgproto3.BinaryFormat,
			ColumnFormatCodes: slices.Repeat([]uint16{pgproto3.BinaryFormat}, len(p.statement.columns)),
		})
		sent, err := s.fetch(ctx, p, allRows)
		if err != nil {
			return "", err
		}
		s.conn.send(&pgproto3.CopyData{Data: append(writer.buffer, copyTrailer...)})
		s.conn.send(&pgproto3.CopyDone{})
		return "COPY " + strconv.FormatInt(sent, 10), nil
	}, nil
}

// keepCopiedQuery reduces the text to the query in parentheses, and reports whether COPY has the supported form.
func (c *command) keepCopiedQuery() bool {
	if !c.accept("(") || len(c.head) == 0 {
		return false
	}
	c.dropConsumed()
	var options command
	depth, end := 1, 0
	for token := range syntax.Tokens(c.text) {
		switch {
		case token.Kind == syntax.CommentToken:
		case depth == 0:
			options.addToHead(token)
		case token.Text == "(":
			depth++
		case token.Text == ")":
			depth, end = depth-1, token.Offset
		}
	}
	c.text = c.text[:end]
	if !options.accept("TO", "STDOUT") {
		return false
	}
	options.accept("WITH")
	isBinary := options.accept("BINARY") || options.accept("(", "FORMAT", "BINARY", ")") ||
		options.accept("(", "FORMAT", "'binary'", ")")
	return isBinary && len(options.head) == 0
}

// copyWriter frames the rows of COPY. As in PostgreSQL, the header shares a message with what follows it, which
// drivers rely on.
type copyWriter struct{ buffer []byte }

// frame returns a message that is valid until the next call.
func (w *copyWriter) frame(row *pgproto3.DataRow) *pgproto3.CopyData {
	data := binary.BigEndian.AppendUint16(w.buffer, uint16(len(row.Values)))
	for _, value := range row.Values {
		length := uint32(len(value))
		if value == nil {
			length = nullLength
		}
		data = append(binary.BigEndian.AppendUint32(data, length), value...)
	}
	w.buffer = data[:0]
	return &pgproto3.CopyData{Data: data}
}
