package offline

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"strings"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/record"
)

// noOffset represents an unknown offset.
const noOffset kafka.Offset = -1

// cleanupPolicy is a topic's cleanup policy, which determines whether its log may have offset gaps.
type cleanupPolicy int

const (
	policyUnknown cleanupPolicy = iota
	policyDelete
	policyCompact
)

// partitionCheck reads all files of one partition and checks them against each other.
type partitionCheck struct {
	*partitionDir
	v      *verifier
	report func(*Finding)
	policy cleanupPolicy
	// recoveryPoint and logStart come from the checkpoints and are 0 if unknown. A recovery point of 0 means that no
	// record is known to be synced.
	recoveryPoint, logStart kafka.Offset

	// first is the base offset of the first segment, and next is the offset after the last batch read. Both are
	// noOffset until the first segment is opened.
	first, next kafka.Offset
	// lost is true if some records could not be read. Checks that depend on all records are then skipped.
	lost bool
	// hasReferences is true once a reference of a diskless topic has been reported.
	hasReferences bool
	// gaps is true if the log has offset gaps.
	gaps      bool
	lastEpoch kafka.LeaderEpoch
	epochs    []*LeaderEpoch
	// epochsRead is true if leader-epoch-checkpoint exists and is valid.
	epochsRead bool
	producers  producerCheck
}

func newPartitionCheck(v *verifier, f *partitionDir, report func(*Finding)) *partitionCheck {
	c := &partitionCheck{
		partitionDir: f,
		v:            v,
		report:       report,
		first:        noOffset,
		next:         noOffset,
		lastEpoch:    kafka.NoLeaderEpoch,
	}
	c.recoveryPoint, _ = f.dir.offset(checkpoint.RecoveryPointFile, f.tp)
	c.logStart, _ = f.dir.offset(checkpoint.LogStartOffsetFile, f.tp)
	c.policy = v.cleanupPolicyOf(f.tp.Topic)
	if cleaned, _ := f.dir.offset(checkpoint.CleanerOffsetFile, f.tp); cleaned > 0 || f.unfinished {
		// Treat the log as compacted if it has a cleaner checkpoint or compaction files, regardless of the topic's
		// configuration. It may use the broker's default policy or have been compacted in the past.
		c.policy = policyCompact
	}
	c.producers.init(c)
	return c
}

// cleanupPolicyOf returns the cleanup policy of a topic, or policyUnknown if the metadata is unavailable.
func (v *verifier) cleanupPolicyOf(topic string) cleanupPolicy {
	switch topic {
	case kafka.ConsumerOffsetsTopic, kafka.TransactionStateTopic:
		return policyCompact
	case kafka.ClusterMetadataTopic, kafka.ShareGroupStateTopic:
		return policyDelete
	}
	if v.image == nil {
		return policyUnknown
	}
	if strings.Contains(v.image.TopicConfig(topic)["cleanup.policy"], "compact") {
		return policyCompact
	}
	return policyDelete
}

func (c *partitionCheck) run(ctx context.Context) error {
	if c.unfinished {
		c.report(newFinding(codeUnfinished, c.path, "there are .cleaned or .swap files"))
		// An interrupted compaction may have left some records only in .cleaned or .swap files, so skip the checks that
		// need all records.
		c.lost = true
	}
	for _, path := range c.orphans {
		c.report(newFinding(codeOrphan, path, "there is no .log file of the same name"))
	}
	if len(c.segments) == 0 && !c.isMetadata() {
		c.report(newFinding(codeNoSegments, c.path, "the directory has no .log file"))
		return nil
	}
	c.readEpochs()
	for i := range c.segments {
		if err := c.checkSegment(ctx, i); err != nil {
			return err
		}
	}
	c.producers.finish()
	c.checkEnd()
	return nil
}

// needsRecovery reports whether the files of the i-th segment may be stale or torn because of an unclean shutdown or an
// interrupted compaction. The node recovers such a segment at startup.
func (c *partitionCheck) needsRecovery(i int) bool {
	if c.unfinished {
		return true
	}
	return !c.dir.clean && (i+1 == len(c.segments) || c.segments[i+1].base >= c.recoveryPoint)
}

