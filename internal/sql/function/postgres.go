package function

import (
	"math"
	"strconv"
	"strings"
	"sync"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/sql/pgtext"
	"moldau.dev/moldau/internal/sql/types"
)

// LookupPostgreSQL is like Lookup for the PostgreSQL dialect, which queries over the PostgreSQL protocol use.
//
// In this dialect, a function with a name that PostgreSQL has returns PostgreSQL's result or fails. Where ksqlDB's
// function of that name differs, the dialect replaces it. It also adds functions that analysts' tools need, and has the
// arithmetic operators under names such as "+". TestEveryPostgreSQLNameIsCompared in package pgwire enforces the rule.
func LookupPostgreSQL(name string) *Function {
	if f := postgresRegistry().byName[strings.ToUpper(name)]; f != nil {
		return f
	}
	return Lookup(name)
}

// PostgreSQLFunctions returns the functions that the PostgreSQL dialect replaces or adds. They have no descriptions,
// because PostgreSQL's manual describes them. The caller must not modify the result.
func PostgreSQLFunctions() []*Function { return postgresRegistry().sorted }

var postgresRegistry = sync.OnceValue(func() *index {
	x := &index{byName: map[string]*Function{}}
	x.add(Scalar, "", postgresOperators(), postgresMath(), postgresRounding(), postgresText(), postgresJoining(),
		postgresRegexps(), postgresTime(), postgresOrdering())
	x.add(Aggregate, "", postgresAggregates())
	x.add(Table, "", postgresSeries())
	sorts.SortFunc(x.sorted, func(a, b *Function) int { return strings.Compare(a.Name, b.Name) })
	return x
})

func postgres(names string, variants ...Variant) *Function {
	return define(names, "", "", "", variants...)
}

// postgresOrdering returns the functions that differ only in the order of NaN and of NULL in arrays.
func postgresOrdering() []*Function {
	variant := func(direction int) Variant {
		return simple("value T, others T... -> T", func(a Args) any {
			return extremeBy(types.ComparePostgreSQL, direction, a...)
		}).withNulls()
	}
	return []*Function{postgres("GREATEST", variant(ascending)), postgres("LEAST", variant(descending))}
}

// CastPostgreSQL is like Cast for the PostgreSQL dialect. A cast to an integer rounds and fails if the number is out of
// range, and text has PostgreSQL's format.
func CastPostgreSQL(from, to *types.Type) (Conversion, error) { return cast(from, to, postgresCast) }

func postgresCast(from, to *types.Type) Conversion {
	switch {
	case to.Kind == types.StringKind && from.Kind == types.BooleanKind:
		return func(v any) (any, error) { return strconv.FormatBool(v.(bool)), nil }
	case to.Kind == types.StringKind:
		return func(v any) (any, error) { return render(pgtext.Append, from, v) }
	case from.Kind == types.StringKind && to.Kind == types.ArrayKind && !to.Elem.IsCompound():
		convert := conversion(types.Array(types.String), to, postgresCast)
		return func(v any) (any, error) { return parseArray(v.(string), convert) }
	case from.Kind == types.StringKind && to.Kind != types.DecimalKind && !to.IsCompound():
		return func(v any) (any, error) { return pgtext.Parse(to, v.(string)) }
	case from.Kind == types.BooleanKind && to.Kind == types.IntegerKind:
		return func(v any) (any, error) { return int32(types.Compare(v, false)), nil }
	case from.Kind == types.IntegerKind && to.Kind == types.BooleanKind:
		return func(v any) (any, error) { return v != int32(0), nil }
	case from.IsNumeric() && to.Kind == types.IntegerKind:
		return roundToInteger[int32]
	case from.IsNumeric() && to.Kind == types.BigintKind:
		return roundToInteger[int64]
	case from.Kind == types.DoubleKind && to.Kind == types.DecimalKind:
		return func(v any) (any, error) { return doubleToDecimal(v.(float64), to) }
	case from.Kind == types.DecimalKind && to.Kind == types.DoubleKind:
		return func(v any) (any, error) { return decimalToDouble(v.(decimal.Decimal)) }
	}
	return castScalar(from, to)
}

func parseArray(text string, convert Conversion) (any, error) {
	if err := (&Budget{Memory: MaxRowMemory}).fits(strings.Count(text, ",") * elementSize); err != nil {
		return nil, err
	}
	elements, err := pgtext.ParseArray(text)
	if err != nil {
		return nil, err
	}
	texts := make([]any, len(elements))
	for i, element := range elements {
		if element != nil {
			texts[i] = detach(*element)
		}
	}
	return convert(texts)
}

// roundToInteger rounds v to the nearest integer. In a tie, such as 2.5, a DOUBLE is rounded to the even integer, and a
// DECIMAL is rounded away from zero.
func roundToInteger[N int32 | int64](v any) (any, error) {
	switch x := v.(type) {
	case float64:
		v = math.RoundToEven(x)
	case decimal.Decimal:
		v = x.Round(0)
	}
	return toInteger[N](v)
}

// doubleToDecimal keeps 15 significant digits, as PostgreSQL does.
func doubleToDecimal(f float64, to *types.Type) (any, error) {
	d, err := decimal.NewFromString(strconv.FormatFloat(f, 'g', 15, 64))
	if err != nil {
		return nil, invalid("cannot cast %v to %s", f, to)
	}
	return FitDecimal(d, to)
}

func decimalToDouble(d decimal.Decimal) (float64, error) {
	f := d.InexactFloat64()
	if !isFinite(f) || f == 0 && !d.IsZero() {
		return 0, doubleOutOfRange()
	}
	return f, nil
}

func integerOutOfRange() error {
	return types.ErrData.Errorf("the integer is out of range").WithHint("cast the values to BIGINT or DECIMAL")
}

func doubleOutOfRange() error { return invalid("the number is out of range for double precision") }

// DivisionByZero returns the error of a division by zero.
func DivisionByZero() error {
	return types.ErrData.Errorf("division by zero").WithHint("divide by NULLIF(x, 0) to get NULL instead")
}
