// Package pgcatalog presents streams and tables as the system catalogs of PostgreSQL 15.
//
// A Catalog extends package batch with the relations of pg_catalog and information_schema, and with the functions and
// casts that clients use on them. Their queries run like any other query. There is one database, and all streams and
// tables are in its schema "public". The catalogs of features that Moldau lacks, such as pg_trigger, are empty.
package pgcatalog

import (
	"cmp"
	"hash/crc32"
	"math"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/sql/batch"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

const (
	database          = "moldau"
	publicSchema      = "public"
	systemSchema      = "pg_catalog"
	informationSchema = "information_schema"
)

// These are object identifiers (OIDs). Those that PostgreSQL fixes have its values.
const (
	databaseOID          int64 = 5
	ownerOID             int64 = 10
	systemSchemaOID      int64 = 11
	pgClassOID           int64 = 1259
	publicSchemaOID      int64 = 2200
	informationSchemaOID int64 = 13000
	userOID              int64 = 13001
	streamMethodOID      int64 = 13002
	tableMethodOID       int64 = 13003
	firstSourceOID       int64 = 16384
)

// Catalog is what one user sees during one query. It implements batch.Extension, and is not safe for concurrent use.
type Catalog struct {
	user    string
	sources func() ([]*catalog.Source, error)

	// These fields are set by load. The OID of a primary key also leads to its table.
	classes []*class
	byOID   map[int64]*class
}

// class is a stream, a table or a system catalog.
type class struct {
	oid          int64
	schema, name string
	// columns has the visible columns, with the names that clients see.
	columns []catalog.Column
	// primaryKey has the numbers of the key's columns, which start at 1.
	primaryKey []int32
	source     *catalog.Source // nil for a system catalog
}

// New returns the catalog of a Kafka principal. The function sources returns the streams and tables that the principal
// may see. It is called only if the query needs them.
func New(principal string, sources func() ([]*catalog.Source, error)) *Catalog {
	return &Catalog{user: strings.TrimPrefix(principal, "User:"), sources: sources}
}

// Relation returns a system catalog, or nil if ref can be a stream or a table.
func (c *Catalog) Relation(ref *syntax.TableRef) (batch.Relation, error) {
	schema, name := strings.ToLower(ref.Schema), strings.ToLower(ref.Name)
	if schema == publicSchema || schema == "" && !strings.HasPrefix(name, "pg_") {
		return nil, nil
	}
	for _, t := range systemTables() {
		if t.name == name && t.schema == cmp.Or(schema, systemSchema) {
			return relation{t, c}, c.load()
		}
	}
	if schema == "" {
		return nil, nil
	}
	return nil, types.ErrNotFound.Errorf("relation %s.%s does not exist", schema, name).
		At(types.Position(ref.Position())).
		WithHint("streams and tables are in the schema public; information_schema.tables lists all relations")
}

func (c *Catalog) load() error {
	if c.byOID != nil {
		return nil
	}
	sources, err := c.sources()
	if err != nil {
		return err
	}
	c.byOID = map[int64]*class{}
	for _, t := range systemTables() {
		c.add(&t.class)
	}
	byName := func(a, b *catalog.Source) int { return cmp.Compare(a.Name, b.Name) }
	sources = sorts.SortedFunc(slices.Values(sources), byName)
	for _, source := range sources {
		next := newClass(source, c.unusedOID(source.Name))
		if _, isTaken := slices.BinarySearchFunc(sources, &catalog.Source{Name: next.name}, byName); isTaken {
			next.name = source.Name
		}
		c.add(next)
	}
	return nil
}

func (c *Catalog) add(next *class) {
	c.classes = append(c.classes, next)
	c.byOID[next.oid] = next
	if next.hasPrimaryKey() {
		c.byOID[next.keyOID()] = next
	}
}

// unusedOID derives an even OID from a name. Clients use an OID in later queries, so it must not change when other
// sources are created. The odd OID after it belongs to the primary key.
func (c *Catalog) unusedOID(name string) int64 {
	oid := firstSourceOID + 2*int64(crc32.ChecksumIEEE([]byte(name))%(math.MaxInt32/4))
	for c.byOID[oid] != nil {
		oid += 2
	}
	return oid
}

func newClass(source *catalog.Source, oid int64) *class {
	c := &class{oid: oid, schema: publicSchema, name: FoldName(source.Name), source: source}
	var keys, others []catalog.Column
	isKeyVisible := true
	for _, column := range source.Columns {
		column.Name = FoldName(column.Name)
		switch {
		case column.IsHidden:
			isKeyVisible = isKeyVisible && column.Role != catalog.Key
		case column.Role == catalog.Key:
			keys = append(keys, column)
		default:
			others = append(others, column)
		}
	}
	if source.Window != nil {
		for _, name := range []string{"windowstart", "windowend"} {
			keys = append(keys, catalog.Column{Name: name, Type: types.Bigint, Role: catalog.Key})
		}
	}
	c.columns = append(keys, others...)
	if source.Kind == catalog.Table && isKeyVisible {
		for i := range keys {
			c.primaryKey = append(c.primaryKey, int32(i+1))
		}
	}
	return c
}

func (c *class) hasPrimaryKey() bool { return len(c.primaryKey) > 0 }
func (c *class) keyOID() int64       { return c.oid + 1 }
func (c *class) keyName() string     { return c.name + "_pkey" }

// keyColumns returns the columns of the primary key as SQL.
func (c *class) keyColumns() string {
	var names []string
	for _, number := range c.primaryKey {
		names = append(names, quoteName(c.columns[number-1].Name))
	}
	return strings.Join(names, ", ")
}

// description returns the comment on the class, or NULL.
func (c *class) description() any {
	switch {
	case c.source == nil:
		return nil
	case c.source.Kind == catalog.Stream:
		return "Stream on topic " + c.source.Topic
	}
	return "Table on topic " + c.source.Topic
}

// FoldName returns the name that PostgreSQL clients see. ksqlDB converts unquoted names to upper case and PostgreSQL
// converts them to lower case, so a name without lower-case letters is shown in lower case.
func FoldName(name string) string {
	if name == strings.ToUpper(name) {
		return strings.ToLower(name)
	}
	return name
}

type namespace struct {
	oid  int64
	name string
}

var namespaces = [...]namespace{
	{systemSchemaOID, systemSchema}, {publicSchemaOID, publicSchema}, {informationSchemaOID, informationSchema},
}

// schemaOID returns the OID of a schema, or NULL.
func schemaOID(name string) any {
	for _, n := range namespaces {
		if n.name == name {
			return n.oid
		}
	}
	return nil
}
