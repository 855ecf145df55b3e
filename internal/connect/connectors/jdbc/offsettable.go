package jdbc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
)

// offsetTable makes a sink exactly-once. It has one row for each connector and Kafka partition, with the offset of the
// next record to write, and with the history that identifies the written records.
//
// Each transaction of the sink first locks the rows of its partitions, and compares them with what the task knows:
//   - If a stored history has more records, the transaction leaves them out. They were written by a COMMIT whose
//     response was lost, or by another task. Two tasks that both believe that they own a partition therefore write
//     each record once, and in order.
//   - If it has fewer or is missing, a user has reset the offsets or the database has lost transactions. The task fails
//     with errFenced, because its records may no longer be the next ones.
//
// The key of a row includes the topic's ID. A topic that was created again, or a topic with the same name in another
// cluster, therefore starts without an offset.
type offsetTable struct {
	*link
	name      tableName
	connector string
	// hasHistory is false if the table is from Moldau 0.2, and the user may not add the column history.
	hasHistory bool
}

var errFenced = errors.New(
	"the offset in the database has gone back, because the connector's offsets were changed or " +
		"the database has lost transactions. The task must restart",
)

// definition returns the statement that creates the table.
func (t *offsetTable) definition() string {
	// MySQL's text types ignore case.
	return fmt.Sprintf("CREATE TABLE %s (connector %[2]s NOT NULL, topic %[2]s NOT NULL, topic_id %[2]s NOT NULL, "+
		"kafka_partition INT NOT NULL, next_offset BIGINT NOT NULL, history TEXT, "+
		"PRIMARY KEY (connector, topic, topic_id, kafka_partition))",
		t.name.sql(t.db), choose(t.db, "TEXT", "VARBINARY(512)"))
}

// sql returns a statement in which $table and the question marks are replaced.
func (t *offsetTable) sql(template string) string {
	parts := strings.Split(template, "?")
	for i := range len(parts) - 1 {
		parts[i] += t.db.placeholder(i + 1)
	}
	return strings.ReplaceAll(strings.Join(parts, ""), "$table", t.name.sql(t.db))
}

// prepare creates the table if it is missing, and checks that the user may use it.
func (t *offsetTable) prepare(ctx context.Context) error {
	if err := t.probe(ctx); err == nil || t.db.classify(err) == transient {
		return err
	}
	createErr := t.exec(ctx, t.definition())
	if err := t.probe(ctx); err != nil { // Another task may have created the table at the same time.
		return fmt.Errorf("cannot create or use the table %s: %w", t.name, errors.Join(createErr, err))
	}
	return nil
}

const addHistoryColumn = "ALTER TABLE $table ADD COLUMN history TEXT"

// upgrade adds the column history if it is missing.
func (t *offsetTable) upgrade(ctx context.Context) error {
	probe := func() error { return t.exec(ctx, t.sql("SELECT history FROM $table WHERE 1 = 0")) }
	err := probe()
	if err != nil && t.db.classify(err) != transient {
		alterErr := t.exec(ctx, t.sql(addHistoryColumn))
		if err = probe(); err != nil { // Another task may have added the column at the same time.
			err = cmp.Or(alterErr, err)
		}
	}
	t.hasHistory = err == nil
	return err
}

func (t *offsetTable) probe(ctx context.Context) error {
	if err := t.exec(ctx, t.sql("INSERT INTO $table SELECT * FROM $table WHERE 1 = 0")); err != nil {
		return err
	}
	return t.exec(ctx, t.sql("UPDATE $table SET next_offset = 0 WHERE 1 = 0"))
}

const whereRow = " WHERE connector = ? AND topic = ? AND topic_id = ? AND kafka_partition = ?"

func (t *offsetTable) key(tp connect.TopicPartition, topicID string) []any {
	return []any{t.connector, tp.Topic, topicID, int64(tp.Partition)}
}

// register creates the row of a partition if it is missing, and returns its history.
func (t *offsetTable) register(
	ctx context.Context, tp connect.TopicPartition, topicID string,
) (h connect.History, _ error) {
	if err := t.open(ctx); err != nil {
		return h, err
	}
	t.evictOwner(ctx, tp, topicID)
	insert := "INSERT INTO $table (connector, topic, topic_id, kafka_partition, next_offset) VALUES (?, ?, ?, ?, 0)" +
		t.db.onConflict([]string{"connector", "topic", "topic_id", "kafka_partition"}, nil)
	if err := t.exec(ctx, t.sql(insert), t.key(tp, topicID)...); err != nil {
		return h, fmt.Errorf("cannot add %s to the table %s: %w", tp, t.name, err)
	}
	return t.lock(ctx, tp, topicID)
}

// earlierTopicID returns the ID of another topic with the same name whose records were written, or "".
func (t *offsetTable) earlierTopicID(ctx context.Context, tp connect.TopicPartition, topicID string) (string, error) {
	rows, err := t.queryAll(ctx, t.sql("SELECT topic_id FROM $table WHERE connector = ? AND topic = ? AND "+
		"topic_id <> ? AND kafka_partition = ? AND next_offset > 0 LIMIT 1"), t.key(tp, topicID)...)
	if err != nil {
		return "", fmt.Errorf("cannot read the offsets of %s from the table %s: %w", tp, t.name, err)
	} else if rows == nil {
		return "", nil
	}
	return rows[0][0], nil
}

