package postgres

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pglogrepl"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
)

// decoder turns the messages of pgoutput into events, and tracks the position.
type decoder struct {
	*source
	// position is that of the latest message.
	position        position
	isInTransaction bool
	// resume is the stored position, until the stream has passed it.
	resume *position
	// lastCommit is the end of the previous transaction in the stream, or 0. nextCommit is that of the current one.
	lastCommit, nextCommit lsn
	// oldestCommit is the commit time of the first event in the current batch.
	oldestCommit time.Time

	// relations holds the tables that the server has described. The value is nil if a table is not captured.
	relations map[uint32]*relation
	// previous is the latest message if that has described a table.
	previous *pglogrepl.RelationMessage
	// auditedUntil is the end of the WAL before the latest audit that checkRelation has run.
	auditedUntil lsn
	// wrongKeys holds the names of the relations that have unlogged columns.
	wrongKeys map[string]bool
	// signalTable is the OID of the signal table, or 0 if the server has not described it.
	signalTable uint32
	messages    messageSchemas
	// These fields of source are equal for all events of a transaction.
	database, xid, origin, originLSN any
	// These fields are reused for each change.
	change         rowChange
	oldRow, newRow []any
}

// relation is a captured table, and the message that has described it.
type relation struct {
	*table
	message *pglogrepl.RelationMessage
	// unlogged holds the positions of the key's columns that the replica identity, and so each old row, lacks.
	unlogged []int
}

func newDecoder(s *source) *decoder {
	d := &decoder{
		source: s, position: s.start, relations: map[uint32]*relation{}, messages: newMessageSchemas(s),
		database: s.db.config.Database, wrongKeys: map[string]bool{},
	}
	if s.start.kind == "" {
		d.position = position{committed: s.start.committed, kind: kindCommit, lsn: s.start.committed, time: time.Now()}
	} else {
		d.lastCommit = s.start.committed
	}
	if s.start.isInTransaction() {
		d.resume = &s.start
	}
	return d
}

// isRepeating reports whether the latest message precedes the stored position. Its position must not be stored.
func (d *decoder) isRepeating() bool {
	return d.resume != nil && d.isInTransaction && d.position.xid == d.resume.xid
}

func (d *decoder) takeOldestCommit() (oldest time.Time) {
	oldest, d.oldestCommit = d.oldestCommit, time.Time{}
	return oldest
}

func (d *decoder) apply(ctx context.Context, m walMessage) error {
	if m.data == nil {
		d.keepalive(m.lsn)
		return nil
	}
	switch pglogrepl.MessageType(m.data[0]) {
	case pglogrepl.MessageTypeInsert:
		return d.row(ctx, kindInsert, m)
	case pglogrepl.MessageTypeUpdate:
		return d.row(ctx, kindUpdate, m)
	case pglogrepl.MessageTypeDelete:
		return d.row(ctx, kindDelete, m)
	}
	parsed, err := pglogrepl.Parse(m.data)
	switch parsed := parsed.(type) {
	case *pglogrepl.BeginMessage:
		d.begin(m.lsn, parsed)
	case *pglogrepl.CommitMessage:
		d.commit(parsed.TransactionEndLSN)
	case *pglogrepl.OriginMessage:
		d.origin, d.originLSN = parsed.Name, int64(parsed.CommitLSN)
	case *pglogrepl.RelationMessage:
		return d.describe(ctx, parsed)
	case *pglogrepl.TruncateMessage:
		d.truncate(m.lsn, parsed.RelationIDs)
	case *pglogrepl.LogicalDecodingMessage:
		return d.message(parsed)
	}
	return err
}

// keepalive advances the position. The server has sent all transactions that commit before end.
func (d *decoder) keepalive(end lsn) {
	switch p := &d.position; {
	case d.isInTransaction || end <= p.committed:
	case p.isInTransaction():
		p.committed = end // The server has not reached the stored transaction, so the rest of the position remains.
	default:
		*p = position{committed: end, kind: kindCommit, lsn: end, time: time.Now()}
	}
}

// advance moves the position to the next message of the transaction.
func (d *decoder) advance(kind string, at lsn) {
	p := &d.position
	if at != p.lsn || kind == kindCommit {
		p.changes = 0
	}
	p.kind, p.lsn, d.previous = kind, at, nil
	if kind != kindBegin && kind != kindCommit && kind != kindMessage {
		p.changes++
	}
	if d.isRepeating() && !d.resume.includes(*p) {
		d.resume = nil
	}
	if d.emitter.HasTransactionMetadata() {
		d.emitter.SetTransactionID(d.transactionID())
	}
}

func (d *decoder) transactionID() string {
	return fmt.Sprintf("%d:%d", d.position.xid, uint64(d.position.lsn))
}

