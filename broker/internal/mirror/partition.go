package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/record"
)

// appendBytes is the size up to which batches are appended together. A log rolls only between appends.
const appendBytes = 1 << 20

// maxOffset is the highest offset that a source may have. It leaves room for the records after a failover.
const maxOffset = 1 << 62

// partition is a read-only partition that this broker leads.
type partition struct {
	mirror  *mirror
	replica *replica.Replica
	tp      kafka.TopicPartition
	// sinceMs identifies the period of mirroring. What was known in an earlier one no longer holds.
	sinceMs int64

	// mu guards the fields below. It is held during appends, so that only the current task can append.
	mu   sync.Mutex
	task *task
	// isCopying is true from a successful comparison until the next failure or the next task.
	isCopying bool
	// err is the last failure. Only success clears it.
	err error
	// durable includes the last failure that needs an operator. It was loaded in loadedEpoch (durable.go). isStored is
	// true if the metadata was found to have the value stored, and no change has been sent since.
	durable, stored metadata.MirroredPartition
	isStored        bool
	loadedEpoch     kafka.LeaderEpoch

	sourceStart, sourceEnd kafka.Offset
	// completeAt is the last time at which the log had all records of the source. See also observe.
	completeAt time.Time
	// emptyAt is the last known time at which the log had no records.
	emptyAt time.Time
	// lastWritten is the timestamp of the last batch. The records that are missing were written after it.
	lastWritten time.Time
	replication replication
	deletes     deleteWatch

	// isr holds the source's in-sync replicas from the lookup at locatedAt. needsLookup requests another lookup.
	isr         []kafka.NodeID
	locatedAt   time.Time
	needsLookup bool
	// isLeader is the last confirmation, by the source's in-sync replicas, that the task fetches from the current
	// leader. If a later attempt to confirm that has failed, doubt holds the reason.
	isLeader verdict.Verdict
	doubt    string
}

// task is the order to a worker to copy a partition from one leader of the source, in one local leader epoch.
type task struct {
	*partition
	worker *worker
	epoch  kafka.LeaderEpoch
	route  route
}

var errReplaced = errors.New("the task has been replaced")

// do runs a step with the partition's lock and records its failure. It does nothing if the task has been replaced.
func (t *task) do(step func() error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, epoch, _ := t.replica.Leadership(); t.task != t || epoch != t.epoch {
		// The response that is being applied may have had records for the partition, so observe must not count it.
		t.isCopying = t.isCopying && t.task != t
		return errReplaced
	}
	t.observe()
	err := step()
	if err != nil {
		t.fail(err)
	}
	return err
}

// observe updates completeAt from the worker's last response, which has omitted the partition if it was unchanged. That
// response counts only for the time up to the last confirmation of the source's leader. It also updates replication.
func (p *partition) observe() {
	log := p.replica.Log()
	if p.isCopying && log.LogEndOffset() >= p.sourceEnd {
		atMs := p.task.worker.currentAtMs.Load()
		if len(p.isr) > 1 || p.needsLookup {
			atMs = min(atMs, p.isLeader.AtMs)
		}
		p.completeAt = latest(p.completeAt, time.UnixMilli(atMs))
	}
	p.replication.update(progress{log.LogEndOffset(), p.completeAt, p.lastWritten}, log.HighWatermark())
}

// progress holds the fields of a partition with these names, from the time at which its log ended at end.
type progress struct {
	end                     kafka.Offset
	completeAt, lastWritten time.Time
}

// replication follows the progress of the records below the high watermark. A status must not count the others, because
// a leader that has lost its followers goes on copying.
type replication struct{ committed, pending progress }

