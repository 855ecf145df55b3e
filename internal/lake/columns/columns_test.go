package columns

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/apache/iceberg-go"

	"moldau.dev/moldau/internal/kafka/tableconfig"
	"moldau.dev/moldau/internal/schema/row"
)

func of(kind row.Kind) *row.Type { return &row.Type{Kind: kind} }

func decimal(precision, scale int) *row.Type {
	return &row.Type{Kind: row.Decimal, Precision: precision, Scale: scale}
}

func listOf(element *row.Type) *row.Type { return &row.Type{Kind: row.List, Elem: element} }

// structOf takes pairs of a name and a type.
func structOf(pairs ...any) *row.Type {
	t := of(row.Struct)
	for i := 0; i < len(pairs); i += 2 {
		t.Fields = append(t.Fields, row.Field{Name: pairs[i].(string), Type: pairs[i+1].(*row.Type)})
	}
	return t
}

// evolve applies the types in order. It also checks that the result needs no further change for any of them.
func evolve(t *testing.T, types ...*row.Type) *iceberg.Schema {
	t.Helper()
	schema := iceberg.NewSchema(0)
	for round := range 2 {
		for _, typ := range types {
			e, err := Evolve(schema.Fields(), schema.HighestFieldID(), typ.Fields)
			if err != nil || round == 1 && len(e.Changes) > 0 {
				t.Fatalf("%v: got the error %v and the changes %q", typ, err, e.Changes)
			}
			schema = iceberg.NewSchema(0, e.Columns...)
		}
	}
	return schema
}

func TestEvolve(t *testing.T) {
	number, text := of(row.Int32), of(row.String)
	for want, types := range map[string][]*row.Type{
		"a: long, b: string":              {structOf("a", number), structOf("b", text), structOf("a", of(row.Int64))},
		"a: double":                       {structOf("a", of(row.Float64)), structOf("a", of(row.Float32))},
		"a: int, A_v2: int":               {structOf("a", number, "A", number)},
		"a_b_v2: int, a_b: int":           {structOf("a.b", number, "a_b", number)},
		"a: string, b: string":            {structOf("a", structOf(), "b", decimal(39, 0))},
		"a: int, a_v3: string, a_v2: int": {structOf("a", number), structOf("a", text, "a_v2", number)},
		"a: decimal(20, 2), a_v2: decimal(9, 3)": {
			structOf("a", decimal(9, 2)), structOf("a", decimal(20, 2)), structOf("a", decimal(9, 3)),
		},
		"a: list<struct<x: int, y: string>>, a_v2: list<int>": {
			structOf("a", listOf(structOf("x", number))), structOf("a", listOf(structOf("y", text))),
			structOf("a", listOf(number)),
		},
	} {
		if got := TypeName(new(evolve(t, types...).AsStruct())); got != "struct<"+want+">" {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestColumnsAreLimited(t *testing.T) {
	wide := func(prefix string) (fields []row.Field) {
		for i := range MaxColumns * 2 / 3 {
			fields = append(fields, row.Field{Name: fmt.Sprint(prefix, i), Type: of(row.Int32)})
		}
		return fields
	}
	first, _ := Evolve(nil, 0, wide("a"))
	if _, err := Evolve(first.Columns, len(first.Columns), wide("b")); !errors.Is(err, ErrTooManyColumns) {
		t.Errorf("got %v, want ErrTooManyColumns", err)
	}
}

func TestResolveSpec(t *testing.T) {
	schema := evolve(t, structOf("s", structOf("at", of(row.TimestampTZ)), "1st", of(row.String), "f", of(row.Float64)))
	specs, lastID := []iceberg.PartitionSpec{iceberg.NewPartitionSpecID(0)}, iceberg.PartitionDataIDStart-1
	day, bucket := tableconfig.PartitionField{
		Column:    "s.at",
		Transform: "day",
	}, tableconfig.PartitionField{
		Column:    "1ST",
		Transform: "bucket[4]",
	}
	for _, c := range []struct {
		fields []tableconfig.PartitionField
		want   string
	}{
		{[]tableconfig.PartitionField{day}, "spec 1 up to 1000: day(s.at), 0 warnings"},
		{[]tableconfig.PartitionField{bucket, day}, "spec 2 up to 1001: bucket(4, 1st), day(s.at), 0 warnings"},
		{
			[]tableconfig.PartitionField{day, {Column: "x", Transform: "identity"}},
			"spec 1 up to 1001: day(s.at), 1 warnings",
		},
		{[]tableconfig.PartitionField{{Column: "f", Transform: "identity"}}, "spec 0 up to 1001: none, 1 warnings"},
	} {
		spec, warnings := ResolveSpec(c.fields, schema, specs, lastID)
		specs, lastID = append(specs, spec), max(lastID, spec.LastAssignedFieldID())
		got := fmt.Sprintf(
			"spec %d up to %d: %s, %d warnings",
			spec.ID(),
			lastID,
			DescribeSpec(&spec, schema),
			len(warnings),
		)
		if got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestLengthOfPathsIsLimited(t *testing.T) {
	nested := func(letter string, depth int) []row.Field {
		typ := of(row.Struct)
		for i := range 100 {
			typ.Fields = append(typ.Fields, row.Field{Name: fmt.Sprint("c", i), Type: of(row.Int32)})
		}
		for range depth {
			typ = structOf(strings.Repeat(letter, 1000), listOf(typ))
		}
		return typ.Fields
	}
	if _, err := Evolve(nil, 0, nested("a", 6)); !errors.Is(err, ErrTooManyColumns) {
		t.Errorf("one schema: got %v, want ErrTooManyColumns", err)
	}
	schema := evolve(t, &row.Type{Fields: nested("a", 3)})
	if _, err := Evolve(schema.Fields(), schema.HighestFieldID(), nested("b", 3)); !errors.Is(err, ErrTooManyColumns) {
		t.Errorf("two schemas: got %v, want ErrTooManyColumns", err)
	}
}

func TestResolveSpecIgnoresRedundantFields(t *testing.T) {
	schema := evolve(t, structOf("x", of(row.Int32), "t", of(row.TimestampTZ)))
	var wanted []tableconfig.PartitionField
	for field := range strings.FieldsSeq("identity:x identity:X bucket[4]:x bucket[8]:X day:t hour:T identity:t") {
		transform, column, _ := strings.Cut(field, ":")
		wanted = append(wanted, tableconfig.PartitionField{Column: column, Transform: transform})
	}
	spec, warnings := ResolveSpec(wanted, schema, nil, iceberg.PartitionDataIDStart-1)
	if got := DescribeSpec(&spec, schema); got != "x, bucket(4, x), day(t), t" || len(warnings) != 3 {
		t.Errorf("got %s with the warnings %q", got, warnings)
	}
}

// Iceberg's Java library cannot load a table in which a partition field has the name of another column.
func TestColumnNeverHasNameOfPartitionField(t *testing.T) {
	wanted := []tableconfig.PartitionField{{Column: "x", Transform: "bucket[4]"}}
	spec, _ := ResolveSpec(wanted, evolve(t, structOf("x", of(row.Int32))), nil, iceberg.PartitionDataIDStart-1)
	name := spec.Field(0).Name
	if got := evolve(t, structOf(name, of(row.Int32))).Field(0).Name; got != name+"_v2" {
		t.Errorf("got the column %s for the field %s", got, name)
	}
}
