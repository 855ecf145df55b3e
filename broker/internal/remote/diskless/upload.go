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

const (
	// maxObjectBytes is the size at which an object is uploaded regardless of the rate of uploads.
	maxObjectBytes = 4 << 20
	// uploadBurst is the number of uploads that a quiet broker may start without waiting.
	uploadBurst = 8
	// maxAttempts limits the requests for one object. retryDelay is the time between a failure and the next attempt.
	maxAttempts, retryDelay = 3, 50 * time.Millisecond
)

// buffer holds the batches that wait for their upload.
type buffer struct {
	// open is the object that receives batches, or nil. previous is the last closed one, or nil.
	open, previous *object
	pacer          pacer
	// sequence is the last number in an object's ID.
	sequence int64
	// These are the values of storetag.DisklessStatus.
	buffered, rejected, produced, sameRack int64
	// shares divides buffered by Write.User.
	shares map[string]int64
	// uploadErr is the result of the last upload, which has ended at uploadedAt.
	uploadErr  error
	uploadedAt time.Time
}

// object collects the batches of one upload. Its fields are guarded by Service.mu.
type object struct {
	// content holds the writes whose batches are in the object, and size is their size in bytes.
	content []*Write
	size    int64
	// timer, if not nil, closes the object.
	timer *time.Timer
	// waiting holds the writes that are dispatched after the upload, in the order of their arrival. Besides content,
	// these are ordinary batches that follow them.
	waiting []*Write
	// isDispatched is true once all those writes have been appended or sent. dispatched is closed at that time.
	isDispatched bool
	dispatched   chan struct{}
}

// pacer is a token bucket for uploads. It stores the time at which the bucket is full again.
type pacer struct{ fullAt time.Time }

// wait returns the time until the bucket has a token. The result is not positive if it has one.
func (p *pacer) wait(now time.Time, interval time.Duration) time.Duration {
	return min(max(p.fullAt.Sub(now), 0)-(uploadBurst-1)*interval, interval)
}

// take takes a token, or empties the bucket if it has none.
func (p *pacer) take(now time.Time, interval time.Duration) {
	p.fullAt = now.Add(min(max(p.fullAt.Sub(now), 0)+interval, uploadBurst*interval))
}

// addToObjectLocked adds a batch to the open object, and returns that object.
func (s *Service) addToObjectLocked(w *Write) *object {
	if s.open == nil {
		s.open = &object{dispatched: make(chan struct{})}
	}
	o := s.open
	o.content, o.size = append(o.content, w), o.size+w.buffered
	if o.size >= min(maxObjectBytes, s.settings().BufferBytes/4) {
		s.closeObjectLocked()
	}
	return o
}

// scheduleLocked closes the open object as soon as the rate of uploads allows.
func (s *Service) scheduleLocked() {
	o := s.open
	if o == nil || o.timer != nil {
		return
	}
	wait := s.pacer.wait(time.Now(), s.settings().UploadInterval)
	if wait <= 0 {
		s.closeObjectLocked()
		return
	}
	o.timer = time.AfterFunc(wait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.open == o {
			s.closeObjectLocked()
		}
	})
}

// closeObjectLocked starts the upload of the open object, if there is one.
func (s *Service) closeObjectLocked() {
	o, previous := s.open, s.previous
	if o == nil {
		return
	}
	if o.timer != nil {
		o.timer.Stop()
	}
	content := o.content
	s.open, s.previous, o.content = nil, o, nil
	s.pacer.take(time.Now(), s.settings().UploadInterval)
	s.tasks.Go(func() {
		s.store(content)
		if previous != nil {
			<-previous.dispatched // Uploads can finish in any order, but references must not.
		}
		for writes := s.takeWaiting(o); len(writes) > 0; writes = s.takeWaiting(o) {
			s.dispatch(writes)
		}
		close(o.dispatched)
	})
}

// takeWaiting returns the writes that wait for an uploaded object. If there are none, later writes need not wait.
func (s *Service) takeWaiting(o *object) (writes []*Write) {
	s.mu.Lock()
	defer s.mu.Unlock()
	writes, o.waiting, o.isDispatched = o.waiting, nil, len(o.waiting) == 0
	return writes
}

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
	s.uploadErr, s.uploadedAt = err, time.Now()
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
