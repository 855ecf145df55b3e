package quorum

import (
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// minKRaftVersion and maxKRaftVersion are the range of kraft.version that this node supports.
const minKRaftVersion, maxKRaftVersion = 0, 1

// FormatOptions describes the initial content of a metadata log directory.
type FormatOptions struct {
	// Records are appended by the first leader. They hold the feature levels, starting with metadata.version, and SCRAM
	// credentials. See metadata.BootstrapRecords.
	Records []metadata.Record
	// Voters lists the initial voters with their directory IDs (kraft.version 1). If it is empty,
	// controller.quorum.voters defines the quorum (kraft.version 0).
	Voters []Voter
	// NoInitialVoters formats a controller that joins an existing quorum with kraft.version 1, and learns the voter set
	// from the leader.
	NoInitialVoters bool
}

// StandaloneVoter returns a voter that supports all kraft.version levels of this node, such as the only voter of a
// standalone quorum.
func StandaloneVoter(id kafka.NodeID, directory kafka.UUID, endpoints ...Endpoint) Voter {
	return Voter{
		ID:              id,
		DirectoryID:     directory,
		Endpoints:       endpoints,
		MinKRaftVersion: minKRaftVersion,
		MaxKRaftVersion: maxKRaftVersion,
	}
}

// IsFormatted reports whether a metadata log directory contains a log segment or a snapshot.
func IsFormatted(fsys vfs.FS, dir string) (bool, error) {
	partitionDir := filepath.Join(dir, metadatalog.DirName)
	exists, err := vfs.Exists(fsys, partitionDir)
	if err != nil || !exists {
		return false, err
	}
	entries, err := fsys.ReadDir(partitionDir)
	if err != nil {
		return false, err
	}
	for _, e := range entries {
		if ext := filepath.Ext(e.Name()); ext == snapshot.Suffix || ext == ".log" {
			return true, nil
		}
	}
	return false, nil
}

// Format writes the bootstrap snapshot into a metadata log directory, as Apache Kafka's storage tool does. The caller
// must write meta.properties. Format replaces the snapshot of an earlier attempt, and does not modify an existing log.
func Format(fsys vfs.FS, dir string, o FormatOptions, now time.Time) error {
	partitionDir := filepath.Join(dir, metadatalog.DirName)
	if err := fsys.MkdirAll(partitionDir, metadatalog.DirPerm); err != nil {
		return fmt.Errorf("format %s: %w", dir, err)
	}
	if err := fsys.SyncDir(dir); err != nil {
		return fmt.Errorf("format %s: %w", dir, err)
	}
	h := snapshot.Header{ID: snapshot.Bootstrap, Timestamp: now.UnixMilli()}
	if len(o.Voters) > 0 || o.NoInitialVoters {
		h.KRaftVersion = maxKRaftVersion
		h.Voters = newVoterSet(maxKRaftVersion, o.Voters, kafka.UnknownOffset).voters
	}
	if err := snapshot.Write(fsys, partitionDir, h, slices.Values(o.Records), now); err != nil {
		return fmt.Errorf("format %s: %w", dir, err)
	}
	return nil
}
