package sql

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"time"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/sql/restapi/wire"
	"moldau.dev/moldau/internal/sql/syntax"
)

const (
	// refreshInterval is the longest time for which a row of a push query stays in a buffer.
	refreshInterval = 100 * time.Millisecond
	// queuedEvents limits the events that have been read but not shown.
	queuedEvents = 64
)

// result shows the events of one statement.
type result struct {
	*session
	progress *cmdline.Progress
	start    time.Time
	header   wire.Header
	view     view // nil if the statement has no columns
	hasRows  bool
}

// execute runs one statement. If the statement fails or is canceled, the rows received until then are still printed.
func (s *session) execute(ctx context.Context, statement string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var readErr error
	events := make(chan *wire.Event, queuedEvents)
	go func() {
		defer close(events)
		readErr = s.client.Execute(ctx, statement, func(event *wire.Event) error {
			events <- event
			return ctx.Err()
		})
	}()
	r := &result{session: s, progress: s.env.NewProgress(), start: s.env.Now()}
	showErr := r.showAll(events)
	cancel()
	for range events {
		// Wait for the reader.
	}
	return cmp.Or(showErr, readErr)
}

func (r *result) showAll(events <-chan *wire.Event) (err error) {
	defer r.progress.Done()
	ticker := time.NewTicker(refreshInterval)
	defer ticker.Stop()
	for err == nil {
		select {
		case event, ok := <-events:
			if !ok {
				return r.flushRows()
			}
			err = r.show(event)
		case <-ticker.C:
			err = r.refresh()
		}
	}
	return err
}

func (r *result) show(event *wire.Event) error {
	r.progress.Done()
	switch {
	case event.Header != nil:
		r.header = *event.Header
		for _, warning := range r.header.Warnings {
			r.env.Warning(printableLines(warning))
		}
		r.view = r.newView()
		return nil
	case event.End != nil:
		return r.end(event.End.Message)
	case event.Warning != "":
		if live, ok := r.view.(*liveView); ok {
			if err := live.erase(); err != nil {
				return err
			}
		}
		r.env.Warning(printableLines(event.Warning))
		return nil
	case r.view == nil || len(event.Row) != len(r.header.Columns):
		return errors.New("the SQL service sent a row that does not match the columns of the result")
	}
	r.hasRows = true
	return r.view.add(event)
}

func (r *result) newView() view {
	switch h := r.header; {
	case len(h.Columns) == 0:
		return nil
	case r.isJSON:
		return newJSONView(r.env, h)
	case h.IsPush && h.IsTable && r.env.Height() > liveMargin && r.env.Getenv("TERM") != "dumb":
		return &liveView{env: r.env, header: h}
	default:
		return &listView{env: r.env, header: h, table: cmdline.NewTableOf(r.env, columnsOf(h))}
	}
}

func (r *result) refresh() error {
	elapsed := r.env.Now().Sub(r.start).Truncate(time.Second)
	switch {
	case r.header.IsPush && r.hasRows:
		return r.flushRows()
	case r.header.IsPush:
		r.progress.Update("Waiting for rows (%v). Press Ctrl-C to stop.", elapsed)
	case elapsed > 0 && (!r.hasRows || r.env.OutIsTerminal()):
		r.progress.Update("Running for %v", elapsed)
	}
	return nil
}

func (r *result) flushRows() error {
	r.progress.Done()
	if !r.hasRows {
		return nil
	}
	return r.view.flush()
}

func (r *result) end(message string) error {
	if r.view != nil {
		if err := r.view.flush(); err != nil {
			return err
		}
	}
	if r.isJSON && r.view == nil && isExplain(r.header.Statement) {
		return json.NewEncoder(r.env.Out).Encode(map[string]string{"Plan": message})
	}
	message = printableLines(message)
	switch {
	case message == "":
		return nil
	case r.isJSON:
		r.env.Notef("%s", message) // Standard output has only rows.
		return nil
	case r.view != nil:
		message = "\n" + message
	}
	return r.env.Printf("%s", message)
}

func isExplain(statement string) bool {
	for t := range syntax.Tokens(statement) {
		if t.Kind != syntax.CommentToken {
			return t.Value == "EXPLAIN"
		}
	}
	return false
}
