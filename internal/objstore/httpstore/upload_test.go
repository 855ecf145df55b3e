package httpstore

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/objstore"
)

// partService records uploads in parts, and sends each part with the function send.
type partService struct {
	Service
	send func(ctx context.Context, index int, body Body) error

	mu                                sync.Mutex
	sending, peak, committed, aborted int
}

func (p *partService) add(counter *int, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*counter += n
	p.peak = max(p.peak, p.sending)
}

func (p *partService) Begin(context.Context, string, int) (Upload, error) { return partUpload{p}, nil }
func (p *partService) Explain(Operation, error) *Error                    { return nil }

type partUpload struct{ *partService }

func (u partUpload) Put(ctx context.Context, index int, body Body) error {
	u.add(&u.sending, 1)
	defer u.add(&u.sending, -1)
	return u.send(ctx, index, body)
}

func (u partUpload) Commit(context.Context, int) error {
	u.add(&u.committed, 1)
	return nil
}

func (u partUpload) Abort(ctx context.Context) error {
	if ctx.Err() == nil {
		u.add(&u.aborted, 1)
	}
	return nil
}

const (
	testPartSize   = 100
	testSpareParts = 12
)

func newTestStore(p *partService) objstore.Store {
	return &store{
		service: p, location: objstore.Location{PartSize: testPartSize},
		spareMemory: semaphore.NewWeighted(testSpareParts * testPartSize),
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

func create(ctx context.Context, s objstore.Store, parts int64) error {
	return s.Create(ctx, "key", io.LimitReader(zeros{}, parts*testPartSize), parts*testPartSize)
}

func TestUploadsShareBoundedMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := &partService{send: func(ctx context.Context, _ int, _ Body) error { return pause.For(ctx, time.Second) }}
		s := newTestStore(p)
		for _, c := range []struct{ uploads, wantPeak int }{{10, 10 + testSpareParts}, {1, maxParallelParts}} {
			p.peak, p.committed = 0, 0
			var wg sync.WaitGroup
			for range c.uploads {
				wg.Go(func() {
					if err := create(t.Context(), s, 128); err != nil {
						t.Error(err)
					}
				})
			}
			wg.Wait()
			if p.peak != c.wantPeak || p.committed != c.uploads {
				t.Errorf("%+v: %d parts at once, and %d commits", c, p.peak, p.committed)
			}
		}
	})
}

func TestFailedUploadIsAborted(t *testing.T) {
	errPart := errors.New("rejected part")
	for _, c := range []struct {
		failingPart int
		want        error
	}{{0, errPart}, {maxParallelParts - 1, errPart}, {-1, context.DeadlineExceeded}} {
		bubble.Test(t, func(t *testing.T) {
			p := &partService{send: func(ctx context.Context, index int, _ Body) error {
				if index == c.failingPart {
					return errPart
				}
				return pause.For(ctx, time.Hour)
			}}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := create(ctx, newTestStore(p), 20); !errors.Is(err, c.want) || p.aborted != 1 || p.committed != 0 {
				t.Errorf("%+v: %v, with %d aborts and %d commits", c, err, p.aborted, p.committed)
			}
		})
	}
}

// slowLink is a transport that sends one byte per second.
type slowLink struct{}

func (slowLink) RoundTrip(r *http.Request) (*http.Response, error) {
	for pause.For(r.Context(), time.Second) == nil {
		if _, err := r.Body.Read(make([]byte, 1)); err != nil {
			return &http.Response{Body: http.NoBody}, nil //nolint:nilerr // The body has ended.
		}
	}
	return nil, r.Context().Err()
}

func TestUploadOnSlowLinkIsNotCanceled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := &partService{send: func(ctx context.Context, _ int, body Body) error {
			request, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://localhost", body)
			if err != nil {
				return err
			}
			response, err := progressTransport{slowLink{}}.RoundTrip(request)
			if err != nil {
				return err
			}
			return response.Body.Close()
		}}
		if err := create(t.Context(), objstore.WithTimeout(newTestStore(p), 2*time.Second), 20); err != nil {
			t.Error(err)
		}
	})
}