// evictOwner ends the PostgreSQL session of an earlier task that still locks the row of a partition.
//
// maxIdleInTransaction does not apply while the server waits for the rest of a pipeline. If a machine fails at that
// point, the lock remains until TCP times out, which by default can take two hours. xmax is the locking transaction.
func (t *offsetTable) evictOwner(ctx context.Context, tp connect.TopicPartition, topicID string) {
	evict := choose(t.db, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
		WHERE usename = session_user AND application_name = current_setting('application_name')
			AND backend_xid = (SELECT xmax FROM $table`+whereRow+")", "")
	if evict != "" {
		// The server may forbid or lack this function. The task then waits for the lock.
		_ = t.exec(ctx, t.sql(evict), t.key(tp, topicID)...)
	}
}

// lock locks the row of a partition until the end of the transaction, and returns its history.
func (t *offsetTable) lock(
	ctx context.Context, tp connect.TopicPartition, topicID string,
) (h connect.History, _ error) {
	query := "SELECT next_offset, NULL FROM $table"
	if t.hasHistory {
		query = "SELECT next_offset, history FROM $table"
	}
	rows, err := t.queryAll(ctx, t.sql(query+whereRow+" FOR UPDATE"), t.key(tp, topicID)...)
	if err != nil {
		return h, fmt.Errorf("cannot read the offset of %s from the table %s: %w", tp, t.name, err)
	}
	if rows == nil {
		return h, fmt.Errorf("%s: %w", tp, errFenced)
	}
	next, err := strconv.ParseInt(rows[0][0], 10, 64)
	switch {
	case err != nil || next == 0:
		return h, err
	case h.UnmarshalText([]byte(rows[0][1])) != nil || h.End() != next: // Moldau 0.2 changes only next_offset.
		return connect.HistoryBefore(next), nil
	}
	return h, nil
}

// advance adds the records of writes to the stored histories, as part of the open transaction. It sets the field
// written of their partitions to the history that was stored before.
func (t *offsetTable) advance(
	ctx context.Context, partitions map[connect.TopicPartition]*partition, writes []write,
) error {
	histories := map[connect.TopicPartition]*connect.History{}
	for _, w := range writes {
		tp := w.record.Origin.TopicPartition
		if histories[tp] == nil {
			p := partitions[tp]
			stored, err := t.lock(ctx, tp, p.topicID)
			if err != nil {
				return err
			}
			if !stored.Contains(&p.written) {
				return t.describeLoss(ctx, partitions)
			}
			p.written, histories[tp] = stored, &stored
		}
		add(histories[tp], w.record)
	}
	update := &statement{head: t.sql("UPDATE $table SET next_offset = ?" + whereRow)}
	if t.hasHistory {
		update.head = t.sql("UPDATE $table SET next_offset = ?, history = ?" + whereRow)
	}
	var updates []write
	for tp, h := range histories {
		args := []any{h.End()}
		if t.hasHistory {
			args = append(args, h.String())
		}
		updates = append(updates, write{statement: update, args: append(args, t.key(tp, partitions[tp].topicID)...)})
	}
	return t.apply(ctx, updates)
}

// add adds a record to a history that lacks it. Otherwise a history without epochs could move backwards.
func add(h *connect.History, record *connect.SinkRecord) {
	if !h.Has(record) {
		h.Add(record)
	}
}

// describeLoss returns errFenced with the offsets of all partitions that have gone back.
func (t *offsetTable) describeLoss(ctx context.Context, partitions map[connect.TopicPartition]*partition) error {
	var losses []string
	for tp, p := range partitions {
		switch stored, err := t.lock(ctx, tp, p.topicID); {
		case err != nil && !errors.Is(err, errFenced):
			return err
		case !stored.Contains(&p.written):
			losses = append(losses, fmt.Sprintf("%s is at offset %d instead of %d", tp, stored.End(), p.written.End()))
		}
	}
	sorts.Sort(losses)
	return fmt.Errorf("%w: %s", errFenced, strings.Join(losses, ", "))
}

// forget deletes the rows of the given partitions. No partitions mean all rows of the connector, because that is how a
// reset arrives if the consumer group has no offsets.
func (t *offsetTable) forget(ctx context.Context, offsets []connect.Offset) error {
	if err := t.open(ctx); err != nil {
		return err
	}
	if err := t.probe(ctx); err != nil {
		if t.db.classify(err) == transient {
			return err
		}
		return nil // The tasks cannot have used the table either.
	}
	const deleteAll = "DELETE FROM $table WHERE connector = ?"
	writes := []write{{statement: &statement{head: t.sql(deleteAll)}, args: []any{t.connector}}}
	if len(offsets) > 0 {
		writes = nil
	}
	deleteOne := &statement{head: t.sql(deleteAll + " AND topic = ? AND kafka_partition = ?")}
	for _, o := range offsets {
		args := []any{t.connector, o.Partition["kafka_topic"], o.Partition["kafka_partition"]}
		writes = append(writes, write{statement: deleteOne, args: args})
	}
	if err := t.apply(ctx, writes); err != nil {
		return fmt.Errorf("cannot delete the offsets in the table %s: %w", t.name, err)
	}
	return nil
}
