package snapshot

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Suffix is the file name extension of snapshots.
const Suffix = ".checkpoint"

// These extensions follow Suffix in the names of files that are not yet usable snapshots.
const (
	partialSuffix = ".part" // partialSuffix marks a snapshot file that is being written.
	// receivedSuffix marks a snapshot that was fetched from another node and is not installed yet.
	receivedSuffix = ".received"
	// installingSuffix marks a snapshot while the log is being reset to start at the snapshot's end offset.
	installingSuffix = ".installing"
)

// ID identifies a snapshot.
type ID struct {
	Offset kafka.Offset      // The offset of the first record that the snapshot does not cover.
	Epoch  kafka.LeaderEpoch // The leader epoch of the last record that the snapshot covers.
}

// Bootstrap is the ID of the snapshot that formatting writes. It does not cover any part of the log. Instead, the first
// leader appends its records to the log.
var Bootstrap = ID{}

// ParseName returns the ID in a snapshot file name, and reports whether the name is valid.
func ParseName(name string) (ID, bool) {
	name, ok := strings.CutSuffix(name, Suffix)
	offset, epoch, dash := strings.Cut(name, "-")
	if !ok || !dash || len(offset) != 20 || len(epoch) != 10 {
		return ID{}, false
	}
	o, err1 := strconv.ParseInt(offset, 10, 64)
	e, err2 := strconv.ParseInt(epoch, 10, 32)
	return ID{Offset: kafka.Offset(o), Epoch: kafka.LeaderEpoch(e)}, err1 == nil && err2 == nil && o >= 0 && e >= 0
}

// Name returns the file name of the snapshot.
func (id ID) Name() string { return fmt.Sprintf("%020d-%010d%s", id.Offset, id.Epoch, Suffix) }

func (id ID) path(dir string) string { return filepath.Join(dir, id.Name()) }

func (id ID) compare(o ID) int {
	return cmp.Or(cmp.Compare(id.Epoch, o.Epoch), cmp.Compare(id.Offset, o.Offset))
}

// Header holds the ID of a snapshot and the contents of its control records.
type Header struct {
	ID
	// Timestamp is the time of the last record that the snapshot covers, in Unix milliseconds.
	Timestamp int64
	// KRaftVersion is the kraft.version level. At level 1 the voter set is stored in the log, and Voters holds it.
	KRaftVersion int16
	Voters       []record.Voter
}

// Snapshot is the decoded content of a snapshot file.
type Snapshot struct {
	Header
	// Image is the metadata at the end of the snapshot. It is empty for the bootstrap snapshot.
	Image *metadata.Image
	// Records holds the records of the bootstrap snapshot. It is nil for other snapshots, whose records would take
	// several times the memory of their Image.
	Records []metadata.Record
}

// applyControlBatch copies the records of a control batch into the header, and returns the type of the last record.
func (h *Header) applyControlBatch(b record.Batch) (last record.ControlType, err error) {
	records, err := b.ControlRecords()
	if err != nil {
		return 0, err
	}
	for _, r := range records {
		last = r.Type
		switch r.Type {
		case record.ControlSnapshotHeader:
			v, err := record.ParseSnapshotHeader(r.Value)
			if err != nil {
				return 0, err
			}
			h.Timestamp = v.LastContainedLogTimestamp
		case record.ControlKRaftVersion:
			v, err := record.ParseKRaftVersion(r.Value)
			if err != nil {
				return 0, err
			}
			h.KRaftVersion = v.Level
		case record.ControlVoters:
			v, err := record.ParseVoters(r.Value)
			if err != nil {
				return 0, err
			}
			h.Voters = v.Voters
		}
	}
	return last, nil
}
