package postgres

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/jackc/pglogrepl"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/connect/connectors/debezium/incremental"
)

// unknownDrift is the drift of a table whose changes have not been streamed for a while.
const unknownDrift = incremental.StaleRows | incremental.Gap

// tableVersion holds the traces in the catalog of the statements that change rows without events. It is stored in the
// offsets, so that a statement is also noticed if it runs while the task is stopped, or is undone before an audit.
type tableVersion struct {
	// Since is a position after which the table has had its name, unless that has been changed and restored.
	Since lsn `json:"since"`
	// AlteredBy and Options are those of the publication.
	AlteredBy uint32 `json:"altered_by"`
	Options   int32  `json:"options"`
	// Captured holds the numbers of the columns in the events by their names. Types holds a hash of the type of each
	// column by its number.
	Captured    map[string]int `json:"captured"`
	Types       map[int]uint32 `json:"types"`
	ColumnCount int            `json:"column_count"`
	// Key lists the columns in the key of the events. KeyIndex is the OID of their index, which changes if their values
	// are converted. It is 0 if there is no such index.
	Key      []string `json:"key"`
	KeyIndex uint32   `json:"key_index"`
	// Labels holds attribute.Labels for the captured columns that have any.
	Labels map[string][]string `json:"labels,omitempty"`
	// Leaves holds the tables that store the rows by their OIDs. These are the partitions, or the table itself.
	Leaves map[uint32]leafVersion `json:"leaves"`

	// filled holds the names of the columns that are attribute.IsFilled in any leaf.
	filled map[string]bool
	// lastComputed is the highest number of a column whose addition may have rewritten the table, or 0.
	lastComputed int
}

// leafVersion has short names in JSON, because a table can have thousands of partitions.
type leafVersion struct {
	File  uint32 `json:"f"`
	Toast uint32 `json:"t,omitempty"`
	// Path is the result of inventory.path.
	Path uint32 `json:"p,omitempty"`

	isOriginal, isTruncated bool
	// isMember is true if the publication names the leaf. The server then rejects SET UNLOGGED.
	isMember bool
}

// leaves returns the tables that store the rows of each table.
func (inv *inventory) leaves() map[uint32][]tableInfo {
	leaves := map[uint32][]tableInfo{}
	for _, t := range inv.all {
		for above := range inv.lineage(t) {
			if !t.IsPartitioned {
				leaves[above.OID] = append(leaves[above.OID], t)
			}
		}
	}
	return leaves
}

// path returns a number that changes whenever a leaf of a streamed table leaves the stream and joins it again. It is
// the sum of the transactions that have connected the leaf with the table and with the publication.
func (inv *inventory) path(t, leaf tableInfo) (sum uint32) {
	p, entry, hasPassed := inv.publication, inv.route(t).entry, false
	for at := range inv.lineage(leaf) {
		hasPassed = hasPassed || at.OID == t.OID
		switch {
		case hasPassed && p.Schemas[at.Schema].OID == entry:
			return sum + at.MovedBy
		case hasPassed && (p.HasAllTables || p.Tables[at.OID].OID == entry):
			return sum
		}
		sum += at.AttachedBy
	}
	return sum
}

// versionOf returns the version of a streamed table, without Since.
func (s *source) versionOf(inv *inventory, t tableInfo, leaves []tableInfo) tableVersion {
	p, shown := inv.publication, inv.route(t).restriction
	v := tableVersion{
		AlteredBy: p.AlteredBy, Options: p.Options, Captured: map[string]int{}, ColumnCount: t.ColumnCount,
		Leaves: map[uint32]leafVersion{}, filled: map[string]bool{}, Labels: map[string][]string{},
		Types: map[int]uint32{},
	}
	var names []string
	for _, c := range t.Columns {
		names = append(names, c.Name)
		v.Types[c.Number] = crc32.ChecksumIEEE(fmt.Appendln(nil, c.Type, c.Modifier))
		if shown.shows(c.Name) && s.config.CapturesColumn(t.TableID, c.Name) {
			v.Captured[c.Name] = c.Number
			if c.Labels != nil {
				v.Labels[c.Name] = c.Labels
			}
		}
	}
	v.Key = s.config.KeyColumns(t.TableID, names, t.Key)
	if !slices.ContainsFunc(v.Key, func(name string) bool { return !slices.Contains(t.Key, name) }) {
		v.KeyIndex = t.KeyIndex
	}
	for _, leaf := range leaves {
		v.Leaves[leaf.OID] = leafVersion{
			File: leaf.File, Toast: leaf.Toast, Path: inv.path(t, leaf), isOriginal: leaf.IsOriginal,
			isTruncated: leaf.IsTruncated, isMember: p.Tables[leaf.OID].OID != 0,
		}
		for _, c := range leaf.Columns {
			if c.IsFilled {
				v.filled[c.Name] = true
			}
		}
	}
	for _, c := range t.Columns {
		if c.MayBeComputed && !v.filled[c.Name] {
			v.lastComputed = c.Number
		}
	}
	return v
}

