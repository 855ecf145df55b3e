package objectstore

import (
	"context"
	"io"
	"io/fs"
	"iter"
	"path/filepath"

	"moldau.dev/moldau/internal/objstore"
)

// confinedStore is a store in a directory. It rejects a key if a symbolic link leads out of the allowed directories. It
// does not detect a link that a local process creates between the check and the operation.
type confinedStore struct {
	objstore.Store
	bucket *bucket
}

func (s confinedStore) check(key string) error {
	_, err := s.bucket.files.Stat(filepath.Join(s.bucket.location.Dir, key))
	return unless(err, fs.ErrNotExist)
}

func (s confinedStore) Create(ctx context.Context, key string, r io.Reader, size int64) error {
	if err := s.check(key); err != nil {
		return err
	}
	return s.Store.Create(ctx, key, r, size)
}

func (s confinedStore) Replace(ctx context.Context, key string, data []byte) error {
	if err := s.check(key); err != nil {
		return err
	}
	return s.Store.Replace(ctx, key, data)
}

func (s confinedStore) Open(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	if err := s.check(key); err != nil {
		return nil, err
	}
	return s.Store.Open(ctx, key, position, length)
}

func (s confinedStore) Delete(ctx context.Context, key string) error {
	if err := s.check(key); err != nil {
		return err
	}
	return s.Store.Delete(ctx, key)
}

func (s confinedStore) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	if err := s.check(prefix); err != nil {
		return func(yield func(objstore.Object, error) bool) { yield(objstore.Object{}, err) }
	}
	return s.Store.List(ctx, prefix)
}
