package table

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strconv"
	"time"

	"github.com/apache/iceberg-go"

	"moldau.dev/moldau/internal/objstore"
)

// StoreCatalog is the built-in catalog. It has no state outside the object store.
//
// Version N of a table is the file metadata/vN.metadata.json, and the highest version is the current one. A commit
// creates the next file with a conditional request, so only one of several writers succeeds. Iceberg's HadoopCatalog
// has the same layout.
//
// Old versions are deleted, so a writer that was paused for a long time can create one of them again. Readers ignore
// that file, because a higher version exists. This is why the caller of Commit must load the table to see the result.
type StoreCatalog struct{}

// versionHint holds the current version for readers that open a table by its directory. It may be out of date.
const versionHint = "metadata/version-hint.text"

var versionName = regexp.MustCompile(`/metadata/v(\d+)\.metadata\.json$`)

func nameOfVersion(version int64) string { return fmt.Sprintf("metadata/v%d.metadata.json", version) }

// versionOf returns the version of a metadata file with the given key or URL, or 0 for any other file.
func versionOf(file string) int64 {
	if m := versionName.FindStringSubmatch(file); m != nil {
		return parseCount(m[1])
	}
	return 0
}

// listVersions returns the metadata files in a directory, and the one with the highest version. That one is the zero
// value if there are none.
func listVersions(ctx context.Context, dir Directory) (all []objstore.Object, newest objstore.Object, _ error) {
	var highest int64
	for object, err := range dir.Store.List(ctx, dir.prefix+"metadata/v") {
		if err != nil {
			return nil, newest, err
		}
		v := versionOf(object.Key)
		if v > 0 {
			all = append(all, object)
		}
		if v > highest {
			newest, highest = object, v
		}
	}
	return all, newest, nil
}

// Load implements Catalog.
func (StoreCatalog) Load(ctx context.Context, dir Directory, known *Table) (*Table, error) {
	_, listed, err := listVersions(ctx, dir)
	if err != nil {
		return nil, err
	}
	version := versionOf(listed.Key)
	// A listing may lack the newest objects, so also look for the versions that follow.
	var data []byte
	for {
		next, err := dir.read(ctx, dir.URL+"/"+nameOfVersion(version+1))
		if errors.Is(err, fs.ErrNotExist) {
			break
		} else if err != nil {
			return nil, err
		}
		data, version, listed = next, version+1, objstore.Object{}
	}
	location := dir.URL + "/" + nameOfVersion(version)
	switch {
	case version == 0:
		return nil, ErrNotFound
	case data != nil:
	case known != nil && known.file.Key == listed.Key && known.file.Modified.Equal(listed.Modified):
		return known, nil
	default:
		if data, err = dir.read(ctx, location); err != nil {
			return nil, err
		}
	}
	var m Metadata
	if err := json.Unmarshal(data, &m); err != nil {
		return nil, fmt.Errorf("the metadata file %s is damaged: %w", location, err)
	}
	t, err := newTable(dir, location, m)
	if err == nil {
		t.file = listed
	}
	return t, err
}

// Create implements Catalog.
func (StoreCatalog) Create(
	ctx context.Context, dir Directory, schema *iceberg.Schema, properties map[string]string,
) error {
	return writeVersion(ctx, dir, 1, newMetadata(dir.URL, schema, properties))
}

// Commit implements Catalog.
func (StoreCatalog) Commit(ctx context.Context, base *Table, change Change) error {
	// iceberg-go validates schemas and specs only when it parses them, and a table that cannot be loaded is lost.
	data, err := json.Marshal(change)
	if err == nil {
		err = json.Unmarshal(data, new(Change))
	}
	if err != nil {
		return fmt.Errorf("the new schema or partition spec is invalid: %w", err)
	}
	return writeVersion(ctx, base.Dir, versionOf(base.MetadataLocation)+1, base.apply(change))
}

func writeVersion(ctx context.Context, dir Directory, version int64, m Metadata) error {
	data, err := json.Marshal(m)
	if err == nil {
		err = dir.write(ctx, nameOfVersion(version), data)
	}
	if errors.Is(err, fs.ErrExist) {
		return ErrConflict
	}
	if err == nil {
		writeHint(ctx, dir, version)
	}
	return err
}

func writeHint(ctx context.Context, dir Directory, version int64) {
	// No commit depends on the hint, and the next commit writes it again.
	_ = dir.Store.Replace(ctx, dir.prefix+versionHint, strconv.AppendInt(nil, version, 10))
}

// A metadata file is kept while it is among the newest keptVersions, or younger than keptVersionAge. The age protects
// against a listing that is out of date: Load must be able to follow the versions from the listed one to the newest.
const (
	keptVersions   = 10
	keptVersionAge = time.Minute
)

// RemoveOldVersions deletes the metadata files that the built-in catalog no longer needs, and returns their number. It
// does nothing for a table in an external catalog.
func (t *Table) RemoveOldVersions(ctx context.Context) (removed int64, _ error) {
	if versionOf(t.MetadataLocation) == 0 {
		return 0, nil
	}
	listed, newestFile, err := listVersions(ctx, t.Dir)
	if err != nil {
		return 0, err
	}
	newest := versionOf(newestFile.Key)
	for _, object := range listed {
		if versionOf(object.Key) <= newest-keptVersions && time.Since(object.Modified) > keptVersionAge {
			if err := t.Dir.Store.Delete(ctx, object.Key); err != nil {
				return removed, err
			}
			removed++
		}
	}
	// A writer that was paused may have set the hint to a deleted version.
	hint, err := t.Dir.read(ctx, t.Dir.URL+"/"+versionHint)
	if err == nil && parseCount(string(hint)) <= newest-keptVersions {
		writeHint(ctx, t.Dir, newest)
	}
	return removed, nil
}