func (r *replication) update(current progress, highWatermark kafka.Offset) {
	switch {
	case current.end <= highWatermark:
		r.committed = current
		r.pending = current
	case r.pending.end <= highWatermark:
		r.committed = r.pending
		r.pending = current
	}
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (p *partition) fail(err error) {
	p.isCopying = false
	p.err = err
	halted, ok := errors.AsType[*haltError](err)
	if !ok {
		return
	}
	if p.durable.Halt != halted.halt {
		p.mirror.logger.Error("Halting a mirrored partition", "partition", p.tp.String(), "error", err,
			"hint", halted.halt.Hint(p.mirror.name, p.tp.Topic))
	}
	p.durable.Halt = halted.halt
	p.durable.Error = halted.message
	p.durable.HasDiverged = p.durable.HasDiverged || halted.halt == mirrortag.Diverged
}

func (p *partition) liftHalt() { p.durable = metadata.MirroredPartition{HasBegun: p.durable.HasBegun} }

// staysDiverged reports whether the log has diverged, and the source has since deleted the records that could show it.
func (p *partition) staysDiverged(c *probe) bool {
	return p.durable.HasDiverged && !c.overlaps() && c.start < c.end
}

// begin decides from a comparison whether the source's records can be appended to the log.
func (t *task) begin(c *probe) error {
	const causes = "it has had an unclean election, a power failure or a restore"
	switch {
	case c.err != nil:
		return c.err
	case t.deletes.check != keysIdle:
		return t.deletes.pendingError()
	case c.content == contentDiffers:
		return halt(mirrortag.Diverged, "the source has another record at offset %d: %s", c.common-1, causes)
	case c.common < c.end:
		return halt(mirrortag.Diverged, "the source has lost the records at the offsets %d to %d: %s",
			c.common, c.end-1, causes)
	case t.staysDiverged(c):
		return halt(mirrortag.Diverged, "the source has lost records before offset %d, and has since deleted the "+
			"offsets that show which ones: %s", c.end, causes)
	case c.end < c.sourceStart:
		if err := t.skipTo(c.sourceStart); err != nil {
			return err
		}
	}
	if header, _ := readHeader(t.replica, c.end-1); header != nil { // Without it, the lag is only estimated higher.
		t.noteWritten(header.MaxTimestamp())
	}
	t.sourceStart = c.sourceStart
	t.sourceEnd = c.sourceEnd
	t.isCopying = true
	t.err = nil
	if c.end == 0 && c.sourceStart == 0 {
		t.durable.HasBegun = true
	}
	// Only the next batches can show that the halt MissedDeletes has ended.
	if t.durable.Halt != mirrortag.MissedDeletes || c.end >= c.sourceEnd {
		t.liftHalt()
	}
	return nil
}

// skipTo advances the log to start, because the source has deleted the earlier records.
func (t *task) skipTo(start kafka.Offset) error {
	end := t.replica.Log().LogEndOffset()
	if err := t.replica.SkipMirrored(start, t.epoch); err != nil || t.isStarting(end) {
		return err
	}
	t.mirror.skipped.Add(int64(start - end))
	t.mirror.logger.Warn("The source has deleted records before they were mirrored",
		"partition", t.tp.String(), "from", int64(end), "to", int64(start),
		"hint", "if consumers in this cluster need every record, raise the retention in the source")
	return nil
}

// isStarting reports whether a log with the given end has not begun to follow the source. It misses nothing by starting
// at the source's log start offset.
func (p *partition) isStarting(end kafka.Offset) bool {
	return end == 0 && !p.durable.HasBegun
}

func (p *partition) noteWritten(timestampMs int64) {
	if at := time.UnixMilli(timestampMs); at.Before(time.Now()) {
		p.lastWritten = at
	}
}

// apply appends the complete batches of a fetch response, together with the result of findPlaceholders.
func (t *task) apply(got *kmsg.FetchResponseTopicPartition, placeholders map[kafka.Offset][]byte) error {
	if err := sourceError(got.ErrorCode); err != nil {
		return err
	} else if got.DivergingEpoch.EndOffset >= 0 {
		return halt(mirrortag.Diverged, "the source's log differs from offset %d on", got.DivergingEpoch.EndOffset)
	}
	t.sourceStart = kafka.Offset(got.LogStartOffset)
	t.sourceEnd = max(t.sourceEnd, kafka.Offset(got.HighWatermark))
	log := t.replica.Log()
	wasEmpty := log.LogStartOffset() == log.LogEndOffset()
	if wasEmpty {
		t.emptyAt = time.Now()
		t.deletes.keys = verdict.Verdict{}
		t.deletes.needed = nil
		t.liftHalt()
	}
	acceptsHoles := wasEmpty || t.worker.link.definition.Spec.AllowMissedDeletes
	for rest := got.RecordBatches; ; {
		size, err := t.checkBatches(rest, acceptsHoles)
		if size == 0 {
			return err
		}
		batches := rest[:size]
		if before := placeholders[record.Batch(batches).BaseOffset()]; before != nil {
			batches = append(before, batches...)
		}
		if err := t.replica.AppendMirrored(batches, t.epoch); err != nil {
			return err
		}
		t.mirror.bytes.Add(int64(size))
		t.liftHalt()
		rest = rest[size:]
	}
}

// checkBatches returns the size of the batches that can be appended next, and the reason if the following one cannot.
func (t *task) checkBatches(batches []byte, acceptsHoles bool) (size int, _ error) {
	log := t.replica.Log()
	next, epoch := log.LogEndOffset(), max(log.LastEpoch(), 0)
	limit := min(appendBytes, log.Config().SegmentBytes)
	for {
		b, _, err := record.Read(batches[size:])
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return size, nil
		case err != nil:
			return size, fmt.Errorf("the source's batch at offset %d is damaged, or older than Kafka 0.11: %w",
				next, err)
		case size > 0 && (size+len(b) > limit || b.LastOffset()-log.LogEndOffset() > math.MaxInt32):
			return size, nil
		case b.BaseOffset() > maxOffset:
			return size, fmt.Errorf("the source's batch has the implausible offset %d", b.BaseOffset())
		case b.LeaderEpoch() < 0 || t.route.epoch < 0:
			// Replication needs epochs that the controller can stay above. The checksum does not cover this field.
			b.SetLeaderEpoch(epoch)
		case b.LeaderEpoch() < epoch:
			return size, fmt.Errorf("the source's leader epoch falls from %d to %d at offset %d",
				epoch, b.LeaderEpoch(), b.BaseOffset())
		case b.LeaderEpoch() >= t.epoch:
			return size, fmt.Errorf("waiting for a leader epoch above the source's epoch %d", b.LeaderEpoch())
		}
		if size > 0 && hidesFailover(next, epoch, b) {
			return size, nil // The batch may need placeholders, so it begins the next append.
		}
		if !acceptsHoles && followsHole(next, b) {
			if err := t.checkHole(next, b); err != nil {
				return size, err
			}
		}
		t.noteWritten(b.MaxTimestamp())
		size += len(b)
		next = b.NextOffset()
		epoch = b.LeaderEpoch()
	}
}

