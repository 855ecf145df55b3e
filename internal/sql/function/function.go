// Package function implements the scalar, aggregate and table functions of SQL, and the conversions between types.
//
// A Function has one or more variants, each with a signature. Binding chooses the first variant that accepts the types
// of the arguments, and returns an implementation for those types. Implementations are safe for concurrent use and
// never modify their arguments. Their errors do not quote the processed text, because the reader of a query's status
// may lack the permission to read its sources.
//
// The files postgres*.go hold the PostgreSQL dialect. See LookupPostgreSQL.
//
// In ksqlDB: FunctionRegistry, and the packages udf, udaf and udtf.
package function

import (
	"slices"
	"strings"
	"sync"

	"moldau.dev/moldau/internal/base/sorts"
)

// Kind says how many rows a function consumes and produces.
type Kind string

// These are the kinds of functions.
const (
	Scalar    Kind = "SCALAR"
	Aggregate Kind = "AGGREGATE"
	Table     Kind = "TABLE"
)

func (k Kind) String() string { return string(k) }

// Function describes a function. It must not be modified.
type Function struct {
	Name string
	// Aliases lists other names, most of which are PostgreSQL's.
	Aliases     []string
	Kind        Kind
	Category    string
	Description string
	Variants    []Variant
	// Example is an expression, and Result is its value as JSON. The example of an aggregate function uses the columns
	// of the table that the function reference shows.
	Example, Result string
}

// Variant is a signature of a function with its implementation.
type Variant struct {
	Parameters []Parameter
	// Returns is the type of the result, in the notation of Parameter.Type.
	Returns string

	acceptsNull bool
	checks      []argumentCheck
	// Either prepare or aggregate completes a binding. Both are nil if package expr implements the function.
	prepare   func(*Call) error
	aggregate func(*Aggregator) error
}

// Parameter is a parameter of a function.
type Parameter struct {
	Name string
	// Type is a SQL type in which a single letter stands for a type that is the same in the whole signature. It may
	// also be ANY, UNIT (a word such as DAYS) or LAMBDA.
	Type       string
	IsOptional bool
	// IsVariadic is true if the parameter takes any number of arguments, including none.
	IsVariadic bool
}

// All returns all functions, sorted by name. The caller must not modify the result.
func All() []*Function { return registry().sorted }

// Lookup returns the function with a name or an alias in any case, or nil.
func Lookup(name string) *Function { return registry().byName[strings.ToUpper(name)] }

// Signature returns a variant as text, such as LPAD(text STRING, length INTEGER, [padding STRING]) -> STRING.
func (f *Function) Signature(v Variant) string {
	parameters := make([]string, len(v.Parameters))
	for i, p := range v.Parameters {
		parameters[i] = p.Name + " " + p.Type
		if p.IsVariadic {
			parameters[i] += "..."
		}
		if p.IsOptional {
			parameters[i] = "[" + parameters[i] + "]"
		}
	}
	return f.Name + "(" + strings.Join(parameters, ", ") + ") -> " + v.Returns
}

type index struct {
	sorted []*Function
	byName map[string]*Function
}

var registry = sync.OnceValue(func() *index {
	x := &index{byName: map[string]*Function{}}
	x.add(Scalar, "STRING", textFunctions(), searchFunctions(), joinFunctions(), maskFunctions())
	x.add(Scalar, "REGULAR EXPRESSION", regexpFunctions())
	x.add(Scalar, "CONVERSIONS", encodingFunctions())
	x.add(Scalar, "MATHEMATICAL", mathFunctions(), roundingFunctions(), trigonometricFunctions())
	x.add(Scalar, "DATE / TIME", clockFunctions(), calendarFunctions(), timeTextFunctions())
	x.add(Scalar, "ARRAY", arrayFunctions(), setFunctions())
	x.add(Scalar, "MAP", mapFunctions())
	x.add(Scalar, "LAMBDA", lambdaFunctions())
	x.add(Scalar, "CONDITIONAL", conditionalFunctions())
	x.add(Scalar, "JSON", jsonFunctions())
	x.add(Scalar, "URL", urlFunctions())
	x.add(Aggregate, "AGGREGATE", basicAggregates(), statisticalAggregates(), collectingAggregates())
	x.add(Table, "TABLE", tableFunctions())
	sorts.SortFunc(x.sorted, func(a, b *Function) int { return strings.Compare(a.Name, b.Name) })
	return x
})

func (x *index) add(kind Kind, category string, groups ...[]*Function) {
	for _, f := range slices.Concat(groups...) {
		f.Kind, f.Category = kind, category
		x.sorted = append(x.sorted, f)
		x.byName[f.Name] = f
		for _, alias := range f.Aliases {
			x.byName[alias] = f
		}
	}
}

// define returns a function. names has the name and the aliases, separated by spaces.
func define(names, description, example, result string, variants ...Variant) *Function {
	all := strings.Fields(names)
	return &Function{
		Name: all[0], Aliases: all[1:], Description: description, Example: example, Result: result, Variants: variants,
	}
}

// declared returns a variant without an implementation. In a signature such as "m MAP<K,V>, n INTEGER? -> V", the
// suffix ? marks an optional parameter, and the suffix ... a variadic one.
func declared(signature string) Variant {
	format := func(t string) string { return strings.ReplaceAll(strings.TrimSpace(t), ",", ", ") }
	parameters, result, _ := strings.Cut(signature, "->")
	v := Variant{Returns: format(result)}
	for parameter := range strings.SplitSeq(parameters, ", ") {
		if name, t, ok := strings.Cut(parameter, " "); ok {
			p := Parameter{Name: name}
			p.Type, p.IsOptional = strings.CutSuffix(format(t), "?")
			p.Type, p.IsVariadic = strings.CutSuffix(p.Type, "...")
			v.Parameters = append(v.Parameters, p)
		}
	}
	return v
}

// prepared returns a variant whose implementation depends on the call, or keeps a cache for each call.
func prepared(signature string, prepare func(*Call) error) Variant {
	v := declared(signature)
	v.prepare = prepare
	return v
}

// fallible returns a variant that can fail or needs the budget.
func fallible(signature string, eval Eval) Variant {
	return prepared(signature, func(c *Call) error {
		c.Eval = eval
		return nil
	})
}

// simple returns a variant that cannot fail, and whose cost is proportional to the size of its arguments.
func simple(signature string, eval func(Args) any) Variant {
	return fallible(signature, func(_ *Budget, a Args) (any, error) { return eval(a), nil })
}

// withNulls returns a variant whose implementation is also called with NULL arguments.
func (v Variant) withNulls() Variant {
	v.acceptsNull = true
	return v
}
