package offline

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// maxVerifiers is the maximum number of partitions that are verified concurrently.
const maxVerifiers = 4

// VerifyOptions controls the progress reporting of Verify. The zero value is valid.
type VerifyOptions struct {
	// Progress, if not nil, is called periodically, possibly from several goroutines at once.
	Progress func(Progress)
}

// Progress describes how much of a verification is complete.
type Progress struct {
	// Bytes is the number of bytes read so far, and TotalBytes is the total size of the .log files.
	Bytes, TotalBytes int64
	// Partitions is the number of partitions verified so far, out of TotalPartitions.
	Partitions, TotalPartitions int
}

// Summary counts the verified items and the findings of each severity.
type Summary struct {
	Dirs       int   `json:"dirs"`
	Partitions int   `json:"partitions"`
	Segments   int64 `json:"segments"`
	Batches    int64 `json:"batches"`
	Records    int64 `json:"records"`
	Bytes      int64 `json:"bytes"`
	Errors     int   `json:"errors"`
	Warnings   int   `json:"warnings"`
	Infos      int   `json:"infos"`
}

// verifier verifies a set of log directories.
type verifier struct {
	fs       vfs.FS
	progress func(Progress)
	isLocked func(path string) (bool, error)

	dirs  []*logDir
	image *metadata.Image // image is the cluster metadata, or nil if it is unavailable.
	node  kafka.NodeID    // node is kafka.NoNode if the node ID is unknown.

	segments, batches, records, bytes atomic.Int64
	total                             Progress
	done                              atomic.Int64

	mu      sync.Mutex // mu guards the fields below and is held while emit runs.
	emit    func(*Finding) error
	summary Summary
	err     error // err is the first error that emit returned.
}

// Verify checks the log directories or individual partition directories of a stopped node, and calls emit for each
// finding. Calls to emit are never concurrent. The findings of one partition are emitted together, and partitions are
// in no particular order. Verify returns an error if emit fails, the context is canceled, or a directory cannot be
// read.
func Verify(ctx context.Context, dirs []string, o VerifyOptions, emit func(*Finding) error) (*Summary, error) {
	v := &verifier{fs: vfs.Default, progress: o.Progress, isLocked: vfs.IsLocked, emit: emit, node: kafka.NoNode}
	return v.verify(ctx, dirs)
}

func (v *verifier) verify(ctx context.Context, dirs []string) (*Summary, error) {
	for _, dir := range dirs {
		d, err := v.scan(dir)
		if err != nil {
			return nil, err
		}
		v.dirs = append(v.dirs, d)
	}
	v.summary.Dirs = len(v.dirs)
	v.checkOwners()
	if err := v.loadMetadata(ctx); err != nil {
		return nil, err
	}
	v.checkPartitionDirs()
	err := v.verifyPartitions(ctx)
	v.summary.Segments = v.segments.Load()
	v.summary.Batches = v.batches.Load()
	v.summary.Records = v.records.Load()
	v.summary.Bytes = v.bytes.Load()
	return &v.summary, errors.Join(err, v.err)
}

// report counts and emits one finding.
func (v *verifier) report(f *Finding) { v.reportAll([]*Finding{f}) }

func (v *verifier) reportAll(findings []*Finding) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, f := range findings {
		switch f.Severity {
		case Error:
			v.summary.Errors++
		case Warning:
			v.summary.Warnings++
		case Info:
			v.summary.Infos++
		}
		if v.err == nil {
			v.err = v.emit(f)
		}
	}
}

func (v *verifier) emitError() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.err
}

// scan lists dir, which is either a log directory or a single partition directory.
func (v *verifier) scan(dir string) (*logDir, error) {
	abs, err := filepath.Abs(dir)
	if err != nil {
		abs = dir
	}
	if tp, state, ok := storage.ParseDirName(filepath.Base(abs)); ok {
		f, err := scanPartitionDir(v.fs, dir)
		if err != nil {
			return nil, err
		}
		if len(f.segments) > 0 || f.partitionMetadata {
			// A path with segments is a partition directory. So is a path with only a partition.metadata file, because
			// a partition may have lost all its segments.
			d := &logDir{path: filepath.Dir(dir), partitionDirs: []*partitionDir{f}, single: true}
			f.dir = d
			f.tp = tp
			f.state = state
			f.readTopicID(v.fs, v.report)
			return d, nil
		}
	}
	d, err := scanDir(v.fs, dir, v.report)
	if err != nil {
		return nil, err
	}
	if len(d.partitionDirs) == 0 && !d.formatted {
		return nil, fmt.Errorf(
			"%s is not a log directory: it contains neither meta.properties nor partition directories", dir)
	}
	locked, err := v.isLocked(filepath.Join(dir, lockFile))
	if err != nil {
		v.report(newFinding(codeUnreadable, filepath.Join(dir, lockFile), "%v", err).withSeverity(Warning))
	}
	if locked {
		v.report(newFinding(codeRunning, dir, "a running node is using the directory"))
	}
	return d, nil
}

