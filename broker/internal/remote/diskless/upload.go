package diskless

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/internal/kafka/record"
)

// maxAttempts limits the requests for one object. retryDelay is the time between a failure and the next attempt.
const maxAttempts, retryDelay = 3, 50 * time.Millisecond

// store uploads batches as one object. It replaces each batch with its reference, or sets the write's error.
func (s *Service) store(writes []*Write) {
	// Put the batches of a partition next to each other, so that one request can read them.
	slices.SortStableFunc(writes, func(a, b *Write) int {
		return a.Replica.TopicPartition().Compare(b.Replica.TopicPartition())
	})
	size := 0
	for _, w := range writes {
		size += len(w.Batch)
	}
	data := make([]byte, 0, size)
	for _, w := range writes {
		data = append(data, w.Batch...)
		w.Batch = data[len(data)-len(w.Batch):]
	}
	id, err := s.upload(data)
	s.reportUpload(len(writes), err)
	if err != nil {
		for _, w := range writes {
			w.Err = errUploadFailed
		}
		return
	}
	s.objects.Add(id, data)
	var position int32
	for _, w := range writes {
		w.Batch, position = record.NewReference(w.Batch, id, position), position+int32(len(w.Batch))
	}
	// Free the buffer now, so that a leader that does not respond cannot slow down other partitions.
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range writes {
		s.chargeLocked(w, writeOverhead)
	}
}

// upload stores an object. It starts another attempt if one fails, or if the first one is slow, because all later
// objects wait for this one. Each attempt has its own ID, so it does not matter whether the others take effect.
func (s *Service) upload(data []byte) (record.ObjectID, error) {
	type result struct {
		id  record.ObjectID
		err error
	}
	timeout := s.settings().UploadTimeout
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	results, started, failed := make(chan result, maxAttempts), 0, 0
	start := func() {
		started++
		id := s.nextID()
		s.tasks.Go(func() { results <- result{id, s.put(ctx, id, data)} })
	}
	start()
	for next := time.After(timeout / 8); ; {
		select {
		case <-next:
			start()
		case r := <-results:
			failed++
			switch {
			case r.err == nil, failed == maxAttempts:
				return r.id, r.err
			case ctx.Err() != nil:
				return r.id, fmt.Errorf("no upload has succeeded within %v: %w", timeout, r.err)
			case started < maxAttempts:
				next = time.After(retryDelay)
			}
		}
	}
}

func (s *Service) nextID() record.ObjectID {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sequence = max(s.sequence+1, time.Now().UnixMicro())
	return record.ObjectID{Writer: s.id, Sequence: s.sequence}
}

func (s *Service) put(ctx context.Context, id record.ObjectID, data []byte) error {
	tier, began := s.opts.Tier, time.Now()
	if err := tier.PrepareUpload(ctx); err != nil {
		return err
	}
	err := tier.Store().Create(ctx, objects.Key(id), bytes.NewReader(data), int64(len(data)))
	s.uploads.Record(int64(len(data)), err)
	if err != nil {
		return err
	}
	s.uploadTimes.Observe(time.Since(began))
	// The batches may have been buffered before the store was claimed. Their retries are then written to disk.
	return cmp.Or(tier.ConfirmUpload(ctx), tiering.CheckShared(s.opts.Replicas.Image()))
}

// reportUpload records the result of an upload, and logs when uploads begin to fail or work again.
func (s *Service) reportUpload(batches int, err error) {
	s.mu.Lock()
	before := s.uploadErr
	s.uploadErr = err
	s.uploadedAt = time.Now()
	if err != nil {
		s.rejected += int64(batches)
	}
	s.mu.Unlock()
	switch {
	case s.ctx.Err() != nil:
	case err != nil && before == nil:
		s.opts.Logger.Error("Cannot upload the records of diskless topics, so their producers must retry", "error", err,
			"hint", "check the object store; to write to disk meanwhile, set diskless.enable=false on the topics")
	case err == nil && before != nil:
		s.opts.Logger.Info("The uploads of diskless topics work again")
	}
}
