package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"moldau.dev/moldau/internal/base/human"
)

// replicationConn is a session that streams from a slot.
//
// Its user reads from the socket, and a goroutine writes the status to it. The server therefore hears from the task
// even while nothing is read. Both use only the two independent halves of the session's Frontend, because the other
// methods of a PgConn are not safe for concurrent use.
type replicationConn struct {
	session *pgconn.PgConn
	// confirmed is the LSN up to which the server may delete the WAL. 0 leaves the slot unchanged.
	confirmed atomic.Uint64
	// silence is how long receive has waited since the server last sent anything.
	silence, maxSilence time.Duration
	stop, stopped       chan struct{}
}

// walMessage is a message of pgoutput, or a keepalive message.
type walMessage struct {
	// lsn is 0 for the description of a table or a type. In a keepalive message, it is how far the server has decoded.
	lsn lsn
	// data is nil in a keepalive message. It is valid until the next call of receive.
	data []byte
}

func (s *source) startReplication(ctx context.Context) (*replicationConn, error) {
	session, err := s.db.connectForReplication(ctx)
	if err != nil {
		return nil, err
	}
	options := []string{
		"proto_version '1'",
		"publication_names " + quoteLiteral(quote(s.settings.String("publication.name"))),
	}
	if s.server.Version >= 14_00_00 {
		options = append(options, "messages 'true'")
	}
	if name, value, ok := strings.Cut(s.settings.String("slot.stream.params"), "="); ok {
		options = append(options, name+" "+quoteLiteral(value))
	}
	senderTimeout := time.Duration(s.server.SenderTimeoutMs) * time.Millisecond
	c := &replicationConn{
		session: session, stop: make(chan struct{}), stopped: make(chan struct{}),
		// A server that is busy with a large transaction responds only after half of its own timeout.
		maxSilence: max(s.settings.Millis("moldau.stream.timeout.ms"), senderTimeout),
	}
	ctx, cancel := context.WithTimeout(ctx, c.maxSilence)
	defer cancel()
	// If this task's machine fails, nothing closes the connection, and the next task cannot use the slot until the
	// timeout. A session can set its own timeout since PostgreSQL 12.
	if limit := s.settings.Millis(releaseSetting); s.server.Version >= 12_00_00 &&
		(senderTimeout == 0 || limit < senderTimeout) {
		senderTimeout = limit
		err = session.Exec(ctx, fmt.Sprint("SET wal_sender_timeout = ", limit.Milliseconds())).Close()
	}
	if err == nil {
		err = pglogrepl.StartReplication(ctx, session, quote(s.slotName), s.start.committed,
			pglogrepl.StartReplicationOptions{PluginArgs: options})
	}
	if err != nil {
		closeSession(session)
		return nil, fmt.Errorf("cannot stream from the replication slot %s: %w", s.slotName, err)
	}
	interval := min(time.Second, c.maxSilence/3, s.settings.Millis("status.update.interval.ms"))
	if senderTimeout > 0 {
		interval = min(interval, senderTimeout/3)
	}
	go c.reportStatus(interval)
	return c, nil
}

// reportStatus sends the status regularly, and once more when the connection is closed.
func (c *replicationConn) reportStatus(interval time.Duration) {
	defer close(c.stopped)
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for isLast := false; !isLast; {
		select {
		case <-ticker.C:
		case <-c.stop:
			isLast = true
		}
		status := pglogrepl.StandbyStatusUpdate{WALWritePosition: lsn(c.confirmed.Load()), ReplyRequested: !isLast}
		if pglogrepl.SendStandbyStatusUpdate(context.Background(), c.session, status) != nil {
			return // The reader notices the failure too.
		}
	}
}

func (c *replicationConn) close() {
	socket := c.session.Conn()
	_ = socket.SetWriteDeadline(time.Now().Add(closeTimeout))
	close(c.stop)
	<-c.stopped
	c.session.Frontend().Send(&pgproto3.Terminate{})
	_, _ = c.session.Frontend().Flush(), socket.Close() // The connection may have failed already.
}

// interrupt ends the wait of a concurrent call of receive.
func (c *replicationConn) interrupt() { _ = c.session.Conn().SetReadDeadline(time.Unix(1, 0)) }

// hasBuffered reports whether a part of the next message has been received.
func (c *replicationConn) hasBuffered() bool { return c.session.Frontend().ReadBufferLen() > 0 }

// receive returns the next message, or false if there is none within the timeout. The caller must call interrupt when
// ctx ends.
func (c *replicationConn) receive(ctx context.Context, timeout time.Duration) (walMessage, bool, error) {
	frontend := c.session.Frontend()
	// ctx must be checked after the deadline is set. Otherwise the deadline could undo an interruption.
	if err := errors.Join(c.session.Conn().SetReadDeadline(time.Now().Add(timeout)), ctx.Err()); err != nil {
		return walMessage{}, false, err
	}
	buffered := frontend.ReadBufferLen()
	received, err := frontend.Receive()
	if err == nil || frontend.ReadBufferLen() != buffered {
		c.silence = 0
	}
	switch {
	case err == nil:
		return decodeReplication(received)
	case ctx.Err() != nil:
		return walMessage{}, false, ctx.Err()
	case !errors.Is(err, os.ErrDeadlineExceeded):
		return walMessage{}, false, fmt.Errorf("the replication connection has failed: %w", err)
	}
	c.silence += timeout
	if c.silence > c.maxSilence {
		return walMessage{}, false, fmt.Errorf("the server has not responded on the replication connection for %s",
			human.Duration(c.maxSilence))
	}
	return walMessage{}, false, nil
}

func decodeReplication(received pgproto3.BackendMessage) (walMessage, bool, error) {
	switch received := received.(type) {
	case *pgproto3.CopyData:
		const dataHeaderSize = 25
		switch data := received.Data; {
		case len(data) > dataHeaderSize && data[0] == pglogrepl.XLogDataByteID:
			m, err := pglogrepl.ParseXLogData(data[1:])
			return walMessage{m.WALStart, m.WALData}, true, err
		case len(data) > 0 && data[0] == pglogrepl.PrimaryKeepaliveMessageByteID:
			m, err := pglogrepl.ParsePrimaryKeepaliveMessage(data[1:])
			return walMessage{lsn: m.ServerWALEnd}, true, err
		}
		return walMessage{}, false, errMalformed
	case *pgproto3.ErrorResponse:
		var err error = pgconn.ErrorResponseToPgError(received)
		if hasCode(err, undefinedObject) {
			err = fmt.Errorf(
				"%w. The publication must be older than the changes in the slot. If it is newer, drop the "+
					"slot and reset the connector's offsets",
				err,
			)
		}
		return walMessage{}, false, fmt.Errorf("the server has ended the replication: %w", err)
	case *pgproto3.CopyDone, *pgproto3.CommandComplete:
		return walMessage{}, false, errors.New("the server has ended the replication, probably because it shuts down")
	}
	return walMessage{}, false, nil // It is a notice.
}
