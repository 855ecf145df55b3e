package table

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/apache/iceberg-go"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/lake/source"
	"moldau.dev/moldau/internal/objstore"
)

var (
	// ErrNotFound indicates that a catalog has no table for a topic.
	ErrNotFound = errors.New("the table does not exist")
	// ErrConflict indicates that the table has changed since it was loaded. The caller may load it and try again.
	ErrConflict = errors.New("another writer has changed the table")
	// ErrObsolete indicates that a Draft can never be committed. The caller must do its work again.
	ErrObsolete = errors.New("the new files no longer fit the table")
	// ErrTooSlow is the ErrObsolete of a Draft whose base is below the fence. A smaller Draft may succeed.
	ErrTooSlow = fmt.Errorf("%w, because writing them took longer than the table keeps snapshots: raise "+
		"iceberg.snapshot.retention.ms", ErrObsolete)
)

// Catalog knows the current metadata of each table. Its methods are safe for concurrent use. A change may have taken
// effect although its method has failed, even with ErrConflict.
type Catalog interface {
	// Load returns the current version of a table, or ErrNotFound. known is nil or an earlier result for the same
	// directory. Load may return it if the table has not changed.
	Load(ctx context.Context, dir Directory, known *Table) (*Table, error)
	// Create creates an unpartitioned table, or returns ErrConflict if it exists. The catalog may change field IDs.
	Create(ctx context.Context, dir Directory, schema *iceberg.Schema, properties map[string]string) error
	// Commit applies a change that was derived from base, or returns ErrConflict. The result nil does not prove that
	// the change is part of the table, so the caller must load the table and check.
	Commit(ctx context.Context, base *Table, change Change) error
}

// Table is one version of a table. It must not be modified.
type Table struct {
	Metadata
	Dir Directory
	// MetadataLocation is the URL of the metadata file.
	MetadataLocation string
	Checkpoint       Checkpoint

	// file is the metadata file as the store has listed it. Only StoreCatalog sets it.
	file objstore.Object
}

func newTable(dir Directory, metadataLocation string, m Metadata) (t *Table, err error) {
	dir.tag = fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(m.UUID)))
	t = &Table{Metadata: m, Dir: dir, MetadataLocation: metadataLocation}
	if err = m.check(); err == nil {
		t.Checkpoint, err = m.readCheckpoint()
	}
	if err != nil {
		return nil, fmt.Errorf("cannot use the table at %s: %w", metadataLocation, err)
	}
	if strings.TrimSuffix(m.Location, "/") != dir.URL {
		return nil, fmt.Errorf("the table is at %s, but the table of this topic must be at %s: if it belongs to an "+
			"earlier topic or to another cluster, rename or drop it in the catalog; if the store has moved, restore "+
			"its old URL", m.Location, dir.URL)
	}
	return t, nil
}

// Directory is the part of the object store that holds the files of one topic's table.
type Directory struct {
	Store objstore.Store
	Topic string
	// URL is the location of the table as query engines address it, without a trailing slash.
	URL string
	// prefix is the beginning of each key. It ends in a slash.
	prefix string
	// tag is a hash of the table's UUID, and is set only in the Directory of a Table. It is part of each file name,
	// because the directory may also hold an earlier table, for example one that was renamed in an external catalog.
	tag string
}

// DirectoryOf returns the directory iceberg/TOPIC/ID. A topic that is created again therefore gets a new table, and its
// readers cannot see the records of the old topic.
func DirectoryOf(store objstore.Store, topic string, id kafka.UUID) Directory {
	path := source.KeyPrefix + topic + "/" + id.String()
	return Directory{Store: store, Topic: topic, URL: engineURL(store.String()) + "/" + path, prefix: path + "/"}
}

// engineURL converts the URL of a store to the form that query engines understand.
func engineURL(store string) string {
	if rest, ok := strings.CutPrefix(store, string(objstore.Azure)+"://"); ok {
		account, rest, _ := strings.Cut(rest, "/")
		container, prefix, _ := strings.Cut(rest, "/")
		u := url.URL{Scheme: "abfss", User: url.User(container), Host: account + ".dfs.core.windows.net"}
		return strings.TrimSuffix(u.String()+"/"+prefix, "/")
	}
	if !strings.Contains(store, "://") {
		if abs, err := filepath.Abs(store); err == nil {
			return "file://" + filepath.ToSlash(abs)
		}
	}
	return store
}

// Key returns the key in the store of a file with the given URL. It fails if the file is outside the directory.
func (d Directory) Key(fileURL string) (string, error) {
	name, ok := strings.CutPrefix(fileURL, d.URL+"/")
	if !ok {
		return "", fmt.Errorf("the table refers to %s, which is outside its location %s", fileURL, d.URL)
	}
	return d.prefix + name, objstore.CheckKey(d.prefix + name)
}

func (d Directory) read(ctx context.Context, fileURL string) ([]byte, error) {
	key, err := d.Key(fileURL)
	if err != nil {
		return nil, err
	}
	return objstore.ReadAll(ctx, d.Store, key, maxMetadataSize)
}

func (d Directory) write(ctx context.Context, name string, data []byte) error {
	return d.Store.Create(ctx, d.prefix+name, bytes.NewReader(data), int64(len(data)))
}

// draftName matches the names of the files that a Draft writes. The groups are the table's tag, the base, and the
// schema ID. Only a Parquet file has a schema ID.
var draftName = regexp.MustCompile(`^(?:data|metadata)/(\w{8})-(\d+)-(?:schema(\d+)|manifest|list)-[A-Z2-7]{26}\.\w+$`)

// parseName returns the base and the schema ID from the URL of a file. It returns false unless Moldau has written the
// file for this table.
func (d Directory) parseName(fileURL string) (base int64, schemaID int, isOwn bool) {
	m := draftName.FindStringSubmatch(strings.TrimPrefix(fileURL, d.URL+"/"))
	if m == nil || m[1] != d.tag {
		return 0, 0, false
	}
	return parseCount(m[2]), int(parseCount(m[3])), true
}
