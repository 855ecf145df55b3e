package postgres

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pglogrepl"

	"moldau.dev/moldau/connect"
)

// maxLinger is how long records wait for further ones while the server is in the middle of a transaction.
const maxLinger = 20 * time.Millisecond

// stream decides where batches end, and confirms them to the server.
type stream struct {
	source  *source
	conn    *replicationConn
	decoder *decoder
	// size is the size of the messages since the last batch.
	size int
	// stored is the position in the last batch.
	stored position
	// The next batch is due at lingerUntil if it has records, and otherwise at storeAt if the position has changed.
	lingerUntil, storeAt, heartbeatAt time.Time
	storeInterval                     time.Duration
	confirms                          bool
	// isSilent is true if the latest wait for a message has lasted maxLinger, and has ended without one.
	isSilent bool
}

func (s *source) openStream(ctx context.Context) (*stream, error) {
	conn, err := s.startReplication(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.checkNotAdvanced(ctx); err != nil {
		conn.close()
		return nil, err
	}
	s.snapshots.SetActivity("Streaming changes from the replication slot " + s.slotName)
	mode := s.settings.String("lsn.flush.mode")
	return &stream{
		source: s, conn: conn, decoder: newDecoder(s), heartbeatAt: time.Now().Add(s.config.HeartbeatInterval),
		storeInterval: s.settings.Millis("status.update.interval.ms"),
		storeAt:       time.Now().Add(s.settings.Millis("status.update.interval.ms")),
		confirms:      mode != "manual" && (mode != "" || s.settings.Bool("flush.lsn.source")),
	}, nil
}

// poll returns a batch as soon as a transaction has ended and no further message has arrived.
func (st *stream) poll(ctx context.Context) (connect.Batch, error) {
	defer context.AfterFunc(ctx, st.conn.interrupt)()
	for now := time.Now(); ; {
		timeout := st.timeout(now)
		m, isReceived, err := st.conn.receive(ctx, timeout)
		if err != nil {
			return connect.Batch{}, err
		}
		now, st.isSilent = time.Now(), !isReceived && timeout >= maxLinger
		if st.source.emitter.Len() == 0 {
			st.size, st.lingerUntil = 0, now.Add(maxLinger)
		}
		if isReceived && st.isAfterSnapshot(m) {
			batch := st.flush(now)
			st.source.endCatchUp()
			return batch, nil
		}
		if isReceived {
			st.size += len(m.data)
			if err := st.decoder.apply(ctx, m); err != nil {
				return connect.Batch{}, fmt.Errorf("cannot process the change at %s: %w", m.lsn, err)
			}
		}
		if st.mayStep() {
			st.source.chunks.observe(ctx)
			if err := st.source.snapshots.Step(ctx, now); err != nil {
				return connect.Batch{}, err
			}
		}
		if !st.decoder.isRepeating() && st.isDue(ctx, now) {
			return st.flush(now), nil
		}
	}
}

// isAfterSnapshot reports whether a message shows that the stream has delivered all transactions that the pending
// snapshot contains.
func (st *stream) isAfterSnapshot(m walMessage) bool {
	if !st.source.isCatchingUp || st.decoder.isInTransaction {
		return false
	}
	at := m.lsn
	if m.data != nil {
		parsed, _ := pglogrepl.Parse(m.data) // The decoder reports the error.
		if begin, ok := parsed.(*pglogrepl.BeginMessage); ok {
			at = begin.FinalLSN
		}
	}
	return at >= st.source.snapshot.at.committed
}

// mayStep reports whether the incremental snapshots may advance.
func (st *stream) mayStep() bool { return !st.decoder.isInTransaction && !st.source.isCatchingUp }

// timeout returns how long to wait for a message.
func (st *stream) timeout(now time.Time) time.Duration {
	switch {
	case st.source.snapshots.HasOffsets(), st.mayStep() && st.source.snapshots.HasWork(now):
		return time.Millisecond
	case st.source.emitter.Len() > 0 || st.decoder.isRepeating() || st.source.snapshots.IsHolding():
		return maxLinger
	case st.source.config.HeartbeatInterval > 0:
		return min(max(st.heartbeatAt.Sub(now), time.Millisecond), time.Second)
	}
	return time.Second
}

// hasReached reports whether the stream has delivered all transactions that commit before a flushed position.
func (st *stream) hasReached(flushed lsn) bool {
	// A flush that ends with a page can split a record. The server does not stream that record until the next flush,
	// which an idle server delays for 15 seconds.
	const pageSize, maxRecordSize = 8 << 10, 64 << 10
	at := st.decoder.position.committed
	return at >= flushed || st.isSilent && flushed%pageSize == 0 && flushed-at < maxRecordSize
}

// isDue adds a heartbeat if it is time for one, and reports whether the batch should end.
func (st *stream) isDue(ctx context.Context, now time.Time) bool {
	if st.source.config.HeartbeatInterval > 0 && !now.Before(st.heartbeatAt) {
		st.heartbeat(ctx)
		return true
	}
	if st.source.emitter.Len() > 0 {
		return !st.decoder.isInTransaction && !st.conn.hasBuffered() || st.source.isFull(st.size) ||
			now.After(st.lingerUntil)
	}
	// Storing the position lets the slot advance while only other tables or databases change.
	return now.After(st.storeAt) && st.decoder.position != st.stored || st.source.snapshots.HasOffsets()
}

func (st *stream) heartbeat(ctx context.Context) {
	if st.source.config.HeartbeatQuery != "" {
		if err := st.source.db.exec(ctx, st.source.config.HeartbeatQuery); err != nil && ctx.Err() == nil {
			st.source.task.Logger.Warn("The statement in heartbeat.action.query has failed", "error", err)
		}
	}
	st.source.emitter.Heartbeat()
	st.heartbeatAt = time.Now().Add(st.source.config.HeartbeatInterval)
}

func (st *stream) flush(now time.Time) connect.Batch {
	p, oldest := st.decoder.position, st.decoder.takeOldestCommit()
	offset := p.encode()
	st.source.emitter.AddTransactionTo(offset)
	st.stored, st.storeAt = p, now.Add(st.storeInterval)
	batch := st.source.batch(offset)
	batch.Committed = func([]connect.Position) {
		if st.confirms {
			st.conn.confirmed.Store(uint64(p.committed))
		}
		var lag time.Duration
		if !oldest.IsZero() {
			lag = max(time.Since(oldest), 0)
		}
		st.source.task.Monitor.SetGauge("source_lag_seconds", lag.Seconds())
	}
	return batch
}

// sequence returns the value of source.sequence, which orders all events. lastCommit is 0 if it is not known.
func sequence(lastCommit, current lsn) string {
	text := append(make([]byte, 0, 48), "[null"...)
	if lastCommit != 0 {
		text = append(strconv.AppendUint(append(text[:1], '"'), uint64(lastCommit), 10), '"')
	}
	return string(append(strconv.AppendUint(append(text, `,"`...), uint64(current), 10), `"]`...))
}
