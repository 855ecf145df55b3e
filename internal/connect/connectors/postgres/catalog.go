package postgres

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
)

// tableInfo is a table in the server's catalog.
type tableInfo struct {
	debezium.TableID
	// Schema is the OID of the table's schema, and Parent that of the table whose partition it is, or 0.
	OID, Schema, Parent uint32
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
	HasChildren, IsPartitioned bool
	IsLogged, IsReadable       bool
	// HidesRows is true if row-level security applies to the user.
	HidesRows bool
	// KeyIndex is the OID of the index that keyQuery selects, or 0. Key lists its columns.
	KeyIndex uint32
	Key      []string
	// HasDeferrableKey is true if the index that keyQuery selects is deferrable. OtherKeyColumns then lists the columns
	// outside that index.
	HasDeferrableKey bool
	OtherKeyColumns  []string
	// Generated lists the generated columns.
	Generated []string
	// IsOriginal is true if the table has not been renamed, moved, attached or rewritten since its creation, and its
	// schema has not been altered.
	IsOriginal bool

	// Columns lists the columns that have not been dropped, and ColumnCount counts all.
	Columns     []attribute
	ColumnCount int
	// File is the number of the table's file, and Toast the OID of its TOAST table. Each is 0 if there is none.
	File, Toast uint32
	// IsTruncated is true if TRUNCATE has certainly created File.
	IsTruncated bool
	// AttachedBy and MovedBy are the transactions that have given the table its parent and its schema.
	AttachedBy, MovedBy uint32

	isCaptured bool
	// shown is the part of the table that the publication has.
	shown restriction
}

// attribute is the part of a column that decides about its stored values.
type attribute struct {
	Name             string
	Number, Modifier int
	Type             uint32
	// IsFilled is true if the column has been added with a default, and the table has not been rewritten since.
	IsFilled bool
	// MayBeComputed is true if the column has a default, must have had one, or has a domain. The server may then have
	// computed or checked a value for each row when the column was added.
	MayBeComputed bool
	// Labels lists the values of an enumeration in the order of their creation.
	Labels []string
}

