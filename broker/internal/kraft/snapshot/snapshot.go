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

// Suffix ends the names of snapshots.
const Suffix = ".checkpoint"

// What follows Suffix in the names of files that are no snapshots yet.
const (
	partialSuffix = ".part" // It is being written.
	// It came from another node, and the log here does not go on from it yet.
	receivedSuffix = ".received"
	// The log is being replaced, so that it goes on from this one.
	installingSuffix = ".installing"
)

// ID names a snapshot.
type ID struct {
	Offset kafka.Offset      // Of the first record that it does not contain.
	Epoch  kafka.LeaderEpoch // Of the last record that it does.
}

// Bootstrap is what formatting writes: records that the first leader appends to the
// log, not records of the log.
var Bootstrap = ID{}

// ParseName reads the name of a snapshot's file.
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

// Name is the name of the snapshot's file.
func (id ID) Name() string { return fmt.Sprintf("%020d-%010d%s", id.Offset, id.Epoch, Suffix) }

func (id ID) path(dir string) string { return filepath.Join(dir, id.Name()) }

func (id ID) compare(o ID) int {
	return cmp.Or(cmp.Compare(id.Epoch, o.Epoch), cmp.Compare(id.Offset, o.Offset))
}

// Header is what a snapshot says besides the metadata.
type Header struct {
	ID
	// Timestamp is of the last record in it, in ms.
	Timestamp int64
	// KRaftVersion is 1 if the log names the voters, who are then Voters.
	KRaftVersion int16
	Voters       []record.Voter
}

// Snapshot is a snapshot that has been read.
type Snapshot struct {
	Header
	Records []metadata.Record
}

// Image builds the Image that the snapshot stands for. The bootstrap snapshot
// stands for the empty one.
func (s *Snapshot) Image() (*metadata.Image, error) {
	if s.ID == Bootstrap {
		return metadata.EmptyImage(), nil
	}
	d := metadata.NewDelta(metadata.EmptyImage())
	for _, r := range s.Records {
		if err := d.Replay(r); err != nil {
			return nil, fmt.Errorf("snapshot %s: %w", s.Name(), err)
		}
	}
	return d.Apply(s.Offset-1, s.Epoch), nil
}

// take reads the records of a control batch into the header, and gives the type of the
// last one.
func (h *Header) take(b record.Batch) (last record.ControlType, err error) {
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
