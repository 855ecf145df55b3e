package tiering

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// partition is the tiering state of one replica.
type partition struct {
	m       *Manager
	id      remotemeta.Partition
	replica *replica.Replica
	addedAt time.Time
	cached  atomicptr.Of[cachedView]
	// awaitsMetadata is true if a read waits for the Index to catch up.
	awaitsMetadata atomic.Bool

	mu   sync.Mutex // mu guards the fields below, and the tasks of the term. It is never held during I/O.
	term *term
	// closed is true if the Manager has dropped the partition.
	closed bool
	// tierCleaned and diskCleaned are the state of cleanedEnds.
	tierCleaned, diskCleaned delayedOffset
}

type cachedView struct {
	*remotemeta.View
	version uint64
	history []leaderepoch.Entry
	// lastEnd is the end of the last piece of this view, or of the latest view that had one.
	lastEnd kafka.Offset
}

// view returns the remote segments that belong to the replica's log.
func (p *partition) view() *remotemeta.View {
	history, c := p.replica.Log().Epochs(), atomicptr.Load(&p.cached)
	p.m.meta.Read(func(x *remotemeta.Index) {
		if version := x.Version(p.id); c == nil || c.version != version || !slices.Equal(c.history, history) {
			next := &cachedView{View: remotemeta.NewView(x.Segments(p.id), history), version: version, history: history}
			if n := len(next.Pieces); n > 0 {
				next.lastEnd = next.Pieces[n-1].To
			} else if c != nil {
				next.lastEnd = c.lastEnd
			}
			c = next
			atomicptr.Store(&p.cached, c)
		}
	})
	return c.View
}

// state returns a snapshot of the replica.
func (p *partition) state() (*logState, error) {
	log := p.replica.Log()
	s := &logState{
		config: log.Config(), view: p.view(), self: p.m.opts.NodeID, nowMs: time.Now().UnixMilli(),
		start: log.LogStartOffset(), stable: log.LastStableOffset(), highWatermark: log.HighWatermark(),
		retentionLimit: log.Limit(storage.Retention), compactionLimit: log.Limit(storage.Compaction),
	}
	s.defersExpiry = s.config.Tier.Diskless && time.Since(p.addedAt) < p.m.opts.Config().LogRetentionCheckInterval
	if !s.config.Tier.Enabled {
		s.choice = p.m.choiceOf(p.id.Topic)
	}
	s.local = make([]extent, 0, log.NumSegments())
	err := log.EachSegment(func(e storage.SegmentExtent) {
		s.local = append(s.local, extent{
			start: e.Start, end: e.End, timestampMs: e.TimestampMs, localTimestampMs: e.LocalTimestampMs,
			size: e.Size + e.References.Bytes - e.References.Count*record.ReferenceSize, diskSize: e.Size,
			referenced: e.References.Bytes, referencedSinceMs: e.References.SinceMs,
		})
	})
	if err != nil {
		return nil, err
	}
	s.localStart = max(s.start, s.local[0].start)
	return s, nil
}

// term is the work of a replica in one leader epoch. A new epoch cancels it and starts from the metadata.
type term struct {
	*partition
	epoch    kafka.LeaderEpoch
	isLeader bool
	ctx      context.Context
	cancel   context.CancelFunc
	// synced is true once the Index has all records about the partition that were written before this term.
	synced atomic.Bool
	// kept holds the IDs of the segments that await deletion but are part of a restore point.
	kept atomicptr.Of[map[kafka.UUID]bool]

	maintenance, uploads, purges, compactions, keeping task
	// seen is the state of the replica when the last maintenance began, and maintainedAt is that time.
	seen         trigger
	maintainedAt time.Time
	// uploading holds the IDs of the segments that are being written.
	uploading map[kafka.UUID]bool

	// rolledAt is used only by the maintenance task.
	rolledAt time.Time
	// failedRewrite is like uploader.failed. It is used only by the compaction task.
	failedRewrite *remotemeta.Segment
	// dirty tracks the dirty bytes of the tier from one compaction pass to the next. Only that task uses it.
	dirty admission.Backlog
	uploader
}

// trigger holds the properties of a replica whose change starts its maintenance before the next interval.
type trigger struct {
	config                          *config.Topic
	start, activeBase, lowWatermark kafka.Offset
	version                         uint64
	diskFull, damaged               bool
}

