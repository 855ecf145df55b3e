package logdirs

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/membership"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// reservedIDFile holds the ID that an empty metadata log directory will get. A controller tells this ID to the other
// controllers before it knows the cluster ID, which meta.properties requires. They may make the ID a voter, so it must
// survive a crash.
//
// The file is removed before the controller takes part in the quorum. While it exists, it therefore proves that no vote
// was cast and no record was acknowledged under this ID.
const reservedIDFile = "reserved-directory-id"

func (d *Dirs) reservedIDPath() string { return filepath.Join(d.config.MetadataDir, reservedIDFile) }

// ReserveMetadataDirID returns the ID that the metadata log directory of a controller without a metadata log has or
// will get. empty reports whether the log directories have never been used in a cluster. If they have, and the metadata
// log directory is not formatted, the ID is zero.
func (d *Dirs) ReserveMetadataDirID() (id kafka.UUID, empty bool, err error) {
	contents, err := d.Scan()
	if err != nil || len(contents.Partitions) > 0 {
		return d.MetadataDirID(), false, err
	}
	text, err := vfs.ReadFile(d.fs, d.reservedIDPath())
	switch {
	case err == nil:
		if id, err = kafka.ParseUUID(strings.TrimSpace(string(text))); err != nil {
			return id, false, fmt.Errorf("%s is damaged: %w; delete the file", d.reservedIDPath(), err)
		}
		if d.metadataDir().isFormatted() && id != d.MetadataDirID() {
			return d.MetadataDirID(), false, nil
		}
	case !errors.Is(err, fs.ErrNotExist):
		return id, false, newUnusableError(d.config.MetadataDir, err)
	case slices.ContainsFunc(d.dirs, logDir.isFormatted):
		return d.MetadataDirID(), false, nil
	default:
		id = kafka.NewUUID()
		err = errors.Join(syncAncestors(d.fs, d.config.MetadataDir),
			vfs.WriteFileAtomic(d.fs, d.reservedIDPath(), fmt.Appendln(nil, id)))
		if err != nil {
			return id, false, newUnusableError(d.config.MetadataDir, err)
		}
	}
	d.reservedID = id
	return id, true, nil
}

// Prepare applies the outcome of a membership.Formation. Call Format afterwards, and then InitMetadataLog.
func (d *Dirs) Prepare(outcome membership.Outcome) error {
	if outcome.ClusterID != "" {
		d.ClusterID = outcome.ClusterID
	}
	isNew := d.MetadataDirID().IsZero()
	if outcome.NeedsNewDirectoryID {
		d.metadataDir().meta.DirectoryID = kafka.UUID{}
	}
	if outcome.Joins && isNew {
		// A directory that already had an ID gets a vote only if it was a voter, or if the operator adds it.
		return membership.MarkJoining(d.fs, d.config.MetadataDir)
	}
	return nil
}

// InitMetadataLog creates the metadata log when a controller starts, unless the log exists. endpoints are this
// controller's advertised listeners.
func (d *Dirs) InitMetadataLog(outcome membership.Outcome, endpoints []quorum.Endpoint) error {
	formatted, err := quorum.IsFormatted(d.fs, d.config.MetadataDir)
	if err == nil && !formatted {
		err = d.createMetadataLog(outcome, endpoints)
	}
	if err != nil {
		return err
	}
	if reserved, err := vfs.Exists(d.fs, d.reservedIDPath()); err != nil || !reserved {
		return err
	}
	return errors.Join(d.fs.Remove(d.reservedIDPath()), d.fs.SyncDir(d.config.MetadataDir))
}

func (d *Dirs) createMetadataLog(outcome membership.Outcome, endpoints []quorum.Endpoint) error {
	format := func(o quorum.FormatOptions) error { return quorum.Format(d.fs, d.config.MetadataDir, o, time.Now()) }
	if len(d.config.Voters) > 1 {
		// If controller.quorum.voters lists several voters, write no bootstrap records. Without them, the quorum
		// assumes that this node may be a member of an existing cluster whose disk was replaced. The node then
		// restricts its voting until it has caught up.
		return format(quorum.FormatOptions{})
	}
	if outcome.Joins {
		d.logger.Info("Joining the existing cluster", "cluster.id", d.ClusterID)
		return format(quorum.FormatOptions{NoInitialVoters: true})
	}
	users, err := initialUserRecords(d.config.InitialScramUsers)
	if err != nil {
		return err
	}
	records, err := d.BootstrapRecords()
	if err != nil {
		return err
	}
	records = append(records, users...)
	d.logger.Info("Creating a new cluster", "cluster.id", d.ClusterID, "voters", max(1, len(outcome.Voters)))
	if len(outcome.Voters) == 0 {
		return d.BootstrapCluster(endpoints, records)
	}
	return format(quorum.FormatOptions{Voters: outcome.Voters, Records: records})
}

// BootstrapRecords returns the first records of a new cluster whose bootstrap snapshot has none. These are the feature
// levels and users with which an older Kafka has formatted the directory, or else the newest feature levels.
func (d *Dirs) BootstrapRecords() ([]metadata.Record, error) {
	legacy, err := snapshot.ReadLegacyBootstrap(d.fs, d.config.MetadataDir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return metadata.BootstrapRecords(metadata.NewestMetadataVersion), nil
	case err != nil:
		return nil, fmt.Errorf("%w; delete the file if the cluster has run before, or else format again", err)
	}
	return legacy.Records, nil
}