func (c *partitionCheck) readEpochs() {
	if !c.partitionDir.epochs {
		return
	}
	path := filepath.Join(c.path, leaderepoch.File)
	data, err := readSmallFile(c.v.fs, path)
	if err == nil {
		c.epochs, err = parseEpochs(path, data)
	}
	if err != nil {
		c.report(newFinding(codeEpochFormat, path, "%v", err))
		return
	}
	c.epochsRead = true
	for i, e := range c.epochs {
		if i > 0 && (e.Epoch <= c.epochs[i-1].Epoch || e.StartOffset <= c.epochs[i-1].StartOffset) {
			c.report(newFinding(codeEpochWrong, path, "epoch %d from offset %d follows epoch %d from offset %d",
				e.Epoch, e.StartOffset, c.epochs[i-1].Epoch, c.epochs[i-1].StartOffset))
			c.epochsRead = false
			return
		}
	}
}

// checkSegment checks the i-th segment and its indexes.
func (c *partitionCheck) checkSegment(ctx context.Context, i int) error {
	s := c.segments[i]
	path := c.filePath(s.base, segment.LogSuffix)
	win, err := openWindow(c.v.fs, path)
	if err != nil {
		c.report(newFinding(codeUnreadable, path, "%v", err))
		c.lost = true
		return nil
	}
	defer win.close()
	win.onRead = c.v.addProgress
	c.v.segments.Add(1)
	if c.next != noOffset {
		c.checkContiguous(path, 0, s.base)
	}
	if c.first == noOffset {
		c.first = s.base
	}
	c.next = max(c.next, s.base)
	sc := segmentCheck{
		partitionCheck: c,
		segmentFiles:   s,
		file:           path,
		needsRecovery:  c.needsRecovery(i),
		last:           i+1 == len(c.segments),
		lostFrom:       math.MaxInt64,
	}
	defer sc.close()
	sc.openIndexes()
	w := walker{window: win, next: c.next, report: sc.reportBytes}
	err = w.walk(ctx, func(b *batch) error {
		sc.checkBatch(b)
		return nil
	})
	if err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		c.report(newFinding(codeUnreadable, path, "%v", err).withPosition(w.position))
		sc.markUnreadable(w.position)
	}
	sc.finish(w.position)
	return nil
}

// checkContiguous checks that a batch or segment begins at the offset where the previous one ended.
func (c *partitionCheck) checkContiguous(path string, position int64, base kafka.Offset) {
	switch {
	case base < c.next:
		c.report(newFinding(codeOverlap, path, "offset %d follows offset %d", base, c.next-1).withPosition(position).
			withOffset(int64(base)))
		c.lost = true
	case base > c.next:
		c.gaps = true
		if c.policy == policyCompact || c.lost {
			return
		}
		f := newFinding(codeGap, path, "offsets %d to %d are missing", c.next, base-1).withPosition(position).
			withOffset(int64(c.next))
		if c.policy == policyUnknown {
			f.withSeverity(Warning)
		}
		c.report(f)
		c.lost = true
	}
}

// checkEpoch compares a batch's leader epoch with the epochs of earlier batches and with leader-epoch-checkpoint.
func (c *partitionCheck) checkEpoch(path string, b *batch, v2 record.Batch, needsRecovery bool) {
	epoch := v2.LeaderEpoch()
	if epoch < 0 {
		return
	}
	if epoch < c.lastEpoch {
		c.report(newFinding(codeEpochOrder, path, "leader epoch %d follows %d", epoch, c.lastEpoch).
			withPosition(b.position).withOffset(int64(b.Offset)))
		return
	}
	if epoch == c.lastEpoch || v2.BaseOffset() < c.logStart {
		return
	}
	c.lastEpoch = epoch
	file := filepath.Join(c.path, leaderepoch.File)
	known, start := kafka.NoLeaderEpoch, noOffset
	for _, e := range c.epochs {
		if kafka.Offset(e.StartOffset) <= v2.BaseOffset() {
			known = kafka.LeaderEpoch(e.Epoch)
			start = kafka.Offset(e.StartOffset)
		}
	}
	switch {
	case !c.epochsRead && c.partitionDir.epochs, known == epoch:
		return
	case known == kafka.NoLeaderEpoch && c.isMetadata():
		return // The metadata log's epoch checkpoint may omit epochs that precede a snapshot.
	case needsRecovery && known < epoch:
		return // After a crash, the file may lack the latest epochs. Recovery adds them at startup.
	}
	f := newFinding(codeEpochWrong, file,
		"the batch at offset %d has leader epoch %d, but the file has no epoch for that offset", v2.BaseOffset(), epoch)
	if known != kafka.NoLeaderEpoch {
		f = newFinding(codeEpochWrong, file,
			"the batch at offset %d has leader epoch %d, but the file has epoch %d starting at offset %d",
			v2.BaseOffset(), epoch, known, start)
	}
	if needsRecovery {
		f.withSeverity(Warning).Hint = hintStart
	}
	c.report(f.withOffset(int64(v2.BaseOffset())))
}

