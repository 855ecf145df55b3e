package supervisor

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"testing"
)

func TestStopRunsInReverseOrderAndReturnsAllErrors(t *testing.T) {
	s := New(slog.New(slog.DiscardHandler))
	var order []string
	s.OnClose(func() { order = append(order, "first") })
	s.Go("task", func(ctx context.Context) error {
		<-ctx.Done()
		order = append(order, "task")
		return ctx.Err()
	})
	s.OnStop("last", func(context.Context) error {
		order = append(order, "last")
		return io.ErrClosedPipe
	})
	s.Go("failing", func(context.Context) error { return io.EOF })
	ctx, cancel := s.CancelOnFailure(t.Context())
	defer cancel()
	<-ctx.Done()

	err := s.Stop(t.Context())
	if !errors.Is(err, io.EOF) || !errors.Is(err, io.ErrClosedPipe) || errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want only the task's failure and the error of the stop function", err)
	}
	if want := []string{"last", "task", "first"}; !slices.Equal(order, want) {
		t.Errorf("got order %v, want %v", order, want)
	}
}