// tablesQuery selects all tables except the server's own.
//
// The catalog has no history, but its rows know the command that wrote them. The dependency of a table's row type is
// never updated. A new name, schema or owner updates the type, and ATTACH PARTITION updates all columns. A new
// name of the schema updates only the schema's row.
//
// isTruncated relies on TRUNCATE taking consecutive numbers for the files of a table and its first index. Every other
// statement that replaces the file creates a temporary table, whose row type takes the numbers in between. If another
// session takes a number at that moment, a TRUNCATE counts as a rewrite, which causes a needless snapshot or alert.
const tablesQuery = `
SELECT n.nspname AS namespace, c.relname AS name, c.oid::int8, n.oid::int8 AS schema, h.inhparent::int8 AS parent,
	CASE c.relreplident WHEN 'd' THEN 'DEFAULT' WHEN 'f' THEN 'FULL' WHEN 'n' THEN 'NOTHING'
		ELSE 'USING INDEX ' || coalesce(ic.relname, '') END AS identity,
	c.relreplident = 'f' OR i.indrelid IS NOT NULL OR c.relreplident = 'd' AND p.indimmediate IS TRUE AS hasIdentity,
	p.indexrelid::int8 AS primaryIndex, c.relkind = 'r' AND c.relhassubclass AS hasChildren,
	(SELECT bool_and(pg_opclass_is_visible(class)) FROM unnest(p.indclass) class) AS hasComparableKey,
	c.relkind = 'p' AS isPartitioned, c.relpersistence = 'p' AS isLogged, c.reltuples AS rows,
	has_schema_privilege(n.oid, 'USAGE') AND has_any_column_privilege(c.oid, 'SELECT') AS isReadable,
	c.relrowsecurity AND row_security_active(c.oid) AS hidesRows, NOT k.indimmediate AS hasDeferrableKey,
	k.indexrelid::int8 AS keyIndex, ARRAY(SELECT attname FROM unnest(k.indkey) WITH ORDINALITY u(number, position)
		JOIN pg_attribute ON attrelid = c.oid AND attnum = number
		WHERE position <= k.indnkeyatts ORDER BY position) AS key,
	CASE WHEN NOT k.indimmediate THEN ARRAY(
		SELECT attname FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND attnum <> ALL(k.indkey)
	) END AS otherKeyColumns,
	ARRAY(SELECT attname FROM pg_attribute a
		WHERE attrelid = c.oid AND CASE WHEN atthasdef THEN to_json(a) ->> 'attgenerated' <> '' END) AS generated,
	c.relfilenode IN (0, c.oid) AND (
		SELECT bool_and(t.xmin = d.xmin AND t.cmin = d.cmin
			AND (age(n.xmin), d.cmin::text::int8) >= (age(d.xmin), n.cmin::text::int8)
			AND (NOT c.relispartition OR EXISTS (
			SELECT FROM pg_attribute a WHERE attrelid = c.oid AND attnum > 0 AND a.xmin = d.xmin AND a.cmin = d.cmin)))
		FROM pg_type t JOIN pg_depend d ON d.classid = 'pg_type'::regclass AND d.objid = t.oid AND d.deptype = 'i'
		WHERE t.oid = c.reltype) AS isOriginal,
	(SELECT json_agg(json_build_object('name', attname, 'number', attnum, 'type', atttypid::int8, 'modifier', atttypmod,
			'mayBeComputed', atthasdef OR attnotnull OR (SELECT typtype = 'd' FROM pg_type t WHERE t.oid = atttypid),
			'isFilled', atthasmissing, 'labels', CASE WHEN atttypid >= 16384 THEN (
				SELECT json_agg(enumlabel ORDER BY e.oid)
				FROM pg_type t JOIN pg_enum e ON enumtypid IN (t.oid, t.typelem, t.typbasetype) WHERE t.oid = atttypid
			) END) ORDER BY attnum)
		FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) AS columns,
	c.relnatts AS columnCount, c.relfilenode::int8 AS file, c.reltoastrelid::int8 AS toast,
	(SELECT bool_or(xc.relfilenode::int8 = c.relfilenode::int8 + 1)
		FROM pg_index x JOIN pg_class xc ON xc.oid = x.indexrelid WHERE x.indrelid = c.oid) AS isTruncated,
	h.xmin::text::int8 AS attachedBy,
	(SELECT max(xmin::text::int8) FROM pg_depend
		WHERE classid = 'pg_class'::regclass AND objid = c.oid AND refclassid = 'pg_namespace'::regclass) AS movedBy
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	LEFT JOIN pg_inherits h ON h.inhrelid = c.oid AND c.relispartition
	LEFT JOIN pg_index p ON p.indrelid = c.oid AND p.indisprimary
	LEFT JOIN pg_index i ON i.indrelid = c.oid AND i.indisreplident
	LEFT JOIN pg_class ic ON ic.oid = i.indexrelid
	LEFT JOIN LATERAL (` + keyIndexStart + `c.oid` + keyIndexEnd + `) k ON true
WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't' AND n.nspname NOT IN ('pg_catalog', 'information_schema')
ORDER BY 1, 2`

// familyQuery starts a query with the relation family, which has the table $1 and all tables below it.
const familyQuery = `
WITH RECURSIVE family(oid) AS (SELECT $1::oid UNION SELECT inhrelid FROM pg_inherits JOIN family ON inhparent = oid)`

