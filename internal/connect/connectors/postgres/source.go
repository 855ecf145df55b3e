package postgres

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
)

// maxBatchBytes is the size of the rows at which a batch ends.
const maxBatchBytes = 2 << 20

// source is the connector's only task.
type source struct {
	settings   *connect.Config
	config     *debezium.Config
	db         *database
	mode       snapshotMode
	slotName   string
	prefixes   debezium.Filter
	identities []identityRule
	// usesPublication is true if snapshot.mode streams. A dry run does not, but shows the same part of the tables.
	usesPublication bool

	task    *connect.SourceTask
	emitter *debezium.Emitter
	server  *serverInfo
	// start is where the stream starts.
	start position
	// snapshot is not nil until the task has read it. stream is not nil after that.
	snapshot *snapshot
	stream   *stream
	// isCatchingUp is true while an earlier stream delivers the changes between the stored offset and the snapshot.
	isCatchingUp bool
	// These fields are nil unless the task streams.
	auditor   *auditor
	snapshots *debezium.Snapshots[transaction]
	chunks    *chunkReader
	// usesSlot is true once the task has created the replication slot, or has found an existing one that it can use.
	usesSlot bool
	// hasFailed is true if Open or the latest Poll has failed. Close then keeps the slot despite slot.drop.on.stop.
	hasFailed bool
	monitor   sync.WaitGroup
}

// snapshotMode is the meaning of snapshot.mode.
type snapshotMode struct {
	// atFirstStart and atEachStart say when to read the existing rows.
	atFirstStart, atEachStart bool
	// afterLoss is true if the task starts over when the slot no longer has the changes after the offset.
	afterLoss bool
	streams   bool
}

func parseSnapshotMode(settings *connect.Config) snapshotMode {
	switch settings.String("snapshot.mode") {
	case "always":
		return snapshotMode{atFirstStart: true, atEachStart: true, afterLoss: true, streams: true}
	case "when_needed":
		return snapshotMode{atFirstStart: true, afterLoss: true, streams: true}
	case "initial_only":
		return snapshotMode{atFirstStart: true}
	case "no_data", "never":
		return snapshotMode{streams: true}
	case "configuration_based":
		readsData := settings.Bool(configurationBased + "snapshot.data")
		return snapshotMode{
			atFirstStart: readsData,
			atEachStart:  readsData,
			streams:      settings.Bool(configurationBased + "start.stream"),
			afterLoss:    settings.Bool(configurationBased + "snapshot.on.data.error"),
		}
	}
	return snapshotMode{atFirstStart: true, streams: true}
}

func newSource(settings *connect.Config) (connect.Source, error) {
	s := &source{settings: settings, mode: parseSnapshotMode(settings), slotName: settings.String("slot.name")}
	s.usesPublication = s.mode.streams
	var errs [5]error
	s.config, errs[0] = debezium.NewConfig(dialect(), settings)
	s.db, errs[1] = newDatabase(settings)
	s.prefixes, errs[2] = debezium.NewFilter(settings, "message.prefix")
	s.identities, errs[3] = parseIdentityRules(settings.List(identitySetting))
	if !regexp.MustCompile(`^[a-z0-9_]{1,63}$`).MatchString(s.slotName) {
		errs[4] = connect.Invalidf("slot.name", "use 1 to 63 lower-case letters, digits and underscores")
	}
	return s, errors.Join(errs[:]...)
}

// Open implements connect.Source.
func (s *source) Open(ctx context.Context, task *connect.SourceTask) (err error) {
	defer func() { s.hasFailed = err != nil }()
	s.task, s.emitter = task, s.config.NewEmitter(&task.Task)
	if task.IsDryRun {
		s.mode = snapshotMode{atFirstStart: true, atEachStart: true}
	}
	stored, err := decodeOffset(task.Offset(s.config.Partition()))
	if err != nil {
		return err
	}
	task.Monitor.SetActivity("Connecting to PostgreSQL")
	if s.server, err = readServer(ctx, s.db); err != nil {
		return err
	}
	if err := s.checkServer(); err != nil {
		return err
	}
	if !s.mode.streams {
		return s.openWithoutSlot(ctx, stored)
	}
	s.auditor, s.chunks = newAuditor(s), &chunkReader{source: s}
	options := s.config.SnapshotOptions(s.settings.Millis("status.update.interval.ms"))
	if s.snapshots, err = debezium.NewSnapshots(options, task, task.Offsets, s.chunks); err != nil {
		return err
	}
	if err := s.openWithSlot(ctx, stored); err != nil {
		return err
	}
	s.usesSlot = true
	s.monitor.Go(func() { s.watchSlot(ctx) })
	s.monitor.Go(func() { s.auditor.watch(ctx) })
	s.snapshots.Listen(ctx)
	if s.snapshot == nil {
		s.stream, err = s.openStream(ctx)
	}
	return err
}

// readsRows reports whether the task starts with a snapshot.
func (m snapshotMode) readsRows(stored *storedOffset) bool {
	return m.atEachStart || m.atFirstStart && (stored == nil || stored.snapshot != nil)
}

