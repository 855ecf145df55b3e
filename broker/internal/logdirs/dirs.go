package broker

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

// lockFile keeps two processes from using one log directory, as in Kafka.
const lockFile = ".lock"

// logDir is one log directory of this node, locked, and formatted by format.
type logDir struct {
	path string
	meta checkpoint.MetaProperties
	lock io.Closer
}

// logDirs are the node's log directories; the metadata log's is among them.
type logDirs struct {
	fs        vfs.FS
	dirs      []logDir
	clusterID string
	metadata  logDir
}

// openLogDirs locks every log directory, and changes nothing in it. The cluster's id is empty if
// no directory and no setting tells it. A directory of another cluster or node, or in use, is an
// error that says what to do. One that cannot be used is left out, and the others live on
// (KIP-112), unless it is the metadata log's or the last one.
func openLogDirs(cfg Config, static *config.Static) (_ *logDirs, err error) {
	d := &logDirs{fs: cfg.fs}
	defer func() {
		if err != nil {
			d.unlock()
		}
	}()
	b := static.Broker
	// The metadata log's comes first and is formatted first: as long as it is new, so are the others.
	paths := append([]string{b.MetadataDir}, slices.DeleteFunc(slices.Clone(b.LogDirs), func(path string) bool { return path == b.MetadataDir })...)
	for _, path := range paths {
		lock, err := lockLogDir(cfg.fs, path)
		if unusable := (*unusableError)(nil); errors.As(err, &unusable) && path != b.MetadataDir {
			cfg.Logger.Error("A log directory is offline, and so are the partitions in it", "dir", path, "error", err)
			continue
		}
		if err != nil {
			return nil, err
		}
		d.dirs = append(d.dirs, logDir{path: path, lock: lock})
	}
	if !slices.ContainsFunc(d.dirs, func(dir logDir) bool { return slices.Contains(b.LogDirs, dir.path) }) {
		return nil, fmt.Errorf("none of the log directories %v can be used: see the errors above, or choose other directories with log.dirs", b.LogDirs)
	}
	if err := d.identify(static); err != nil {
		return nil, err
	}
	d.metadata = d.metadataDir(b)
	return d, nil
}

func lockLogDir(fsys vfs.FS, path string) (io.Closer, error) {
	if err := fsys.MkdirAll(path, 0o755); err != nil {
		return nil, unusable(path, err)
	}
	lock, err := fsys.Lock(filepath.Join(path, lockFile))
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return nil, fmt.Errorf("log directory %s is in use by another process: stop that process, or choose another directory with log.dirs", path)
	case err != nil:
		return nil, unusable(path, err)
	}
	return lock, nil
}

// unusableError says that a log directory's disk or rights forbid its use.
type unusableError struct {
	path string
	err  error
}

func unusable(path string, err error) error { return &unusableError{path, err} }

func (e *unusableError) Unwrap() error { return e.err }

func (e *unusableError) Error() string {
	if errors.Is(e.err, fs.ErrPermission) {
		return fmt.Sprintf("log directory %s is not writable: %v; give this user the right to write there, or choose another directory with log.dirs", e.path, e.err)
	}
	return fmt.Sprintf("log directory %s cannot be used: %v; choose another directory with log.dirs", e.path, e.err)
}

// identify reads whose directories these are.
func (d *logDirs) identify(static *config.Static) error {
	d.clusterID = static.ClusterID
	for i := range d.dirs {
		dir := &d.dirs[i]
		meta, err := checkpoint.ReadMetaProperties(d.fs, dir.path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("log directory %s: %w", dir.path, err)
		}
		if meta.NodeID == kafka.NoNode || meta.ClusterID == "" { // Without a version, as ZooKeeper's were, it may be incomplete.
			return fmt.Errorf("%s does not name a node and a cluster: restore the file (version=1, node.id and cluster.id are what it needs), or choose another directory with log.dirs",
				filepath.Join(dir.path, checkpoint.MetaPropertiesFile))
		}
		if meta.NodeID != static.Broker.NodeID {
			return fmt.Errorf("log directory %s belongs to node %d, but node.id is %d: set node.id=%d, or choose another directory with log.dirs",
				dir.path, meta.NodeID, static.Broker.NodeID, meta.NodeID)
		}
		if d.clusterID != "" && meta.ClusterID != d.clusterID {
			return otherCluster(dir, meta.ClusterID, d.clusterID, static.ClusterID)
		}
		d.clusterID, dir.meta = meta.ClusterID, meta
	}
	return nil
}