// checkOwners checks that the log directories belong to the same node and cluster and have distinct directory IDs.
func (v *verifier) checkOwners() {
	var first *logDir
	ids := map[kafka.UUID]*logDir{}
	for _, d := range v.dirs {
		if d.single {
			continue
		}
		if !d.formatted {
			if !d.metaReported {
				v.report(newFinding(codeMeta, d.path, "meta.properties is missing"))
			}
			continue
		}
		if other := ids[d.meta.DirectoryID]; other != nil && !d.meta.DirectoryID.IsZero() {
			v.report(newFinding(codeSameDirectory, d.path, "directory ID %v is also used by %s",
				d.meta.DirectoryID, other.path))
		}
		ids[d.meta.DirectoryID] = d
		if first == nil {
			first = d
			v.node = d.meta.NodeID
			continue
		}
		if d.meta.NodeID != first.meta.NodeID || d.meta.ClusterID != first.meta.ClusterID {
			v.report(newFinding(codeMetaDiffer, d.path,
				"the directory belongs to node %d of cluster %s, but %s belongs to node %d of cluster %s",
				d.meta.NodeID, d.meta.ClusterID, first.path, first.meta.NodeID, first.meta.ClusterID))
		}
	}
}

// loadMetadata loads the cluster metadata if one of the directories contains it.
func (v *verifier) loadMetadata(ctx context.Context) error {
	for _, d := range v.dirs {
		for _, f := range d.partitionDirs {
			if !f.isMetadata() || f.state != storage.DirOK {
				continue
			}
			v.checkQuorumState(f)
			r := newReporter(f.tp.String(), func(f *Finding) error {
				v.report(f)
				return nil
			})
			m := metadataReader{fs: v.fs, partitionDir: f, report: func(f *Finding) {
				// Report only problems with the metadata's content here. Problems with its files are reported later,
				// when the metadata log is verified like any other partition.
				if strings.HasPrefix(f.Code, "metadata-") {
					r.report(f)
				}
			}}
			l, err := m.load(ctx)
			if err != nil {
				return err
			}
			if l != nil {
				v.image = l.image
			}
			return nil
		}
	}
	if len(v.dirs) > 0 && !v.dirs[0].single {
		v.report(newFinding(codeNoMetadata, v.dirs[0].path, "topic IDs and replicas are not checked"))
	}
	return nil
}

// verifyPartitions verifies all partitions, up to maxVerifiers at a time.
func (v *verifier) verifyPartitions(ctx context.Context) error {
	var all []*partitionDir
	for _, d := range v.dirs {
		for _, f := range d.partitionDirs {
			if f.state == storage.DirDeleted {
				continue
			}
			all = append(all, f)
			for _, s := range f.segments {
				v.total.TotalBytes += s.size
			}
		}
	}
	v.summary.Partitions = len(all)
	v.total.TotalPartitions = len(all)
	jobs := make(chan *partitionDir)
	errs := make(chan error, maxVerifiers)
	workers := min(maxVerifiers, runtime.GOMAXPROCS(0))
	for range workers {
		go func() {
			var err error
			for f := range jobs {
				if err == nil && ctx.Err() == nil && v.emitError() == nil {
					err = v.verifyPartition(ctx, f)
				}
			}
			errs <- err
		}()
	}
	for _, f := range all {
		jobs <- f
	}
	close(jobs)
	var err error
	for range workers {
		err = errors.Join(err, <-errs)
	}
	return errors.Join(err, ctx.Err())
}

func (v *verifier) verifyPartition(ctx context.Context, f *partitionDir) error {
	var findings []*Finding
	r := newReporter(f.tp.String(), func(f *Finding) error {
		findings = append(findings, f)
		return nil
	})
	c := newPartitionCheck(v, f, r.report)
	err := c.run(ctx)
	v.done.Add(1)
	v.addProgress(0)
	v.reportAll(findings)
	return err
}

// addProgress adds n to the number of bytes read and reports the progress.
func (v *verifier) addProgress(n int64) {
	bytes := v.bytes.Add(n)
	if v.progress != nil {
		p := v.total
		p.Bytes = bytes
		p.Partitions = int(v.done.Load())
		v.progress(p)
	}
}
