package mysql

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	protocol "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/connect/connectors/mysql/ddl"
)

// idleOffsetInterval is how often the offset is stored while only other tables change. Otherwise the server could purge
// the stored position.
const idleOffsetInterval = 5 * time.Second

// signalInterval is how often an idle stream looks for signals and for snapshots that are due.
const signalInterval = 250 * time.Millisecond

var errPositionLost = errors.New("the server's binlog no longer contains the connector's offset")

// stream turns the events of the binlog into records.
type stream struct {
	*session
	reader *binlogReader
	// charsets holds the name of the character set for each collation ID.
	charsets map[string]string
	// tables caches the result of lookUp.
	tables map[ddl.Name]*table
	// undefined is the result of findUndefined, without the tables that the stream has defined since.
	undefined map[ddl.Name]string
	// resumed is the offset at which the stream started, until the end of the first transaction.
	resumed offset
	// hasStarted is true if the server has accepted the offset.
	hasStarted bool
	// hasChecksums is true if each event of the current file ends with a checksum.
	hasChecksums bool
	// gtids holds the complete transactions. It is nil if they are not known.
	gtids protocol.GTIDSet
	// committedXA holds the IDs of the latest committed XA transactions, until hasInvisibleXA finds them visible.
	committedXA []string

	// The remaining fields describe the current event. It extends from start to end in file.
	file       string
	start, end int64
	serverID   int64
	time       time.Time
	tx         transaction
	// row is the index of the latest row in its event. As in Debezium, a DDL statement repeats it.
	row int32
}

// transaction is the state between a GTID and the following commit or DDL statement.
type transaction struct {
	// gtid is a string, thread an int64 and query a string. Each may be nil.
	gtid, thread, query any
	// committedAt is zero unless the binlog contains the exact time.
	committedAt time.Time
	// start is the position of BEGIN. It is 0 if there has been none.
	start int64
	// event is the index of the current event. BEGIN has index 0.
	event int64
	// isReported is true if the emitter knows the transaction.
	isReported bool
	// isUncommittedAlter is true if the statement has no effect. See the function of that name.
	isUncommittedAlter bool
	// xa is nil unless this is the first phase of an XA transaction.
	xa *xaBranch
}

// streamUntil delivers the changes up to a position between two transactions. It does not use the transaction of s.db.
func (s *session) streamUntil(end offset) error {
	own, err := s.connect(s.ctx, 0)
	if err != nil {
		return err
	}
	defer own.close()
	defer func(db *conn) { s.db, s.until = db, nil }(s.db)
	s.db, s.until = own, &end
	return s.stream()
}

// stream reads the binlog from the session's offset. It returns nil only if it has reached s.until.
func (s *session) stream() (err error) {
	s.offset.Snapshot, s.offset.IsSnapshotComplete = nil, false
	st := &stream{session: s, tables: map[ddl.Name]*table{}, resumed: s.offset}
	if st.charsets, err = s.db.pairs("SELECT id, character_set_name FROM information_schema.collations"); err != nil {
		return err
	}
	if st.undefined, err = s.findUndefined(); err != nil {
		return err
	}
	if err := st.observe(nil); err != nil {
		return err
	}
	if s.HeartbeatQuery == "" {
		s.db.close()
	}
	if !st.usesGTIDs() {
		s.offset.GTIDs = ""
	}
	if s.offset.GTIDs != "" {
		if st.gtids, err = protocol.ParseGTIDSet(s.server.flavor(), s.offset.GTIDs); err != nil {
			return fmt.Errorf("the GTIDs of the offset are not those of a %s server: %w", s.server.flavor(), err)
		}
	}
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	if st.reader, err = s.readBinlog(ctx, st.gtids); err != nil {
		return err
	}
	if s.until == nil {
		s.chunks.stream = st
		s.snapshots.Listen(s.ctx)
	}
	return st.run()
}

// hasReached reports whether the stream has delivered the transactions before a position of its server. A stream that
// has started at GTIDs does not know its place in the files until the first transaction.
func (s *stream) hasReached(position offset) bool {
	if (offset{File: s.file, Position: s.end}).compare(position) >= 0 {
		return true
	}
	gtids, err := protocol.ParseGTIDSet(s.server.flavor(), position.GTIDs)
	return err == nil && position.GTIDs != "" && s.gtids != nil && s.gtids.Contain(gtids)
}

func (s *stream) usesGTIDs() bool {
	return s.server.hasGTIDs() && !s.settings.Bool("gtid.ignore.on.recovery")
}