// otherCluster says which of the two is to be changed: what the environment asks
// for, or the list of directories.
func otherCluster(dir *logDir, has, want, environment string) error {
	if environment != "" {
		return fmt.Errorf("log directory %s belongs to cluster %s, not to cluster %s: if the directory is right, correct CLUSTER_ID or --cluster-id; else choose another with log.dirs, or empty it if it was formatted by mistake",
			dir.path, has, want)
	}
	return fmt.Errorf("log directory %s belongs to cluster %s, and the one before it to cluster %s: choose the directories of one cluster with log.dirs",
		dir.path, has, want)
}

func (d *logDirs) metadataDir(b *config.Broker) logDir {
	return d.dirs[slices.IndexFunc(d.dirs, func(dir logDir) bool { return dir.path == b.MetadataDir })]
}

// format returns every directory that has none its identity.
func (d *logDirs) format(b *config.Broker, logger *slog.Logger) error {
	fresh := d.clusterID == "" || !slices.ContainsFunc(d.dirs, func(dir logDir) bool { return dir.meta.ClusterID != "" })
	if d.clusterID == "" {
		d.clusterID = kafka.NewUUID().String()
	}
	for i := range d.dirs {
		dir := &d.dirs[i]
		if dir.meta.Version == checkpoint.MetaPropertiesVersion && !dir.meta.DirectoryID.IsZero() {
			continue
		}
		dir.meta = checkpoint.MetaProperties{
			Version: checkpoint.MetaPropertiesVersion, ClusterID: d.clusterID, NodeID: b.NodeID, DirectoryID: kafka.NewUUID(),
		}
		if err := errors.Join(syncAncestors(d.fs, dir.path), checkpoint.WriteMetaProperties(d.fs, dir.path, dir.meta, time.Now())); err != nil {
			return unusable(dir.path, err)
		}
		logger.Info("Formatted log directory", "dir", dir.path, "cluster.id", d.clusterID, "new cluster", fresh && b.IsController)
	}
	d.metadata = d.metadataDir(b)
	return nil
}

// formatMetadata writes what the metadata log of a new cluster begins with: its features, and
// records besides.
func (d *logDirs) formatMetadata(b *config.Broker, endpoints []quorum.Endpoint, records ...metadata.Record) error {
	o := quorum.FormatOptions{Records: append(metadata.BootstrapRecords(metadata.NewestMetadataVersion), records...)}
	if len(b.Voters) == 0 {
		o.Voters = []quorum.Voter{quorum.StandaloneVoter(b.NodeID, d.metadata.meta.DirectoryID, endpoints...)}
	}
	return quorum.Format(d.fs, d.metadata.path, o, time.Now())
}

// syncAncestors makes the directory's own name durable, and those of the directories
// above it: the start may have created them, and without them a power failure
// would take everything.
func syncAncestors(fsys vfs.FS, path string) error {
	for above := filepath.Dir(path); above != path; path, above = above, filepath.Dir(above) {
		if err := fsys.SyncDir(above); errors.Is(err, fs.ErrPermission) {
			return nil // Nor can this user have created anything there.
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (d *logDirs) unlock() {
	for _, dir := range d.dirs {
		if dir.lock != nil {
			_ = dir.lock.Close() // The process ends, or another one takes over.
		}
	}
}

// ids returns the directory ids of those paths.
func (d *logDirs) ids(paths []string) []kafka.UUID {
	var ids []kafka.UUID
	for _, dir := range d.dirs {
		if slices.Contains(paths, dir.path) {
			ids = append(ids, dir.meta.DirectoryID)
		}
	}
	return ids
}

// previousBrokerEpoch returns the broker epoch that has shut all of those
// directories down cleanly; checkpoint.NoBrokerEpoch if there is none.
func (d *logDirs) previousBrokerEpoch(paths []string) kafka.BrokerEpoch {
	previous := checkpoint.NoBrokerEpoch
	for i, path := range paths {
		epoch, clean, err := checkpoint.ReadCleanShutdown(d.fs, path)
		if err != nil || !clean || i > 0 && epoch != previous || !d.complete(path, paths) {
			return checkpoint.NoBrokerEpoch
		}
		previous = epoch
	}
	return previous
}

// complete reports whether the partitions that had records in a log directory when it was shut down
// still have their directories. If not, its replicas must not stay eligible to lead (KIP-966). One that
// was on its way there has its directory in another of all.
func (d *logDirs) complete(path string, all []string) bool {
	points, err := checkpoint.ReadOffsets(d.fs, filepath.Join(path, checkpoint.RecoveryPointFile))
	for tp, point := range points {
		hasFolder := func(dir string) bool {
			there, _ := vfs.Exists(d.fs, filepath.Join(dir, tp.String()))
			return there
		}
		if point > 0 && !hasFolder(path) && !slices.ContainsFunc(all, hasFolder) {
			return false
		}
	}
	return err == nil
}
