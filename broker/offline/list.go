package offline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Partition describes one partition directory in a log directory.
type Partition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// State is ok, deleted, stray or future. A replica that is not in the cluster metadata is also reported as stray.
	State   string `json:"state"`
	TopicID string `json:"topicId,omitempty"`
	// Dir is the path of the log directory, and DirName is the name of the partition directory in it.
	Dir      string `json:"dir"`
	DirName  string `json:"dirName"`
	Segments int    `json:"segments"`
	// Size is the total size of all files in bytes.
	Size           int64 `json:"size"`
	LogStartOffset int64 `json:"logStartOffset"`
	// LogEndOffset is the offset of the next record, ignoring a torn batch at the end. It is -1 if the end of the log
	// is corrupt.
	LogEndOffset int64 `json:"logEndOffset"`
	// HighWatermark and RecoveryPoint come from the checkpoint files. They are -1 if there is no entry.
	HighWatermark int64 `json:"highWatermark"`
	RecoveryPoint int64 `json:"recoveryPoint"`
}

// List returns the partitions in the log directories of a stopped node, ordered by directory and name. It reads only
// the end of each log. It passes problems to report with the same severity as Verify.
func List(ctx context.Context, dirs []string, report func(*Finding)) ([]Partition, error) {
	v := &verifier{fs: vfs.Default, isLocked: vfs.IsLocked, node: kafka.NoNode}
	return v.list(ctx, dirs, report)
}

func (v *verifier) list(ctx context.Context, dirs []string, report func(*Finding)) ([]Partition, error) {
	v.emit = func(f *Finding) error {
		report(f)
		return nil
	}
	for _, dir := range dirs {
		d, err := v.scan(dir)
		if err != nil {
			return nil, err
		}
		v.dirs = append(v.dirs, d)
	}
	v.checkOwners()
	if err := v.loadMetadata(ctx); err != nil {
		return nil, err
	}
	stray := map[string]bool{}
	v.emit = func(f *Finding) error {
		if f.Code == codeStray.Name || f.Code == codeTopicID.Name {
			stray[f.File] = true
		}
		return nil
	}
	var all []Partition
	for _, d := range v.dirs {
		for _, f := range d.partitionDirs {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			v.checkPartitionDir(f)
			p, err := v.describe(f, report)
			if err != nil {
				return nil, err
			}
			if stray[f.path] {
				p.State = string(storage.DirStray)
			}
			all = append(all, p)
		}
	}
	return all, nil
}

func (v *verifier) describe(f *partitionDir, report func(*Finding)) (Partition, error) {
	d := f.dir
	p := Partition{
		Topic:         f.tp.Topic,
		Partition:     f.tp.Partition,
		State:         string(f.state),
		Dir:           d.path,
		DirName:       filepath.Base(f.path),
		Segments:      len(f.segments),
		Size:          f.size,
		HighWatermark: -1,
		RecoveryPoint: -1,
	}
	if !f.topicID.IsZero() {
		p.TopicID = f.topicID.String()
	}
	if offset, ok := d.offset(checkpoint.HighWatermarkFile, f.tp); ok && f.state == storage.DirOK {
		p.HighWatermark = int64(offset)
	}
	if offset, ok := d.offset(checkpoint.RecoveryPointFile, f.tp); ok && f.state == storage.DirOK {
		p.RecoveryPoint = int64(offset)
	}
	if len(f.segments) == 0 {
		return p, nil
	}
	p.LogStartOffset = int64(f.segments[0].base)
	if offset, ok := d.offset(checkpoint.LogStartOffsetFile, f.tp); ok && f.state == storage.DirOK {
		p.LogStartOffset = max(p.LogStartOffset, int64(offset))
	}
	if f.state == storage.DirDeleted {
		report = func(*Finding) {} // The node removes a deleted directory at startup, so damage in it does not matter.
	}
	lost := false
	end, err := v.logEnd(f, f.segments[len(f.segments)-1], func(finding *Finding) {
		lost = lost || finding.Severity == Error
		report(finding)
	})
	p.LogEndOffset = int64(end)
	if err == nil && !lost {
		f.checkCheckpoints(end, report)
	}
	return p, err
}

// logEnd returns the offset after the last batch of the last segment, or noOffset if the segment is corrupt.
func (v *verifier) logEnd(f *partitionDir, s *segmentFiles, report func(*Finding)) (kafka.Offset, error) {
	path := f.filePath(s.base, segment.LogSuffix)
	win, err := openWindow(v.fs, path)
	if err != nil {
		return noOffset, err
	}
	defer win.close()
	damaged := false
	w := walker{window: win, next: s.base, position: v.lastIndexedPosition(f, s, win), report: func(finding *Finding) {
		finding.Partition = f.tp.String()
		if finding.Code != codeZeros.Name && finding.Code != codeBatchTorn.Name {
			damaged = true
		}
		report(finding.withTailSeverity(!f.dir.clean))
	}}
	err = w.walk(context.Background(), func(b *batch) error {
		if !b.isValid() {
			w.report(newChecksumFinding(path, b))
		}
		if damaged {
			return errUnreadableMetadata
		}
		return nil
	})
	if damaged {
		return noOffset, nil
	}
	if err != nil {
		return noOffset, fmt.Errorf("%s: %w", path, err)
	}
	return w.next, nil
}

// lastIndexedPosition returns the file position of the last complete batch that the offset index points to, or 0 if
// there is none. It skips a torn batch, because the log end offset must then be read from an earlier batch.
func (v *verifier) lastIndexedPosition(f *partitionDir, s *segmentFiles, log *window) int64 {
	const width = segment.OffsetIndexEntrySize
	if s.index < width {
		return 0
	}
	win, err := openWindow(v.fs, f.filePath(s.base, segment.IndexSuffix))
	if err != nil {
		return 0
	}
	defer win.close()
	for at := win.size - win.size%width - width; at >= 0; at -= width {
		b, err := win.bytesAt(at, width)
		if err != nil {
			return 0
		}
		if allZero(b) {
			if at < win.size-2*windowBytes {
				// Stop the backward search for the last index entry if the file ends in a long run of preallocated
				// zeros. The segment is then scanned from its start.
				return 0
			}
			continue
		}
		e := segment.ParseOffsetIndexEntry(s.base, b)
		if e.Position >= log.size {
			continue
		}
		if e.Position < 0 {
			return 0
		}
		head, err := log.bytesAt(e.Position, record.HeaderSize)
		if err != nil {
			return 0
		}
		p, err := record.Peek(head)
		exceedsFile := err == nil && int64(p.Size) > log.size-e.Position
		if errors.Is(err, io.ErrUnexpectedEOF) || exceedsFile {
			continue
		}
		if err != nil || p.Magic != record.Magic || record.Batch(head).LastOffset() != e.Offset {
			return 0
		}
		return e.Position
	}
	return 0
}
