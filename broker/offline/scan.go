package offline

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// lockFile is the name of the file that a running node locks in each log directory.
const lockFile = ".lock"

// logDir is the result of scanning a log directory.
type logDir struct {
	path string
	meta checkpoint.MetaProperties
	// formatted is true if meta.properties was read successfully.
	formatted bool
	// clean is true if the directory has a clean-shutdown marker.
	clean         bool
	partitionDirs []*partitionDir
	// single is true if the caller passed one partition directory rather than the entire log directory.
	single bool
	// metaReported is true if a problem with meta.properties has already been reported.
	metaReported bool
	// unknown lists the subdirectories that are not partition directories.
	unknown []string
	// offsets holds the entries of each offset checkpoint, keyed by file name.
	offsets map[string][]checkpoint.PartitionOffset
}

// offset returns a partition's offset in the named checkpoint file, and reports whether the file lists the partition.
func (d *logDir) offset(file string, tp kafka.TopicPartition) (kafka.Offset, bool) {
	offset, ok := kafka.Offset(0), false
	for _, e := range d.offsets[file] {
		if e.Partition == tp {
			offset = e.Offset // If a partition is listed twice, the last entry takes precedence.
			ok = true
		}
	}
	return offset, ok
}

// partitionDir is the result of scanning the directory of one partition.
type partitionDir struct {
	dir   *logDir
	path  string
	tp    kafka.TopicPartition
	state storage.DirState
	// topicID is zero if the topic ID is unknown.
	topicID  kafka.UUID
	segments []*segmentFiles
	// snapshots holds the offsets of the producer snapshots in ascending order.
	snapshots []kafka.Offset
	// metadataSnapshots lists the metadata snapshots, oldest first. Only __cluster_metadata-0 has any.
	metadataSnapshots                      []metadataSnapshot
	epochs, partitionMetadata, quorumState bool
	unfinished                             bool
	orphans                                []string
	size                                   int64 // size is the total size of all files in bytes.
}

// segmentFiles describes which files of one segment exist, and their sizes.
type segmentFiles struct {
	base kafka.Offset
	size int64 // size is the size of the .log file in bytes.
	// index, timeIndex and txnIndex are file sizes in bytes, or -1 if the file does not exist.
	index, timeIndex, txnIndex int64
	log                        bool
}

// metadataSnapshot identifies a snapshot file of the cluster metadata.
type metadataSnapshot struct {
	name   string
	offset kafka.Offset
	epoch  kafka.LeaderEpoch
}

func (f *partitionDir) isMetadata() bool { return f.tp.Topic == kafka.ClusterMetadataTopic }

func (f *partitionDir) filePath(base kafka.Offset, suffix string) string {
	return filepath.Join(f.path, segment.FileName(base, suffix))
}

// checkpointFiles lists the names of the offset checkpoint files in a log directory.
var checkpointFiles = []string{
	checkpoint.RecoveryPointFile, checkpoint.HighWatermarkFile, checkpoint.LogStartOffsetFile,
	checkpoint.CleanerOffsetFile,
}

// scanDir lists a log directory and parses its meta.properties and checkpoints. It passes problems with those files to
// report, and returns an error only if the directory itself cannot be read.
func scanDir(fsys vfs.FS, path string, report func(*Finding)) (*logDir, error) {
	entries, err := fsys.ReadDir(path)
	if err != nil {
		return nil, err
	}
	d := &logDir{path: path, offsets: map[string][]checkpoint.PartitionOffset{}}
	for _, entry := range entries {
		name := entry.Name()
		switch {
		case !vfs.IsDir(fsys, path, entry):
			d.parseFile(fsys, name, report)
		case storage.IsSystemDir(name):
		default:
			tp, state, ok := storage.ParseDirName(name)
			if !ok {
				d.unknown = append(d.unknown, filepath.Join(path, name))
				continue
			}
			f, err := scanPartitionDir(fsys, filepath.Join(path, name))
			if err != nil {
				report(newFinding(codeUnreadable, filepath.Join(path, name), "%v", err))
				continue
			}
			f.dir = d
			f.tp = tp
			f.state = state
			f.readTopicID(fsys, report)
			d.partitionDirs = append(d.partitionDirs, f)
		}
	}
	sorts.SortFunc(d.partitionDirs, func(a, b *partitionDir) int {
		return cmp.Or(a.tp.Compare(b.tp), strings.Compare(a.path, b.path))
	})
	return d, nil
}

