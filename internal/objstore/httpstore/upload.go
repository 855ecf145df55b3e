package httpstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5" //nolint:gosec // The protocols use MD5 to detect damage in transit.
	"fmt"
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
	maxParallelParts = 4
	// maxSpareMemory is the capacity of store.spareMemory in bytes. Ten uploads then hold 104 MiB, which the garbage
	// collector lets grow to twice as much.
	maxSpareMemory = 24 << 20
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
	// Commit makes the object visible, given the number of parts that were uploaded. It fails if the object exists.
	Commit(ctx context.Context, parts int) error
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
	if size == objstore.UnknownSize {
		size = s.location.PartSize
	}
	data, ended, err := fill(make([]byte, size+1), r) // The extra byte makes fill find the end of r.
	switch {
	case err != nil:
		return s.wrap(Write, key, err)
	case !ended:
		return s.createInParts(ctx, key, io.MultiReader(bytes.NewReader(data), r), objstore.MaxUnknownSize)
	default:
		return s.describe(ctx, Write, key, s.service.Put(ctx, s.location.Prefix+key, newBody(data), false))
	}
}

// fill reads until buffer is full or r has ended. Unlike io.ReadFull, it does not confuse the end of r with an
// io.ErrUnexpectedEOF that r returns.
func fill(buffer []byte, r io.Reader) (data []byte, ended bool, err error) {
	n := 0
	for n < len(buffer) && err == nil {
		var more int
		more, err = r.Read(buffer[n:])
		n += more
	}
	if err == io.EOF { // An error that only wraps io.EOF is a failure.
		return buffer[:n], true, nil
	}
	return buffer[:n], false, err
}

// createInParts uploads r, which has at most limit bytes.
func (s *store) createInParts(ctx context.Context, key string, r io.Reader, limit int64) error {
	partSize := max(s.location.PartSize, (limit+maxParts-1)/maxParts)
	most := int((limit + partSize - 1) / partSize)
	upload, err := s.service.Begin(ctx, s.location.Prefix+key, most)
	if err != nil {
		return s.describe(ctx, Write, key, err)
	}
	parts, err := s.putParts(ctx, key, upload, r, most, partSize)
	if err == nil {
		err = s.describe(ctx, Write, key, upload.Commit(ctx, parts))
	}
	if err != nil {
		abort(ctx, upload)
	}
	return err
}

// putParts reads r sequentially, and uploads its parts in parallel. It returns their number, which is at most limit.
//
// Each upload has one buffer of its own, and takes more only while spare memory is available. An upload therefore never
// waits for another one, which would look like a stall.
func (s *store) putParts(
	ctx context.Context, key string, upload Upload, r io.Reader, limit int, partSize int64,
) (parts int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	free := make(chan []byte, maxParallelParts)
	free <- make([]byte, partSize)
	var spares int64
	defer func() { s.spareMemory.Release(spares * partSize) }()

	for ended := false; !ended; parts++ {
		if len(free) == 0 && 1+spares < maxParallelParts && s.spareMemory.TryAcquire(partSize) {
			spares++
			free <- make([]byte, partSize)
		}
		var part []byte
		select {
		case part = <-free:
		case <-ctx.Done():
			return 0, cmp.Or(group.Wait(), s.wrap(Write, key, context.Cause(ctx)))
		}
		part, ended, err = fill(part, r)
		if ended && len(part) == 0 {
			break
		}
		if err == nil && parts == limit {
			err = fmt.Errorf("the source of the upload has more than %d parts of %d bytes", limit, partSize)
		}
		if err != nil {
			cancel()
			_ = group.Wait() // The error of the source is the cause.
			return 0, s.wrap(Write, key, err)
		}
		index := parts
		group.Go(func() error {
			err := upload.Put(ctx, index, newBody(part))
			if err == nil {
				free <- part // After a failure, the transport may still be reading the buffer.
			}
			return s.describe(ctx, Write, key, err)
		})
	}
	return parts, group.Wait()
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