// emit calls add, which adds the events of the latest message. If Kafka has them already, they are only counted for the
// transaction's metadata.
func (d *decoder) emit(add func()) {
	switch {
	case !d.isRepeating():
		add()
		if d.oldestCommit.IsZero() && d.emitter.Len() > 0 {
			d.oldestCommit = d.position.time
		}
	case d.emitter.HasTransactionMetadata():
		d.emitter.Discard(add)
	}
}

func (d *decoder) begin(at lsn, m *pglogrepl.BeginMessage) {
	d.snapshots.Begin(transaction{xid: m.Xid, commit: m.FinalLSN})
	d.nextCommit = m.FinalLSN
	d.position = position{committed: d.position.committed, xid: int64(m.Xid), time: m.CommitTime}
	d.isInTransaction, d.xid, d.origin, d.originLSN = true, d.position.xid, nil, nil
	d.advance(kindBegin, at)
	if d.emitter.HasTransactionMetadata() {
		d.emit(func() { d.emitter.Begin(strconv.FormatInt(d.position.xid, 10), d.transactionID(), m.CommitTime) })
	}
}

func (d *decoder) commit(end lsn) {
	d.advance(kindCommit, end)
	d.emitter.End(d.position.time)
	d.isInTransaction, d.position.committed, d.lastCommit = false, end, end
}

func (d *decoder) sourceOf(namespace, name any) *connect.Struct {
	at := d.position.lsn
	return d.emitter.Source(
		debezium.Source{Time: d.position.time, Database: d.database, Sequence: sequence(d.lastCommit, at)},
		namespace,
		name,
		d.xid,
		int64(at),
		nil,
		d.origin,
		d.originLSN,
	)
}

// describe handles the description of a table, which precedes its first change and follows each ALTER TABLE. The
// message has the names and the types of the columns at the time of the change. Their other properties can only come
// from the present catalog.
func (d *decoder) describe(ctx context.Context, m *pglogrepl.RelationMessage) error {
	id := debezium.TableID{Namespace: m.Namespace, Name: m.RelationName}
	d.relations[m.RelationID] = nil
	if id.String() == d.config.SignalTable {
		d.signalTable = m.RelationID
	} else if d.signalTable == m.RelationID {
		d.signalTable = 0
	}
	isCaptured, err := d.captures(id)
	if err == nil {
		err = d.checkRelation(ctx, m, isCaptured)
	}
	if err != nil || !isCaptured {
		return err
	}
	if err := awaitVisible(ctx, d.db, d.position.xid); err != nil {
		return err
	}
	present, key, err := readColumns(ctx, d.db, m.RelationID)
	if err != nil {
		return fmt.Errorf("cannot read the columns of %s: %w", id, err)
	}
	columns := make([]columnInfo, len(m.Columns))
	var identity []string
	for i, column := range m.Columns {
		if j := slices.IndexFunc(present, func(c columnInfo) bool { return c.Name == column.Name }); j >= 0 {
			columns[i] = present[j]
		}
		columns[i].Name, columns[i].Type, columns[i].Modifier = column.Name, column.DataType, int(column.TypeModifier)
		if column.Flags&1 != 0 {
			identity = append(identity, column.Name)
		}
	}
	// If the table or its key has changed since then, the message knows the primary key better than the catalog does.
	if m.ReplicaIdentity == 'd' && len(identity) > 0 && !slices.Equal(sorts.Sorted(slices.Values(key)),
		sorts.Sorted(slices.Values(identity))) {
		key = identity
	}
	t, err := d.newTable(ctx, d.db, id, columns, key)
	if err != nil {
		return fmt.Errorf("cannot describe the table %s: %w", id, err)
	}
	r := &relation{table: t, message: m}
	for i, column := range columns {
		if len(identity) > 0 && t.IsKey(i) && !slices.Contains(identity, column.Name) {
			r.unlogged = append(r.unlogged, i)
		}
	}
	d.relations[m.RelationID] = r
	d.checkDeleteKeys(r)
	return nil
}

// checkDeleteKeys updates the alert for the tables whose delete events lack a part of the key.
func (d *decoder) checkDeleteKeys(r *relation) {
	switch name := r.ID.String(); {
	case len(r.unlogged) > 0 && !d.config.Skips("d"):
		d.wrongKeys[name] = true
	case d.wrongKeys[name]:
		delete(d.wrongKeys, name)
	default:
		return // An unrelated table must not clear the alert of an earlier task.
	}
	var alert string
	if len(d.wrongKeys) > 0 {
		alert = fmt.Sprintf("The delete events of %s have wrong keys, because the replica identity lacks a column of "+
			"the key. Run ALTER TABLE name REPLICA IDENTITY FULL. The next change of the table clears this alert.",
			debezium.ListNames(sorts.SortedKeys(d.wrongKeys)))
	}
	d.task.Monitor.SetAlert("wrong_delete_keys", alert)
}

