package mysql

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	protocol "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/internal/connect/connectors/mysql/ddl"
)

// These are the limits of a binlogReader's queue. A larger event is queued alone.
const (
	maxQueuedEvents = 4096
	maxQueuedBytes  = 4 << 20
)

// binlogReader receives the binlog as a replica does. Unlike replication.BinlogSyncer, it limits the bytes that it
// queues, never connects again on its own, and decodes the rows only on demand.
type binlogReader struct {
	// events holds the encoded events. It is closed after err has been set.
	events chan []byte
	err    error
	queued *semaphore.Weighted

	parser *replication.BinlogParser
	// undecoded holds the functions that decode the rows of the events from the last call of parse.
	undecoded map[*replication.RowsEvent]func() error
}

// readBinlog starts to receive the events after gtids, or if that is nil, those from the file and position of the
// session's offset. It ends with ctx.
func (s *session) readBinlog(ctx context.Context, gtids protocol.GTIDSet) (*binlogReader, error) {
	timeout := s.settings.Millis("connect.keep.alive.interval.ms")
	db, err := s.connect(ctx, timeout)
	if err != nil {
		return nil, err
	}
	// The names of the variables depend on the version. The capability means that the replica knows MariaDB's GTIDs.
	err = db.exec(fmt.Sprintf("SET @master_heartbeat_period = %[1]d, @source_heartbeat_period = %[1]d, "+
		"@master_binlog_checksum = 'NONE', @source_binlog_checksum = 'NONE', @mariadb_slave_capability = 4",
		max(timeout/4, time.Millisecond).Nanoseconds()))
	if err == nil && gtids != nil && s.server.isMariaDB() {
		err = db.exec("SET @slave_connect_state = '" + gtids.String() + "'")
	}
	if err == nil {
		db.client.ResetSequence()
		err = db.client.WritePacket(s.dumpCommand(gtids))
	}
	if err != nil {
		return nil, err
	}
	r := newBinlogReader(s.server.flavor())
	go func() {
		defer close(r.events)
		r.err = r.receive(ctx, db)
	}()
	return r, nil
}

// dumpCommand returns the packet COM_BINLOG_DUMP or COM_BINLOG_DUMP_GTID, with room for its header.
func (s *session) dumpCommand(gtids protocol.GTIDSet) []byte {
	const packetHeaderSize, firstPosition = 4, 4
	order, packet := binary.LittleEndian, make([]byte, packetHeaderSize)
	replicaID := uint32(s.settings.Long("database.server.id"))
	if gtids != nil && !s.server.isMariaDB() {
		packet = order.AppendUint16(append(packet, protocol.COM_BINLOG_DUMP_GTID), 0) // no flags
		packet = order.AppendUint32(order.AppendUint32(packet, replicaID), 0)         // no file name
		encoded := gtids.Encode()
		packet = order.AppendUint32(order.AppendUint64(packet, firstPosition), uint32(len(encoded)))
		return append(packet, encoded...)
	}
	var flags uint16
	if s.server.isMariaDB() && s.settings.Bool("include.query") {
		flags = replication.BINLOG_SEND_ANNOTATE_ROWS_EVENT
	}
	packet = order.AppendUint32(append(packet, protocol.COM_BINLOG_DUMP), uint32(s.offset.Position))
	return append(order.AppendUint32(order.AppendUint16(packet, flags), replicaID), s.offset.File...)
}

func newBinlogReader(flavor string) *binlogReader {
	r := &binlogReader{
		events: make(chan []byte, maxQueuedEvents), queued: semaphore.NewWeighted(maxQueuedBytes),
		parser: replication.NewBinlogParser(), undecoded: map[*replication.RowsEvent]func() error{},
	}
	r.parser.SetFlavor(flavor)
	r.parser.SetVerifyChecksum(true)
	r.parser.SetTimestampStringLocation(time.UTC)
	r.parser.SetRenderJSONAsMySQLText(true)
	r.parser.SetPayloadDecoderConcurrency(1)
	r.parser.SetRowsEventDecodeFunc(func(event *replication.RowsEvent, data []byte) error {
		start, err := event.DecodeHeader(data)
		r.undecoded[event] = func() error { return event.DecodeData(start, data) }
		return err
	})
	return r
}

func (r *binlogReader) receive(ctx context.Context, db *conn) error {
	for {
		packet, err := db.client.ReadPacket()
		switch {
		case err != nil:
			return err
		case len(packet) == 0 || packet[0] == protocol.EOF_HEADER:
			return io.EOF
		case packet[0] == protocol.ERR_HEADER:
			return db.client.HandleErrorPacket(packet)
		}
		event := packet[1:]
		if err := r.queued.Acquire(ctx, weight(event)); err != nil {
			return err
		}
		select {
		case r.events <- event:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func weight(event []byte) int64 { return min(int64(len(event)), maxQueuedBytes) }

// parse decodes an element of r.events, except for its rows.
func (r *binlogReader) parse(encoded []byte) (*replication.BinlogEvent, error) {
	r.queued.Release(weight(encoded))
	clear(r.undecoded)
	event, err := r.parser.Parse(encoded)
	return event, withoutData(err)
}

// decodeRows sets the rows of an event from the last call of parse.
func (r *binlogReader) decodeRows(event *replication.RowsEvent) error {
	return withoutData(r.undecoded[event]())
}

// withoutData removes the content of the event, which may be confidential, from an error of the parser.
func withoutData(err error) error {
	if err == nil {
		return nil
	}
	message := err.Error()
	if eventError, ok := errors.AsType[*replication.EventError](err); ok {
		message = eventError.Err
	}
	message, _, _ = strings.Cut(message, `"`)
	return errors.New("cannot decode the event: " + message)
}

// sessionOf returns the state of the session that ran a statement, and the ID of the statement's collation.
func sessionOf(event *replication.QueryEvent) (state ddl.Session, collation string) {
	// These are the codes of the status variables that the server writes first, and two bits of sql_mode.
	const flags, sqlMode, autoIncrement, charset, catalog = 0, 1, 3, 4, 6
	const ansiQuotes, noBackslashEscapes = 1 << 2, 1 << 20
	state.Database = string(event.Schema)
	for rest := event.StatusVars; len(rest) > 4; {
		size := 4
		switch rest[0] {
		case flags, autoIncrement:
		case sqlMode:
			mode := binary.LittleEndian.Uint32(rest[1:])
			state.HasANSIQuotes, state.HasNoBackslashEscapes = mode&ansiQuotes != 0, mode&noBackslashEscapes != 0
			size = 8
		case catalog:
			size = 1 + int(rest[1])
		case charset:
			return state, strconv.Itoa(int(binary.LittleEndian.Uint16(rest[1:])))
		default:
			return state, ""
		}
		rest = rest[min(1+size, len(rest)):]
	}
	return state, ""
}
