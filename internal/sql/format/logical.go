package format

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema/jsontree"
	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/row/rowconnect"
	"moldau.dev/moldau/internal/schema/row/rowjson"
	"moldau.dev/moldau/internal/sql/types"
)

// logicalColumn converts between the stored values of a logical type and the SQL values with the same meaning.
type logicalColumn struct {
	stored   *connect.Schema
	logical  *row.Type
	readable *rowjson.Codec
	column   *types.Type
}

// newLogicalColumn returns nil if a column of the type t holds the values of s as they are stored.
//
// Differs from ksqlDB: The logical types of Avro and Debezium, such as timestamp-micros and io.debezium.time.Date,
// are inferred as TIMESTAMP, DATE and TIME, and a STRING column gets their readable form. A BIGINT column gets the
// stored number. ksqlDB infers that number, and reads it as milliseconds if the column is a TIMESTAMP.
func newLogicalColumn(s *connect.Schema, t *types.Type) (*logicalColumn, error) {
	logical := rowconnect.Logical(s)
	switch {
	case logical == nil, s.Type == connect.TypeString && !isTime(t):
		return nil, nil
	case !t.IsCompound() && s.Name != "" && s.Name == connectSchemaOf(t).Name:
		return nil, nil
	case t.Kind == types.StringKind, t.Kind == types.DecimalKind && logical.Kind == row.Numeric:
	case !isTime(t):
		return nil, nil
	case t.Kind != timeTypeOf(logical).Kind && (t.Kind != types.TimestampKind || logical.Kind != row.Date):
		return nil, fmt.Errorf("the schema's type %s does not fit a column of the type %s", logical.LogicalName(), t)
	}
	return &logicalColumn{stored: s, logical: logical, readable: rowjson.NewCodec(logical), column: t}, nil
}

func isTime(t *types.Type) bool {
	return t.Kind == types.DateKind || t.Kind == types.TimeKind || t.Kind == types.TimestampKind
}

// timeTypeOf returns the SQL type for a date or a time, and STRING for other types.
func timeTypeOf(t *row.Type) *types.Type {
	switch t.Kind {
	case row.Date:
		return types.Date
	case row.Time:
		return types.Time
	case row.Timestamp, row.TimestampTZ:
		return types.Timestamp
	}
	return types.String
}

// rowTimeOf returns the row type for a DATE, TIME or TIMESTAMP.
func rowTimeOf(t *types.Type) *row.Type {
	switch t.Kind {
	case types.DateKind:
		return &row.Type{Kind: row.Date}
	case types.TimeKind:
		return &row.Type{Kind: row.Time}
	}
	return &row.Type{Kind: row.TimestampTZ}
}

// toRowTime converts a DATE, TIME or TIMESTAMP to a value of package row. It returns other values unchanged.
func toRowTime(value any) any {
	switch v := value.(type) {
	case types.TimestampValue:
		return time.UnixMilli(int64(v)).UTC()
	case types.DateValue:
		return time.UnixMilli(int64(v) * types.MillisPerDay).UTC()
	case types.TimeValue:
		return time.Duration(v) * time.Millisecond
	}
	return value
}

// warningsOfFinerTimes warns if the columns that were inferred from s may cut digits off.
func (p Part) warningsOfFinerTimes(s *connect.Schema) []string {
	names := slices.Compact(slices.Sorted(slices.Values(p.finerTimes(nil, s, p.name()))))
	var consequence string
	switch {
	case len(names) == 0, p.IsKey && !p.IsProtobuf():
		return nil
	case p.IsKey:
		consequence = " Keys that differ only in those digits are the same key in SQL."
	case !p.IsProtobuf():
		consequence = " To keep all digits, declare such a column as STRING."
	}
	const warning = "SQL cuts times off after the milliseconds, but topic %s may have finer ones in %.300s.%s"
	return []string{fmt.Sprintf(warning, p.Topic, strings.Join(names, ", "), consequence)}
}

// finerTimes appends the names of the fields in s that are inferred as a time, but have a unit below a millisecond.
// All times of Protobuf have nanoseconds, although their Connect schemas do not.
func (p Part) finerTimes(names []string, s *connect.Schema, name string) []string {
	t := rowconnect.Logical(s)
	if t != nil && s.Type != connect.TypeString && t.Unit != 0 && !t.IsOpen &&
		(t.Unit < time.Millisecond || p.IsProtobuf()) {
		return append(names, name)
	}
	if s.Elem != nil {
		return p.finerTimes(names, s.Elem, name)
	}
	for _, f := range s.Fields {
		names = p.finerTimes(names, f.Schema, f.Name)
	}
	return names
}

// read converts a value of c.stored that is not nil.
func (c *logicalColumn) read(stored any) (any, error) {
	if s, ok := stored.(*connect.Struct); ok {
		if slices.Contains(s.Values, any(masked{})) {
			return placeholder(c.column), nil
		}
		stored = s.Values
	}
	if err := c.logical.Stored.Validate(stored); err != nil {
		return nil, err
	}
	value, err := c.logical.FromStored(stored)
	switch {
	case err != nil:
		return nil, err
	case isTime(c.column):
		return types.FromTime(c.column, value)
	}
	document, err := c.readable.Append(nil, value)
	if err != nil {
		return nil, err
	}
	return parseScalar(c.column, strings.Trim(string(document), `"`)) // The text of these types needs no escaping.
}

// write is the inverse of read.
func (c *logicalColumn) write(value any) (_ any, err error) {
	value = toRowTime(value)
	switch v := value.(type) {
	case decimal.Decimal:
		value, err = row.ParseNumeric(v.StringFixed(int32(c.column.Scale)))
	case string:
		value, err = c.readable.Parse(jsontree.AppendString(nil, v))
	}
	if err = cmp.Or(err, c.logical.Validate(value)); err != nil {
		return nil, err
	}
	stored, err := c.logical.ToStored(value)
	if fields, ok := stored.([]any); ok {
		return connect.NewStruct(c.stored, fields...), err
	}
	return stored, err
}
