package jdbc

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"moldau.dev/moldau/connect"
)

// sink writes records to tables. It keeps the order of the records, also across tables, because of foreign keys.
type sink struct {
	link
	*sinkConfig
	task  *connect.SinkTask
	plans map[planKey]*plan
	// offsets is nil if delivery is at-least-once.
	offsets *offsetTable
	// partitions holds the assigned partitions.
	partitions map[connect.TopicPartition]*partition
}

// partition is the progress in a Kafka partition.
type partition struct {
	topicID string
	// written has the records up to the last known transaction, which may be that of another task.
	written connect.History
}

// write is the effect of one record.
type write struct {
	record *connect.SinkRecord
	// statement is nil if the record only advances the offset.
	statement *statement
	args      []any
	// plan is the origin of statement. It is nil for the statements of the offset table.
	plan *plan
}

// size estimates the bytes of the arguments.
func (w write) size() (size int) {
	for _, arg := range w.args {
		switch arg := arg.(type) {
		case string:
			size += len(arg)
		case []byte:
			size += len(arg)
		}
	}
	return size + 8*len(w.args)
}

func newSink(v vendor, config *connect.Config) (connect.Sink, error) {
	db, dbErr := newDatabase(v, config)
	c, err := newSinkConfig(v, config)
	if err := errors.Join(dbErr, err); err != nil {
		return nil, err
	}
	s := &sink{
		link: link{db: db, maxIdle: maxSinkIdle}, sinkConfig: c,
		plans: map[planKey]*plan{}, partitions: map[connect.TopicPartition]*partition{},
	}
	if c.offsetsTable != "" {
		name, err := parseTableName(db, c.offsetsTable, c.keepsCase)
		if err != nil {
			return nil, &connect.SettingError{Name: offsetTableSetting, Err: err}
		}
		s.offsets = &offsetTable{link: &s.link, name: name}
	}
	return s, nil
}

// Warnings implements connect.Warner.
func (s *sink) Warnings() (warnings []string) {
	if s.skipsDeletesByDefault {
		warnings = append(warnings, "the sink skips delete events, so its tables keep deleted rows. Set "+
			"delete.enabled to true to apply them, or to false to accept this")
	}
	if s.canTruncate {
		warnings = append(warnings, "truncate.enabled works only for topics with one partition. In other topics, a "+
			"truncate event is an error, because its order among the other changes is unknown")
	}
	return warnings
}

// Open implements connect.Sink.
func (s *sink) Open(ctx context.Context, task *connect.SinkTask) error {
	s.task = task
	if err := s.open(ctx); err != nil || s.offsets == nil {
		return err
	}
	s.offsets.connector = task.Connector
	err := s.offsets.prepare(ctx)
	if err == nil {
		return s.upgradeOffsets(ctx)
	}
	if s.requiresOffsetsTable || s.db.classify(err) == transient {
		return err
	}
	// A configuration from a Java worker must still run if its user may not create tables.
	task.Monitor.SetAlert(
		"at_least_once",
		fmt.Sprintf("A crash can repeat records: %v. Create the table with %q, grant "+
			"SELECT, INSERT, UPDATE and DELETE on it, and restart the connector. To accept repeated records, "+
			"set %s to an empty value.", err, s.offsets.definition(), offsetTableSetting),
	)
	s.offsets = nil
	return nil
}

func (s *sink) upgradeOffsets(ctx context.Context) error {
	err := s.offsets.upgrade(ctx)
	if err == nil || s.db.classify(err) == transient {
		return err
	}
	s.task.Monitor.SetAlert("offsets_table_outdated", fmt.Sprintf("The sink cannot continue by itself after a restore "+
		"or an unclean election: %v. Run %q, and restart the connector.", err, s.offsets.sql(addHistoryColumn)))
	return nil
}

// IsKeyedByOffset implements connect.OffsetKeyedSink.
func (s *sink) IsKeyedByOffset() bool { return s.keyMode == keyKafka }

// Assign implements connect.PartitionedSink.
func (s *sink) Assign(
	ctx context.Context, partitions []connect.TopicPartition,
) (map[connect.TopicPartition]connect.Checkpoint, error) {
	checkpoints := map[connect.TopicPartition]connect.Checkpoint{}
	for _, tp := range partitions {
		p := &partition{topicID: s.task.TopicID(tp.Topic)}
		s.partitions[tp] = p
		if s.offsets == nil {
			continue
		}
		var checkpoint connect.Checkpoint
		var err error
		checkpoint.History, err = s.offsets.register(ctx, tp, p.topicID)
		if err == nil && s.IsKeyedByOffset() && checkpoint.History.End() == 0 {
			checkpoint.TopicID, err = s.offsets.earlierTopicID(ctx, tp, p.topicID)
		}
		if err != nil {
			return nil, s.fail(err)
		}
		p.written, checkpoints[tp] = checkpoint.History, checkpoint
	}
	return checkpoints, nil
}

