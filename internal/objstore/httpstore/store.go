package httpstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"net/http"
	"strings"

	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/internal/objstore"
)

// MaxAttempts is the number of times that an SDK sends a request. It is low, because the callers of a store retry.
const MaxAttempts = 3

// Service makes the requests to one bucket. The name of an object includes the prefix of the location.
type Service interface {
	// Put stores an object with one request. Unless overwrite is true, it fails if the object exists.
	Put(ctx context.Context, name string, body Body, overwrite bool) error
	// Begin starts the upload of an object in at most the given number of parts.
	Begin(ctx context.Context, name string, parts int) (Upload, error)
	// Get reads length bytes from position on, or all remaining bytes if length is 0. It also returns the response's
	// header Content-Range.
	Get(ctx context.Context, name string, position, length int64) (body io.ReadCloser, contentRange string, err error)
	// List calls yield for each object whose name begins with prefix, until yield returns false.
	List(ctx context.Context, prefix string, yield func(objstore.Object) bool) error
	// Delete removes an object. It succeeds if the object does not exist.
	Delete(ctx context.Context, name string) error
	// Explain translates an error of the other methods. It returns nil for an error that is not specific to the
	// service.
	Explain(operation Operation, err error) *Error
}

type store struct {
	service  Service
	location objstore.Location
	// spareMemory limits the bytes in the buffers that uploads use in addition to their first one.
	spareMemory *semaphore.Weighted
}

// New returns the Store at a location, which it reaches through service.
func New(l objstore.Location, service Service) objstore.Store {
	l.PartSize = cmp.Or(l.PartSize, defaultPartSize)
	return &store{service: service, location: l, spareMemory: semaphore.NewWeighted(maxSpareMemory)}
}

func (s *store) String() string { return s.location.String() }

func (s *store) Replace(ctx context.Context, key string, data []byte) error {
	if err := objstore.CheckKey(key); err != nil {
		return err
	}
	return s.describe(ctx, Write, key, s.service.Put(ctx, s.location.Prefix+key, newBody(data), true))
}

func (s *store) Open(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	if err := objstore.CheckKey(key); err != nil {
		return nil, err
	}
	requested := max(length, 1) // HTTP has no empty range.
	if length < 0 || length > math.MaxInt64/2 {
		length, requested = math.MaxInt64, 0
	}
	body, contentRange, err := s.service.Get(ctx, s.location.Prefix+key, position, requested)
	if err := s.describe(ctx, Read, key, err); errors.Is(err, ErrBeyondEnd) {
		return http.NoBody, nil
	} else if err != nil {
		return nil, err
	}
	if position > 0 && !strings.HasPrefix(contentRange, fmt.Sprintf("bytes %d-", position)) {
		_ = body.Close() // The body was not used, so the error does not matter.
		return nil, s.wrap(Read, key, fmt.Errorf("the response has the range %q instead of the bytes from %d on; "+
			"check that each proxy in front of the store supports range requests", contentRange, position))
	}
	limited := io.LimitReader(body, length)
	return readCloser{Closer: body, read: func(p []byte) (int, error) {
		n, err := limited.Read(p)
		if err != io.EOF { //nolint:errorlint // Only io.EOF itself ends a stream.
			err = s.describe(ctx, Read, key, err)
		}
		return n, err
	}}, nil
}

func (s *store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		more := true
		err := s.service.List(ctx, s.location.Prefix+prefix, func(o objstore.Object) bool {
			// Skip the names that are not keys, such as the directory markers that consoles create.
			o.Key = strings.TrimPrefix(o.Key, s.location.Prefix)
			if objstore.CheckKey(o.Key) == nil {
				more = yield(o, nil)
			}
			return more
		})
		// An SDK may end a listing without an error when the context ends.
		if err = cmp.Or(err, ctx.Err()); err != nil && more {
			yield(objstore.Object{}, s.describe(ctx, List, prefix, err))
		}
	}
}

func (s *store) Delete(ctx context.Context, key string) error {
	if err := objstore.CheckKey(key); err != nil {
		return err
	}
	return s.describe(ctx, Delete, key, s.service.Delete(ctx, s.location.Prefix+key))
}
