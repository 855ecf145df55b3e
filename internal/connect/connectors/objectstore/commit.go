package objectstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/objstore"
)

const (
	// maxConcurrency limits the goroutines of forEach.
	maxConcurrency = 16
	// An upload takes the size of its records plus uploadOverhead from maxUploadMemory, all in bytes. A large upload
	// takes all of it, and so runs alone.
	maxUploadMemory, uploadOverhead = 16 << 20, 2 << 20
	// smallObject is the size of the records up to which an object is built in memory before it is uploaded. The store
	// needs a larger buffer than that for an object of unknown size.
	smallObject = 4 << 20
)

// stage is the progress of a commit. After a failure, the commit continues at the same stage.
type stage int

const (
	collecting stage = iota
	planning
	storingPlan
	uploading
)

// forEach calls do concurrently for all items, and returns the first error. It skips the remaining items after that.
func forEach[T any](items []T, do func(T) error) error {
	workers, failed := errgroup.WithContext(context.Background())
	workers.SetLimit(maxConcurrency)
	for _, item := range items {
		if failed.Err() == nil {
			workers.Go(func() error { return do(item) })
		}
	}
	return workers.Wait()
}

// commitDue commits the batches whose deadline has passed, and those whose commit has failed before.
func (s *sink) commitDue(ctx context.Context, now time.Time) error {
	var due []*partition
	for _, p := range s.partitions {
		if b := p.batch; b != nil && (b.stage != collecting || !b.deadline.IsZero() && !now.Before(b.deadline)) {
			due = append(due, p)
		}
	}
	return forEach(due, func(p *partition) error { return s.commit(ctx, p) })
}

// commit turns the batch of a partition into objects. It may run concurrently for different partitions.
func (s *sink) commit(ctx context.Context, p *partition) error {
	err := s.tryCommit(ctx, p)
	switch {
	case err == nil:
		p.discardBatch()
		return nil
	case errors.Is(err, errFenced):
		return err
	default:
		// The task keeps its buffers while it waits for the network, or for an operator to correct a permission.
		return connect.Retriable(err)
	}
}

func (s *sink) tryCommit(ctx context.Context, p *partition) (err error) {
	b := p.batch
	uploads := s.uploadsOf(b)
	b.stage = max(b.stage, planning)
	if b.isReplay || p.journal == nil {
		b.stage = uploading
	}
	if b.stage == planning {
		b.plan.History = p.history
		if b.plan.Replaced, err = s.existingKeys(ctx, uploads); err != nil {
			return err
		}
		b.stage = storingPlan
	}
	if b.stage == storingPlan {
		if err := p.journal.append(ctx, &b.plan); err != nil {
			return err
		}
		b.stage = uploading
	}
	return forEach(uploads, func(u *upload) error {
		store := s.bucket.store
		if _, isReplaced := slices.BinarySearch(b.plan.Replaced, u.key); isReplaced || p.journal == nil {
			store = s.bucket.overwriting
		}
		return s.upload(ctx, store, u)
	})
}

// upload is an object that has yet to be stored.
type upload struct {
	*object
	key    string
	format format
	chunks chunkReader
	exists bool
}

func (s *sink) uploadsOf(b *batch) (uploads []*upload) {
	for _, g := range b.groups {
		for i, out := range s.outputs {
			if o := &g.objects[i]; len(o.chunks) > 0 && !o.isUploaded {
				u := &upload{object: o, key: g.name + out.extension, format: out.format, chunks: b.reader(o)}
				uploads = append(uploads, u)
			}
		}
	}
	return uploads
}

// existingKeys returns the sorted keys of the uploads that the store already has. Such objects come from a Java
// connector, or from before a reset of the offsets. They may hold other records, so they must be replaced.
func (s *sink) existingKeys(ctx context.Context, uploads []*upload) (keys []string, _ error) {
	err := forEach(uploads, func(u *upload) error {
		r, err := s.bucket.store.Open(ctx, u.key, 0, 1)
		u.exists = err == nil
		if u.exists {
			return r.Close()
		}
		return unless(err, fs.ErrNotExist)
	})
	for _, u := range uploads {
		if u.exists {
			keys = append(keys, u.key)
		}
	}
	sorts.Sort(keys)
	return keys, err
}

func (s *sink) upload(ctx context.Context, store objstore.Store, u *upload) error {
	memory := u.size + uploadOverhead
	if u.size > smallObject {
		memory = maxUploadMemory
	}
	if err := s.uploadMemory.Acquire(ctx, memory); err != nil {
		return err
	}
	defer s.uploadMemory.Release(memory)
	// If the object exists, an earlier attempt has followed the same plan.
	err := unless(u.create(ctx, store), fs.ErrExist)
	u.isUploaded = err == nil
	return err
}

func (u *upload) create(ctx context.Context, store objstore.Store) error {
	if u.size <= smallObject {
		var content bytes.Buffer
		if err := u.format.write(&content, u.schema, u.chunks); err != nil {
			return err
		}
		return store.Create(ctx, u.key, &content, int64(content.Len()))
	}
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.CloseWithError(u.format.write(w, u.schema, u.chunks))
	}()
	err := store.Create(ctx, u.key, r, objstore.UnknownSize)
	r.CloseWithError(err)
	<-done
	return err
}

// unless returns err, or nil if err matches expected.
func unless(err, expected error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
}