// explainsRewrite reports whether the columns have changed in a way that can rewrite the table. Dropping a column never
// does, and neither does adding one whose value is the same in all rows.
func (v tableVersion) explainsRewrite(old tableVersion) bool {
	for number, hash := range v.Types {
		if was, isOld := old.Types[number]; isOld && hash != was {
			return true
		}
	}
	return v.lastComputed > old.ColumnCount
}

// isOriginal reports whether all values of the table have been written by inserts and updates of its present leaves.
func (v tableVersion) isOriginal() bool {
	return len(v.filled) == 0 && len(v.attachedSince(tableVersion{})) == 0
}

// attachedSince returns the new leaves that have not been created as partitions.
func (v tableVersion) attachedSince(old tableVersion) (oids []uint32) {
	for oid, leaf := range v.Leaves {
		if _, isOld := old.Leaves[oid]; !isOld && !leaf.isOriginal {
			oids = append(oids, oid)
		}
	}
	return oids
}

// driftSince compares two versions, except for the leaves that only one of them has.
func (v tableVersion) driftSince(old tableVersion) (drift incremental.Drift) {
	if v.AlteredBy != old.AlteredBy && v.Options == old.Options { // The options may have been others in between.
		return unknownDrift
	}
	for name, number := range v.Captured {
		// A name with another number has been renamed, created again, added to the settings, or added to the table.
		// Only a new column without a default has no values.
		isEmpty := number > old.ColumnCount && old.Captured[name] == 0 && !v.filled[name]
		labels, oldLabels := v.Labels[name], old.Labels[name]
		hasRenamedLabel := !slices.Equal(oldLabels, labels[:min(len(labels), len(oldLabels))])
		if !isEmpty && number != old.Captured[name] || hasRenamedLabel {
			drift |= incremental.StaleRows
		}
	}
	for oid, leaf := range v.Leaves {
		was, isOld := old.Leaves[oid]
		// With the same TOAST table, a statement such as VACUUM FULL or TRUNCATE has rewritten the file. An ALTER TABLE
		// that rewrites the rows would have replaced the TOAST table.
		hasSameToast := leaf.Toast != 0 && leaf.Toast == was.Toast
		switch {
		case !isOld:
		case leaf.Path != was.Path:
			return unknownDrift
		case leaf.File == was.File || leaf.isTruncated:
		case hasSameToast && maps.Equal(v.Types, old.Types):
		case v.KeyIndex != old.KeyIndex || v.KeyIndex == 0:
			return unknownDrift // The keys may have been converted.
		case hasSameToast, v.explainsRewrite(old), leaf.isMember: // USING can change values without changing the type.
			drift |= incremental.StaleRows
		default:
			return unknownDrift // The leaf may have been unlogged.
		}
	}
	return drift
}

// accept makes a result the latest one, and completes its facts by comparing the versions with the stored ones.
func (r *chunkReader) accept(ctx context.Context, result auditResult) {
	// The auditor compares the next result with its copy of this one.
	result.survey.Tables, result.streamed = slices.Clone(result.survey.Tables), maps.Clone(result.streamed)
	r.owners = map[uint32]string{}
	for i := range result.survey.Tables {
		f := &result.survey.Tables[i]
		t, isStreamed := result.streamed[f.Name]
		if !isStreamed {
			continue
		}
		t.version.Since, r.owners[t.OID] = result.position, f.Name
		for oid := range t.version.Leaves {
			r.owners[oid] = f.Name
		}
		var old tableVersion
		if stored := r.source.snapshots.Table(f.Name); stored.Identity == f.Identity &&
			json.Unmarshal([]byte(stored.Version), &old) == nil {
			t.version.Since = min(old.Since, result.position)
			f.Drift = t.version.driftSince(old) | r.partitionDrift(ctx, t.version, old)
			if t.version.AlteredBy != old.AlteredBy && !result.followsRepair {
				f.Drift |= incremental.Gap // The latest statement may hide earlier ones.
			}
			f.Drift = f.Drift.WithKeys(old.Key, t.version.Key)
		}
		encoded, _ := json.Marshal(t.version) // Strings and integers cannot fail.
		f.Version, result.streamed[f.Name] = string(encoded), t
	}
	r.auditResult = result
}

