// Package objstore is the interface through which Moldau reaches object stores, as package vfs is for disks.
//
// This package implements a Store in a directory. The clients for S3 and Azure Blob Storage are in subpackages that
// only the command line imports, so that programs that embed a broker do not link them.
package objstore

import (
	"context"
	"fmt"
	"io"
	"iter"
	"time"
)

// UnknownSize is the size that makes Store.Create accept a reader of any length up to MaxUnknownSize.
const UnknownSize = -1

// MaxUnknownSize is the number of bytes that every store accepts with UnknownSize.
const MaxUnknownSize = 4 << 30

// Store is a flat set of objects below one prefix of a bucket. A key is relative to that prefix, and consists of
// non-empty elements that are separated by slashes. A Store is safe for concurrent use.
//
// Any method may fail although it took effect. Every method returns soon after its context ends.
type Store interface {
	// Create stores the size bytes of r as a new object. The object is durable when Create returns nil. It becomes
	// visible completely or not at all, and never if r fails. If the key exists, the error matches fs.ErrExist.
	// Create reads r to its end, and fails if r has a different size. It does not use r after it has returned.
	Create(ctx context.Context, key string, r io.Reader, size int64) error
	// Replace stores a small object atomically, whether or not the key exists.
	Replace(ctx context.Context, key string, data []byte) error
	// Open returns length bytes of an object from position on, or all remaining bytes if length is negative. The result
	// is shorter if the object ends earlier. If there is no such object, the error matches fs.ErrNotExist.
	Open(ctx context.Context, key string, position, length int64) (io.ReadCloser, error)
	// List returns the objects whose keys begin with prefix, in no particular order. An error ends the sequence. An
	// object that was created a moment ago may be missing.
	List(ctx context.Context, prefix string) iter.Seq2[Object, error]
	// Delete removes an object. It succeeds if the object does not exist.
	Delete(ctx context.Context, key string) error
	// String returns the URL of the store, without credentials.
	String() string
}

// Object describes a stored object.
type Object struct {
	Key string
	// Size is in bytes.
	Size int64
	// Modified is the time of the upload, according to the store's clock.
	Modified time.Time
}

// ReadAll returns a whole object. It fails if the object has more than limit bytes.
func ReadAll(ctx context.Context, s Store, key string, limit int64) ([]byte, error) {
	r, err := s.Open(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	data, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err == nil && int64(len(data)) > limit {
		err = fmt.Errorf("the object %s in %v is larger than %d bytes", key, s, limit)
	}
	return data, err
}
