package offline

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// metadataReader reads the metadata log and snapshots in a __cluster_metadata-0 directory.
type metadataReader struct {
	fs           vfs.FS
	partitionDir *partitionDir
	report       func(*Finding)
	onRead       func(int64) // onRead, if not nil, is a progress callback that receives the number of bytes read.
}

// loadedMetadata is the cluster metadata as of the end of the log.
type loadedMetadata struct {
	image *metadata.Image
	// snapshot is the path of the snapshot that the replay started from, or "" if it started from the empty image.
	snapshot string
}

// errUnreadableMetadata stops the reading of a metadata log segment or snapshot after corruption has been reported that
// makes the rest of the file unusable.
var errUnreadableMetadata = errors.New("the rest of the metadata cannot be read")

// load builds the metadata image from the newest intact snapshot and the log after it. If the metadata is damaged, load
// reports a finding and returns nil.
func (m *metadataReader) load(ctx context.Context) (*loadedMetadata, error) {
	snapshots := slices.Clone(m.partitionDir.metadataSnapshots)
	slices.Reverse(snapshots)
	l := &loadedMetadata{image: metadata.EmptyImage()}
	for _, s := range snapshots {
		if s.offset == 0 {
			continue // Skip the bootstrap snapshot, because its records are also in the log.
		}
		path := filepath.Join(m.partitionDir.path, s.name)
		image, err := m.loadSnapshot(ctx, path, s)
		if err != nil && !errors.Is(err, errUnreadableMetadata) {
			return nil, err
		}
		if err == nil {
			l.image = image
			l.snapshot = path
			break
		}
	}
	if err := m.replayLog(ctx, l); err != nil {
		if errors.Is(err, errUnreadableMetadata) {
			return nil, nil
		}
		return nil, err
	}
	return l, nil
}

