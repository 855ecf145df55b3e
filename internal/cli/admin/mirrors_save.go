package admin

import (
	"bufio"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"path/filepath"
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
type discardSaver struct {
	fsys vfs.FS
	// prefix starts the paths of all files.
	prefix string
	// files holds the files by their Kind, and durable lists them after Commit.
	files   map[string]*discardFile
	durable []*discardFile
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

func newDiscardSaver(fsys vfs.FS, dir, mirror string, now time.Time) (*discardSaver, error) {
	if err := createDurableDir(fsys, filepath.Clean(dir)); err != nil {
		return nil, fmt.Errorf("--save: %w", err)
	}
	name := mirror + now.UTC().Format("-20060102-150405-") + strings.ToLower(rand.Text()[:4])
	return &discardSaver{fsys: fsys, prefix: filepath.Join(dir, name), files: map[string]*discardFile{}}, nil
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
	format := recordjson.Writer{KeyAs: serde.EncodingAuto, ValueAs: serde.EncodingAuto}
	_, err = f.writer.Write(append(format.Append(f.writer.AvailableBuffer(), recordjson.Decoded{Record: r}), '\n'))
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
		if err := s.fsys.SyncDir(filepath.Dir(f.Path)); err != nil {
			return err
		}
		s.durable = append(s.durable, f)
	}
	return nil
}

// close removes incomplete files. It ignores errors, because each record is either durable or still in its topic.
func (s *discardSaver) close() {
	for _, f := range s.files {
		_ = f.file.Close()
		_ = s.fsys.Remove(f.Path + partialSuffix)
	}
}
