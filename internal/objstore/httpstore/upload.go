package httpstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5" //nolint:gosec // The protocols use MD5 to detect damage in transit.
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/objstore"
)

const (
	defaultPartSize = 8 << 20
	// maxParts is the limit of S3. That of Azure is higher.
	maxParts = 10_000
	// maxParallelParts is the number of buffers that one upload may use.
	maxParallelParts = 6
	// maxSpareMemory is the capacity of store.spareMemory in bytes.
	maxSpareMemory = 96 << 20
	// abortTimeout limits the cleanup after a failed upload.
	abortTimeout = 10 * time.Second
	// abortWait is the time for which that cleanup may delay a caller whose context has ended.
	abortWait = 200 * time.Millisecond
)

// Body is the content of a request.
type Body struct {
	*bytes.Reader
	// MD5 is the checksum that the store must verify.
	MD5 []byte
}

func newBody(data []byte) Body {
	sum := md5.Sum(data) //nolint:gosec // See the import.
	return Body{bytes.NewReader(data), sum[:]}
}

// Upload is an object that is being uploaded in parts.
type Upload interface {
	// Put uploads the part with the given index, which starts at 0. It is called concurrently.
	Put(ctx context.Context, index int, body Body) error
	// Commit makes the object visible. It fails if the object exists.
	Commit(ctx context.Context) error
	// Abort discards the parts.
	Abort(ctx context.Context) error
}

func (s *store) Create(ctx context.Context, key string, r io.Reader, size int64) error {
	if err := objstore.CheckKey(key); err != nil {
		return err
	}
	r = objstore.Exactly(r, size)
	if size > s.location.PartSize {
		return s.createInParts(ctx, key, r, size)
	}
	data := make([]byte, size+1) // The extra byte makes ReadAtLeast check the end of an empty source.
	if _, err := io.ReadAtLeast(r, data, int(max(size, 1))); err != nil && err != io.EOF {
		return s.wrap(Write, key, err)
	}
	return s.describe(ctx, Write, key, s.service.Put(ctx, s.location.Prefix+key, newBody(data[:size]), false))
}

func (s *store) createInParts(ctx context.Context, key string, r io.Reader, size int64) error {
	partSize := max(s.location.PartSize, (size+maxParts-1)/maxParts)
	upload, err := s.service.Begin(ctx, s.location.Prefix+key, int((size+partSize-1)/partSize))
	if err != nil {
		return s.describe(ctx, Write, key, err)
	}
	if err = s.putParts(ctx, key, upload, r, size, partSize); err == nil {
		err = s.describe(ctx, Write, key, upload.Commit(ctx))
	}
	if err != nil {
		abort(ctx, upload)
	}
	return err
}

// putParts reads r sequentially, and uploads its parts in parallel.
//
// Each upload has one buffer of its own, and takes more only while spare memory is available. An upload therefore never
// waits for another one, which would look like a stall.
func (s *store) putParts(ctx context.Context, key string, upload Upload, r io.Reader, size, partSize int64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	free := make(chan []byte, maxParallelParts)
	free <- make([]byte, partSize)
	var spares int64
	defer func() { s.spareMemory.Release(spares * partSize) }()

	for index := 0; size > 0; index++ {
		if len(free) == 0 && 1+spares < maxParallelParts && s.spareMemory.TryAcquire(partSize) {
			spares++
			free <- make([]byte, partSize)
		}
		var part []byte
		select {
		case part = <-free:
		case <-ctx.Done():
			return cmp.Or(group.Wait(), s.wrap(Write, key, context.Cause(ctx)))
		}
		part = part[:min(size, partSize)]
		size -= int64(len(part))
		if _, err := io.ReadFull(r, part); err != nil {
			cancel()
			_ = group.Wait() // The error of the source is the cause.
			return s.wrap(Write, key, err)
		}
		group.Go(func() error {
			err := upload.Put(ctx, index, newBody(part))
			if err == nil {
				free <- part // After a failure, the transport may still be reading the buffer.
			}
			return s.describe(ctx, Write, key, err)
		})
	}
	return group.Wait()
}

// abort discards the parts of an upload. If ctx ends, it continues in the background.
func abort(ctx context.Context, upload Upload) {
	detached, done := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	go func() {
		defer done()
		_ = upload.Abort(detached) // If this fails, the lifecycle rule of the bucket removes the parts.
	}()
	select {
	case <-detached.Done():
	case <-ctx.Done():
		select {
		case <-detached.Done():
		case <-time.After(abortWait):
		}
	}
}
