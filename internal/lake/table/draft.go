package table

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"math"
	mathrand "math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/apache/iceberg-go"
)

// These are the keys of a snapshot's summary that other code reads.
const (
	TotalRecords     = "total-records"
	TotalSize        = "total-files-size"
	TotalDataFiles   = "total-data-files"
	TotalDeleteFiles = "total-delete-files"

	addedSize   = "added-files-size"
	removedSize = "removed-files-size"
)

// fullManifest is the number of files at which a manifest is full.
const fullManifest = 1000

// Draft collects the files of a future snapshot. It either appends files or replaces them, but not both.
type Draft struct {
	dir        Directory
	tableUUID  string
	base       int64
	snapshotID int64

	// added holds the new manifests, and replaced the URLs of those that they replace.
	added    []iceberg.ManifestFile
	replaced map[string]bool
	// removesFiles is true if the snapshot removes data files or delete files.
	removesFiles bool
	// counts holds the summary's counts of added and removed files, rows and bytes.
	counts map[string]int64
}

// NewDraft begins a snapshot for t or for a later version of it.
func (t *Table) NewDraft() *Draft {
	return &Draft{
		dir: t.Dir, tableUUID: t.UUID, base: t.LastSequenceNumber,
		snapshotID: 1 + mathrand.Int64N(math.MaxInt64), //nolint:gosec // The ID is not a secret.
		replaced:   map[string]bool{}, counts: map[string]int64{},
	}
}

// NewFile returns an unused URL for a Parquet file that has the schema with the given ID.
func (d *Draft) NewFile(schemaID int) string {
	return fmt.Sprintf("%s/data/%s-%d-schema%d-%s.parquet", d.dir.URL, d.dir.tag, d.base, schemaID, rand.Text())
}

// writeAvro stores a manifest or a manifest list, and returns its URL.
func (d *Draft) writeAvro(ctx context.Context, kind string, data []byte) (string, error) {
	name := fmt.Sprintf("metadata/%s-%d-%s-%s.avro", d.dir.tag, d.base, kind, rand.Text())
	return d.dir.URL + "/" + name, d.dir.write(ctx, name, data)
}

// Append writes the manifests that add data files and delete files. t must have the specs of all files.
func (d *Draft) Append(ctx context.Context, t *Table, files []iceberg.DataFile) error {
	w := manifestWriters{draft: d, table: t}
	for _, f := range files {
		if err := w.add(ctx, f, nil); err != nil {
			return err
		}
	}
	return w.closeAll(ctx)
}

// Replace writes the manifests that remove some files of an Inventory, and add others with the same rows. The new files
// get the data sequence number sequence, so delete files with a higher number apply to them. Replace also merges all
// manifests that are not full.
func (d *Draft) Replace(
	ctx context.Context, inventory *Inventory, removed []*File, added []iceberg.DataFile, sequence int64,
) error {
	isRemoved := map[string]bool{}
	for _, f := range removed {
		isRemoved[f.URL], d.replaced[f.manifest], d.removesFiles = true, true, true
	}
	w := manifestWriters{draft: d, table: inventory.table}
	for _, m := range inventory.manifests {
		if !d.replaced[m.FilePath()] && isFull(m) {
			continue
		}
		d.replaced[m.FilePath()] = true
		entries, err := d.dir.readManifest(ctx, m)
		if err != nil {
			return err
		}
		for _, e := range entries {
			write := (*iceberg.ManifestWriter).Existing
			if f := e.DataFile(); isRemoved[f.FilePath()] {
				write = (*iceberg.ManifestWriter).Delete
				d.count(f, "deleted-data-files", "deleted-records", "removed")
			}
			if err := w.write(ctx, e, write); err != nil {
				return err
			}
		}
	}
	for _, f := range added {
		if err := w.add(ctx, f, &sequence); err != nil {
			return err
		}
	}
	return w.closeAll(ctx)
}

// count adds a file to the summary. The first two names are for a data file. verb is "added" or "removed".
func (d *Draft) count(f iceberg.DataFile, files, rows, verb string) {
	if f.ContentType() != iceberg.EntryContentData {
		files, rows = verb+"-delete-files", verb+"-equality-deletes"
	}
	d.counts[files]++
	d.counts[rows] += f.Count()
	d.counts[verb+"-files-size"] += f.FileSizeBytes()
}