// checkEnd compares the log end offset with the checkpoints.
func (c *partitionCheck) checkEnd() {
	end := max(c.next, 0)
	for _, e := range c.epochs {
		if c.epochsRead && kafka.Offset(e.StartOffset) > end && !c.lost {
			f := newFinding(codeEpochWrong, filepath.Join(c.path, leaderepoch.File),
				"epoch %d begins at offset %d, but the log ends at %d", e.Epoch, e.StartOffset, end)
			if !c.dir.clean {
				f.withSeverity(Warning).Hint = hintStart
			}
			c.report(f)
		}
	}
	if !c.lost {
		c.checkCheckpoints(end, c.report)
	}
}

// checkCheckpoints reports checkpointed offsets that are beyond the log end offset. It skips stray, deleted and future
// directories, because the checkpoints describe only the live replica.
func (f *partitionDir) checkCheckpoints(end kafka.Offset, report func(*Finding)) {
	if f.state != storage.DirOK {
		return
	}
	for _, c := range []struct {
		file string
		code *Code
	}{
		{checkpoint.HighWatermarkFile, codeHighWatermark},
		{checkpoint.RecoveryPointFile, codeRecoveryPoint},
		{checkpoint.LogStartOffsetFile, codeLogStart},
	} {
		if offset, ok := f.dir.offset(c.file, f.tp); ok && offset > end {
			report(newFinding(c.code, filepath.Join(f.dir.path, c.file),
				"the checkpoint has offset %d, but the log ends at %d", offset, end).withOffset(int64(offset)))
		}
	}
}

// segmentCheck checks the files of one segment against each other.
type segmentCheck struct {
	*partitionCheck
	*segmentFiles
	file                string
	needsRecovery, last bool
	offsets             indexCursor
	times               indexCursor
	// maxTimestamp is the largest timestamp seen so far. oldFormat is true once a batch in an old message format has
	// been reported.
	maxTimestamp int64
	oldFormat    bool
	// lostFrom is the byte position where the current unreadable range starts, or math.MaxInt64 if there is none.
	lostFrom int64
	// damaged is true if maxTimestamp is unreliable because a batch could not be decoded.
	damaged bool
	aborted []AbortedTxn
}

// markUnreadable records that the bytes from position on cannot be read.
func (s *segmentCheck) markUnreadable(position int64) {
	s.lostFrom = min(s.lostFrom, position)
	s.lost = true
	s.damaged = true
}

// reportBytes reports a finding about bytes of a .log file that do not form a batch.
func (s *segmentCheck) reportBytes(f *Finding) {
	tail := s.needsRecovery && s.last
	switch f.Code {
	case codeZeros.Name:
		s.lostFrom = min(s.lostFrom, *f.Position)
	case codeBatchTorn.Name:
		s.lostFrom = min(s.lostFrom, *f.Position)
		s.lost = s.lost || !tail
	default:
		s.markUnreadable(*f.Position)
	}
	s.report(f.withTailSeverity(tail))
}

// checkBatch checks one batch whose length and magic byte are valid.
func (s *segmentCheck) checkBatch(b *batch) {
	s.v.batches.Add(1)
	s.offsets.checkUpToPosition(s, b)
	s.lostFrom = math.MaxInt64
	if !b.isValid() {
		s.report(newChecksumFinding(s.file, b))
		s.lost = true
		s.damaged = true
		return
	}
	if b.Magic != record.Magic {
		if !s.oldFormat {
			s.report(newFinding(codeOldMagic, s.file, "magic %d", b.Magic).withPosition(b.position).
				withOffset(int64(b.Offset)))
		}
		s.oldFormat = true
		s.damaged = true
		s.next = b.Offset + 1
		return
	}
	v2 := b.v2()
	if b.data != nil {
		v2 = record.Batch(b.data)
		if err := v2.Check(); err != nil {
			s.report(newFinding(codeBatchHeader, s.file, "%s", errorReason(err)).withPosition(b.position).
				withOffset(int64(b.Offset)))
			s.lost = true
			s.damaged = true
			return
		}
	}
	s.checkContiguous(s.file, b.position, v2.BaseOffset())
	if v2.LastOffset()-s.base > math.MaxInt32 {
		s.report(newFinding(codeOverlap, s.file, "offset %d is too far from the segment's base offset",
			v2.LastOffset()).withPosition(b.position).withOffset(int64(b.Offset)))
	}
	s.checkEpoch(s.file, b, v2, s.needsRecovery)
	s.producers.compareUpTo(v2.BaseOffset())
	s.next = v2.NextOffset()
	if b.data == nil {
		s.report(newFinding(codeLargeBatch, s.file, "%d bytes", b.Size).withPosition(b.position).
			withOffset(int64(b.Offset)))
		s.lost = s.lost || v2.IsControl()
	} else {
		s.checkRecords(b, v2)
		s.producers.replay(s, v2)
	}
	s.times.checkUpToOffset(s, v2)
	s.maxTimestamp = max(s.maxTimestamp, v2.MaxTimestamp())
}

