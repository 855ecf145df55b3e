package logdirs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// LockFile is the name of the file whose lock keeps two processes from using the same log directory, as in Kafka.
const LockFile = ".lock"

// Dirs are the locked log directories of a node, including the metadata log directory. Dirs is not safe for concurrent
// use while it is being formatted.
type Dirs struct {
	// ClusterID is the cluster ID from meta.properties or from the environment. If neither has one, it is empty and the
	// caller may set it before calling Format.
	ClusterID string

	fs     vfs.FS
	config *config.Broker
	logger *slog.Logger
	// dirs lists the log directories, with the metadata log directory first. They are formatted in this order, so if a
	// crash during the first start leaves the metadata log directory unformatted, the others are unformatted too.
	dirs []logDir
	// reservedID is the ID that Format assigns to the metadata log directory. If it is zero, Format generates one.
	reservedID kafka.UUID
}

// logDir is one locked log directory.
type logDir struct {
	path string
	// meta is the zero value if the directory is not formatted.
	meta checkpoint.MetaProperties
	lock io.Closer
}

func (d logDir) isFormatted() bool { return d.meta.ClusterID != "" }

// LockedError reports that another process or node is using a log directory.
type LockedError struct{ Path string }

func (e *LockedError) Error() string {
	return fmt.Sprintf(
		"log directory %s is in use by another process: stop that process, or choose another directory with log.dirs",
		e.Path)
}

// unusableError reports that a disk error or missing permissions prevent the use of a log directory.
type unusableError struct {
	path string
	err  error
}

func newUnusableError(path string, err error) error { return &unusableError{path, err} }

func (e *unusableError) Unwrap() error { return e.err }

func (e *unusableError) Error() string {
	if errors.Is(e.err, fs.ErrPermission) {
		return fmt.Sprintf("log directory %s is not writable: %v; "+
			"give this user permission to write there, or choose another directory with log.dirs", e.path, e.err)
	}
	return fmt.Sprintf("log directory %s cannot be used: %v; choose another directory with log.dirs", e.path, e.err)
}

// Open creates the missing log directories, locks all of them, and reads their identity. It changes nothing else. The
// caller must call Unlock.
//
// Open returns a *LockedError if a directory is in use, and another error if a directory belongs to another node or
// cluster. It logs and skips a directory that is unusable (KIP-112), unless that is the metadata log directory or the
// last directory of log.dirs.
func Open(fsys vfs.FS, static *config.Static, logger *slog.Logger) (_ *Dirs, err error) {
	b := static.Broker
	d := &Dirs{fs: fsys, config: b, logger: logger}
	defer func() {
		if err != nil {
			d.Unlock()
		}
	}()
	for _, path := range dirPaths(b) {
		lock, err := lockDir(fsys, path)
		if _, isUnusable := errors.AsType[*unusableError](err); isUnusable && path != b.MetadataDir {
			logger.Error("A log directory is offline, and so are the partitions in it", "dir", path, "error", err)
			continue
		}
		if err != nil {
			return nil, err
		}
		d.dirs = append(d.dirs, logDir{path: path, lock: lock})
	}
	if !slices.ContainsFunc(b.LogDirs, d.IsOnline) {
		return nil, fmt.Errorf("none of the log directories %v can be used: "+
			"see the errors above, or choose other directories with log.dirs", b.LogDirs)
	}
	if err := d.readIdentities(static.ClusterID); err != nil {
		return nil, err
	}
	return d, nil
}

// dirPaths returns the paths of all log directories, with the metadata log directory first.
func dirPaths(b *config.Broker) []string {
	others := slices.DeleteFunc(slices.Clone(b.LogDirs), func(path string) bool { return path == b.MetadataDir })
	return append([]string{b.MetadataDir}, others...)
}

func lockDir(fsys vfs.FS, path string) (io.Closer, error) {
	// Other local users get no access, because records and the settings of connectors can be secret.
	if err := fsys.MkdirAll(path, 0o750); err != nil {
		return nil, newUnusableError(path, err)
	}
	lock, err := fsys.Lock(filepath.Join(path, LockFile))
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return nil, &LockedError{Path: path}
	case err != nil:
		return nil, newUnusableError(path, err)
	}
	return lock, nil
}

// readIdentities reads each meta.properties, and checks that all formatted directories belong to this node and to one
// cluster. configuredClusterID comes from CLUSTER_ID or --cluster-id, and may be empty.
func (d *Dirs) readIdentities(configuredClusterID string) error {
	d.ClusterID = configuredClusterID
	for i := range d.dirs {
		dir := &d.dirs[i]
		meta, err := checkpoint.ReadMetaProperties(d.fs, dir.path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
			return fmt.Errorf("log directory %s: %w", dir.path, err)
		case meta.NodeID == kafka.NoNode || meta.ClusterID == "":
			// A meta.properties file from a ZooKeeper-based cluster may have no node ID or cluster ID.
			return fmt.Errorf("%s does not name a node and a cluster: restore the file (it needs version=1, node.id "+
				"and cluster.id), or choose another directory with log.dirs",
				filepath.Join(dir.path, checkpoint.MetaPropertiesFile))
		case meta.NodeID != d.config.NodeID:
			return fmt.Errorf("log directory %s belongs to node %d, but node.id is %d: "+
				"set node.id=%d, or choose another directory with log.dirs",
				dir.path, meta.NodeID, d.config.NodeID, meta.NodeID)
		case configuredClusterID != "" && meta.ClusterID != configuredClusterID:
			return fmt.Errorf("log directory %s belongs to cluster %s, not to cluster %s: if the directory is right, "+
				"correct CLUSTER_ID or --cluster-id; otherwise choose another directory with log.dirs",
				dir.path, meta.ClusterID, configuredClusterID)
		case d.ClusterID != "" && meta.ClusterID != d.ClusterID:
			return fmt.Errorf("log directory %s belongs to cluster %s, and the one before it to cluster %s: "+
				"choose the directories of one cluster with log.dirs",
				dir.path, meta.ClusterID, d.ClusterID)
		}
		d.ClusterID = meta.ClusterID
		dir.meta = meta
	}
	return nil
}