// Revoke implements connect.PartitionedSink.
func (s *sink) Revoke(partitions []connect.TopicPartition) {
	for _, tp := range partitions {
		delete(s.partitions, tp)
	}
}

// Write implements connect.Sink.
func (s *sink) Write(ctx context.Context, records []connect.SinkRecord) error {
	s.task.Monitor.SetActivity("Waiting for the database to store records")
	for batch := range slices.Chunk(records, s.batchSize) {
		if err := s.writeBatch(ctx, batch); err != nil {
			return err
		}
	}
	s.task.Monitor.SetActivity("Waiting for records")
	return nil
}

func (s *sink) writeBatch(ctx context.Context, records []connect.SinkRecord) error {
	writes := make([]write, 0, len(records))
	for i := range records {
		record := &records[i]
		if s.isWritten(record) {
			continue
		}
		w, err := s.translate(ctx, record)
		if _, ok := errors.AsType[dataError](err); ok {
			// The earlier records are stored first, because Reject may fail the task.
			if err := s.store(ctx, writes); err != nil {
				return err
			}
			if err := s.reject(ctx, record, err); err != nil {
				return err
			}
			writes = writes[:0]
			continue
		}
		if err != nil {
			return s.fail(err)
		}
		if w.statement == nil && record.Value.Value == nil {
			s.task.Skip(record, connect.SkipTombstone)
		} else if w.statement == nil {
			s.task.Skip(record, connect.SkipEvent)
		}
		writes = append(writes, w)
	}
	return s.store(ctx, writes)
}

func (s *sink) isWritten(record *connect.SinkRecord) bool {
	return s.partitions[record.Origin.TopicPartition].written.Has(record)
}

// store commits writes in one transaction. If the database rejects a row, store finds it by bisection. Unlike
// savepoints, separate transactions also find the rows that violate a deferred constraint.
func (s *sink) store(ctx context.Context, writes []write) error {
	if len(writes) == 0 {
		return nil
	}
	err := s.commit(ctx, writes)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errFenced):
		s.disconnect()
		return err
	case s.session == nil, s.db.classify(err) != badRow, len(writes) == 1 && writes[0].statement == nil:
		return s.fail(fmt.Errorf("cannot write to the database: %w", err))
	}
	if s.exec(ctx, "ROLLBACK") != nil {
		s.disconnect()
	}
	if len(writes) == 1 {
		return s.reject(ctx, writes[0].record, fmt.Errorf("the database rejected the row: %w", err))
	}
	if err := s.store(ctx, writes[:len(writes)/2]); err != nil {
		return err
	}
	return s.store(ctx, writes[len(writes)/2:])
}

// reject reports a record, and only then moves the offset past it. A crash in between repeats the report.
func (s *sink) reject(ctx context.Context, record *connect.SinkRecord, reason error) error {
	if err := s.task.Reject(record, reason); err != nil {
		return err
	}
	return s.store(ctx, []write{{record: record}})
}

// commit runs one transaction. After an error, the caller must roll it back.
func (s *sink) commit(ctx context.Context, writes []write) error {
	if err := s.open(ctx); err != nil {
		return err
	}
	if err := s.begin(ctx); err != nil {
		return err
	}
	if s.offsets != nil {
		if err := s.offsets.advance(ctx, s.partitions, writes); err != nil {
			return err
		}
	}
	missing := slices.DeleteFunc(slices.Clone(writes), func(w write) bool {
		return w.statement == nil || s.isWritten(w.record)
	})
	if err := s.apply(ctx, missing); err != nil {
		return err
	}
	if err := s.checkPlans(ctx, missing); err != nil {
		return err
	}
	if err := s.checkPlaceholders(ctx, missing); err != nil {
		return err
	}
	if err := s.exec(ctx, "COMMIT"); err != nil {
		return err
	}
	for _, w := range writes {
		add(&s.partitions[w.record.Origin.TopicPartition].written, w.record)
	}
	return nil
}

// EditOffsets implements connect.OffsetEditor. It deletes the stored offsets, so that those of the consumer group
// apply.
func (s *sink) EditOffsets(ctx context.Context, connector string, offsets []connect.Offset) error {
	if s.offsets == nil {
		return nil
	}
	defer s.disconnect()
	s.offsets.connector = connector
	return s.offsets.forget(ctx, offsets)
}