// partitionDrift returns the drift from the partitions that have been attached, detached or dropped.
func (r *chunkReader) partitionDrift(ctx context.Context, v, old tableVersion) (drift incremental.Drift) {
	for oid := range old.Leaves {
		if _, remains := v.Leaves[oid]; !remains && !r.source.config.Skips("d") {
			drift = incremental.Gap
		}
	}
	attached := v.attachedSince(old)
	if len(attached) == 0 {
		return drift
	}
	// Tools such as pg_partman attach each new partition while it is empty.
	ctx, cancel := context.WithTimeout(ctx, debezium.ChunkTimeout)
	defer cancel()
	filled, err := query[struct{}](ctx, r.source.db,
		`SELECT FROM unnest($1::oid[]) leaf WHERE pg_relation_size(leaf) > 0`,
		"{"+join(attached, func(oid uint32) string { return fmt.Sprint(oid) })+"}")
	if len(filled) > 0 || err != nil {
		drift |= incremental.StaleRows
	}
	return drift
}

// checkRelation compares the description of a table in the stream with the latest audit. The stream also shows the
// names, columns and partitions that have existed only between two audits.
func (d *decoder) checkRelation(ctx context.Context, m *pglogrepl.RelationMessage, isCaptured bool) error {
	defer func() { d.previous = m }()
	isNew := isCaptured && d.chunks.owners[m.RelationID] == "" && d.nextCommit >= d.auditedUntil
	if !isNew && len(d.differences(m)) == 0 {
		return nil
	}
	// Usually the change is permanent, and the next audit handles it.
	if err := awaitVisible(ctx, d.db, d.position.xid); err != nil {
		return err
	}
	server, err := readServer(ctx, d.db)
	if err != nil {
		return err
	}
	if err := d.chunks.Refresh(ctx); err != nil {
		return err
	}
	d.auditedUntil = lsn(server.Position)
	for name, drift := range d.differences(m) {
		d.snapshots.AddDrift(name, drift)
	}
	return nil
}

// differences returns the streamed tables whose latest audit disagrees with a description. The drift is 0 if the audit
// only lacks a column.
func (d *decoder) differences(m *pglogrepl.RelationMessage) map[string]incremental.Drift {
	drifts, id := map[string]incremental.Drift{}, debezium.TableID{Namespace: m.Namespace, Name: m.RelationName}
	columns := columnNames(m)
	for _, name := range []string{id.String(), d.chunks.owners[m.RelationID]} {
		t, isStreamed := d.chunks.streamed[name]
		isUnknown := func(c string) bool { return t.version.Captured[c] == 0 && d.config.CapturesColumn(t.TableID, c) }
		switch {
		case !isStreamed:
		case (t.OID == m.RelationID) != (t.TableID == id) && d.nextCommit >= t.version.Since:
			drifts[name] = unknownDrift // The table has had another name, or another table has had its name.
		case t.OID == m.RelationID && slices.ContainsFunc(columns, isUnknown):
			drifts[name] = 0
			for column := range t.version.Captured {
				if !slices.Contains(columns, column) { // This may be the new name of the unknown column.
					drifts[name] = incremental.StaleRows
				}
			}
		}
	}
	// With publish_via_partition_root, the description of a partition directly follows that of its table.
	if d.previous != nil && !d.config.Skips("d") && slices.Equal(columns, columnNames(d.previous)) {
		root := d.chunks.owners[d.previous.RelationID]
		if t := d.chunks.streamed[root]; t.IsPartitioned && t.OID == d.previous.RelationID &&
			d.chunks.owners[m.RelationID] != root {
			drifts[root] |= incremental.Gap
		}
	}
	return drifts
}

// columnNames returns the sorted names of the columns in a description.
func columnNames(m *pglogrepl.RelationMessage) (names []string) {
	for _, column := range m.Columns {
		names = append(names, column.Name)
	}
	sorts.Sort(names)
	return names
}