// lockUnchanged locks a table for the rest of a transaction. It fails if the transaction's snapshot cannot read the
// table, which would otherwise look empty.
func lockUnchanged(ctx context.Context, q querier, t tableInfo) error {
	if _, err := query[struct{}](ctx, q, "SELECT FROM "+quoteTable(t.TableID)+" LIMIT 0"); err != nil {
		return err
	}
	// The functions see the present catalog.
	changed, err := query[struct{}](ctx, q, familyQuery+`
SELECT FROM family LEFT JOIN pg_class USING (oid)
WHERE nullif(relfilenode, 0) IS DISTINCT FROM pg_relation_filenode(oid) OR to_regclass($2) <> $1::oid`,
		t.OID, quoteTable(t.TableID))
	if len(changed) > 0 {
		return fmt.Errorf("the table %s has been truncated, rewritten or replaced since the snapshot began. The next "+
			"attempt reads its new rows", t)
	}
	return err
}

func idsOf(tables []tableInfo) []debezium.TableID {
	ids := make([]debezium.TableID, len(tables))
	for i, t := range tables {
		ids[i] = t.TableID
	}
	return ids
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

// keyIndexStart and keyIndexEnd surround the OID of a table. They select the index of its primary key, or else that of
// its replica identity, or else its first unique index without expressions.
const keyIndexStart, keyIndexEnd = `
	SELECT x.* FROM pg_index x JOIN pg_class xc ON xc.oid = x.indexrelid
	WHERE x.indisunique AND x.indexprs IS NULL AND x.indrelid = `, `
	ORDER BY x.indisprimary DESC, x.indisreplident DESC, x.indisclustered DESC, xc.relname LIMIT 1`

// keyQuery selects the columns of the key's index.
const keyQuery = `
SELECT a.attname AS name
FROM (` + keyIndexStart + `$1` + keyIndexEnd + `) i,
	unnest(i.indkey) WITH ORDINALITY k(attnum, position), pg_attribute a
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

// readShownColumns is like readColumns for a snapshot. It leaves out the columns that the publication withholds.
func readShownColumns(ctx context.Context, q querier, t tableInfo) (columns []columnInfo, key []string, err error) {
	if columns, key, err = readColumns(ctx, q, t.OID); err != nil {
		return nil, nil, err
	}
	columns = slices.DeleteFunc(columns, func(c columnInfo) bool { return !t.shown.shows(c.Name) })
	if len(columns) < len(t.shown.Columns) {
		return nil, nil, fmt.Errorf("a column of %s has just been renamed. The next attempt uses its new name", t)
	}
	for i := range columns {
		columns[i].isInSnapshot = true
	}
	return columns, key, nil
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

// awaitDurable waits until a crash cannot lose a transaction that has committed. With synchronous_commit=off, which any
// session may set, a commit is visible before it is durable.
//
// The WAL of open transactions can stay unflushed for long. The server flushes a commit within three times
// wal_writer_delay, so the wait also ends after that time, unless a flush is in progress.
//
// It returns the end of the flushed WAL, or 0 on a standby.
func awaitDurable(ctx context.Context, q querier) (lsn, error) {
	const maxDelay = 16 * time.Millisecond
	var target lsn
	for start, delay := time.Now(), time.Millisecond; ; delay = min(2*delay, maxDelay) {
		elapsed := time.Since(start)
		wal, err := queryRow[struct {
			Inserted, Written, Flushed lsn
			DelayMs                    int64
		}](ctx, q, `
SELECT pg_current_wal_insert_lsn() - '0/0' AS inserted, pg_current_wal_lsn() - '0/0' AS written,
	pg_current_wal_flush_lsn() - '0/0' AS flushed, setting::int8 AS delayMs
FROM pg_settings WHERE name = 'wal_writer_delay' AND NOT pg_is_in_recovery()`)
		if wal == nil { // A standby has only durable commits.
			return 0, err
		}
		target = cmp.Or(target, wal.Inserted)
		if wal.Flushed >= target || elapsed.Milliseconds() > 3*wal.DelayMs && wal.Flushed >= wal.Written {
			return wal.Flushed, nil
		}
		if err := pause.For(ctx, delay); err != nil {
			return 0, err
		}
	}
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