func (s *source) openWithoutSlot(ctx context.Context, stored *storedOffset) (err error) {
	if !s.mode.readsRows(stored) {
		return nil
	}
	s.start = position{committed: lsn(s.server.Position)}
	var reached *progress
	if stored != nil && stored.snapshot != nil && !s.task.IsDryRun {
		s.start, reached = stored.position, stored.snapshot
	}
	s.snapshot, err = s.openSnapshot(ctx, "", reached)
	return err
}

// openWithSlot prepares the publication and the slot, sets s.start, and opens a snapshot if one is needed.
func (s *source) openWithSlot(ctx context.Context, stored *storedOffset) error {
	slot, err := s.awaitSlot(ctx)
	if err != nil {
		return err
	}
	hadOffset := stored != nil
	// The task confirms only stored offsets, so something else has advanced such a slot, or Kafka has lost offsets.
	isSlotAhead := hadOffset && slot != nil && slot.Confirmed > stored.committed
	if stored, err = s.reconcile(ctx, stored, slot); err != nil {
		return err
	}
	// The server looks the publication up as of each change, so it must be older than the slot.
	if err := s.prepareTables(ctx, stored); err != nil {
		return err
	}
	if isSlotAhead || hadOffset && stored == nil {
		s.snapshots.MarkGaps()
	}
	switch readsRows := s.mode.readsRows(stored); {
	case stored != nil && stored.snapshot != nil && readsRows:
		// The remaining rows are newer than the start of the stream. The stream repeats the changes in between in their
		// order, so each key ends with its current row.
		s.start = position{committed: stored.committed}
		s.snapshot, err = s.openSnapshot(ctx, "", stored.snapshot)
	case readsRows || !slot.isUsable():
		err = s.startAtNewSlot(ctx, slot, stored, readsRows)
	case stored == nil:
		s.start = position{committed: slot.Confirmed}
	default:
		s.start = stored.position
	}
	return err
}

// prepareTables prepares the publication, and schedules the incremental snapshots of the tables that are new to the
// stream. stored is nil if the task starts over.
func (s *source) prepareTables(ctx context.Context, stored *storedOffset) error {
	if stored != nil { // The repair would hide what the publication has lacked while the task was stopped.
		if err := s.auditor.audit(ctx, false); err != nil {
			return err
		}
	}
	if err := s.preparePublication(ctx); err != nil {
		return err
	}
	if err := s.auditor.audit(ctx, true); err != nil {
		return err
	}
	if stored == nil {
		s.chunks.accept(ctx, <-s.auditor.results)
		s.snapshots.StartOver(s.chunks.survey)
	}
	s.chunks.observe(ctx)
	if stored != nil {
		s.snapshots.ContinueAt(uint64(stored.committed))
	}
	return nil
}

// Poll implements connect.Source.
func (s *source) Poll(ctx context.Context) (batch connect.Batch, err error) {
	defer func() { s.hasFailed = err != nil && ctx.Err() == nil }()
	if s.snapshot != nil && !s.isCatchingUp {
		batch, err = s.snapshot.poll(ctx)
		if s.snapshot.isDone() {
			s.snapshot.close()
			s.snapshot = nil
		}
		return batch, err
	}
	if !s.mode.streams {
		s.task.Monitor.SetActivity("The snapshot is complete, and snapshot.mode does not stream changes")
		<-ctx.Done()
		return batch, ctx.Err()
	}
	if s.stream == nil {
		if _, err := s.awaitSlot(ctx); err != nil {
			return batch, err
		}
		if s.stream, err = s.openStream(ctx); err != nil {
			return batch, err
		}
	}
	return s.stream.poll(ctx)
}

// endCatchUp closes the stream, which has reached the snapshot. The next stream starts there.
func (s *source) endCatchUp() {
	s.stream.conn.close()
	s.stream, s.isCatchingUp, s.start = nil, false, position{committed: s.snapshot.at.committed}
	s.snapshots.StartOver(s.chunks.survey)
}

// batch returns the collected records with an offset.
func (s *source) batch(offset map[string]any) connect.Batch {
	offsets := []connect.Offset{{Partition: s.config.Partition(), Offset: offset}}
	batch := connect.Batch{Records: s.emitter.Take(), Offsets: offsets}
	if s.snapshots != nil {
		s.snapshots.AddOffsets(&batch)
	}
	return batch
}

// isFull reports whether the batch should end. size is the size of its rows in bytes.
func (s *source) isFull(size int) bool {
	return s.emitter.Len() >= s.config.MaxBatchSize || size >= maxBatchBytes
}

// Close implements connect.Source.
func (s *source) Close() error {
	s.monitor.Wait()
	defer s.db.close()
	if s.snapshot != nil {
		s.snapshot.close()
	}
	if s.stream != nil {
		s.stream.conn.close()
	}
	if s.snapshots != nil {
		s.snapshots.Wait()
		s.chunks.close()
	}
	if !s.usesSlot || s.hasFailed || !s.settings.Bool("slot.drop.on.stop") {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if err := s.dropSlot(ctx); err != nil {
		return fmt.Errorf("slot.drop.on.stop: %w", err)
	}
	return nil
}
