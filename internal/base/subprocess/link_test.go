package subprocess

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os/signal"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"moldau.dev/moldau/internal/base/bubble"
)

const (
	methodEcho Method = iota
	methodStream

	windowItems = windowBytes / MinItemCost
)

var errTooLarge = errors.New("too large")

// startLink runs a link until the test ends.
func startLink(t *testing.T, conn net.Conn, handle Handler) *Link {
	l := NewLink(conn, ErrorCodec{
		Encode:   func(err error) []byte { return []byte(err.Error()) },
		Decode:   func(data []byte) error { return fmt.Errorf("remote: %s", data) },
		TooLarge: errTooLarge,
	}, handle)
	go l.Run()
	t.Cleanup(func() { conn.Close() })
	return l
}

// connect returns a link whose other end runs handle.
func connect(t *testing.T, handle Handler) *Link {
	ours, theirs := net.Pipe()
	startLink(t, theirs, handle)
	return startLink(t, ours, nil)
}

func encodeHeader(kind frameKind, id uint64, size uint32) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64([]byte{byte(kind), 0}, id), size)
}

func TestHandlerCanCallItsCaller(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var links [2]*Link
		ours, theirs := net.Pipe()
		for i, conn := range []net.Conn{ours, theirs} {
			links[i] = startLink(t, conn, func(ctx context.Context, r *Request) ([]byte, error) {
				return Apply(r, func(n int) (int, error) {
					if n == 0 {
						return 0, nil
					}
					sum, err := Call[int](ctx, links[i], r.Method, n-1, nil)
					return sum + n, err
				})
			})
		}
		if sum, err := Call[int](t.Context(), links[0], methodEcho, 100, nil); sum != 5050 || err != nil {
			t.Errorf("got %d and %v, want 5050", sum, err)
		}
	})
}

func TestStalledCallerBlocksOnlyItsOwnCall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var emitted atomic.Int64
		ended, results := make(chan error), make(chan error)
		caller := connect(t, func(_ context.Context, r *Request) ([]byte, error) {
			for r.Method == methodStream {
				emitted.Add(1)
				if err := r.Emit(0, nil); err != nil {
					ended <- err
					break
				}
			}
			return r.call.data, nil
		})
		go caller.call(t.Context(), methodStream, nil, func(byte, []byte) error { return <-results })

		for range 3 * windowItems {
			results <- nil
		}
		synctest.Wait()
		if emitted.Load() != 4*windowItems {
			t.Errorf("the handler has emitted %d items, want %d", emitted.Load(), 4*windowItems)
		}
		_, err := caller.call(t.Context(), methodEcho, make([]byte, MaxFrameBytes+1), nil)
		if !errors.Is(err, errTooLarge) {
			t.Errorf("a large request: got %v, want errTooLarge", err)
		}
		if echo, err := caller.call(t.Context(), methodEcho, []byte("x"), nil); string(echo) != "x" {
			t.Errorf("another call: got %q, %v", echo, err)
		}
		results <- io.EOF
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("the handler has ended with %v, want a cancellation", err)
		}
	})
}

func TestLargeOutputFailsOnlyItsOwnCall(t *testing.T) {
	large := make([]byte, MaxFrameBytes+1)
	bubble.Test(t, func(t *testing.T) {
		caller := connect(t, func(_ context.Context, r *Request) ([]byte, error) {
			switch string(r.call.data) {
			case "item":
				return nil, r.Emit(0, large)
			case "result":
				return large, nil
			case "error":
				return nil, errors.New(string(large))
			}
			// A rejected item uses no part of the window.
			_ = r.Emit(0, large)
			return nil, r.Emit(0, nil)
		})
		for _, output := range []string{"item", "result", "error"} {
			_, err := caller.call(t.Context(), methodEcho, []byte(output), nil)
			if fmt.Sprint(err) != "remote: too large" {
				t.Errorf("a large %s: got %v", output, err)
			}
		}
		if _, err := caller.call(t.Context(), methodEcho, nil, func(byte, []byte) error { return nil }); err != nil {
			t.Errorf("a small item after a large one: %v", err)
		}
	})
}

