package postgres

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
)

// snapshot reads the existing rows in one transaction.
type snapshot struct {
	source *source
	ctx    context.Context //nolint:containedctx // A query continues over many calls of poll.
	cancel context.CancelFunc
	conn   *pgconn.PgConn
	// at is the WAL position at which streaming starts after the snapshot. Its xid and time are those of the snapshot.
	at                           position
	database, sequence, xid, lsn any

	// tables ends with the last table that has rows. next is the index of the table that scan reads.
	tables []tableInfo
	next   int
	scan   *tableScan
}

// beginSnapshot starts the transaction of a snapshot. With row_security off, a query fails instead of hiding rows.
const beginSnapshot = "BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY; SET LOCAL row_security = off"

// explainDenied adds a hint to the error of a snapshot that lacks a permission.
func explainDenied(err error) error {
	if hasCode(err, insufficientPrivilege) {
		return fmt.Errorf("%w. The user needs SELECT on the table, and BYPASSRLS if it has row-level security", err)
	}
	return err
}

// openSnapshot starts a transaction. exported is the name of the server's snapshot to use, or "" for the present. If
// reached is not nil, the snapshot continues there.
func (s *source) openSnapshot(ctx context.Context, exported string, reached *progress) (*snapshot, error) {
	s.task.Monitor.SetActivity("Starting the snapshot")
	conn, err := s.db.connect(ctx)
	if err != nil {
		return nil, err
	}
	sn := &snapshot{source: s, conn: conn, at: position{committed: s.start.committed, time: time.Now()}}
	sn.ctx, sn.cancel = context.WithCancel(ctx)
	if err = sn.begin(exported); err == nil && reached != nil {
		err = sn.resume(reached)
	}
	if err != nil {
		sn.close()
		return nil, fmt.Errorf("cannot start the snapshot: %w", explainDenied(err))
	}
	sn.database, sn.sequence, sn.lsn = s.db.config.Database, sequence(0, sn.at.committed), int64(sn.at.committed)
	return sn, nil
}

func (sn *snapshot) begin(exported string) error {
	// The ID for the events comes from a separate transaction. If the snapshot's transaction had one, the server could
	// not create a replication slot for any other connector until the snapshot has ended.
	own, err := queryRow[struct{ XID int64 }](sn.ctx, session{sn.conn},
		`SELECT CASE WHEN NOT pg_is_in_recovery() THEN txid_current() END AS xid`)
	if err != nil {
		return err
	}
	sn.at.xid, sn.xid = own.XID, own.XID
	statements := beginSnapshot
	if exported != "" {
		statements += "; SET TRANSACTION SNAPSHOT " + quoteLiteral(exported)
	}
	if err := sn.conn.Exec(sn.ctx, statements).Close(); err != nil {
		return err
	}
	inv, err := sn.source.readInventory(sn.ctx, session{sn.conn})
	if err != nil {
		return err
	}
	if exported == "" && sn.source.mode.streams { // An exported snapshot comes from the flushed part of the WAL.
		if _, err := awaitDurable(sn.ctx, session{sn.conn}); err != nil {
			return err
		}
	}
	if sn.tables, err = sn.source.snapshotOrder(inv.readable()); err != nil {
		return err
	}
	if err := sn.lockTables(); err != nil {
		return err
	}
	return sn.dropEmptyTail()
}

func (s *source) snapshotOrder(captured []tableInfo) ([]tableInfo, error) {
	ids, byID := make([]debezium.TableID, len(captured)), map[debezium.TableID]tableInfo{}
	for i, table := range captured {
		ids[i], byID[table.TableID] = table.TableID, table
	}
	ids, err := s.config.SnapshotOrder(ids)
	tables := make([]tableInfo, len(ids))
	for i, id := range ids {
		tables[i] = byID[id]
	}
	return tables, err
}

func (sn *snapshot) lockTables() error {
	if len(sn.tables) == 0 || sn.source.settings.String("snapshot.locking.mode") != "shared" {
		return nil
	}
	return sn.conn.Exec(sn.ctx, fmt.Sprintf("SET LOCAL lock_timeout = %d; LOCK %s IN ACCESS SHARE MODE",
		sn.source.settings.Int("snapshot.lock.timeout.ms"),
		join(sn.tables, func(t tableInfo) string { return quoteTable(t.TableID) }))).Close()
}

// dropEmptyTail removes the empty tables at the end, so that the last row of the snapshot can be marked as such.
func (sn *snapshot) dropEmptyTail() error {
	for ; len(sn.tables) > 0; sn.tables = sn.tables[:len(sn.tables)-1] {
		t, q := sn.tables[len(sn.tables)-1], session{sn.conn}
		from, filter := quoteTable(t.TableID), t.shown.Filter
		if override := sn.source.config.SnapshotQuery(t.TableID); override != "" {
			from, filter = "("+override+"\n) override", ""
		} else if err := lockUnchanged(sn.ctx, q, t); err != nil {
			return err
		}
		if isFilled, err := hasRows(sn.ctx, q, from, filter); isFilled || err != nil {
			return err
		}
	}
	return nil
}