func (s *stream) run() (err error) {
	idle, heartbeat := time.Tick(idleOffsetInterval), time.Tick(s.HeartbeatInterval)
	signals, ready := time.Tick(signalInterval), make(chan struct{})
	close(ready)
	for err == nil {
		var step chan struct{}
		switch {
		case !s.isBetweenTransactions():
		case s.until != nil && s.hasReached(*s.until):
			return s.flushRecords()
		case s.until == nil && s.snapshots.HasWork(time.Now()):
			step = ready
		}
		select {
		case <-step:
			if err = s.snapshots.Step(s.ctx, time.Now()); err == nil {
				err = s.flushRecords()
			}
		case <-signals:
			err = s.flushRecords()
		case encoded, ok := <-s.reader.events:
			if !ok {
				return s.explain(s.reader.err)
			}
			if err = s.handleEncoded(encoded); err != nil {
				// Deliver the changes before the event, so that the offset shows where the connector is stuck.
				return errors.Join(fmt.Errorf("at %s:%d of the binlog: %w", s.file, s.start, err), s.flushRecords())
			}
			if len(s.reader.events) == 0 {
				err = s.flushRecords()
			}
		case <-idle:
			if s.offset != s.delivered.offset {
				err = s.flush()
			}
		case <-heartbeat:
			err = s.heartbeat()
		}
	}
	return err
}

// isBetweenTransactions reports whether all transactions that this or an earlier session has begun are complete.
func (s *stream) isBetweenTransactions() bool {
	return s.hasStarted && s.tx.gtid == nil && s.tx.start == 0 && s.resumed.Event == 0
}

func (s *stream) flushRecords() error {
	if s.emitter.Len() == 0 && !s.snapshots.HasOffsets() {
		return nil
	}
	return s.flush()
}

func (s *stream) heartbeat() error {
	if s.HeartbeatQuery != "" && s.until == nil { // A write would wait for the lock of the pending snapshot.
		if err := s.db.exec(s.HeartbeatQuery); err != nil {
			return fmt.Errorf("heartbeat.action.query: %w", err)
		}
	}
	s.emitter.Heartbeat()
	return s.flush()
}

// explain adds the cause to the error that has ended the binlog connection.
func (s *stream) explain(err error) error {
	switch {
	case strings.Contains(err.Error(), "with the same server_"):
		return fmt.Errorf("another replica or connector has the same database.server.id. Choose another: %w", err)
	case !s.hasStarted && hasCode(err, protocol.ER_MASTER_FATAL_ERROR_READING_BINLOG):
		return fmt.Errorf("%w %s: %w", errPositionLost, s.offset, err)
	case isDenied(err):
		return fmt.Errorf("cannot read the binlog: %w. Grant the user REPLICATION SLAVE", err)
	}
	return fmt.Errorf("cannot read the binlog of %s: %w", s.address, err)
}

func (s *stream) handleEncoded(encoded []byte) error {
	event, err := s.reader.parse(encoded)
	if err != nil {
		return err
	}
	if _, ok := event.Event.(*replication.HeartbeatEvent); ok {
		s.task.Monitor.SetGauge(lagGauge, 0)
		return nil
	}
	if header := event.Header; header.LogPos >= header.EventSize { // Events that the server makes up have no position.
		s.start, s.end = int64(header.LogPos-header.EventSize), int64(header.LogPos)
	}
	return s.handle(event)
}

const lagGauge = "binlog_lag_seconds"

func (s *stream) handle(event *replication.BinlogEvent) (err error) {
	s.serverID, s.time = int64(event.Header.ServerID), s.tx.committedAt
	if s.time.IsZero() {
		s.time = time.Unix(int64(event.Header.Timestamp), 0)
	}
	s.tx.event++
	switch e := event.Event.(type) {
	case *replication.RotateEvent:
		s.rotate(string(e.NextLogName), int64(e.Position))
	case *replication.FormatDescriptionEvent:
		s.hasStarted, s.hasChecksums = true, e.ChecksumAlgorithm == replication.BINLOG_CHECKSUM_ALG_CRC32
	case *replication.PreviousGTIDsEvent:
		err = s.learnGTIDs(e.GTIDSets)
	case *replication.MariadbGTIDListEvent:
		err = s.learnGTIDs(joinGTIDs(e.GTIDs))
	case *replication.GTIDEvent:
		err = s.setGTID(e)
	case *replication.GtidTaggedLogEvent:
		err = s.setGTID(&e.GTIDEvent)
	case *replication.MariadbGTIDEvent:
		s.tx = transaction{gtid: e.GTID.String(), isUncommittedAlter: s.isUncommittedAlter(e, event.RawData)}
		s.snapshots.Begin(offset{File: s.file, Position: s.end})
		if !e.IsStandalone() {
			s.begin()
		}
		if e.Flags&preparesXA != 0 {
			s.beginXA()
		}
	case *replication.TransactionPayloadEvent:
		for i := 0; i < len(e.Events) && err == nil; i++ {
			err = s.handle(e.Events[i])
			e.Events[i] = nil // This frees the rows.
		}
	case *replication.RowsQueryEvent:
		s.setQuery(e.Query)
	case *replication.MariadbAnnotateRowsEvent:
		s.setQuery(e.Query)
	case *replication.QueryEvent:
		err = s.handleQuery(e)
	case *replication.RowsEvent:
		err = s.handleRows(e)
	case *replication.XIDEvent:
		err = s.commit()
	default:
		err = s.handleOther(event)
	}
	return err
}