// IsIn reports whether the draft has become a snapshot of t.
func (d *Draft) IsIn(t *Table) bool { return t.SnapshotByID(d.snapshotID) != nil }

// Change writes a manifest list, and returns the change that makes the draft the current snapshot of t. The change also
// expires the snapshots that were replaced more than retention ago. It returns ErrObsolete if the draft is too old, or
// if another snapshot has touched the files that it replaces.
func (d *Draft) Change(ctx context.Context, t *Table, checkpoint Checkpoint, retention time.Duration) (Change, error) {
	if t.UUID != d.tableUUID {
		return Change{}, fmt.Errorf("%w, because the table was created again", ErrObsolete)
	}
	if d.base < t.Fence() {
		return Change{}, ErrTooSlow
	}
	manifests, err := d.manifestsAfter(ctx, t)
	if err != nil {
		return Change{}, err
	}
	s := &Snapshot{ID: d.snapshotID, SequenceNumber: t.LastSequenceNumber + 1, SchemaID: t.CurrentSchemaID}
	s.TimestampMs = max(time.Now().UnixMilli(), t.LastUpdatedMs)
	var parentID *int64
	if parent := t.Current(); parent != nil {
		s.ParentID, parentID = parent.ID, &parent.ID
	}
	keepEmptyBounds(manifests)
	var list bytes.Buffer
	err = iceberg.WriteManifestList(formatVersion, &list, s.ID, parentID, &s.SequenceNumber, 0, manifests)
	if err != nil {
		return Change{}, err
	}
	if s.ManifestList, err = d.writeAvro(ctx, "list", list.Bytes()); err != nil {
		return Change{}, err
	}
	change := Change{snapshot: s}
	s.Summary, change.properties = checkpoint.encode()
	d.summarize(s.Summary, t.Current(), manifests)
	var oldest *Snapshot
	oldest, change.expired = t.expiry(time.Now().Add(-retention))
	if oldest != nil {
		change.properties[fenceKey] = strconv.FormatInt(max(t.Fence(), oldest.SequenceNumber), 10)
	}
	return change, nil
}

// manifestsAfter returns the manifests that t would have with the draft.
func (d *Draft) manifestsAfter(ctx context.Context, t *Table) ([]iceberg.ManifestFile, error) {
	current, err := d.dir.readManifestList(ctx, t.Current())
	if err != nil {
		return nil, err
	}
	if d.removesFiles && slices.ContainsFunc(current, d.dir.hasForeignDeletes) {
		return nil, fmt.Errorf("%w, because another program has deleted rows", ErrObsolete)
	}
	before := len(current)
	current = slices.DeleteFunc(current, func(m iceberg.ManifestFile) bool { return d.replaced[m.FilePath()] })
	if before-len(current) != len(d.replaced) {
		return nil, fmt.Errorf("%w, because another writer has merged the same files", ErrObsolete)
	}
	return slices.Concat(d.added, current), nil
}

// summarize adds Iceberg's standard entries to the summary of the new snapshot.
func (d *Draft) summarize(summary map[string]string, parent *Snapshot, manifests []iceberg.ManifestFile) {
	switch {
	case len(d.replaced) > 0:
		summary["operation"] = "replace"
	case d.counts["added-delete-files"] > 0:
		summary["operation"] = "overwrite"
	default:
		summary["operation"] = "append"
	}
	totals := map[string]int64{
		TotalSize:    parent.Count(TotalSize) + d.counts[addedSize] - d.counts[removedSize],
		TotalRecords: 0, TotalDataFiles: 0, TotalDeleteFiles: 0,
	}
	for _, m := range manifests {
		if m.ManifestContent() == iceberg.ManifestContentData {
			totals[TotalDataFiles] += liveFiles(m)
			totals[TotalRecords] += m.AddedRows() + m.ExistingRows()
		} else {
			totals[TotalDeleteFiles] += liveFiles(m)
		}
	}
	for _, counts := range []map[string]int64{d.counts, totals} {
		for key, n := range counts {
			summary[key] = strconv.FormatInt(n, 10)
		}
	}
}
