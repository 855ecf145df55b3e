package postgres

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/jackc/pglogrepl"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
)

// lsn is a log sequence number, which is a position in the WAL.
type lsn = pglogrepl.LSN

// These are the values of messageType in an offset.
const (
	kindBegin, kindCommit, kindMessage               = "BEGIN", "COMMIT", "MESSAGE"
	kindInsert, kindUpdate, kindDelete, kindTruncate = "INSERT", "UPDATE", "DELETE", "TRUNCATE"
)

// position is a place in the stream of changes.
//
// The server sends whole transactions in the order of their commits. The LSNs of changes increase within a transaction,
// but not from one transaction to the next. It can only restart the stream between two transactions. A position in the
// middle of one therefore has two parts: where to restart, and which changes of the first transaction to skip.
type position struct {
	// committed is where to restart. All transactions that commit before it are complete, and no other one is.
	committed lsn

	// kind, lsn, xid and time describe the latest message. kind is empty if the stream has not had one.
	kind string
	lsn  lsn
	xid  int64
	time time.Time
	// changes is the number of the transaction's changes at this LSN so far. COPY writes many rows at one LSN.
	changes int64
}

// isInTransaction reports whether a part of a transaction remains.
func (p position) isInTransaction() bool { return p.kind != "" && p.kind != kindCommit && p.xid != 0 }

// includes reports whether a message of the same transaction is at or before the position. The LSN of a logical message
// is its end, so the next changes have the same LSN. The server may send these first if they belong to another
// subtransaction. A logical message therefore comes after the changes that its position counts.
func (p position) includes(other position) bool {
	order := cmp.Or(cmp.Compare(other.lsn, p.lsn), cmp.Compare(other.changes, p.changes))
	if order == 0 && other.kind == kindMessage {
		return p.kind == kindMessage
	}
	return other.kind == kindBegin || other.kind != kindCommit && order <= 0
}

// encode returns Debezium's offset.
func (p position) encode() map[string]any {
	offset := map[string]any{
		"lsn": int64(p.lsn), "lsn_proc": int64(p.lsn), "lsn_commit": int64(p.committed), "messageType": p.kind,
		"ts_usec": p.time.UnixMicro(),
	}
	if p.xid != 0 {
		offset["txId"] = p.xid
	}
	if p.changes > 0 {
		offset["lsn_events_processed"] = p.changes
	}
	if p.changes > 0 && p.kind == kindMessage {
		offset["moldau_changes_before_message"] = p.changes // Debezium's count may include the message itself.
	}
	return offset
}

// progress says how far an unfinished snapshot has come. Debezium ignores it, and starts over.
type progress struct {
	// Table is the table that was being read. Key holds the primary key of its latest row, if the table can continue.
	Table string   `json:"moldau_snapshot_table"`
	Key   []string `json:"-"`
	// Plan is a hash of the tables up to Table, and of the index of Key. If these change, the snapshot starts over.
	Plan string `json:"moldau_snapshot_plan"`
}

// encodeSnapshot returns the offset of a snapshot, after which the stream starts at p.committed. reached is nil if the
// snapshot is complete.
func (p position) encodeSnapshot(reached *progress) map[string]any {
	offset := map[string]any{
		"lsn": int64(p.committed), "txId": p.xid, "ts_usec": p.time.UnixMicro(),
		"snapshot": "INITIAL", "snapshot_completed": reached == nil, "last_snapshot_record": reached == nil,
	}
	if reached != nil {
		key, _ := json.Marshal(reached.Key) // Strings cannot fail.
		maps.Copy(offset, map[string]any{
			"moldau_snapshot_table": reached.Table,
			"moldau_snapshot_plan":  reached.Plan,
			"moldau_snapshot_key":   string(key),
		})
	}
	return offset
}

// storedOffset is a decoded offset of any version of Debezium, or of this connector.
type storedOffset struct {
	position
	// snapshot is nil unless a snapshot has been interrupted.
	snapshot *progress
}

// decodeOffset returns nil if there is no offset.
func decodeOffset(offset map[string]any) (*storedOffset, error) {
	if offset == nil {
		return nil, nil
	}
	var o struct {
		progress
		LSN          lsn    `json:"lsn"`
		Processed    lsn    `json:"lsn_proc"`
		Commit       lsn    `json:"lsn_commit"`
		Changes      int64  `json:"lsn_events_processed"`
		Preceding    int64  `json:"moldau_changes_before_message"`
		Kind         string `json:"messageType"`
		XID          int64  `json:"txId"`
		Micros       int64  `json:"ts_usec"`
		Snapshot     any    `json:"snapshot"`
		IsComplete   bool   `json:"snapshot_completed"`
		IsLastRecord bool   `json:"last_snapshot_record"`
		Key          string `json:"moldau_snapshot_key"`
	}
	text, err := json.Marshal(offset)
	if err == nil {
		err = json.Unmarshal(text, &o)
	}
	if err == nil && o.Key != "" {
		err = json.Unmarshal([]byte(o.Key), &o.progress.Key)
	}
	// The BEGIN of a transaction with a replication origin has no LSN, so its offset has only lsn_commit.
	if err == nil && cmp.Or(o.Commit, o.Processed, o.LSN) == 0 {
		err = errors.New("it needs the field lsn")
	}
	if err != nil {
		return nil, fmt.Errorf("the offset is invalid: %w", err) // The offset may contain the key of a row.
	}
	stored := &storedOffset{position: position{
		committed: cmp.Or(o.Commit, o.Processed, o.LSN), kind: o.Kind, lsn: cmp.Or(o.LSN, o.Processed), xid: o.XID,
		time: time.UnixMicro(o.Micros), changes: o.Preceding,
	}}
	if o.Kind == "" && o.Processed != 0 {
		// Old versions of Debezium store no kind. This choice may repeat the changes at the LSN, but never loses one.
		stored.kind = kindBegin
	}
	if stored.kind != kindBegin && stored.kind != kindCommit && stored.kind != kindMessage && stored.kind != "" {
		stored.changes = max(o.Changes, 1) // Without a count, repeating rows is better than losing them.
	}
	if (o.Snapshot == true || o.Snapshot == "INITIAL") && !o.IsComplete && !o.IsLastRecord {
		stored.snapshot = &o.progress
	}
	return stored, nil
}

// EditOffsets implements connect.OffsetEditor.
func (s *source) EditOffsets(_ context.Context, _ string, offsets []connect.Offset) error {
	own := connect.Offset{Partition: s.config.Partition()}.Key()
	for _, o := range offsets {
		if debezium.IsPlanOffset(o) {
			continue
		}
		if o.Offset != nil && o.Key() != own {
			return fmt.Errorf("the partition of the offset must be %s", own)
		}
		if _, err := decodeOffset(o.Offset); err != nil {
			return err
		}
	}
	return nil
}
