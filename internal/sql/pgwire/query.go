package pgwire

import (
	"context"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/sql/api"
)

// query is a call of Engine.Execute on a goroutine of its own. It implements api.Output. The channel of events has no
// buffer, so the engine waits while the client does not fetch.
type query struct {
	ctx    context.Context
	cancel context.CancelFunc
	events chan event
	done   chan struct{}
}

// event is one call of api.Output, or the return of Engine.Execute.
type event struct {
	header  *api.Header
	rows    []api.Row
	warning string

	isLast bool
	result *api.Result
	err    error
}

func (s *session) startQuery(request api.Request) *query {
	q := &query{events: make(chan event), done: make(chan struct{})}
	// A portal keeps rows and results in memory, so the engine may end the session of a user who holds too many.
	client := fair.Client{Principal: request.User.Principal, Addr: request.User.Addr, Revoke: func(error) { s.stop() }}
	q.ctx, q.cancel = context.WithCancel(fair.NewContext(s.ctx, client))
	s.goroutines.Go(func() {
		defer close(q.done)
		result, err := s.server.config.Engine.Execute(q.ctx, request, q)
		_ = q.publish(event{isLast: true, result: result, err: err}) // It fails only if the query was stopped.
	})
	return q
}

func (q *query) Header(header api.Header) error { return q.publish(event{header: &header}) }
func (q *query) Rows(rows []api.Row) error      { return q.publish(event{rows: rows}) }
func (q *query) Warning(message string) error   { return q.publish(event{warning: message}) }

func (q *query) publish(e event) error {
	select {
	case q.events <- e:
		return nil
	case <-q.ctx.Done():
		return q.ctx.Err()
	}
}

// stop cancels the query and waits for the engine, so that a client cannot pile up queries that are still stopping.
func (q *query) stop() {
	q.cancel()
	<-q.done
}