func (d *decoder) row(ctx context.Context, kind string, m walMessage) error {
	d.advance(kind, m.lsn)
	c := &d.change
	if err := c.decode(string(m.data[1:])); err != nil {
		return err
	}
	if c.relation == d.signalTable && kind == kindInsert && !d.isRepeating() {
		if err := d.signal(ctx); err != nil {
			return err
		}
	}
	r, isKnown := d.relations[c.relation]
	switch {
	case !isKnown, c.hasNew == (kind == kindDelete), kind == kindDelete && !c.hasOld:
		return errMalformed
	case r == nil:
		return nil
	case c.hasOld && len(c.old) != len(r.codecs), c.hasNew && len(c.new) != len(r.codecs):
		return errMalformed
	}
	if err := d.learnLabels(ctx, r); err != nil {
		return err
	}
	oldRow, newRow, err := d.convertChange(r)
	if err != nil {
		return d.emitter.ProcessingFailed(err)
	}
	d.emit(func() {
		switch source := d.sourceOf(r.namespace, r.name); kind {
		case kindInsert:
			d.emitter.Create(r.Table, newRow, source)
		case kindUpdate:
			d.emitter.Update(r.Table, oldRow, newRow, source)
		default:
			d.emitter.Delete(r.Table, oldRow, source)
		}
	})
	return nil
}

// signal handles a new row of the signal table, whose columns are the ID, the type and the data.
func (d *decoder) signal(ctx context.Context) error {
	// The transaction may also have created or published the tables that the signal names.
	if err := awaitVisible(ctx, d.db, d.position.xid); err != nil {
		return err
	}
	var fields [3]field
	copy(fields[:], d.change.new)
	return d.snapshots.Signal(ctx, fields[0].text, fields[1].text, fields[2].text)
}

// learnLabels updates the schemas of a table if the new row has a new value of an enumeration. The server does not
// describe a table again after ALTER TYPE.
func (d *decoder) learnLabels(ctx context.Context, r *relation) error {
	for i := 0; d.change.hasNew && i < len(r.codecs); i++ {
		labels, f := r.codecs[i].labels, d.change.new[i]
		if labels == nil || f.kind != textField || labels[f.text] {
			continue
		}
		if err := d.describe(ctx, r.message); err != nil {
			return err
		}
		*r = *d.relations[r.message.RelationID]
		labels = r.codecs[i].labels
		if labels != nil {
			labels[f.text] = true // It may have been renamed since then.
		}
	}
	return nil
}

// convertChange returns the rows of d.change, or nil for a row that it lacks. They are valid until the next call.
func (d *decoder) convertChange(r *relation) (oldRow, newRow []any, err error) {
	if d.change.hasOld {
		if d.oldRow, err = d.convertRow(d.oldRow, r.table, d.change.old, nil); err != nil {
			return nil, nil, err
		}
		oldRow = d.oldRow
	}
	if d.change.hasNew {
		if d.newRow, err = d.convertRow(d.newRow, r.table, d.change.new, oldRow); err != nil {
			return nil, nil, err
		}
		newRow = d.newRow
	}
	if oldRow != nil && newRow != nil {
		// Otherwise the update would look like a change of the key, and would delete the row whose key is zero.
		for _, i := range r.unlogged {
			oldRow[i] = newRow[i]
		}
	}
	return oldRow, newRow, nil
}

// convertRow reuses the memory of row. oldRow provides unchanged values, and may be nil.
func (d *decoder) convertRow(row []any, t *table, fields tuple, oldRow []any) (_ []any, err error) {
	row = row[:0]
	if row == nil {
		row = []any{} // A table may have no columns.
	}
	for i, f := range fields {
		var value any
		switch {
		case f.kind == textField:
			value, err = t.convert(d.emitter, i, f.text)
		case f.kind == nullField:
		case oldRow != nil && oldRow[i] != nil:
			value = oldRow[i]
		case t.codecs[i].parse != nil:
			value, err = d.emitter.Unavailable(t.Table, i, t.codecs[i].unchanged, "Set REPLICA IDENTITY FULL")
		}
		if err != nil {
			return nil, err
		}
		row = append(row, value)
	}
	return row, nil
}

func (d *decoder) truncate(at lsn, relations []uint32) {
	for _, id := range relations {
		if r := d.relations[id]; r != nil {
			d.advance(kindTruncate, at)
			d.emit(func() { d.emitter.Truncate(r.Table, d.sourceOf(r.namespace, r.name)) })
		}
	}
}