// Unlock releases the locks of all directories.
func (d *Dirs) Unlock() {
	for _, dir := range d.dirs {
		// Ignore an error from closing the lock file, because the lock is released when the process exits.
		_ = dir.lock.Close()
	}
}

func (d *Dirs) metadataDir() *logDir { return &d.dirs[0] }

// IsOnline reports whether Open was able to lock the directory.
func (d *Dirs) IsOnline(path string) bool {
	return slices.ContainsFunc(d.dirs, func(dir logDir) bool { return dir.path == path })
}

// MetadataDirID returns the directory ID of the metadata log directory. It is zero before the directory is formatted.
func (d *Dirs) MetadataDirID() kafka.UUID { return d.metadataDir().meta.DirectoryID }

// IDs returns the directory IDs of those log directories in paths that are online. The order may differ from paths.
func (d *Dirs) IDs(paths []string) []kafka.UUID {
	var ids []kafka.UUID
	for _, dir := range d.dirs {
		if slices.Contains(paths, dir.path) {
			ids = append(ids, dir.meta.DirectoryID)
		}
	}
	return ids
}

// Format writes a meta.properties with a new directory ID to each directory that has no complete one. It generates
// ClusterID if that is empty.
func (d *Dirs) Format() error {
	if d.ClusterID == "" {
		d.ClusterID = kafka.NewUUID().String()
	}
	for i := range d.dirs {
		dir := &d.dirs[i]
		if dir.meta.Version == checkpoint.MetaPropertiesVersion && !dir.meta.DirectoryID.IsZero() {
			continue
		}
		dir.meta = checkpoint.MetaProperties{
			Version:     checkpoint.MetaPropertiesVersion,
			ClusterID:   d.ClusterID,
			NodeID:      d.config.NodeID,
			DirectoryID: kafka.NewUUID(),
		}
		if dir == d.metadataDir() && !d.reservedID.IsZero() {
			dir.meta.DirectoryID = d.reservedID
		}
		err := errors.Join(syncAncestors(d.fs, dir.path),
			checkpoint.WriteMetaProperties(d.fs, dir.path, dir.meta, time.Now()))
		if err != nil {
			return newUnusableError(dir.path, err)
		}
		d.logger.Info("Formatted log directory", "dir", dir.path, "cluster.id", d.ClusterID)
	}
	return nil
}

// syncAncestors syncs all parent directories of path. Open may have created them, and if their entries are not durable,
// a power failure can remove the whole log directory.
func syncAncestors(fsys vfs.FS, path string) error {
	for parent := filepath.Dir(path); parent != path; path, parent = parent, filepath.Dir(parent) {
		err := fsys.SyncDir(parent)
		if errors.Is(err, fs.ErrPermission) {
			// Stop at the first parent directory that the process has no permission to open. The process cannot have
			// created anything in it, so it needs no sync.
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// BootstrapCluster creates the metadata log of a new cluster in which this node is the only controller. The log starts
// with records, which must include the feature levels. Call Format first.
func (d *Dirs) BootstrapCluster(endpoints []quorum.Endpoint, records []metadata.Record) error {
	o := quorum.FormatOptions{Records: records}
	if len(d.config.Voters) == 0 {
		o.Voters = []quorum.Voter{quorum.StandaloneVoter(d.config.NodeID, d.MetadataDirID(), endpoints...)}
	}
	return quorum.Format(d.fs, d.config.MetadataDir, o, time.Now())
}

// PreviousBrokerEpoch returns the broker epoch stored in the clean shutdown files of the log directories in paths. It
// returns checkpoint.NoBrokerEpoch if a directory was not shut down cleanly or has lost partitions, or if the epochs
// differ.
func (d *Dirs) PreviousBrokerEpoch(paths []string) kafka.BrokerEpoch {
	previous := checkpoint.NoBrokerEpoch
	for i, path := range paths {
		epoch, clean, err := checkpoint.ReadCleanShutdown(d.fs, path)
		epochsDiffer := i > 0 && epoch != previous
		if err != nil || !clean || epochsDiffer || !d.hasAllPartitions(path, paths) {
			return checkpoint.NoBrokerEpoch
		}
		previous = epoch
	}
	return previous
}

// hasAllPartitions reports whether every partition that had records in the log directory path at shutdown still has a
// partition directory. It also searches allPaths, because the partition may have been moving between log directories.
// If one is missing, the shutdown must count as unclean, so that the broker's replicas do not remain eligible leaders
// (KIP-966).
func (d *Dirs) hasAllPartitions(path string, allPaths []string) bool {
	points, err := checkpoint.ReadOffsets(d.fs, filepath.Join(path, checkpoint.RecoveryPointFile))
	for tp, point := range points {
		hasPartition := func(dir string) bool {
			exists, _ := vfs.Exists(d.fs, filepath.Join(dir, tp.String()))
			return exists
		}
		if point > 0 && !hasPartition(path) && !slices.ContainsFunc(allPaths, hasPartition) {
			return false
		}
	}
	return err == nil
}
