package postgres

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
)

// tableInfo is a table in the server's catalog.
type tableInfo struct {
	debezium.TableID
	OID uint32
	// Rows is the planner's estimate. It is not positive if the table has not been analyzed.
	Rows float64
	// PrimaryIndex is the OID of the primary key's index, or 0. It changes with the key's columns and their types.
	PrimaryIndex uint32
	// HasComparableKey is true if there is a primary key, and the search path has the operators of its types.
	// Otherwise > may cast a value, for example from citext to text, and disagree with ORDER BY.
	HasComparableKey bool
	// Identity is the replica identity, spelled as in ALTER TABLE but with an index name that is not quoted.
	Identity string
	// HasIdentity is true if the WAL identifies the old row of an update or a delete.
	HasIdentity bool
	// HasChildren is true if other tables inherit from this one. Partitions do not count.
	HasChildren, IsPartitioned, IsPartition bool
	IsLogged, IsReadable                    bool
}

const tablesQuery = `
SELECT n.nspname AS namespace, c.relname AS name, c.oid::int8, c.reltuples AS rows,
	CASE c.relreplident WHEN 'd' THEN 'DEFAULT' WHEN 'f' THEN 'FULL' WHEN 'n' THEN 'NOTHING'
		ELSE 'USING INDEX ' || coalesce(ic.relname, '') END AS identity,
	c.relreplident = 'f' OR i.indrelid IS NOT NULL OR c.relreplident = 'd' AND p.indimmediate IS TRUE AS hasIdentity,
	p.indexrelid::int8 AS primaryIndex, c.relkind = 'r' AND c.relhassubclass AS hasChildren,
	(SELECT bool_and(pg_opclass_is_visible(class)) FROM unnest(p.indclass) class) AS hasComparableKey,
	c.relkind = 'p' AS isPartitioned, c.relispartition AS isPartition, c.relpersistence = 'p' AS isLogged,
	has_schema_privilege(n.oid, 'USAGE') AND has_any_column_privilege(c.oid, 'SELECT') AS isReadable
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	LEFT JOIN pg_index p ON p.indrelid = c.oid AND p.indisprimary
	LEFT JOIN pg_index i ON i.indrelid = c.oid AND i.indisreplident
	LEFT JOIN pg_class ic ON ic.oid = i.indexrelid
WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't' AND n.nspname NOT IN ('pg_catalog', 'information_schema')
ORDER BY 1, 2`

// listTables returns all tables except the server's own, and those of them that the connector captures.
func (s *source) listTables(ctx context.Context, q querier) (all, captured []tableInfo, err error) {
	if all, err = query[tableInfo](ctx, q, tablesQuery); err != nil {
		return nil, nil, fmt.Errorf("cannot list the tables: %w", err)
	}
	for _, table := range all {
		switch isCaptured, err := s.captures(table.TableID); {
		case err != nil:
			return nil, nil, err
		case isCaptured:
			captured = append(captured, table)
		}
	}
	return all, captured, nil
}

func (s *source) captures(id debezium.TableID) (bool, error) {
	if id.Name == "spatial_ref_sys" { // It belongs to PostGIS.
		return false, nil
	}
	return s.config.Captures(id)
}

// columnInfo is a column in the server's catalog.
type columnInfo struct {
	Name     string
	Type     uint32
	Modifier int
	NotNull  bool
	// Default is an SQL expression, or "".
	Default string
	// isInSnapshot is true if the column describes the rows of a snapshot.
	isInSnapshot bool
}

const columnsQuery = `
SELECT a.attname AS name, a.atttypid::int8 AS type, a.atttypmod AS modifier, a.attnotnull OR t.typnotnull AS "notNull",
	pg_get_expr(d.adbin, d.adrelid) AS default
FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
	LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped
ORDER BY a.attnum`

