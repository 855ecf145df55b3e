package objstore_test

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/objstore/objstoretest"
)

// wantStalls checks that each operation of s is canceled after a second.
func wantStalls(t *testing.T, s objstore.Store) {
	t.Helper()
	start := time.Now()
	errs := objstoretest.Errors(t.Context(), s, "key")
	errs["List"] = objstoretest.ListError(t.Context(), s)
	for method, err := range errs {
		if !errors.Is(err, objstore.ErrStalled) {
			t.Errorf("%s = %v, want ErrStalled", method, err)
		}
	}
	if elapsed := time.Since(start); elapsed != time.Duration(len(errs))*time.Second {
		t.Errorf("%d operations took %v", len(errs), elapsed)
	}
}

func TestTimeoutCancelsStalledOperations(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := memstore.New()
		s := objstore.WithTimeout(mem, time.Second)
		mem.SetFaults(memstore.Faults{Inject: memstore.Always(memstore.Hang)})
		wantStalls(t, s)

		mem.Put("a", []byte("content"))
		mem.Put("b", nil)
		mem.SetFaults(memstore.Faults{Inject: memstore.Always(memstore.HangRead)})
		if _, err := objstore.ReadAll(t.Context(), s, "a", 100); !errors.Is(err, objstore.ErrStalled) {
			t.Errorf("Read = %v", err)
		}
		if err := objstoretest.ListError(t.Context(), s); !errors.Is(err, objstore.ErrStalled) {
			t.Errorf("List = %v", err)
		}
	})
}

// slowReader waits for a minute before each read.
type slowReader struct{ io.Reader }

func (r slowReader) Read(p []byte) (int, error) {
	time.Sleep(time.Minute)
	return r.Reader.Read(p)
}

func TestTimeoutAllowsSlowCallersAndSlowLinks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := memstore.New()
		mem.SetFaults(memstore.Faults{Latency: 900 * time.Millisecond, BytesPerSecond: 1})
		s := objstore.WithTimeout(mem, time.Second)
		if err := s.Create(t.Context(), "a", slowReader{strings.NewReader("content")}, 7); err != nil {
			t.Fatal(err)
		}
		r, err := s.Open(t.Context(), "a", 0, -1)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if content, err := io.ReadAll(slowReader{iotest.OneByteReader(r)}); string(content) != "content" || err != nil {
			t.Errorf("read %q, %v", content, err)
		}
		mem.SetFaults(memstore.Faults{Inject: memstore.Always(memstore.BreakRead)})
		mem.Put("b", nil)
		for _, err = range s.List(t.Context(), "") {
			time.Sleep(time.Minute)
		}
		if !errors.Is(err, memstore.ErrInjected) {
			t.Errorf("List ended with %v, want the error of the store", err)
		}
	})
}
