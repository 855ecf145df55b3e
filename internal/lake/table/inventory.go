package table

import (
	"context"
	"slices"
	"strings"

	"github.com/apache/iceberg-go"
)

// Inventory lists the files of a table's current snapshot that Moldau has written.
type Inventory struct {
	Files []*File
	// SmallManifests is the number of manifests that Draft.Replace would merge in any case.
	SmallManifests int
	// HasForeignFiles is true if the snapshot also has files that another program has written or listed.
	// HasForeignDeletes is true if some of them are delete files. No data file may be rewritten in that case.
	HasForeignFiles, HasForeignDeletes bool

	table *Table
	// manifests holds the manifests that Moldau has written.
	manifests []iceberg.ManifestFile
}

// File is a data file or an equality delete file.
type File struct {
	URL      string
	IsDelete bool
	// Size is in bytes.
	Size, Rows int64
	// Sequence is the data sequence number. A delete file applies to the data files that have a lower one.
	Sequence         int64
	SchemaID, SpecID int
	// Partition maps the IDs of the spec's fields to their values.
	Partition map[int]any

	// manifest is the URL of the manifest that lists the file.
	manifest string
}

// Inventory reads the manifests of the current snapshot. It calls pace after each of them.
func (t *Table) Inventory(ctx context.Context, pace func()) (*Inventory, error) {
	manifests, err := t.Dir.readManifestList(ctx, t.Current())
	if err != nil {
		return nil, err
	}
	inventory := &Inventory{table: t}
	for _, m := range manifests {
		if _, _, isOwn := t.Dir.parseName(m.FilePath()); !isOwn {
			inventory.HasForeignFiles = inventory.HasForeignFiles || liveFiles(m) > 0
			inventory.HasForeignDeletes = inventory.HasForeignDeletes || t.Dir.hasForeignDeletes(m)
			continue
		}
		inventory.manifests = append(inventory.manifests, m)
		if !isFull(m) {
			inventory.SmallManifests++
		}
		entries, err := t.Dir.readManifest(ctx, m)
		if err != nil {
			return nil, err
		}
		pace()
		for _, e := range entries {
			f := e.DataFile()
			_, schemaID, _ := t.Dir.parseName(f.FilePath())
			inventory.Files = append(inventory.Files, &File{
				URL: f.FilePath(), IsDelete: f.ContentType() != iceberg.EntryContentData,
				Size: f.FileSizeBytes(), Rows: f.Count(), Sequence: e.SequenceNum(),
				SchemaID: schemaID, SpecID: int(f.SpecID()), Partition: f.Partition(), manifest: m.FilePath(),
			})
		}
	}
	return inventory, nil
}

// OmitMissing removes the data files that the store does not have from i.Files. It returns their URLs.
func (i *Inventory) OmitMissing(ctx context.Context) (missing []string, _ error) {
	stored := map[string]bool{}
	for object, err := range i.table.Dir.Store.List(ctx, i.table.Dir.prefix+"data/") {
		if err != nil {
			return nil, err
		}
		stored[fileName(object.Key)] = true
	}
	i.Files = slices.DeleteFunc(i.Files, func(f *File) bool {
		isMissing := !f.IsDelete && !stored[fileName(f.URL)]
		if isMissing {
			missing = append(missing, f.URL)
		}
		return isMissing
	})
	return missing, nil
}

// RemoveUnused deletes the files that neither t nor any later version can refer to, and returns their number. It never
// deletes files of other programs or of other tables. t does not have to be the current version. It calls pace after
// reading each manifest or manifest list.
func (t *Table) RemoveUnused(ctx context.Context, pace func()) (removed int64, _ error) {
	used, err := t.usedFiles(ctx, pace)
	if err != nil {
		return 0, err
	}
	for object, err := range t.Dir.Store.List(ctx, t.Dir.prefix) {
		if err != nil {
			return removed, err
		}
		url := t.Dir.URL + "/" + strings.TrimPrefix(object.Key, t.Dir.prefix)
		if base, _, isOwn := t.Dir.parseName(url); isOwn && base < t.Fence() && !used[fileName(url)] {
			if err := t.Dir.Store.Delete(ctx, object.Key); err != nil {
				return removed, err
			}
			removed++
		}
	}
	return removed, nil
}

// fileName returns the last element of a URL. It identifies a file even if another program has spelled the rest of the
// URL differently, for example with s3a instead of s3.
func fileName(url string) string { return url[strings.LastIndexByte(url, '/')+1:] }

// usedFiles returns the names of the files that the snapshots of t refer to.
func (t *Table) usedFiles(ctx context.Context, pace func()) (map[string]bool, error) {
	used := map[string]bool{}
	for _, s := range t.Snapshots {
		used[fileName(s.ManifestList)] = true
		manifests, err := t.Dir.readManifestList(ctx, s)
		if err != nil {
			return nil, err
		}
		pace()
		for _, m := range manifests {
			if used[fileName(m.FilePath())] {
				continue
			}
			used[fileName(m.FilePath())] = true
			entries, err := t.Dir.readManifest(ctx, m)
			if err != nil {
				return nil, err
			}
			pace()
			for _, e := range entries {
				used[fileName(e.DataFile().FilePath())] = true
			}
		}
	}
	return used, nil
}
