package mysql

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/go-mysql-org/go-mysql/replication"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/connectors/debezium/incremental"
)

const (
	// preparesXA is the flag of MariaDB's GTID event that replaces the statement XA START.
	preparesXA = 1 << 6
	// maxPreparedXA limits the transactions in an offset. The end of a further one raises an alert.
	maxPreparedXA = 1000
	// maxCommittedXA limits the transactions whose commits may not be visible yet. The oldest ones are dropped.
	maxCommittedXA = 1000
)

// preparedXA holds the changed tables of each prepared XA transaction, by its ID.
//
// The binlog has the rows of an XA transaction when it is prepared, and the stream delivers them then. No snapshot sees
// them until the commit, which can be much later, and a rollback has no rows at all.
type preparedXA map[string][]string

// xaBranch is an XA transaction that has not been prepared yet.
type xaBranch struct {
	id     string
	tables map[string]bool
}

// anyXA returns a transaction for the scheduler that a view includes unless the stream is in the first phase of an XA
// transaction. A held chunk therefore precedes the rows of that phase, which it may lack.
func anyXA() offset { return offset{Prepared: "*"} }

// hasInvisibleXA reports whether the next read view may lack the rows of an XA transaction whose commit the stream has
// already delivered.
//
// MariaDB writes an XA COMMIT to the binlog before the storage engine commits, so the position of a view does not prove
// that it has the rows. XA RECOVER lists the transaction until the engine has committed. MySQL needs no such check,
// because it adds a GTID to gtid_executed after the engine has committed.
func (r *chunkReader) hasInvisibleXA() (bool, error) {
	s := r.stream
	if !s.server.isMariaDB() || len(s.committedXA) == 0 {
		return false, nil
	}
	rows, err := r.db.query("XA RECOVER")
	if err != nil {
		return false, err
	}
	var invisible []string
	for _, row := range rows {
		format, data := row[0], row[3]
		globalLength, _ := strconv.Atoi(row[1]) // The column is an integer.
		id := fmt.Sprintf("X'%x',X'%x',%s", data[:globalLength], data[globalLength:], format)
		if _, isReused := s.prepared[id]; !isReused && slices.Contains(s.committedXA, id) {
			invisible = append(invisible, id)
		}
	}
	s.committedXA = invisible
	return len(invisible) > 0, nil
}

func parsePreparedXA(encoded string) (preparedXA, error) {
	prepared := preparedXA{}
	if encoded == "" {
		return prepared, nil
	}
	if err := json.Unmarshal([]byte(encoded), &prepared); err != nil {
		return nil, fmt.Errorf("the field xa_prepared of the offset is invalid: %w. Remove it", err)
	}
	return prepared, nil
}

func (p preparedXA) encode() string {
	if len(p) == 0 {
		return ""
	}
	encoded, _ := json.Marshal(p) // Strings cannot fail.
	return string(encoded)
}

// hasOpenXA reports whether the stream has delivered changes of a table that are prepared, but not committed.
func (s *stream) hasOpenXA(table string) bool {
	for _, tables := range s.prepared {
		if slices.Contains(tables, table) {
			return true
		}
	}
	return false
}

func (s *stream) beginXA() {
	s.tx.xa = &xaBranch{tables: map[string]bool{}}
	s.snapshots.Begin(anyXA())
}

// followXA handles a statement of the binlog if it belongs to an XA transaction.
func (s *stream) followXA(statement string) {
	rest, isXA := strings.CutPrefix(statement, "XA ")
	switch verb, id, _ := strings.Cut(rest, " "); {
	case !isXA:
	case verb == "START":
		s.beginXA()
	case verb == "END" && s.tx.xa != nil:
		s.tx.xa.id = id
	case verb == "COMMIT" || verb == "ROLLBACK":
		tables, isKnown := s.prepared[id]
		delete(s.prepared, id)
		if !isKnown { // It was prepared before the stream began, so its changes and their tables are unknown.
			s.snapshots.MarkGaps()
		} else if verb == "ROLLBACK" {
			for _, table := range tables {
				s.snapshots.AddDrift(table, incremental.Gap)
			}
		} else {
			s.committedXA = append(s.committedXA[max(len(s.committedXA)+1-maxCommittedXA, 0):], id)
		}
	}
}

// prepareXA handles the event that ends the first phase. MySQL also uses it for a commit in one phase.
func (s *stream) prepareXA(event *replication.BinlogEvent) {
	body, ok := event.Event.(*replication.GenericEvent)
	isOnePhase := ok && len(body.Data) > 0 && body.Data[0] != 0
	if s.tx.xa != nil && !isOnePhase && len(s.prepared) < maxPreparedXA {
		s.prepared[s.tx.xa.id] = sorts.SortedKeys(s.tx.xa.tables)
	}
}
