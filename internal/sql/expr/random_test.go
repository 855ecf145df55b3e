package expr

import (
	"errors"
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

// generator chooses among edgeValues.
type generator struct {
	*rand.Rand
	byType map[string][]syntax.Expr
	names  []string
}

func newGenerator(t *testing.T) *generator {
	g := &generator{Rand: rand.New(rand.NewPCG(1, 2)), byType: map[string][]syntax.Expr{}}
	for name, texts := range edgeValues {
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
	s.Standard = g.IntN(2) == 0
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
	}[t.Kind])
}

func TestFunctionsReturnTheirTypeOrAnErrorForEdgeValues(t *testing.T) {
	g := newGenerator(t)
	for _, f := range function.All() {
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
	g := newGenerator(t)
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