// describe adds what is known about the source to a status whose End is set.
func (p *partition) describe(status *mirrortag.Partition) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.observe()
	committed := p.replication.committed
	status.End = max(status.End, int64(min(committed.end, p.replica.Log().HighWatermark())))
	status.SourceEnd = int64(p.sourceEnd)
	status.CompleteAtMs = max(committed.completeAt.UnixMilli(), 0)
	switch {
	case p.durable.Halt != "":
		status.Halt = p.durable.Halt
		status.Error = p.durable.Error
	case p.err != nil:
		status.Error = p.err.Error()
	case !p.isCopying:
	case p.task.worker.isThrottled.Load() && (status.End >= status.SourceEnd || p.task.worker.isSilent()):
		status.Error = "a quota in the source throttles the mirror"
	case p.task.worker.isSilent():
		status.Error = "the source does not respond"
	case time.Since(time.UnixMilli(p.isLeader.AtMs)) > confirmationLifetime:
		status.Error = cmp.Or(p.doubt, "the source's replicas have not confirmed their leader")
	case status.End >= status.SourceEnd:
		status.Lag = mirrortag.Lag{}
	default:
		since := latest(committed.completeAt, committed.lastWritten)
		if since.UnixMilli() <= 0 {
			since = p.mirror.started
		}
		status.Lag = mirrortag.Lag{Records: status.SourceEnd - status.End, Ms: time.Since(since).Milliseconds()}
	}
}
