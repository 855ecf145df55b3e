package restapi

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/types"
)

// insertBatchBytes is the size of the read buffer. The complete lines in it form one batch.
const insertBatchBytes = 32 << 10

// serveInserts writes the row on each line of the request, and acknowledges it while the client sends more.
func (s *server) serveInserts(w *response, r *http.Request) error {
	_ = http.NewResponseController(w.w).EnableFullDuplex() // A ResponseWriter without a connection does not need it.
	if r.ProtoMajor == 1 {
		w.w.Header().Set("Connection", "close") // The handler may leave a part of the request unread.
	}
	contentType, err := negotiate(r, typeDelimited, typeJSON)
	if err != nil {
		return err
	}
	if s.IsReadOnly {
		return errorf(codeForbidden, "Changes over HTTP are disabled by moldau.http.read.only.")
	}
	body := s.NewBody(r)
	defer body.Release()
	in := inserter{
		engine: s.Engine, user: s.User(r), body: body, lines: bufio.NewReaderSize(body, insertBatchBytes),
		acks: list{w: w, isArray: contentType == typeJSON},
	}
	if err := in.open(r.Context()); err != nil {
		return err
	}
	w.setContentType(contentType)
	// Ignore the errors of the last writes, which mean that the client has disconnected.
	if err := in.run(r.Context()); err != nil {
		_ = in.acks.add(marshal(struct {
			Status string `json:"status"`
			Seq    int64  `json:"seq"`
			errorBody
		}{"error", in.acknowledged, toErrorBody(r.Context(), err)}))
	}
	_ = in.acks.close()
	return nil
}

// inserter is the state of one request to /inserts-stream.
type inserter struct {
	engine       api.Engine
	user         api.User
	target       string
	body         Body
	lines        *bufio.Reader
	acks         list
	acknowledged int64
}

// open reads the first line, and checks that the user may write to its target.
func (in *inserter) open(ctx context.Context) error {
	line, err := in.lines.ReadBytes('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	var args struct {
		Target string `json:"target"`
	}
	if readJSON(bytes.NewReader(line), &args) != nil || args.Target == "" {
		return errorf(codeBadRequest, `The first line must name a stream or a table, as in {"target":"orders"}.`)
	}
	in.target = args.Target
	return in.engine.Insert(ctx, in.user, in.target, nil)
}

func (in *inserter) run(ctx context.Context) error {
	for {
		// The Java client waits for the header of the response before it sends the first row.
		if err := in.acks.w.flush(); err != nil {
			return err
		}
		in.body.Release()
		rows, readErr := in.readBatch()
		if err := in.insert(ctx, rows); err != nil || errors.Is(readErr, io.EOF) {
			return err
		}
		if readErr != nil {
			return readErr
		}
	}
}

// readBatch waits for one line, and adds the complete lines that have already arrived.
func (in *inserter) readBatch() (rows [][]byte, _ error) {
	for {
		line, err := in.lines.ReadBytes('\n')
		line = bytes.TrimSpace(line)
		if len(line) > 0 && (err == nil || errors.Is(err, io.EOF)) {
			rows = append(rows, line)
		}
		buffered, _ := in.lines.Peek(in.lines.Buffered()) // Peeking at buffered bytes cannot fail.
		if err != nil || bytes.IndexByte(buffered, '\n') < 0 {
			return rows, err
		}
	}
}

// insert writes and acknowledges the rows before the first invalid one.
func (in *inserter) insert(ctx context.Context, rows [][]byte) error {
	if len(rows) == 0 {
		return nil
	}
	err := in.engine.Insert(ctx, in.user, in.target, rows)
	if half := len(rows) / 2; half > 0 && errors.Is(err, types.ErrData) {
		// The engine has written none of the rows. Find the invalid one by bisection.
		if err := in.insert(ctx, rows[:half]); err != nil {
			return err
		}
		return in.insert(ctx, rows[half:])
	}
	for i := 0; i < len(rows) && err == nil; i++ {
		err = in.acks.add(fmt.Appendf(nil, `{"status":"ok","seq":%d}`, in.acknowledged))
		in.acknowledged++
	}
	return err
}
