package lake

import (
	"context"
	"fmt"

	"github.com/apache/iceberg-go"

	"moldau.dev/moldau/internal/lake/datafile"
	"moldau.dev/moldau/internal/lake/table"
	"moldau.dev/moldau/internal/schema/row"
)

const (
	// maxUpsertSize is the memory in bytes for the records of one round of upserts.
	maxUpsertSize = 24 << 20
	// upsertOverhead is the approximate memory in bytes of a buffered record or header, without its data.
	upsertOverhead = 160
)

// upserts holds the latest record of each key in one round.
//
// An upsert is an equality delete of the key together with a new row. A delete applies only to the rows of earlier
// snapshots, so one snapshot must not have two rows with the same key. The zero value is empty.
type upserts struct {
	records []input
	// byKey maps a key to its position in records.
	byKey map[string]int
	size  int
}

func memoryOf(in *input) int {
	size := upsertOverhead + 2*len(in.Key) + len(in.Value)
	for _, h := range in.Headers {
		size += upsertOverhead + len(h.Key) + len(h.Value)
	}
	return size
}

// add stores a copy of a record, in place of any earlier one with the same key.
func (u *upserts) add(in *input) {
	stored := *in
	stored.Record = in.Clone()
	u.size += memoryOf(in)
	if i, ok := u.byKey[string(in.Key)]; ok && in.Key != nil {
		u.size -= memoryOf(&u.records[i])
		u.records[i] = stored
		return
	}
	if in.Key != nil {
		if u.byKey == nil {
			u.byKey = map[string]int{}
		}
		u.byKey[string(in.Key)] = len(u.records)
	}
	u.records = append(u.records, stored)
}

// writeTo writes the rows of the records that are not tombstones, and adds the delete files for all keys to rows.files.
func (u *upserts) writeTo(ctx context.Context, rows *rowWriter, m *meter) error {
	if len(u.records) == 0 {
		return nil
	}
	for i := range u.records {
		if in := &u.records[i]; in.Value != nil || in.Key == nil {
			if err := rows.write(ctx, in); err != nil {
				return err
			}
		}
		if err := m.pace(ctx); err != nil {
			return err
		}
	}
	target, err := deleteTarget(rows.table, rows.draft)
	if err != nil {
		return err
	}
	output, err := datafile.NewFanOut(ctx, target)
	if err != nil {
		return err
	}
	defer output.Abort()
	encoder := target.Layout.NewEncoder([]row.Field{{Name: keyColumn, Type: bytesType}})
	for _, in := range u.records {
		if in.Key == nil {
			continue
		}
		if err = encoder.Encode(&rows.encoded, []any{in.Key}); err == nil {
			err = output.Write(&rows.encoded)
		}
		if err != nil {
			return err
		}
	}
	files, err := output.Flush()
	rows.files = append(rows.files, files...)
	return err
}

// deleteTarget describes the equality delete files of a table. They have the spec without fields, so that they apply to
// all partitions. An update may move a row to another partition.
func deleteTarget(t *table.Table, draft *table.Draft) (datafile.Target, error) {
	key, ok := t.Schema().FindFieldByName(keyColumn)
	spec := t.SpecByID(table.UnpartitionedSpecID)
	if !ok || spec == nil || spec.NumFields() > 0 {
		return datafile.Target{}, fmt.Errorf("another program has removed the column %s or the partition spec %d: "+
			"drop the table, so that it is created again", keyColumn, table.UnpartitionedSpecID)
	}
	layout, err := datafile.NewLayout(iceberg.NewSchema(t.CurrentSchemaID, key))
	return datafile.Target{Dir: t.Dir, Draft: draft, Layout: layout, Spec: spec, EqualityField: key.ID}, err
}