func TestEndOfCallCancelsHandler(t *testing.T) {
	for _, want := range []error{context.Canceled, ErrDisconnected} {
		bubble.Test(t, func(t *testing.T) {
			canceled, results := make(chan struct{}), make(chan error)
			caller := connect(t, func(ctx context.Context, r *Request) ([]byte, error) {
				<-ctx.Done()
				close(canceled)
				<-t.Context().Done() // The caller must not wait for the handler.
				return nil, nil
			})
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go func() {
				_, err := caller.call(ctx, methodEcho, nil, nil)
				results <- err
			}()
			synctest.Wait()
			if errors.Is(want, ErrDisconnected) {
				caller.Close()
			} else {
				cancel()
			}
			if err := <-results; !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
			<-canceled
		})
	}
}

func TestNotificationsBeforeACrashAreDelivered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const sent = windowItems - 1
		caller := connect(t, func(_ context.Context, r *Request) ([]byte, error) {
			for i := range sent {
				_ = r.Notify(0, i)
			}
			return nil, r.link.Close()
		})
		received := 0
		_, err := caller.call(t.Context(), methodStream, nil, func(byte, []byte) error {
			<-caller.Closed()
			received++
			return nil
		})
		if received != sent || !errors.Is(err, ErrDisconnected) {
			t.Errorf("got %d of %d items, and then %v", received, sent, err)
		}
	})
}

func TestPeerThatViolatesALimitIsDisconnected(t *testing.T) {
	for name, data := range map[string][]byte{
		"frame size": encodeHeader(frameResult, 1, MaxFrameBytes+1),
		"window":     bytes.Repeat(encodeHeader(frameItem, 1, 0), 2*windowItems),
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				ours, theirs := net.Pipe()
				caller := startLink(t, ours, nil)
				go func() {
					_, _ = readFrame(theirs)
					_, _ = theirs.Write(data)
				}()
				_, err := caller.call(t.Context(), methodStream, nil, func(byte, []byte) error {
					<-caller.Closed()
					return nil
				})
				if !errors.Is(err, ErrDisconnected) {
					t.Errorf("got %v, want ErrDisconnected", err)
				}
			})
		})
	}
}

func TestUnexpectedItemFailsTheCall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		caller := connect(t, func(_ context.Context, r *Request) ([]byte, error) { return nil, r.Emit(0, nil) })
		if _, err := Call[None](t.Context(), caller, methodEcho, None{}, nil); !errors.Is(err, errUnexpectedItem) {
			t.Errorf("got %v, want %v", err, errUnexpectedItem)
		}
	})
}

func TestPeerWithTooManyUnfinishedCallsIsDisconnected(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const limit = 3
		ours, theirs := net.Pipe()
		caller := startLink(t, ours, nil)
		callee := NewLink(theirs, caller.errors, func(ctx context.Context, r *Request) ([]byte, error) {
			if r.Method == methodStream {
				<-ctx.Done()
			}
			return nil, nil
		})
		callee.maxHeld = limit * MinItemCost
		go callee.Run()
		for range limit {
			if _, err := caller.call(t.Context(), methodEcho, nil, nil); err != nil {
				t.Fatalf("a call within the limit has failed: %v", err)
			}
			go caller.call(t.Context(), methodStream, nil, nil)
			synctest.Wait()
		}
		if _, err := caller.call(t.Context(), methodEcho, nil, nil); !errors.Is(err, ErrDisconnected) {
			t.Errorf("got %v, want ErrDisconnected", err)
		}
	})
}

func TestChildRejectsParentOfAnotherVersion(t *testing.T) {
	kind := Kind{Name: "test", Variable: "TEST_PARENT_VERSION"}
	t.Setenv(kind.Variable, "0.0.1+")
	defer signal.Reset()
	if _, err := kind.Attach(nil); err == nil || !strings.Contains(err.Error(), "replaced by another version") {
		t.Errorf("got %v, want an error about the version", err)
	}
}