// isUncommittedAlter reports whether a GTID event of MariaDB precedes the start or the rollback of an ALTER TABLE. With
// binlog_alter_two_phase, the binlog has the statement once when it starts, and again when it commits or rolls back.
// The flags for that follow the fields that the replication package decodes.
func (s *stream) isUncommittedAlter(event *replication.MariadbGTIDEvent, encoded []byte) bool {
	const fixedFieldsSize, commitIDSize, startsAlter, rollsBackAlter = 13, 8, 1 << 1, 1 << 3
	position, end := replication.EventHeaderSize+fixedFieldsSize, len(encoded)
	if event.IsGroupCommit() {
		position += commitIDSize
	}
	if s.hasChecksums {
		end -= replication.BinlogChecksumLength
	}
	// The event of an XA transaction has its ID at this position, but is not marked as DDL.
	return event.IsDDL() && position < end && encoded[position]&(startsAlter|rollsBackAlter) != 0
}

func (s *stream) handleOther(event *replication.BinlogEvent) error {
	switch event.Header.EventType {
	case replication.XA_PREPARE_LOG_EVENT:
		s.prepareXA(event)
		return s.commit()
	case replication.INCIDENT_EVENT:
		return s.emitter.ProcessingFailed(errors.New("the server reports that changes are missing from its binlog. " +
			"Reset the offsets to take a new snapshot"))
	}
	return nil
}

func (s *stream) rotate(file string, position int64) {
	s.file, s.end, s.row = file, position, 0
	s.snapshots.SetActivity("Reading the changes in " + file)
	// With GTIDs, the position changes only together with them. offset.includes relies on that.
	if s.offset.GTIDs == "" && s.offset.Event == 0 {
		s.offset.File, s.offset.Position = file, position
	}
}

// learnGTIDs takes the GTIDs from the start of a binlog file, if the offset had none.
func (s *stream) learnGTIDs(previous string) (err error) {
	if s.gtids == nil && s.usesGTIDs() {
		s.gtids, err = protocol.ParseGTIDSet(s.server.flavor(), previous)
	}
	return err
}

func joinGTIDs(gtids []protocol.MariadbGTID) string {
	texts := make([]string, len(gtids))
	for i := range gtids {
		texts[i] = gtids[i].String()
	}
	return strings.Join(texts, ",")
}

func (s *stream) setGTID(event *replication.GTIDEvent) error {
	s.tx = (transaction{})
	if event.GNO == 0 { // The transaction is anonymous.
		return nil
	}
	gtid, err := event.GTIDNext()
	if err == nil {
		s.tx.gtid, s.tx.committedAt = gtid.String(), event.OriginalCommitTime()
		s.snapshots.Begin(offset{GTIDs: gtid.String()})
	}
	return err
}

func (s *stream) setQuery(query []byte) {
	if s.settings.Bool("include.query") {
		s.tx.query = strings.ToValidUTF8(string(query), "\ufffd")
	}
}

func (s *stream) begin() { s.tx.start, s.tx.event = s.start, 0 }

// isDelivered reports whether an earlier session has delivered a row of the current event. row is -1 for an event
// without rows.
func (s *stream) isDelivered(row int64) bool {
	return s.tx.start != 0 && (s.tx.event < s.resumed.Event || s.tx.event == s.resumed.Event && row < s.resumed.Row)
}

// report tells the emitter about the transaction. This is delayed until its first change, because no offset can
// describe the point between BEGIN and that change.
func (s *stream) report() {
	if s.tx.isReported || s.tx.start == 0 || !s.emitter.HasTransactionMetadata() {
		return
	}
	id, ok := s.tx.gtid.(string)
	if !ok {
		id = fmt.Sprintf("file=%s,pos=%d", s.file, s.tx.start)
	}
	s.tx.isReported = true
	s.emitter.Begin(id, id, s.time)
}

// inTransaction returns the offset after some rows of the current event.
func (s *stream) inTransaction(rows int64) offset {
	return offset{
		File: s.file, Position: s.tx.start, GTIDs: s.offset.GTIDs, Event: s.tx.event, Row: rows,
		ServerID: s.serverID, Seconds: s.time.Unix(),
	}
}

// afterTransaction adds the transaction to s.gtids, and returns the offset after the current event.
func (s *stream) afterTransaction() (offset, error) {
	after := offset{File: s.file, Position: s.end, ServerID: s.serverID, Seconds: s.time.Unix()}
	if gtid, ok := s.tx.gtid.(string); ok && s.gtids != nil {
		if err := s.gtids.Update(gtid); err != nil {
			return after, err
		}
	}
	if s.gtids != nil {
		after.GTIDs = s.gtids.String()
	}
	return after, nil
}

func (s *stream) commit() error {
	after, err := s.afterTransaction()
	if err != nil {
		return err
	}
	s.report()
	s.emitter.End(s.time)
	if s.isDelivered(-1) {
		s.emitter.Take()
	}
	s.task.Monitor.SetGauge(lagGauge, max(0, time.Since(s.time).Seconds()))
	s.offset, s.tx, s.resumed = after, transaction{}, offset{}
	return s.flushIfFull()
}

func (s *stream) source(database, table any) *connect.Struct {
	return s.emitter.Source(debezium.Source{Time: s.time, Database: database},
		table, s.serverID, s.tx.gtid, s.file, s.start, s.row, s.tx.thread, s.tx.query)
}
