package process

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/types"
)

func TestStalledCallerBlocksOnlyItsOwnCall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var emitted atomic.Int64
		ended := make(chan error)
		ours, theirs := net.Pipe()
		defer ours.Close()
		go newLink(theirs, func(_ context.Context, m method, request []byte, emit itemFunc) ([]byte, error) {
			for m == methodExecute {
				emitted.Add(1)
				if err := emit(itemRows, nil); err != nil {
					ended <- err
					break
				}
			}
			return request, nil
		}).run()
		caller, results := newLink(ours, nil), make(chan error)
		go caller.run()
		go caller.call(t.Context(), methodExecute, nil, func(byte, []byte) error { return <-results })

		const window = windowBytes / minItemCost
		for range 3 * window {
			results <- nil
		}
		synctest.Wait()
		if emitted.Load() != 4*window {
			t.Errorf("the handler has emitted %d items, want %d", emitted.Load(), 4*window)
		}
		_, err := caller.call(t.Context(), methodInsert, make([]byte, maxFrameBytes+1), nil)
		if !errors.Is(err, types.ErrLimit) {
			t.Errorf("a large request: got %v, want ErrLimit", err)
		}
		if echo, err := caller.call(t.Context(), methodInsert, []byte("x"), nil); string(echo) != "x" {
			t.Errorf("another call: got %q, %v", echo, err)
		}
		results <- io.EOF
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("the handler has ended with %v, want a cancellation", err)
		}
	})
}

func FuzzDecodeRows(f *testing.F) {
	itemOutput(func(_ byte, data []byte) error {
		for end := range data {
			f.Add(data[:end+1])
		}
		return nil
	}).Rows([]api.Row{{Values: []any{"a", nil}, Key: []byte("k")}})
	f.Fuzz(func(_ *testing.T, data []byte) { decodeRows(data) })
}
