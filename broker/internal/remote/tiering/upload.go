package tiering

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/remote/tiering/layout"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/remote/tiering/remoteread"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/kafka"
)

// uploader is the state that extends the tier of a partition.
type uploader struct {
	// turn is a mutex whose wait can be canceled. It guards the fields below, and allows one upload at a time.
	turn chan struct{}
	// producers is the producer state at the end of the last upload.
	producers storage.ProducerSnapshot
	// failed is the segment whose upload has failed and has not been cleaned up, or nil.
	failed *remotemeta.Segment
	// backlog tracks the offsets that are due for upload.
	backlog admission.Backlog
}

// uploadDue uploads segments until none is due.
func (t *term) uploadDue(ctx context.Context) error {
	for {
		if done, err := t.uploadNext(ctx, nil); done != nil || err != nil {
			return err
		}
	}
}

// uploadNext uploads one segment. If none is due, it returns the state of the log. cut is the backup on whose behalf it
// is called, or nil.
func (t *term) uploadNext(ctx context.Context, cut *Cut) (done *logState, err error) {
	select {
	case t.turn <- struct{}{}:
		defer func() { <-t.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	err = t.m.uploaders.Do(ctx, func() error {
		t.m.busyUploaders.Add(1)
		defer t.m.busyUploaders.Add(-1)
		// While the store is unavailable, the cleanup fails too, so that retries do not fill the metadata topic.
		if err := t.cleanUp(ctx, &t.failed); err != nil {
			return err
		}
		s, err := t.state()
		if err != nil {
			return err
		}
		// Read the cut after the state. If a backup begins later, its cut is not below any offset in s.
		end := t.m.cutOf(t)
		plan := s.planUpload(end)
		isUrgent := t.backlog.Update(int64(plan.to - plan.from))
		yieldsToBackup := cut == nil && end != noCut
		if yieldsToBackup || plan.from >= plan.to {
			done = s
			return nil
		}
		if err := t.m.opts.Journal.FlushJournal(ctx, t.replica, plan.to); err != nil {
			return err
		}
		return t.uploadRange(ctx, plan, isUrgent)
	})
	return done, err
}

// uploadRange uploads the first part of a range, up to the end of a local segment.
func (t *term) uploadRange(ctx context.Context, plan uploadPlan, isUrgent bool) error {
	log := t.replica.Log()
	// Read the epochs before the records, because a higher log start offset removes the first epochs.
	history := log.Epochs()
	records, err := log.Read(plan.from, math.MaxInt32, plan.to, true)
	isEmpty := err == nil && records.Size == 0
	if errors.Is(err, kerr.OffsetOutOfRange) || isEmpty {
		return errSuperseded
	} else if err != nil {
		return err
	}
	defer records.Release()
	s := &remotemeta.Segment{
		Start: min(plan.from, records.BaseOffset),
		End:   records.UpperBound,
	}
	summary, err := records.Summary()
	if err != nil {
		return log.ReportCorruption(err)
	}
	s.MaxTimestampMs = summary.MaxTimestampMs
	s.Dense = summary.Dense && records.BaseOffset == s.Start
	s.SetExtras(remotemeta.Extra{SeedEnd: plan.seedEnd})
	aborted, err := log.CollectAborted(s.Start, s.End)
	if err != nil {
		return err
	}
	aborted = slices.DeleteFunc(aborted, func(t storage.AbortedTxn) bool { return t.LastOffset >= s.End })
	producers, err := log.ProducersAt(s.End, t.producers)
	if err != nil {
		return err
	}
	if log.LocalLogStartOffset() > plan.from {
		return errSuperseded // Retention has deleted the segment, so its aborted transactions may be incomplete.
	}
	batches, err := t.openBatches(ctx, s, &records, plan.from)
	if err != nil {
		return err
	}
	err = t.write(ctx, s, &t.failed, content{
		name: segment.FileName(records.SegmentBase, segment.LogSuffix), position: records.Position,
		batches: batches, epochs: history, aborted: aborted, producers: producers.Data, isUrgent: isUrgent,
	})
	if err == nil {
		t.producers = producers
	}
	return log.ReportCorruption(err)
}

// openBatches returns the batches that were read from an offset on, with their references resolved. It sets s.Size.
func (t *term) openBatches(
	ctx context.Context, s *remotemeta.Segment, records *storage.Slice, from kafka.Offset,
) (batches io.Reader, err error) {
	size := int64(records.Size)
	batches = io.NewSectionReader(records, 0, size)
	if records.HasReferences() {
		batches, size, err = t.m.opts.Resolve(ctx, t.replica, from, s.End)
	}
	if size > math.MaxInt32 {
		return nil, fmt.Errorf("the segment at offset %d would exceed 2 GiB", s.Start)
	}
	s.Size = int32(size)
	return batches, err
}

// content holds the data of a new remote segment.
type content struct {
	// name and position locate the batches on disk, for errors.
	name     string
	position int64
	batches  io.Reader
	// epochs is a leader epoch history that covers the batches, including those below the log start offset.
	epochs    []leaderepoch.Entry
	aborted   []storage.AbortedTxn
	producers []byte
	// isUrgent is true if the upload must not pause for producers.
	isUrgent bool
}

// write uploads a segment and commits it. The caller must have set the fields of s that describe the records. If the
// upload leaves objects behind, write stores s in failed.
func (t *term) write(ctx context.Context, s *remotemeta.Segment, failed **remotemeta.Segment, c content) (err error) {
	indexes, err := t.describe(s, c)
	if err != nil {
		return err
	}
	t.setUploading(s.ID, true)
	defer t.setUploading(s.ID, false)
	defer func() {
		if ctx.Err() == nil {
			t.replica.Stats().RemoteCopy.Record(int64(s.Size), err)
		}
	}()
	*failed = s
	if err := t.m.meta.Append(ctx, remotemeta.Record{Partition: t.id, Segment: *s}); err != nil {
		return err
	}
	source := &verifyingReader{
		ctx: ctx, m: t.m, source: c.batches, isUrgent: c.isUrgent,
	}
	source.stream = segment.Stream{
		Name: c.name, Position: c.position, Size: int64(s.Size), Start: s.Start, End: s.End, Dense: s.Dense,
		EpochAt: func(offset kafka.Offset) (kafka.LeaderEpoch, bool) { return s.EpochAt(offset), true },
	}
	source.index = segment.IndexBuilder{Base: s.Start, Interval: remoteread.IndexInterval}
	err = t.m.opts.Layout.Write(ctx, t.id, s, source, func() layout.Indexes {
		indexes[layout.OffsetIndex], indexes[layout.TimeIndex] = source.index.Finish()
		return indexes
	})
	if err == nil {
		err = t.m.checkSameStore(ctx)
	}
	if err != nil {
		return err
	}
	// A former leader may have truncated its log and appended other records while they were read.
	if err := t.checkLeader(); err != nil {
		return errors.Join(err, t.cleanUp(ctx, failed))
	}
	// From here on the segment may be committed even after an error, so only the purge task may delete it.
	*failed = nil
	if err := t.m.transition(ctx, t.id, remotemeta.CopyFinished, s); err != nil {
		return err
	}
	if t.m.find(t.id, s.ID) == nil {
		// A new leader has aborted the upload, and may have looked for its objects before they existed.
		return errors.Join(errSuperseded, t.m.deleteObjects(ctx, t.id, s))
	}
	t.m.opts.Logger.Debug("Uploaded a segment", "partition", t.id.String(),
		"startOffset", int64(s.Start), "endOffset", int64(s.End), "bytes", s.Size)
	return nil
}

// describe completes the metadata of a new segment, and returns the indexes that do not depend on its batches.
func (t *term) describe(s *remotemeta.Segment, c content) (indexes layout.Indexes, err error) {
	history := historyBelow(t.replica.Log().Epochs(), s)
	if err := errors.Join(t.checkLeader(), t.m.CheckWritable()); err != nil {
		return indexes, err
	}
	for _, txn := range c.aborted {
		indexes[layout.TxnIndex] = txn.AppendTo(indexes[layout.TxnIndex])
	}
	indexes[layout.ProducerSnapshot], indexes[layout.LeaderEpochs] = c.producers, leaderepoch.Encode(history)
	s.TxnIndexCRC = remoteread.Checksum(indexes[layout.TxnIndex])
	s.NoTxnIndex = len(c.aborted) == 0
	s.EpochsCRC = remoteread.Checksum(indexes[layout.LeaderEpochs])

	epochs, extra := leaderepoch.Between(historyBelow(c.epochs, s), s.Start, s.End), s.Extras()
	s.FirstEpoch = epochs[0].Epoch
	extra.LaterEpochs = epochs[1:]
	s.SetExtras(extra)
	s.ID = kafka.NewUUID()
	s.Broker = t.m.opts.NodeID
	s.UploaderEpoch = t.epoch
	s.CreatedMs = time.Now().UnixMilli()
	for _, old := range t.view().Between(s.Start, s.End) {
		if old.UploaderEpoch > t.epoch {
			return indexes, errSuperseded
		}
		if old.UploaderEpoch == t.epoch {
			s.CreatedMs = max(s.CreatedMs, old.CreatedMs+1) // Take precedence even if the clock was set back.
		}
	}
	s.UpdatedMs = s.CreatedMs
	return indexes, nil
}

// historyBelow removes the epochs that begin after a segment from a history. The result is never empty.
func historyBelow(history []leaderepoch.Entry, s *remotemeta.Segment) []leaderepoch.Entry {
	history = slices.DeleteFunc(history, func(e leaderepoch.Entry) bool { return e.StartOffset >= s.End })
	if len(history) == 0 {
		return []leaderepoch.Entry{{Epoch: 0, StartOffset: s.Start}} // Messages before Kafka 0.11 have no epochs.
	}
	return history
}

func (t *term) setUploading(id kafka.UUID, uploading bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case !uploading:
		delete(t.uploading, id)
	case t.uploading == nil:
		t.uploading = map[kafka.UUID]bool{id: true}
	default:
		t.uploading[id] = true
	}
}

// cleanUp removes the objects of *failed, which was never committed, and sets *failed to nil.
func (t *term) cleanUp(ctx context.Context, failed **remotemeta.Segment) error {
	s := *failed
	if s == nil {
		return nil
	}
	err := t.m.deleteObjects(ctx, t.id, s)
	if err == nil && t.m.find(t.id, s.ID) != nil {
		if err = t.m.transition(ctx, t.id, remotemeta.DeleteStarted, s); err == nil {
			err = t.m.transition(ctx, t.id, remotemeta.DeleteFinished, s)
		}
	}
	if err != nil {
		return fmt.Errorf("clean up after a failed upload: %w", err)
	}
	*failed = nil
	return nil
}

// verifyingReader returns the batches of a stream at the rate of the copy quota, and indexes them.
type verifyingReader struct {
	ctx      context.Context
	m        *Manager
	source   io.Reader
	stream   segment.Stream
	index    segment.IndexBuilder
	unread   []byte
	isUrgent bool
}

func (r *verifyingReader) Read(p []byte) (n int, err error) {
	if len(r.unread) == 0 {
		if err := r.fill(); err != nil {
			return 0, err
		}
		r.m.copyThrottle.Wait(r.ctx, len(r.unread), func() float64 {
			return float64(r.m.settings().CopyBytesPerSecond)
		})
	}
	n = copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// fill reads and indexes the next batches. Each call is a Work of its own, because the store's client may call Read on
// any goroutine.
func (r *verifyingReader) fill() (err error) {
	work := r.m.opts.Admission.Begin(admission.Upload)
	work.IsUrgent = r.isUrgent
	defer work.End(r.ctx)
	r.stream.Reader = work.Reader(r.ctx, r.source)
	if r.unread, err = r.stream.Next(); err == nil {
		r.index.Add(r.unread)
	}
	return err
}