// task is a kind of background work, of which a term runs at most one at a time.
type task struct {
	running bool
	// err is the last failure. The task is not started again before retryAt.
	err     error
	retryAt time.Time
	delays  backoff.Counter
}

// currentTerm returns the term for the replica's leader epoch, and ends the previous one.
func (p *partition) currentTerm() *term {
	_, epoch, isLeader := p.replica.Leadership()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.term != nil && p.term.epoch >= epoch {
		return p.term
	}
	if p.term != nil {
		p.term.cancel()
	}
	t := &term{partition: p, epoch: epoch, isLeader: isLeader, uploader: uploader{turn: make(chan struct{}, 1)}}
	t.ctx, t.cancel = context.WithCancel(p.m.ctx)
	if p.closed {
		t.cancel()
	}
	p.term = t
	return t
}

func (p *partition) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	if p.term != nil {
		p.term.cancel()
	}
}

// poll starts the maintenance if the replica has changed or remote.log.manager.task.interval.ms has passed.
func (p *partition) poll() {
	t, log := p.currentTerm(), p.replica.Log()
	now := trigger{
		config: log.Config(), start: log.LogStartOffset(), activeBase: log.ActiveBaseOffset(),
		lowWatermark: p.replica.LowWatermark(), version: p.m.version(p.id), diskFull: log.IsDiskFull(),
		damaged: log.AwaitsRepair(),
	}
	p.mu.Lock()
	due := now != t.seen || time.Since(t.maintainedAt) >= p.m.settings().TaskInterval
	for _, k := range t.tasks() {
		if !due && k.err != nil && !k.running && !time.Now().Before(k.retryAt) {
			due = true
		}
	}
	p.mu.Unlock()
	if due && t.start(&t.maintenance, "maintain the tier", t.maintain) {
		p.mu.Lock()
		t.seen = now
		t.maintainedAt = time.Now()
		p.mu.Unlock()
	}
}

func (t *term) tasks() []*task {
	return []*task{&t.maintenance, &t.uploads, &t.purges, &t.compactions, &t.keeping}
}

// start runs a task in the background and reports whether it did. It does nothing if the task is running or has failed
// recently.
func (t *term) start(k *task, what string, run func(context.Context) error) bool {
	t.mu.Lock()
	idle := !k.running && !time.Now().Before(k.retryAt)
	k.running = k.running || idle
	t.mu.Unlock()
	return idle && t.m.spawn(func() {
		err := run(t.ctx)
		if t.ctx.Err() != nil || isRace(err) {
			err = nil
		}
		settings := t.m.settings()
		t.mu.Lock()
		defer t.mu.Unlock()
		if err != nil && k.err == nil {
			t.m.opts.Logger.Warn("A task of tiered storage has failed and will be retried",
				"partition", t.id.String(), "task", what, "error", err, "hint", "'moldau store status' shows the state")
		}
		k.running = false
		k.err = err
		if err == nil {
			k.delays.Reset()
			return
		}
		k.retryAt = time.Now().Add(k.delays.Next(backoff.Policy{
			Min: settings.RetryBackoff,
			Max: settings.RetryBackoffMax,
		}))
	})
}

