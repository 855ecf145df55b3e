package admin

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/client/recordjson"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/schema/serde"
)

// partialSuffix ends the name of a file until all its records are durable.
const partialSuffix = ".partial"

// committedKind is the Kind of the file that is safe to produce again.
const committedKind = string(admin.DiscardCommitted)

// deliveredKind is the Kind of the file with the records that delay topics have delivered. The source's copy of a delay
// topic delivers them too.
const deliveredKind = "delivered"

// discardSaver is an admin.RecordSaver that writes files for 'moldau produce -i json'. It never overwrites a file.
//
// The name of a file has the time at which the topics were frozen. A command that is repeated after an interruption
// therefore finds the files of the earlier runs, and leaves out the records that they have.
type discardSaver struct {
	fsys vfs.FS
	dir  string
	// plan is updated by the failback before it saves the first record.
	plan *admin.FailbackPlan
	// onCommit is called when the files are durable, and before any record is discarded.
	onCommit func()

	// prefix starts the paths of the new files. It is empty until the first record.
	prefix string
	// isSaved has the records in the files of earlier runs.
	isSaved map[savedRecord]bool
	// files holds the new files by their Kind. durable lists those of earlier runs, and after Commit also the new ones.
	files   map[string]*discardFile
	durable []*discardFile
}

// savedRecord is a hash of the kind of a file and one of its lines.
type savedRecord [16]byte

func hashSaved(kind string, line []byte) savedRecord {
	sum := sha256.Sum256(append([]byte(kind), line...))
	return savedRecord(sum[:16])
}

// discardFile holds the saved records of one kind.
type discardFile struct {
	Path string `json:"path"`
	// Kind is an admin.DiscardKind, "delivered" or "internal". Only committedKind is safe to produce again. For
	// example, a record of _schemas could replace a schema that has got the same ID since the failover.
	Kind    string `json:"kind"`
	Records int64  `json:"records"`

	file   vfs.File
	writer *bufio.Writer
}

func newDiscardSaver(fsys vfs.FS, dir string, plan *admin.FailbackPlan) (*discardSaver, error) {
	if err := createDurableDir(fsys, filepath.Clean(dir)); err != nil {
		return nil, fmt.Errorf("--save: %w", err)
	}
	return &discardSaver{
		fsys: fsys, dir: dir, plan: plan, onCommit: func() {},
		isSaved: map[savedRecord]bool{}, files: map[string]*discardFile{},
	}, nil
}

// begin chooses the names of the new files, and reads the files that were written since a topic was frozen.
func (s *discardSaver) begin() error {
	firstMs, lastMs := int64(math.MaxInt64), int64(0)
	for _, d := range s.plan.Topics {
		firstMs, lastMs = min(firstMs, d.SinceMs), max(lastMs, d.SinceMs)
	}
	format := func(ms int64) string { return time.UnixMilli(ms).UTC().Format("20060102-150405") }
	s.prefix = filepath.Join(s.dir, s.plan.Mirror+"-"+format(lastMs)+"-"+strings.ToLower(rand.Text()[:4]))
	pattern := regexp.MustCompile("^" + regexp.QuoteMeta(s.plan.Mirror) + `-(\d{8}-\d{6})-\w{4}\.(\w+)\.jsonl$`)
	entries, err := s.fsys.ReadDir(s.dir)
	for _, entry := range entries {
		if match := pattern.FindStringSubmatch(entry.Name()); match != nil && match[1] >= format(firstMs) {
			err = cmp.Or(err, s.readEarlier(&discardFile{Path: filepath.Join(s.dir, entry.Name()), Kind: match[2]}))
		}
	}
	return err
}

func (s *discardSaver) readEarlier(f *discardFile) error {
	file, err := s.fsys.OpenFile(f.Path, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // The file is only read.
	s.durable = append(s.durable, f)
	for lines := bufio.NewReader(io.NewSectionReader(file, 0, math.MaxInt64)); ; f.Records++ {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		s.isSaved[hashSaved(f.Kind, line)] = true
	}
}

// createDurableDir creates a directory and its missing parents, so that they survive a power failure.
func createDurableDir(fsys vfs.FS, dir string) error {
	parent := filepath.Dir(dir)
	if exists, err := vfs.Exists(fsys, dir); exists || err != nil || parent == dir {
		return err
	}
	if err := createDurableDir(fsys, parent); err != nil {
		return err
	}
	if err := fsys.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return fsys.SyncDir(parent)
}

// Save implements admin.RecordSaver.
func (s *discardSaver) Save(r *kgo.Record, discardKind admin.DiscardKind) (err error) {
	kind := string(discardKind)
	switch {
	case discardKind == admin.DiscardOpen:
	case kafka.IsControlTopic(r.Topic) || admin.IsDelayState(r):
		kind = "internal"
	case extension.IsDelayProducer(kafka.ProducerID(r.ProducerID)):
		kind = deliveredKind
	}
	if s.prefix == "" {
		if err := s.begin(); err != nil {
			return err
		}
	}
	format := recordjson.Writer{KeyAs: serde.EncodingAuto, ValueAs: serde.EncodingAuto}
	line := append(format.Append(nil, recordjson.Decoded{Record: r}), '\n')
	if len(s.isSaved) > 0 && s.isSaved[hashSaved(kind, line)] {
		return nil
	}
	f := s.files[kind]
	if f == nil {
		f = &discardFile{Path: s.prefix + "." + kind + ".jsonl", Kind: kind}
		if f.file, err = s.fsys.OpenFile(f.Path+partialSuffix, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
			return err
		}
		f.writer = bufio.NewWriter(io.NewOffsetWriter(f.file, 0))
		s.files[kind] = f
	}
	f.Records++
	_, err = f.writer.Write(line)
	return err
}

// Commit implements admin.RecordSaver.
func (s *discardSaver) Commit() error {
	for _, kind := range sorts.SortedKeys(s.files) {
		f := s.files[kind]
		if err := f.writer.Flush(); err != nil {
			return err
		}
		if err := f.file.Sync(); err != nil {
			return err
		}
		if err := s.fsys.RenameNoReplace(f.Path+partialSuffix, f.Path); err != nil {
			return err
		}
		s.durable = append(s.durable, f)
	}
	// An earlier run may have been killed before this step.
	if err := s.fsys.SyncDir(filepath.Clean(s.dir)); err != nil {
		return err
	}
	s.onCommit()
	return nil
}

// close removes incomplete files. It ignores errors, because each record is either durable or still in its topic.
func (s *discardSaver) close() {
	for _, f := range s.files {
		_ = f.file.Close()
		_ = s.fsys.Remove(f.Path + partialSuffix)
	}
}
