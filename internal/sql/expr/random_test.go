package expr

import (
	"errors"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// edgeValues holds arguments by the type of a parameter.
var edgeValues = map[string][]string{
	"BOOLEAN":   {"TRUE", "FALSE", "NULL::BOOLEAN"},
	"INTEGER":   {"0", "1", "-1", "3", "qty", "2147483647", "-2147483648", "NULL::INT"},
	"BIGINT":    {"0", "9223372036854775807", "-9223372036854775808"},
	"DECIMAL":   {"0.0", "9.99", "-0.005", "NULL::DECIMAL(2, 2)", "0.5::DECIMAL(1, 1)"},
	"DOUBLE":    {"0E0", "-1E308", "1E-320", "0E0 / 0", "1E0 / 0"},
	"BYTES":     {"''::BYTES", "'/wABAg=='::BYTES"},
	"DATE":      {"FROM_DAYS(-2147483648)", "FROM_DAYS(1)"},
	"TIME":      {"'23:59'::TIME"},
	"TIMESTAMP": {"FROM_UNIXTIME(-1)", "FROM_UNIXTIME(9223372036854775807)"},
	"UNIT":      {"DAYS"},
	"LAMBDA":    {"x => x", "x => NULL", "(x, y) => y", "(x, y) => x IS NULL", "(x, y, z) => z"},
	"STRING": {
		"''", "item", "'ř😀ř'", "'ř'", "'hex'", "'UTC'", "'(a)|'", `'$1\'`, `'$["a'`, "'$[0].a'", `'[{"a":null}]'`,
		"'{}'", "'yy-MMM w'", "'1e999999999'", "NULL::STRING",
	},
	"ARRAY<T>": {
		"ARRAY[1, NULL]", "ARRAY[]::ARRAY<STRING>", "ARRAY[ARRAY[1.5]]", "ARRAY[''::BYTES]", "NULL::ARRAY<INT>",
	},
	"MAP<K, V>": {"MAP('a' := 1, NULL := NULL)", "MAP(1 := ARRAY['a'])", "NULL::MAP<STRING, INT>"},
	"STRUCT":    {"STRUCT(a := 1, b := NULL)", "STRUCT(b := 'x')", "NULL"},
}

// postgresEdgeValues replaces and adds types for the PostgreSQL dialect.
var postgresEdgeValues = map[string][]string{
	"DOUBLE":   {"0::FLOAT", "'-1e308'::FLOAT", "'1e-320'::FLOAT", "'NaN'::FLOAT", "'Infinity'::FLOAT"},
	"NUMERIC":  {"0.0", "-1E999", "1E-999", "9.99::DECIMAL(3, 2)"},
	"INTERVAL": {"INTERVAL '0'", "INTERVAL '1 us'", "INTERVAL '-2147483647 mons'", "INTERVAL '2147483647 days'"},
	"ARRAY<T>": {"ARRAY[1.0, NULL]", "ARRAY[]::TEXT[]", "NULL::INT[]", "ARRAY[NULL]"},
	"BYTES":    {"''::BYTES", `'\xff00'::BYTES`},
}

// generator chooses among edgeValues.
type generator struct {
	*rand.Rand
	byType       map[string][]syntax.Expr
	names        []string
	isPostgreSQL bool
}

// forEachDialect runs a test with a generator for each dialect.
func forEachDialect(t *testing.T, test func(*testing.T, *generator)) {
	t.Run("ksqlDB", func(t *testing.T) { test(t, newGenerator(t, edgeValues)) })
	t.Run("PostgreSQL", func(t *testing.T) {
		values := maps.Clone(edgeValues)
		maps.Copy(values, postgresEdgeValues)
		g := newGenerator(t, values)
		g.isPostgreSQL = true
		test(t, g)
	})
}

func newGenerator(t *testing.T, values map[string][]string) *generator {
	g := &generator{Rand: rand.New(rand.NewPCG(1, 2)), byType: map[string][]syntax.Expr{}}
	for name, texts := range values {
		g.names = append(g.names, name)
		for _, text := range texts {
			g.byType[name] = append(g.byType[name], mustParse(t, "f("+text+")").(*syntax.Call).Args[0])
		}
	}
	slices.Sort(g.names)
	return g
}

// value returns an expression that usually has the given type.
func (g *generator) value(typeName string) syntax.Expr {
	if g.byType[typeName] == nil || g.IntN(10) == 0 {
		typeName = g.names[g.IntN(len(g.names))]
	}
	return g.byType[typeName][g.IntN(len(g.byType[typeName]))]
}

func (g *generator) check(t *testing.T, e syntax.Expr) {
	defer func() {
		if r := recover(); r != nil {
			t.Fatalf("%s panics: %v", syntax.Format(e), r)
		}
	}()
	s := testScope()
	s.Standard, s.PostgreSQL = g.IntN(2) == 0 || g.isPostgreSQL, g.isPostgreSQL
	resultType, v, err := evaluateNode(e, s)
	if err == nil && !hasType(v, resultType) || err != nil && errors.Is(types.AsError(err), types.ErrInternal) {
		t.Fatalf("%s of type %s: got %#v and the error %v", syntax.Format(e), resultType, v, err)
	}
}

func hasType(v any, t *types.Type) bool {
	switch v := v.(type) {
	case nil:
		return true
	case decimal.Decimal:
		if t.Equal(types.Numeric) {
			return v.Exponent() <= 0
		}
		return int(v.Exponent()) == -t.Scale && function.Digits(v) <= t.Precision
	case []any:
		return t.Kind == types.ArrayKind && !slices.ContainsFunc(v, func(e any) bool { return !hasType(e, t.Elem) })
	case types.MapValue:
		return t.Kind == types.MapKind && !slices.ContainsFunc(v, func(e types.Entry) bool {
			return !hasType(e.Key, t.Key) || !hasType(e.Value, t.Elem)
		})
	case types.StructValue:
		return slices.EqualFunc(v, t.Fields, func(v any, f types.Field) bool { return hasType(v, f.Type) })
	}
	return reflect.TypeOf(v) == reflect.TypeOf(map[types.Kind]any{
		types.BooleanKind: false, types.IntegerKind: int32(0), types.BigintKind: int64(0), types.DoubleKind: 0.0,
		types.StringKind: "", types.BytesKind: []byte{}, types.DateKind: types.DateValue(0),
		types.TimeKind: types.TimeValue(0), types.TimestampKind: types.TimestampValue(0),
		types.IntervalKind: types.IntervalValue{},
	}[t.Kind])
}

func TestFunctionsReturnTheirTypeOrAnErrorForEdgeValues(t *testing.T) {
	forEachDialect(t, testFunctions)
}

func testFunctions(t *testing.T, g *generator) {
	functions := function.All()
	if g.isPostgreSQL {
		functions = function.PostgreSQLFunctions()
	}
	for _, f := range functions {
		t.Run(f.Name, func(t *testing.T) {
			for i := range 300 {
				call := &syntax.Call{Name: f.Name, Distinct: f.Kind == function.Aggregate && g.IntN(4) == 0}
				for _, p := range f.Variants[i%len(f.Variants)].Parameters {
					n := 1
					if p.IsOptional || p.IsVariadic || g.IntN(20) == 0 {
						n = g.IntN(3)
					}
					for range n {
						call.Args = append(call.Args, g.value(p.Type))
					}
				}
				g.check(t, call)
			}
		})
	}
}

func TestOperatorsReturnTheirTypeOrAnErrorForEdgeValues(t *testing.T) {
	forEachDialect(t, testOperators)
}

func testOperators(t *testing.T, g *generator) {
	for _, text := range []string{
		"a + b", "a - b", "a * b", "a / b", "a % b", "a & b", "-a", "a || b", "a < b", "a = b", "a IS DISTINCT FROM b",
		"a AND b", "NOT a", "a IS NULL", "a IN (a, b)", "a BETWEEN a AND b", "a = ANY (b)", "a ILIKE b", "a ~* b",
		"a[b]", "a->b", "ARRAY[a, b]", "MAP(a := b, a := a)", "CASE a WHEN a THEN a ELSE b END", "a::STRING",
		"a::INT", "a::DECIMAL(3, 1)", "a::DATE", "a::ARRAY<DOUBLE>", "a::MAP<INT, STRING>", "a::STRUCT<b INT>",
	} {
		t.Run(text, func(t *testing.T) {
			template := mustParse(t, text)
			for i := range 600 {
				n := len(g.names)
				typeOf := map[string]string{"A": g.names[i%n], "B": g.names[i/n%n]}
				g.check(t, syntax.Rewrite(template, func(e syntax.Expr) syntax.Expr {
					if ref, ok := e.(*syntax.ColumnRef); ok {
						return g.value(typeOf[ref.Name])
					}
					return nil
				}))
			}
		})
	}
}