// startIf starts a task if it is due, and otherwise forgets its last failure.
func (t *term) startIf(due bool, k *task, what string, run func(context.Context) error) {
	if due {
		t.start(k, what, run)
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	k.err = nil
}

// errSuperseded indicates that the leader epoch of a term has ended, or that its work is no longer needed.
var errSuperseded = errors.New("the partition has changed in the meantime")

// isRace reports whether err only means that the partition has changed during a task.
func isRace(err error) bool {
	return errors.Is(err, errSuperseded) || errors.Is(err, storage.ErrLogChanged)
}

// checkLeader returns errSuperseded unless this node still leads the partition in the term's epoch.
func (t *term) checkLeader() error {
	if _, epoch, isLeader := t.replica.Leadership(); !isLeader || epoch != t.epoch {
		return errSuperseded
	}
	return nil
}

// sync returns when the Index has all records about the partition that were written before this term.
func (t *term) sync(ctx context.Context) error {
	if t.synced.Load() {
		return nil
	}
	if err := t.m.meta.Sync(ctx, t.id); err != nil {
		return err
	}
	t.synced.Store(true)
	if t.awaitsMetadata.Swap(false) {
		t.replica.WakeReaders()
	}
	return nil
}

// maintain does the work that needs no object store, and starts the other tasks if they are due.
func (t *term) maintain(ctx context.Context) error {
	if err := t.sync(ctx); err != nil {
		return err
	}
	if t.replica.AwaitsRecovery() {
		if err := t.recoverLeader(ctx); err != nil {
			return err
		}
	}
	return t.m.maintainers.Do(ctx, func() error {
		s, err := t.applyRetention()
		if err != nil {
			return err
		}
		tierCleanedEnd, _ := t.cleanedEnds(s)
		t.replica.Log().Hold(storage.Upload, s.tierEnd())
		t.replica.Log().Hold(storage.TierCleaner, tierCleanedEnd)
		mustKeep := s.choice == untieredByDefault && (len(s.view.Pieces) > 0 || s.referencesEnd() > 0)
		t.startIf(mustKeep, &t.keeping, "keep the topic tiered", t.keepTiered)
		if t.isLeader {
			writable := t.m.CheckWritable() == nil
			plan := s.planUpload(noCut)
			t.startIf(writable && plan.from < plan.to, &t.uploads, "upload", t.uploadDue)
			t.startIf(writable && len(s.view.Deleting)+len(t.deletions(s)) > 0, &t.purges, "delete", t.purge)
			t.startIf(writable && t.compactionBacklog(s).Due, &t.compactions, "compact", t.compact)
		}
		return t.offload(ctx, s)
	})
}

// applyRetention advances the log start offset unless a backup holds it, and returns the resulting state.
func (t *term) applyRetention() (*logState, error) {
	s, err := t.state()
	if err != nil || !t.replica.Log().IsTiered() {
		return s, err
	}
	if s.config.Mode().FeedsTable {
		t.replica.Log().SetRetentionTarget(s.retentionEnd(s.highWatermark))
	}
	switch start := s.planLogStart(); {
	case start <= s.start || start > t.replica.Log().Limit(storage.Deletion):
		return s, nil
	case t.isLeader:
		if err := t.replica.AdvanceLogStart(t.epoch, start); errors.Is(err, kerr.NotLeaderForPartition) {
			return nil, errSuperseded
		} else if err != nil {
			return nil, err
		}
		if first := s.firstAvailable(); first > s.start && !s.deletesTier() {
			t.m.opts.Logger.Warn("A tiered partition starts later, because no remote segment has its first records",
				"partition", t.id.String(), "from", int64(s.start), "to", int64(first),
				"hint", "unless a former leader has deleted them, look for orphans with 'moldau store check'")
		}
		t.m.opts.Logger.Info("Advanced the log start offset of a tiered partition",
			"partition", t.id.String(), "from", int64(s.start), "logStartOffset", int64(start))
	case s.deletesTier():
		err = t.replica.ChangeLog(func(l *storage.Log) error { return l.IncrementLogStartOffset(start) })
	}
	if err != nil {
		return nil, err
	}
	return t.state()
}

// offload removes uploaded segments from disk.
//
// Differs from Kafka: uploaded segments leave the disk before their local retention ends if the disk is full, or if
// they are damaged.
func (t *term) offload(ctx context.Context, s *logState) error {
	log, urgent := t.replica.Log(), kafka.Offset(0)
	if log.IsDiskFull() {
		urgent = s.highWatermark
		t.m.cache.Clear()
	}
	for _, d := range log.DamagedSegments() {
		if d.Unrepairable {
			urgent = max(urgent, d.BaseOffset+1)
		}
	}
	end, roll := s.planOffload(urgent)
	if urgent == 0 && !t.m.settings().ReadOnly && !t.m.claim.isConfirmed.Load() {
		end = 0 // This broker may be unable to read the store that has the records.
	}
	active := s.active()
	isActiveObsolete := active.size > 0 && active.end <= s.start
	roll = roll || isActiveObsolete || s.mustRollReferences(t.m.settings().Diskless.SegmentMs)
	return t.replica.ChangeLog(func(l *storage.Log) error {
		if roll && time.Since(t.rolledAt) >= t.m.settings().TaskInterval {
			t.rolledAt = time.Now()
			if err := l.Roll(); err != nil {
				return err
			}
		}
		if urgent == 0 { // A full disk or a damaged segment also stops the index of a delay topic.
			end = min(end, l.Limit(storage.Offloading))
		}
		if l != log || end <= s.local[0].start {
			return nil
		}
		return l.Offload(ctx, end)
	})
}
