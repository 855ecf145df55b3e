package layout

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"regexp"
	"sync"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/objstore"
)

// maxIndexBytes limits the size of one index. The default of segment.index.bytes is 10 MiB.
const maxIndexBytes = 256 << 20

// These are parts of the regular expressions that match keys.
const (
	topicPattern = `[\w.-]+`
	uuidPattern  = `[\w-]{22}`
	// filePattern matches the result of fileName, and captures the segment ID.
	filePattern = `\d{20}-(` + uuidPattern + `)`
)

// fileName returns the last element of a segment's keys without the suffix. It is the same in both layouts.
func fileName(s *remotemeta.Segment) string { return fmt.Sprintf("%020d-%v", s.Start, s.ID) }

// matchSegmentID returns the ID that the first group of pattern captures in key.
func matchSegmentID(pattern *regexp.Regexp, key string) (kafka.UUID, bool) {
	match := pattern.FindStringSubmatch(key)
	if match == nil {
		return kafka.UUID{}, false
	}
	id, err := kafka.ParseUUID(match[1])
	return id, err == nil
}

// damaged returns an error that matches ErrDamaged.
func damaged(key, format string, args ...any) error {
	return fmt.Errorf("read %s: %w: %s", key, ErrDamaged, fmt.Sprintf(format, args...))
}

// source reads the batches of a segment for an upload, and reports when they have ended.
type source struct {
	r io.Reader
	// ended is closed when r has returned all batches without an error. r returns io.EOF together with the last bytes,
	// so the caller need not read beyond them.
	ended chan struct{}
	once  sync.Once
}

func newSource(r io.Reader, size int32) *source {
	return &source{r: objstore.Exactly(r, int64(size)), ended: make(chan struct{})}
}

func (s *source) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err == io.EOF { // An error that only wraps io.EOF is a failure.
		s.once.Do(func() { close(s.ended) })
	}
	return n, err
}

// upload creates the objects of a segment. It streams the size bytes of body, which is src or a transformation of it,
// to logKey. When src has ended, it creates the objects that small returns, without waiting for the store to
// acknowledge the first one.
func upload(
	ctx context.Context, store objstore.Store, logKey string, src *source, body io.Reader, size int64,
	small func() map[string][]byte,
) error {
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() error { return store.Create(groupCtx, logKey, body, size) })
	select {
	case <-src.ended:
	case <-groupCtx.Done():
		return cmp.Or(group.Wait(), ctx.Err())
	}
	for key, data := range small() {
		group.Go(func() error { return create(groupCtx, store, key, data) })
	}
	return group.Wait()
}

func create(ctx context.Context, store objstore.Store, key string, data []byte) error {
	return store.Create(ctx, key, bytes.NewReader(data), int64(len(data)))
}

// readObject returns a whole object. An object of more than limit bytes is damaged.
func readObject(ctx context.Context, store objstore.Store, key string, limit int64) ([]byte, error) {
	data, err := objstore.ReadAll(ctx, store, key, limit)
	if int64(len(data)) > limit {
		return nil, damaged(key, "it is larger than %d bytes", limit)
	}
	return data, err
}

// clip limits a range to a segment of the given size.
func clip(position, length, size int64) (start, end int64) {
	start = min(max(position, 0), size)
	return start, start + min(max(length, 0), size-start)
}

// openRange returns the bytes of an object from start to end. The reader fails if it cannot return all of them.
func openRange(ctx context.Context, store objstore.Store, key string, start, end int64) (io.ReadCloser, error) {
	if start == end {
		return io.NopCloser(bytes.NewReader(nil)), nil
	}
	body, err := store.Open(ctx, key, start, end-start)
	if err != nil {
		return nil, err
	}
	return &rangeReader{ReadCloser: body, ctx: ctx, store: store, key: key, position: start, end: end}, nil
}

type rangeReader struct {
	io.ReadCloser
	ctx           context.Context
	store         objstore.Store
	key           string
	position, end int64
}

func (r *rangeReader) Read(p []byte) (int, error) {
	if r.position == r.end {
		return 0, io.EOF
	}
	n, err := r.ReadCloser.Read(p[:min(int64(len(p)), r.end-r.position)])
	r.position += int64(n)
	switch {
	case err == nil || r.position == r.end:
		return n, nil
	case err == io.EOF: // An error that only wraps io.EOF is a broken connection.
		return n, r.explainEarlyEnd()
	default:
		return n, fmt.Errorf("read %s at byte %d: %w", r.key, r.position, err)
	}
}

// explainEarlyEnd requests the first missing byte, to distinguish a truncated object from a response that was cut off.
func (r *rangeReader) explainEarlyEnd() error {
	probe, err := r.store.Open(r.ctx, r.key, r.position, 1)
	if err != nil {
		return err
	}
	defer probe.Close()
	if _, err := io.ReadFull(probe, make([]byte, 1)); err == io.EOF {
		return damaged(r.key, "it has at most %d bytes, but should have at least %d", r.position, r.end)
	}
	return fmt.Errorf("read %s at byte %d: the response ended before the object did", r.key, r.position)
}