// parseFile parses the named file if it is one of the log directory's metadata or checkpoint files.
func (d *logDir) parseFile(fsys vfs.FS, name string, report func(*Finding)) {
	path := filepath.Join(d.path, name)
	switch {
	case name == checkpoint.CleanShutdownFile:
		d.clean = true
	case name == checkpoint.MetaPropertiesFile:
		data, err := readSmallFile(fsys, path)
		if err == nil {
			d.meta, err = checkpoint.ParseMetaProperties(path, data)
		}
		if err != nil {
			d.metaReported = true
			report(newFinding(codeMeta, path, "%v", err))
			return
		}
		d.formatted = true
	case slices.Contains(checkpointFiles, name):
		data, err := readSmallFile(fsys, path)
		if err == nil {
			d.offsets[name], err = checkpoint.ParseOffsets(path, data)
		}
		if err != nil {
			report(newFinding(codeCheckpoint, path, "%v", err))
		}
	}
}

// scanPartitionDir lists a partition directory and groups its files by segment.
func scanPartitionDir(fsys vfs.FS, path string) (*partitionDir, error) {
	entries, err := fsys.ReadDir(path)
	if err != nil {
		return nil, err
	}
	f := &partitionDir{path: path}
	segments := map[kafka.Offset]*segmentFiles{}
	for _, entry := range entries {
		if entry.IsDir() {
			continue
		}
		info, err := entry.Info()
		if err != nil {
			return nil, err
		}
		f.size += info.Size()
		f.addFile(entry.Name(), info.Size(), segments)
	}
	for base, s := range segments {
		if s.log {
			f.segments = append(f.segments, s)
			continue
		}
		for suffix, size := range map[string]int64{
			segment.IndexSuffix:     s.index,
			segment.TimeIndexSuffix: s.timeIndex,
			segment.TxnIndexSuffix:  s.txnIndex,
		} {
			if size >= 0 {
				f.orphans = append(f.orphans, f.filePath(base, suffix))
			}
		}
	}
	sorts.Sort(f.orphans)
	sorts.Sort(f.snapshots)
	sorts.SortFunc(f.segments, func(a, b *segmentFiles) int { return cmp.Compare(a.base, b.base) })
	sorts.SortFunc(f.metadataSnapshots, func(a, b metadataSnapshot) int {
		return cmp.Or(cmp.Compare(a.epoch, b.epoch), cmp.Compare(a.offset, b.offset))
	})
	return f, nil
}

func (f *partitionDir) addFile(name string, size int64, segments map[kafka.Offset]*segmentFiles) {
	switch name {
	case leaderepoch.File:
		f.epochs = true
	case checkpoint.PartitionMetadataFile:
		f.partitionMetadata = true
	case quorum.StateFile:
		f.quorumState = true
	}
	if id, ok := snapshot.ParseName(name); ok {
		f.metadataSnapshots = append(f.metadataSnapshots, metadataSnapshot{name, id.Offset, id.Epoch})
		return
	}
	if offset, ok := producerstate.ParseSnapshotFileName(name); ok {
		f.snapshots = append(f.snapshots, offset)
		return
	}
	base, suffix, ok := segment.ParseFileName(name)
	switch {
	case !ok, strings.HasSuffix(name, segment.DeletedSuffix):
		return
	case strings.HasSuffix(name, segment.CleanedSuffix), strings.HasSuffix(name, segment.SwapSuffix):
		f.unfinished = true
		return
	}
	s := segments[base]
	if s == nil {
		s = &segmentFiles{base: base, index: -1, timeIndex: -1, txnIndex: -1}
	}
	switch suffix {
	case segment.LogSuffix:
		s.log = true
		s.size = size
	case segment.IndexSuffix:
		s.index = size
	case segment.TimeIndexSuffix:
		s.timeIndex = size
	case segment.TxnIndexSuffix:
		s.txnIndex = size
	default:
		return
	}
	segments[base] = s
}

// readTopicID reads the topic ID from partition.metadata.
func (f *partitionDir) readTopicID(fsys vfs.FS, report func(*Finding)) {
	if f.isMetadata() {
		f.topicID = kafka.MetadataTopicID
	}
	if !f.partitionMetadata {
		return
	}
	path := filepath.Join(f.path, checkpoint.PartitionMetadataFile)
	data, err := readSmallFile(fsys, path)
	var m checkpoint.PartitionMetadata
	if err == nil {
		m, err = checkpoint.ParsePartitionMetadata(path, data)
	}
	if err != nil {
		finding := newFinding(codeTopicIDFile, path, "%v", err)
		finding.Partition = f.tp.String()
		report(finding)
		return
	}
	f.topicID = m.TopicID
}
