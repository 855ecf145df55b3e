package objstoretest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/objstore"
)

// Run runs the conformance tests. Each call of newStore must return an empty store. An object of largeSize bytes must
// be large enough to be uploaded in several parts.
func Run(t *testing.T, largeSize int, newStore func(*testing.T) objstore.Store) {
	for name, test := range map[string]func(*testing.T, objstore.Store){
		"Ranges": testRanges, "Replace": testReplace, "List": testList, "Delete": testDelete,
		"InvalidKeys": testInvalidKeys, "CanceledContext": testCanceledContext, "DeleteDuringCreate": testChurn,
	} {
		t.Run(name, func(t *testing.T) { test(t, newStore(t)) })
	}
	for _, size := range []int{0, 1000, largeSize} {
		t.Run(fmt.Sprint("CreateOnce/", size), func(t *testing.T) { testCreateOnce(t, newStore(t), size) })
		t.Run(fmt.Sprint("FailingSource/", size), func(t *testing.T) { testFailingSource(t, newStore(t), size) })
		t.Run(fmt.Sprint("UnknownSize/", size), func(t *testing.T) { testUnknownSize(t, newStore(t), size) })
	}
}

// Content returns size pseudo-random bytes that depend on seed.
func Content(seed byte, size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(data) // This reader never fails.
	return data
}

// Create creates an object, and ends the test if that fails.
func Create(t *testing.T, s objstore.Store, key string, data []byte) {
	t.Helper()
	must.OK(t, s.Create(t.Context(), key, bytes.NewReader(data), int64(len(data))))
}

// Keys returns the sorted keys that begin with prefix, and ends the test if the listing fails.
func Keys(t *testing.T, s objstore.Store, prefix string) []string {
	t.Helper()
	var keys []string
	for o, err := range s.List(t.Context(), prefix) {
		must.OK(t, err)
		keys = append(keys, o.Key)
	}
	slices.Sort(keys)
	return keys
}

// WantContent fails the test unless an object has the given content.
func WantContent(t *testing.T, s objstore.Store, key string, want []byte) {
	t.Helper()
	if got, err := objstore.ReadAll(t.Context(), s, key, math.MaxInt32); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s has %d bytes that differ from the %d expected, or the error %v", key, len(got), len(want), err)
	}
}

func wantMissing(t *testing.T, s objstore.Store, key string) {
	t.Helper()
	for _, length := range []int64{-1, 0, 1} {
		if _, err := s.Open(t.Context(), key, 0, length); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("Open(%q, 0, %d) = %v, want fs.ErrNotExist", key, length, err)
		}
	}
}

func testCreateOnce(t *testing.T, s objstore.Store, size int) {
	errs := make([]error, 3)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { errs[i] = s.Create(t.Context(), "a/b", bytes.NewReader(Content(byte(i), size)), int64(size)) })
	}
	wg.Wait()
	winner := slices.Index(errs, nil)
	if winner < 0 {
		t.Fatalf("every Create failed: %v", errs)
	}
	errs = append(errs, s.Create(t.Context(), "a/b", bytes.NewReader(Content(9, size)), int64(size)))
	for i, err := range errs {
		if i != winner && !errors.Is(err, fs.ErrExist) {
			t.Errorf("Create %d = %v, want fs.ErrExist", i, err)
		}
	}
	WantContent(t, s, "a/b", Content(byte(winner), size))
}

func testUnknownSize(t *testing.T, s objstore.Store, size int) {
	data := Content(0, size)
	broken := io.MultiReader(bytes.NewReader(data), iotest.ErrReader(io.ErrUnexpectedEOF))
	if err := s.Create(t.Context(), "a", broken, objstore.UnknownSize); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("Create = %v, want the error of the source", err)
	}
	wantMissing(t, s, "a")
	must.OK(t, s.Create(t.Context(), "a", bytes.NewReader(data), objstore.UnknownSize))
	WantContent(t, s, "a", data)
}

func testFailingSource(t *testing.T, s objstore.Store, size int) {
	errSource := errors.New("wrong checksum")
	failAt := func(n int) io.Reader {
		return io.MultiReader(bytes.NewReader(Content(0, n)), iotest.ErrReader(errSource))
	}
	for name, r := range map[string]io.Reader{
		"middle": failAt(size / 2), "after-end": failAt(size), "with-end": iotest.DataErrReader(failAt(size)),
	} {
		if err := s.Create(t.Context(), name, r, int64(size)); !errors.Is(err, errSource) {
			t.Errorf("%s: Create = %v, want the error of the source", name, err)
		}
	}
	if s.Create(t.Context(), "short", bytes.NewReader(Content(0, size)), int64(size+1)) == nil {
		t.Error("Create accepted a source that is too short")
	}
	if s.Create(t.Context(), "long", bytes.NewReader(Content(0, size+1)), int64(size)) == nil {
		t.Error("Create accepted a source that is too long")
	}
	if keys := Keys(t, s, ""); len(keys) > 0 {
		t.Errorf("failed uploads are visible: %v", keys)
	}
}

