package table

import (
	"bytes"
	"context"
	"fmt"

	"github.com/apache/iceberg-go"
)

// readManifestList returns the manifests of a snapshot, which may be nil.
func (d Directory) readManifestList(ctx context.Context, s *Snapshot) ([]iceberg.ManifestFile, error) {
	if s == nil {
		return nil, nil
	}
	data, err := d.read(ctx, s.ManifestList)
	if err != nil {
		return nil, err
	}
	manifests, err := iceberg.ReadManifestList(bytes.NewReader(data))
	if err != nil {
		return nil, fmt.Errorf("the manifest list %s is damaged: %w", s.ManifestList, err)
	}
	return manifests, nil
}

// readManifest returns the entries of a manifest, without those of removed files.
func (d Directory) readManifest(ctx context.Context, m iceberg.ManifestFile) ([]iceberg.ManifestEntry, error) {
	data, err := d.read(ctx, m.FilePath())
	if err != nil {
		return nil, err
	}
	entries, err := iceberg.ReadManifest(m, bytes.NewReader(data), true)
	if err == nil && int64(len(entries)) != liveFiles(m) {
		// An Avro file that is cut off between two blocks looks complete.
		err = fmt.Errorf("it has %d files instead of %d", len(entries), liveFiles(m))
	}
	if err != nil {
		return nil, fmt.Errorf("the manifest %s is damaged: %w", m.FilePath(), err)
	}
	return entries, nil
}

// keepEmptyBounds makes sure that an empty string stays a bound of the manifests' partition values. iceberg-go holds it
// as a nil slice, which would be written as null. Readers would then assume that all values are null, and would skip
// the manifest.
func keepEmptyBounds(manifests []iceberg.ManifestFile) {
	for i, m := range manifests {
		fields, isChanged := m.Partitions(), false // The fields are copies.
		for _, field := range fields {
			for _, bound := range []*[]byte{field.LowerBound, field.UpperBound} {
				if bound != nil && *bound == nil {
					*bound, isChanged = []byte{}, true
				}
			}
		}
		if isChanged {
			manifests[i] = iceberg.NewManifestFile(m.Version(), m.FilePath(), m.Length(), m.PartitionSpecID(),
				m.SnapshotID()).Content(m.ManifestContent()).SequenceNum(m.SequenceNum(), m.MinSequenceNum()).
				AddedFiles(m.AddedDataFiles()).AddedRows(m.AddedRows()).
				ExistingFiles(m.ExistingDataFiles()).ExistingRows(m.ExistingRows()).
				DeletedFiles(m.DeletedDataFiles()).DeletedRows(m.DeletedRows()).
				KeyMetadata(m.KeyMetadata()).Partitions(fields).Build()
		}
	}
}

func liveFiles(m iceberg.ManifestFile) int64 {
	return int64(m.AddedDataFiles() + m.ExistingDataFiles())
}

func isFull(m iceberg.ManifestFile) bool { return liveFiles(m) >= fullManifest }

// hasForeignDeletes reports whether a manifest lists delete files and was written by another program. Such files may
// refer to rows by their position, so rewriting a data file could bring deleted rows back.
func (d Directory) hasForeignDeletes(m iceberg.ManifestFile) bool {
	_, _, isOwn := d.parseName(m.FilePath())
	return !isOwn && m.ManifestContent() == iceberg.ManifestContentDeletes && liveFiles(m) > 0
}

// manifestWriters distributes entries to the new manifests of a Draft. The files of one manifest must have the same
// partition spec, and must all be data files or all be delete files.
type manifestWriters struct {
	draft *Draft
	table *Table
	open  map[manifestKind]*openManifest
}

type manifestKind struct {
	specID  int
	content iceberg.ManifestContent
}

type openManifest struct {
	writer  *iceberg.ManifestWriter
	data    bytes.Buffer
	entries int
}

// add writes the entry of a new file. If sequence is nil, the file gets the sequence number of the snapshot.
func (w *manifestWriters) add(ctx context.Context, f iceberg.DataFile, sequence *int64) error {
	w.draft.count(f, "added-data-files", "added-records", "added")
	entry := iceberg.NewManifestEntry(iceberg.EntryStatusADDED, &w.draft.snapshotID, sequence, nil, f)
	return w.write(ctx, entry, (*iceberg.ManifestWriter).Add)
}

// write passes an entry to the method write of its manifest, and stores the manifest if that makes it full.
func (w *manifestWriters) write(
	ctx context.Context, e iceberg.ManifestEntry, write func(*iceberg.ManifestWriter, iceberg.ManifestEntry) error,
) (err error) {
	kind := manifestKind{int(e.DataFile().SpecID()), iceberg.ManifestContentData}
	if e.DataFile().ContentType() != iceberg.EntryContentData {
		kind.content = iceberg.ManifestContentDeletes
	}
	m := w.open[kind]
	if m == nil {
		spec := w.table.SpecByID(kind.specID)
		if spec == nil {
			return fmt.Errorf("the table has lost its partition spec %d", kind.specID)
		}
		m = new(openManifest)
		m.writer, err = iceberg.NewManifestWriter(formatVersion, &m.data, *spec, w.table.Schema(), w.draft.snapshotID,
			iceberg.WithManifestWriterContent(kind.content))
		if err != nil {
			return err
		}
		if w.open == nil {
			w.open = map[manifestKind]*openManifest{}
		}
		w.open[kind] = m
	}
	if err := write(m.writer, e); err != nil {
		return err
	}
	m.entries++
	if m.entries >= fullManifest {
		return w.close(ctx, kind)
	}
	return nil
}

func (w *manifestWriters) close(ctx context.Context, kind manifestKind) error {
	m := w.open[kind]
	delete(w.open, kind)
	if err := m.writer.Close(); err != nil {
		return err
	}
	location, err := w.draft.writeAvro(ctx, "manifest", m.data.Bytes())
	if err != nil {
		return err
	}
	file, err := m.writer.ToManifestFile(location, int64(m.data.Len()))
	if err == nil {
		w.draft.added = append(w.draft.added, file)
	}
	return err
}

func (w *manifestWriters) closeAll(ctx context.Context) error {
	for kind := range w.open {
		if err := w.close(ctx, kind); err != nil {
			return err
		}
	}
	return nil
}