// loadSnapshot builds an image from a snapshot file, and checks that the file has a header and a footer.
func (m *metadataReader) loadSnapshot(ctx context.Context, path string, s metadataSnapshot) (*metadata.Image, error) {
	bad := func(b *batch, format string, args ...any) error {
		f := newFinding(codeMetaSnapshot, path, format, args...)
		if b != nil {
			f.withPosition(b.position)
		}
		m.report(f)
		return errUnreadableMetadata
	}
	delta := metadata.NewDelta(metadata.EmptyImage())
	header, footer := false, false
	err := m.walk(ctx, path, 0, func(b *batch, v2 record.Batch) error {
		if footer {
			return bad(b, "a batch follows the footer")
		}
		if !v2.IsControl() {
			if !header {
				return bad(b, "the header is missing")
			}
			return m.replay(delta, path, b, v2)
		}
		for r, err := range v2.Records(maxBatchBytes) {
			if err != nil {
				return bad(b, "%s", errorReason(err))
			}
			kind, _, err := decodeControl(r.Key, r.Value)
			if err != nil {
				return bad(b, "%s", errorReason(err))
			}
			if b.position == 0 && kind == record.ControlSnapshotHeader.String() {
				header = true
			}
			footer = kind == record.ControlSnapshotFooter.String()
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if !header || !footer {
		return nil, bad(nil, "the file is incomplete: the header or footer is missing")
	}
	return delta.Apply(s.offset-1, s.epoch), nil
}

// walk calls visit for each valid batch in a file. If it encounters a corrupt batch, it reports a finding and returns
// errUnreadableMetadata. A torn batch at the end of the file is reported and ends the walk without an error.
func (m *metadataReader) walk(
	ctx context.Context, path string, from kafka.Offset, visit func(*batch, record.Batch) error,
) error {
	win, err := openWindow(m.fs, path)
	if err != nil {
		m.report(newFinding(codeUnreadable, path, "%v", err))
		return errUnreadableMetadata
	}
	defer win.close()
	win.onRead = m.onRead
	broken := false
	w := walker{window: win, next: from, report: func(f *Finding) {
		if f.Code != codeZeros.Name && f.Code != codeBatchTorn.Name {
			broken = true
		}
		m.report(f)
	}}
	return w.walk(ctx, func(b *batch) error {
		if broken {
			return errUnreadableMetadata
		}
		if b.data == nil || b.Magic != record.Magic {
			m.report(newFinding(codeBatchHeader, path, "unsupported batch with magic %d and %d bytes", b.Magic, b.Size).
				withPosition(b.position))
			return errUnreadableMetadata
		}
		v2 := record.Batch(b.data)
		if err := v2.Check(); err != nil {
			m.report(newFinding(codeBatchCRC, path, "%s", errorReason(err)).withPosition(b.position).
				withOffset(int64(b.Offset)))
			return errUnreadableMetadata
		}
		return visit(b, v2)
	})
}

// replay applies the metadata records of a batch to delta.
func (m *metadataReader) replay(delta *metadata.Delta, path string, b *batch, v2 record.Batch) error {
	for r, err := range v2.Records(maxBatchBytes) {
		if err != nil {
			m.report(newFinding(codeRecord, path, "%s", errorReason(err)).withPosition(b.position).
				withOffset(int64(b.Offset)))
			return errUnreadableMetadata
		}
		offset := int64(v2.Offset(&r))
		decoded, err := metadata.Decode(r.Value)
		if err != nil {
			m.report(newFinding(codeMetaRecord, path, "%v", err).withPosition(b.position).withOffset(offset))
			return errUnreadableMetadata
		}
		if err := delta.Replay(decoded); err != nil {
			m.report(newFinding(codeMetaReplay, path, "%s: %v", recordName(decoded), err).withPosition(b.position).
				withOffset(offset))
			return errUnreadableMetadata
		}
	}
	return nil
}

// replayLog replays the batches that follow the loaded image, and replaces the image with the result.
func (m *metadataReader) replayLog(ctx context.Context, l *loadedMetadata) error {
	start := l.image.Offset() + 1
	next, epoch := start, l.image.Epoch()
	delta := metadata.NewDelta(l.image)
	if n := len(m.partitionDir.segments); n > 0 && m.partitionDir.segments[0].base > start {
		m.report(newFinding(codeMetaGap, m.partitionDir.path,
			"the log begins at offset %d, but the newest intact snapshot ends at %d",
			m.partitionDir.segments[0].base, start))
		return errUnreadableMetadata
	}
	for i, s := range m.partitionDir.segments {
		if i+1 < len(m.partitionDir.segments) && m.partitionDir.segments[i+1].base <= start {
			continue
		}
		path := m.partitionDir.filePath(s.base, segment.LogSuffix)
		err := m.walk(ctx, path, s.base, func(b *batch, v2 record.Batch) error {
			switch {
			case v2.NextOffset() <= start:
				return nil
			case v2.BaseOffset() != next && v2.BaseOffset() >= start:
				m.report(newFinding(codeMetaGap, path, "offset %d follows %d", v2.BaseOffset(), next-1).
					withPosition(b.position).withOffset(int64(next)))
				return errUnreadableMetadata
			case v2.BaseOffset() < start:
				m.report(newFinding(codeMetaGap, path, "the snapshot at offset %d ends within a batch", start).
					withPosition(b.position).withOffset(int64(start)))
				return errUnreadableMetadata
			}
			next = v2.NextOffset()
			epoch = v2.LeaderEpoch()
			if v2.IsControl() {
				return nil
			}
			return m.replay(delta, path, b, v2)
		})
		if err != nil {
			return err
		}
	}
	l.image = delta.Apply(next-1, epoch)
	return nil
}

// LoadMetadata reads the cluster metadata from the log directories of a stopped node. One of dirs must be, or contain,
// __cluster_metadata-0. LoadMetadata passes problems to report, and returns an error if the metadata is missing or
// cannot be loaded.
func LoadMetadata(ctx context.Context, dirs []string, o MetadataOptions, report func(*Finding)) (*Metadata, error) {
	return loadMetadata(ctx, vfs.Default, dirs, o, report)
}

func loadMetadata(
	ctx context.Context, fsys vfs.FS, dirs []string, o MetadataOptions, report func(*Finding),
) (*Metadata, error) {
	f, err := findMetadata(fsys, dirs)
	if err != nil {
		return nil, err
	}
	m := metadataReader{fs: fsys, partitionDir: f, report: func(finding *Finding) {
		finding.Partition = f.tp.String()
		report(finding)
	}}
	l, err := m.load(ctx)
	if err != nil {
		return nil, err
	}
	if l == nil {
		return nil, fmt.Errorf("%s: the cluster metadata cannot be read", f.path)
	}
	return newMetadata(l, o), nil
}

// metadataDirName is the directory name of the only partition of __cluster_metadata.
const metadataDirName = kafka.ClusterMetadataTopic + "-0"

func findMetadata(fsys vfs.FS, dirs []string) (*partitionDir, error) {
	for _, dir := range dirs {
		path := dir
		if filepath.Base(filepath.Clean(dir)) != metadataDirName {
			path = filepath.Join(dir, metadataDirName)
		}
		exists, err := vfs.Exists(fsys, path)
		if err != nil {
			return nil, err
		}
		if !exists {
			if _, err := fsys.ReadDir(dir); err != nil {
				return nil, err
			}
			continue
		}
		f, err := scanPartitionDir(fsys, path)
		if err != nil {
			return nil, err
		}
		f.tp = kafka.TopicPartition{Topic: kafka.ClusterMetadataTopic}
		return f, nil
	}
	return nil, fmt.Errorf("no directory %s in %v: every node has one, including broker-only nodes, in "+
		"metadata.log.dir or the first directory of log.dirs", metadataDirName, dirs)
}