func testRanges(t *testing.T, s objstore.Store) {
	Create(t, s, "digits", []byte("0123456789"))
	Create(t, s, "empty", nil)
	for _, c := range []struct {
		key              string
		position, length int64
		want             string
	}{
		{"digits", 0, -1, "0123456789"},
		{"digits", 0, 1, "0"},
		{"digits", 3, 4, "3456"},
		{"digits", 7, -1, "789"},
		{"digits", 7, 100, "789"},
		{"digits", 7, math.MaxInt64, "789"},
		{"digits", 0, 0, ""},
		{"digits", 3, 0, ""},
		{"digits", 10, -1, ""},
		{"digits", 10, 1, ""},
		{"digits", 50, 5, ""},
		{"empty", 0, -1, ""},
		{"empty", 0, 5, ""},
	} {
		r, err := s.Open(t.Context(), c.key, c.position, c.length)
		if err != nil {
			t.Errorf("%+v: %v", c, err)
			continue
		}
		got, err := io.ReadAll(r)
		if err := errors.Join(err, r.Close()); err != nil || string(got) != c.want {
			t.Errorf("%+v: read %q, %v", c, got, err)
		}
	}
}

func testReplace(t *testing.T, s objstore.Store) {
	for _, content := range []string{"first", "", "third"} {
		must.OK(t, s.Replace(t.Context(), "a/marker", []byte(content)))
		WantContent(t, s, "a/marker", []byte(content))
	}
}

func testList(t *testing.T, s objstore.Store) {
	all := []string{".a/x.tmp", "a/b/c", "a/b/d", "a/bc", "ab", "z/ü +%2F=&?#"}
	if keys := Keys(t, s, ""); len(keys) > 0 {
		t.Errorf("a new store has %v", keys)
	}
	for _, key := range all {
		Create(t, s, key, []byte(key))
		WantContent(t, s, key, []byte(key))
	}
	for _, prefix := range []string{"", "a", "a/", "a/b", "a/b/", "a/b/c", "ab/", "missing/", "z/ü +"} {
		want := slices.DeleteFunc(slices.Clone(all), func(key string) bool { return !strings.HasPrefix(key, prefix) })
		if got := Keys(t, s, prefix); !slices.Equal(got, want) {
			t.Errorf("List(%q) = %q, want %q", prefix, got, want)
		}
	}
	for o, err := range s.List(t.Context(), "") {
		if err != nil || o.Size != int64(len(o.Key)) || time.Since(o.Modified).Abs() > time.Hour {
			t.Errorf("listed %+v, %v", o, err)
		}
		break // Stopping early must be safe.
	}
}

func testDelete(t *testing.T, s objstore.Store) {
	wantMissing(t, s, "a/b")
	Create(t, s, "a/b", []byte("b"))
	Create(t, s, "a/c", []byte("c"))
	for _, key := range []string{"a/b", "a/b", "a", "a/c/d", "x/y"} {
		if err := s.Delete(t.Context(), key); err != nil {
			t.Error(err)
		}
		wantMissing(t, s, key)
	}
	WantContent(t, s, "a/c", []byte("c"))
	Create(t, s, "a/b", []byte("again"))
}

// testChurn creates and deletes objects whose common parent directory keeps becoming empty.
func testChurn(t *testing.T, s objstore.Store) {
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			key := fmt.Sprint("a/b/", i)
			for range 20 {
				err := s.Create(t.Context(), key, strings.NewReader("x"), 1)
				WantContent(t, s, key, []byte("x"))
				if err := errors.Join(err, s.Delete(t.Context(), key)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}

// Errors calls each method of s that takes a key, and returns the errors by the name of the method.
func Errors(ctx context.Context, s objstore.Store, key string) map[string]error {
	_, err := objstore.ReadAll(ctx, s, key, math.MaxInt32)
	return map[string]error{
		"Open":    err,
		"Create":  s.Create(ctx, key, strings.NewReader("x"), 1),
		"Replace": s.Replace(ctx, key, []byte("x")),
		"Delete":  s.Delete(ctx, key),
	}
}

// ListError returns the error that ends a listing of all objects, or nil.
func ListError(ctx context.Context, s objstore.Store) error {
	for _, err := range s.List(ctx, "") {
		if err != nil {
			return err
		}
	}
	return nil
}

func testInvalidKeys(t *testing.T, s objstore.Store) {
	for _, key := range []string{"", ".", "..", "../a", "a/../b", "/a", "a/", "a//b", `a\b`} {
		for method, err := range Errors(t.Context(), s, key) {
			if !errors.Is(err, fs.ErrInvalid) {
				t.Errorf("%s(%q) = %v, want fs.ErrInvalid", method, key, err)
			}
		}
	}
}

func testCanceledContext(t *testing.T, s objstore.Store) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	errs := Errors(ctx, s, "a")
	errs["List"] = ListError(ctx, s)
	for method, err := range errs {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%s = %v, want context.Canceled", method, err)
		}
	}
}