// keyQuery selects the columns of the primary key, or else those of the replica identity's index, or else those of the
// first unique index without expressions.
const keyQuery = `
SELECT a.attname AS name
FROM (
	SELECT i.* FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid
	WHERE i.indrelid = $1 AND i.indisunique AND i.indexprs IS NULL
	ORDER BY i.indisprimary DESC, i.indisreplident DESC, i.indisclustered DESC, c.relname LIMIT 1
) i, unnest(i.indkey) WITH ORDINALITY k(attnum, position), pg_attribute a
WHERE a.attrelid = i.indrelid AND a.attnum = k.attnum AND k.position <= i.indnkeyatts
ORDER BY k.position`

// readColumns returns the columns and the key of a table. Both are empty if the table has been dropped.
func readColumns(ctx context.Context, q querier, table uint32) (columns []columnInfo, key []string, err error) {
	if columns, err = query[columnInfo](ctx, q, columnsQuery, table); err != nil {
		return nil, nil, err
	}
	keyColumns, err := query[columnInfo](ctx, q, keyQuery, table)
	for _, column := range keyColumns {
		key = append(key, column.Name)
	}
	return columns, key, err
}

// awaitVisible waits until the catalog shows the changes of a transaction. The server streams a transaction as soon as
// its commit is in the WAL, which is shortly before other sessions see it. The wait is limited, because the commit may
// in turn wait for a synchronous standby.
func awaitVisible(ctx context.Context, q querier, xid int64) error {
	for delay := time.Millisecond; delay < 5*time.Second; delay *= 2 {
		running, err := query[struct{}](ctx, q, `SELECT FROM pg_stat_activity WHERE backend_xid = $1::xid`, xid)
		if len(running) == 0 || err != nil {
			return err
		}
		if err := pause.For(ctx, delay); err != nil {
			return err
		}
	}
	return nil
}

// typeInfo is a type in the server's catalog.
type typeInfo struct {
	OID  uint32
	Name string
	// Kind is e for an enumeration, d for a domain, and c for a composite type.
	Kind string
	// Base and Modifier define a domain.
	Base     uint32
	Modifier int
	// Element is not 0 for an array.
	Element uint32
	Labels  []string
}

const typesQuery = `
WITH RECURSIVE used(oid) AS (
	SELECT unnest($1::oid[])
	UNION SELECT unnest(ARRAY[t.typbasetype, t.typelem]) FROM pg_type t JOIN used USING (oid)
)
SELECT t.oid::int8, t.typname AS name, t.typtype AS kind, t.typbasetype::int8 AS base, t.typtypmod AS modifier,
	CASE WHEN t.typcategory = 'A' THEN t.typelem::int8 END AS element,
	ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder) AS labels
FROM pg_type t JOIN used USING (oid)`

// typeCatalog holds types by their OIDs.
type typeCatalog map[uint32]typeInfo

// readTypes returns the types of the columns, and the types that these are built from.
func readTypes(ctx context.Context, q querier, columns []columnInfo) (typeCatalog, error) {
	oids := join(columns, func(c columnInfo) string { return strconv.FormatUint(uint64(c.Type), 10) })
	rows, err := query[typeInfo](ctx, q, typesQuery, "{"+oids+"}")
	types := typeCatalog{}
	for _, t := range rows {
		types[t.OID] = t
	}
	return types, err
}

// resolve replaces a domain by the type that it restricts.
func (types typeCatalog) resolve(oid uint32, modifier int) (typeInfo, int) {
	t := types[oid]
	for ; t.Kind == "d"; t = types[t.Base] {
		if modifier == noModifier {
			modifier = t.Modifier
		}
	}
	return t, modifier
}

// serverInfo holds facts about the server.
type serverInfo struct {
	Version   int
	WALLevel  string
	IsStandby bool
	// Position is the end of the WAL.
	Position        int64
	SenderTimeoutMs int64
}

// walEnd is an SQL expression for the end of the WAL.
const walEnd = `CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END`

func readServer(ctx context.Context, q querier) (*serverInfo, error) {
	return queryRow[serverInfo](ctx, q, `
SELECT current_setting('server_version_num')::int AS version, current_setting('wal_level') AS walLevel,
	pg_is_in_recovery() AS isStandby, `+walEnd+` - '0/0' AS position,
	(SELECT setting::int8 FROM pg_settings WHERE name = 'wal_sender_timeout') AS senderTimeoutMs`)
}