// resume skips what an earlier task has read.
func (sn *snapshot) resume(reached *progress) (err error) {
	i := slices.IndexFunc(sn.tables, func(t tableInfo) bool { return t.String() == reached.Table })
	if i >= 0 {
		if sn.scan, err = sn.newScan(i); err != nil {
			return err
		}
	}
	if i < 0 || sn.scan.plan != reached.Plan {
		sn.source.task.Logger.Info("The interrupted snapshot starts over, because its offset does not match the tables")
		sn.scan = nil
		return nil
	}
	sn.next, sn.scan.after = i, reached.Key
	if len(sn.scan.key) == 0 {
		sn.source.task.Logger.Warn("The snapshot repeats a table that it cannot read in key order",
			"table", reached.Table)
	}
	return nil
}

func (sn *snapshot) isDone() bool { return sn.next == len(sn.tables) }

func (sn *snapshot) close() {
	closeSession(sn.conn)
	sn.cancel()
}

func (sn *snapshot) poll(ctx context.Context) (connect.Batch, error) {
	defer context.AfterFunc(ctx, sn.cancel)()
	for size := 0; !sn.isDone(); {
		// A batch never ends with the last row of a table, because a table without a key would then be repeated.
		if sn.source.isFull(size) && sn.scan != nil && sn.scan.count > 0 {
			return sn.partialBatch(), nil
		}
		n, err := sn.step()
		if err != nil {
			return connect.Batch{}, fmt.Errorf("cannot read the table %s for the snapshot: %w", sn.tables[sn.next],
				explainDenied(err))
		}
		size += n
	}
	if sn.source.config.HeartbeatInterval > 0 && !sn.source.task.IsDryRun {
		sn.source.emitter.Heartbeat()
	}
	return sn.source.batch(sn.at.encodeSnapshot(nil)), nil
}

func (sn *snapshot) partialBatch() connect.Batch {
	scan, table := sn.scan, sn.tables[sn.next]
	activity := fmt.Sprintf(
		"Reading table %d of %d for the snapshot: %s, %d",
		sn.next+1,
		len(sn.tables),
		table,
		scan.count,
	)
	if table.Rows > 0 && scan.after == nil {
		activity += fmt.Sprintf(" of about %.0f", table.Rows)
	}
	sn.source.task.Monitor.SetActivity(activity + " rows")
	reached := &progress{Table: table.String(), Plan: scan.plan, Key: scan.currentKey()}
	return sn.source.batch(sn.at.encodeSnapshot(reached))
}

// step emits the next row of the current table, and moves to the next table after the last row. It returns the size of
// the row.
func (sn *snapshot) step() (size int, err error) {
	if sn.scan == nil {
		if sn.scan, err = sn.newScan(sn.next); err != nil {
			return 0, err
		}
	}
	scan := sn.scan
	if scan.reader == nil {
		err = scan.start(sn.ctx, sn.conn)
	}
	if err == nil && scan.hasNext {
		size, err = sn.emitRow(scan)
	}
	if err == nil && !scan.hasNext {
		sn.next, sn.scan = sn.next+1, nil
	}
	return size, err
}

func (sn *snapshot) emitRow(scan *tableScan) (size int, err error) {
	isFirst := scan.count == 0 && scan.after == nil
	size, isValid, err := scan.next(sn.source.emitter)
	if !isValid {
		return size, err
	}
	marker := debezium.SnapshotMarker(sn.next == 0, sn.next == len(sn.tables)-1, isFirst, !scan.hasNext)
	sn.source.emitter.Read(scan.table.Table, scan.row, sn.source.emitter.Source(
		debezium.Source{Time: sn.at.time, Snapshot: marker, Database: sn.database, Sequence: sn.sequence},
		scan.table.namespace, scan.table.name, sn.xid, sn.lsn, nil, nil, nil))
	return size, nil
}

func (sn *snapshot) newScan(index int) (*tableScan, error) {
	info, q := sn.tables[index], session{sn.conn}
	sn.source.task.Monitor.SetActivity(
		fmt.Sprintf("Reading table %d of %d for the snapshot: %s", index+1, len(sn.tables), info),
	)
	override := sn.source.config.SnapshotQuery(info.TableID)
	if override == "" {
		if err := lockUnchanged(sn.ctx, q, info); err != nil {
			return nil, err
		}
	}
	columns, key, err := readShownColumns(sn.ctx, q, info)
	if err != nil {
		return nil, err
	}
	t, err := sn.source.newTable(sn.ctx, q, info.TableID, columns, key)
	if err != nil {
		return nil, err
	}
	scan := newTableScan(t, info)
	scan.override = override
	if !info.HasComparableKey || info.HasChildren || override != "" || !scan.orderBy(key) {
		key = nil
	}
	hash := sha256.Sum256(fmt.Appendf(nil, "%s %d %q", join(sn.tables[:index+1], tableInfo.String), info.PrimaryIndex,
		key))
	scan.plan = fmt.Sprintf("%x", hash[:8])
	return scan, nil
}