// checkRecords checks the records of a batch.
func (s *segmentCheck) checkRecords(b *batch, v2 record.Batch) {
	if b.isReference() {
		s.reportReference(b)
		return
	}
	at := func(f *Finding, r *record.Record) *Finding {
		return f.withPosition(b.position).withOffset(int64(v2.Offset(r)))
	}
	last := int32(-1)
	largest := record.NoTimestamp
	count := int64(0)
	dense := s.policy != policyCompact
	for r, err := range v2.Records(record.DefaultMaxDecompressed) {
		switch {
		case errors.Is(err, compress.ErrTooLarge):
			s.report(at(newFinding(codeLargeBatch, s.file, "the records decompress to more than %d bytes",
				record.DefaultMaxDecompressed), &r))
			return
		case err != nil:
			s.report(newFinding(codeRecord, s.file, "%s", errorReason(err)).withPosition(b.position).
				withOffset(int64(b.Offset)))
			return
		case r.OffsetDelta <= last || r.OffsetDelta > v2.LastOffsetDelta():
			s.report(at(newFinding(codeRecordOffset, s.file,
				"offset %d in a batch of offsets %d to %d, after offset %d",
				v2.Offset(&r), v2.BaseOffset(), v2.LastOffset(), v2.BaseOffset()+kafka.Offset(last)), &r))
			return
		case dense && r.OffsetDelta != last+1 && s.policy == policyDelete:
			s.report(at(newFinding(codeRecordOffset, s.file, "offset %d follows offset %d within a batch",
				v2.Offset(&r), v2.BaseOffset()+kafka.Offset(last)), &r).withSeverity(Warning))
			dense = false
		}
		last = r.OffsetDelta
		largest = max(largest, v2.Timestamp(&r))
		count++
		s.checkDecodable(b, v2, &r)
	}
	s.v.records.Add(count)
	if dense && s.policy == policyDelete && last != v2.LastOffsetDelta() {
		s.report(newFinding(codeRecordOffset, s.file, "the batch ends at offset %d, but its last record has offset %d",
			v2.LastOffset(), v2.BaseOffset()+kafka.Offset(last)).
			withPosition(b.position).withOffset(int64(b.Offset)).withSeverity(Warning))
	}
	if count > 0 && largest != v2.MaxTimestamp() && (largest > v2.MaxTimestamp() || dense) {
		s.report(newFinding(codeTimestamp, s.file, "the batch header has maximum timestamp %d, but the records have %d",
			v2.MaxTimestamp(), largest).withPosition(b.position).withOffset(int64(b.Offset)))
	}
}

// checkDecodable checks that control records and records of internal topics can be decoded.
func (s *segmentCheck) checkDecodable(b *batch, v2 record.Batch, r *record.Record) {
	switch {
	case v2.IsControl():
		if _, _, err := decodeControl(r.Key, r.Value); err != nil {
			s.report(newFinding(codeControl, s.file, "%s", errorReason(err)).withPosition(b.position).
				withOffset(int64(v2.Offset(r))))
		}
	case !s.isMetadata(): // Metadata records were already decoded when the metadata was loaded.
		if _, err := decodeRecord(s.tp.Topic, r.Key, r.Value, false); err != nil {
			s.report(newFinding(codeRecord, s.file, "%v", err).withPosition(b.position).withOffset(int64(v2.Offset(r))).
				withSeverity(Warning))
		}
	}
}

// finish runs the remaining index checks after the .log file has been read up to the byte position end.
func (s *segmentCheck) finish(end int64) {
	s.offsets.finish(s, end)
	s.times.finish(s, end)
	s.checkTxnIndex()
}

// isNotExist reports whether err means that a file does not exist.
func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
