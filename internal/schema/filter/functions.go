package filter

import (
	"iter"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"moldau.dev/moldau/internal/base/sorts"
)

// argumentCost is the cost of each byte of a function's argument.
const argumentCost = 2

// slowFloatCost is the cost of parsing a number for which isSlowFloat is true.
const slowFloatCost = 15_000

// function is a function whose arguments are evaluated before the call. Its running time and the size of its result
// must be bounded by the size of its arguments.
type function struct {
	minArguments, maxArguments int
	call                       func(e *evaluation, arguments []any) any
}

var functions = map[string]function{
	"abs":        ofValue(abs),
	"ceil":       ofFloat(math.Ceil),
	"floor":      ofFloat(math.Floor),
	"round":      ofFloat(math.Round),
	"int":        ofValue(toInt),
	"float":      ofValue(toFloat),
	"type":       ofValue(typeName),
	"len":        ofValue(size),
	"lower":      ofValue(func(e *evaluation, v any) any { return strings.ToLower(as[string](e, v)) }),
	"upper":      ofValue(func(e *evaluation, v any) any { return strings.ToUpper(as[string](e, v)) }),
	"hasPrefix":  ofStrings(2, strings.HasPrefix),
	"hasSuffix":  ofStrings(2, strings.HasSuffix),
	"indexOf":    {2, 2, indexOf},
	"trimPrefix": ofStrings(1, strings.TrimPrefix),
	"trimSuffix": ofStrings(1, strings.TrimSuffix),
	"first":      elementAt(0),
	"last":       elementAt(-1),
	"get":        {2, 2, get},
	"keys":       ofValue(keys),
	"values":     ofValue(values),
	"min":        extreme(">"),
	"max":        extreme("<"),
	"mean":       {1, math.MaxInt, mean},
}

// reducer computes the result of a loop. The sequence has the value of the predicate for each element. While the
// reducer handles such a value, e.element returns the element.
type reducer func(e *evaluation, results iter.Seq[any]) any

var loops = map[string]reducer{
	"all":   func(e *evaluation, results iter.Seq[any]) any { return !has(e, results, false) },
	"any":   func(e *evaluation, results iter.Seq[any]) any { return has(e, results, true) },
	"none":  func(e *evaluation, results iter.Seq[any]) any { return !has(e, results, true) },
	"one":   func(e *evaluation, results iter.Seq[any]) any { return count(e, results) == 1 },
	"count": count,
	"find": func(e *evaluation, results iter.Seq[any]) any {
		if has(e, results, true) {
			return e.element()
		}
		return nil
	},
	"filter": func(e *evaluation, results iter.Seq[any]) any {
		var selected []any
		for result := range results {
			if as[bool](e, result) {
				selected = append(selected, e.element())
			}
		}
		return selected
	},
	"sum": func(e *evaluation, results iter.Seq[any]) any {
		var sum any = 0
		for result := range results {
			sum = e.apply("+", sum, result)
		}
		return sum
	},
}

func functionNames() string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(functions)), maps.Keys(loops))
	sorts.Sort(names)
	return strings.Join(names, " ")
}

func call(f function, arguments []expression) expression {
	return expression{eval: func(e *evaluation) any {
		values := e.operands(arguments, argumentCost)
		if e.err != nil {
			return nil
		}
		return f.call(e, values)
	}}
}

// loop returns a call of a function that takes a predicate. If predicate is nil, reduce receives the elements.
func loop(reduce reducer, collection expression, predicate *expression) expression {
	return expression{eval: func(e *evaluation) any {
		elements := e.operand(collection, argumentCost)
		_, isString := elements.(string)
		outer, outerIndex := e.collection, e.index
		defer func() { e.collection, e.index = outer, outerIndex }()
		return reduce(e, func(yield func(any) bool) {
			for i := range e.length(elements) {
				e.collection, e.index = elements, i
				var result any
				if predicate != nil {
					result = e.operand(*predicate, 1)
				} else {
					result = e.element()
					if isString {
						e.charge(nil, 0) // operand charges a step for each element, except in a string.
					}
				}
				if e.err != nil || !yield(result) {
					return
				}
			}
		})
	}}
}

// element returns the value of "#" in a predicate.
func (e *evaluation) element() any {
	element, _ := e.lookUp(e.collection, e.index)
	return element
}

func has(e *evaluation, results iter.Seq[any], wanted bool) bool {
	for result := range results {
		if as[bool](e, result) == wanted {
			return true
		}
	}
	return false
}

func count(e *evaluation, results iter.Seq[any]) any {
	n := 0
	for result := range results {
		if as[bool](e, result) {
			n++
		}
	}
	return n
}

func ofValue(f func(*evaluation, any) any) function {
	return function{1, 1, func(e *evaluation, arguments []any) any { return f(e, arguments[0]) }}
}

func ofFloat(f func(float64) float64) function {
	return ofValue(func(e *evaluation, value any) any { return f(e.float(value)) })
}

// ofStrings returns a function of two strings. If the second one is optional, its default is a space.
func ofStrings[T any](minArguments int, f func(a, b string) T) function {
	return function{minArguments, 2, func(e *evaluation, arguments []any) any {
		arguments = append(arguments, " ")
		return f(as[string](e, arguments[0]), as[string](e, arguments[1]))
	}}
}

func indexOf(e *evaluation, arguments []any) any {
	return e.search(as[string](e, arguments[0]), as[string](e, arguments[1]))
}

func abs(e *evaluation, value any) any {
	if e.float(value) < 0 {
		return e.negate(value)
	}
	return value
}

func toInt(e *evaluation, value any) any {
	if s, ok := value.(string); ok {
		if n, err := strconv.Atoi(s); err == nil {
			return n
		}
	}
	return e.integer(value)
}

// isSlowFloat reports whether parsing s can need arithmetic with hundreds of digits. strconv avoids that for up to 19
// digits, unless the exponent is extreme. A short number without an exponent needs only a few dozen digits.
func isSlowFloat(s string) bool {
	i := strings.IndexAny(s, "eE")
	if i < 0 {
		return len(s) > 32
	}
	digits := len(strings.TrimLeft(s[:i], "+-")) - strings.Count(s[:i], ".")
	return digits > 19 || len(strings.TrimLeft(s[i+1:], "+-")) > 2
}

func toFloat(e *evaluation, value any) any {
	if s, ok := value.(string); ok {
		if isSlowFloat(s) {
			e.remaining -= slowFloatCost
		}
		if f, err := strconv.ParseFloat(s, 64); err == nil {
			return f
		}
	}
	return e.float(value)
}

func typeName(_ *evaluation, value any) any {
	switch value.(type) {
	case bool:
		return "bool"
	case int:
		return "int"
	case byte:
		return "uint"
	case float64:
		return "float"
	case string:
		return "string"
	case []any:
		return "array"
	case map[string]any:
		return "map"
	}
	return "nil"
}

// size is like evaluation.length, but counts the characters of a string.
func size(e *evaluation, value any) any {
	if s, ok := value.(string); ok {
		return utf8.RuneCountInString(s)
	}
	return e.length(value)
}

// elementAt returns a function that selects one element, or nil if its argument has no such element.
func elementAt(index int) function {
	return ofValue(func(e *evaluation, value any) any {
		if _, isMap := value.(map[string]any); isMap {
			return nil
		}
		return get(e, []any{value, index})
	})
}

func get(e *evaluation, arguments []any) any {
	element, _ := e.lookUp(arguments[0], arguments[1])
	return element
}

func keys(e *evaluation, value any) any {
	var names []any
	for name := range as[map[string]any](e, value) {
		names = append(names, name)
	}
	return names
}

func values(e *evaluation, value any) any {
	return slices.Collect(maps.Values(as[map[string]any](e, value)))
}

// extreme returns the function min or max, which also searches nested arrays. A number replaces the best one so far if
// "best operator number" is true. A single argument that is not an array is returned unchanged.
func extreme(operator string) function {
	return function{1, math.MaxInt, func(e *evaluation, arguments []any) any {
		if _, isArray := arguments[0].([]any); !isArray && len(arguments) == 1 {
			return arguments[0]
		}
		var best any
		eachNumber(e, arguments, func(number any) {
			if best == nil || e.apply(operator, best, number) == true {
				best = number
			}
		})
		return best
	}}
}

// mean returns the average of the numbers in arguments and in their nested arrays, or 0 if there are none.
func mean(e *evaluation, arguments []any) any {
	sum, n := 0.0, 0
	eachNumber(e, arguments, func(number any) {
		sum += e.float(number)
		n++
	})
	return sum / float64(max(n, 1))
}

// eachNumber visits the numbers in a nested array. The evaluation fails if the array has other values.
func eachNumber(e *evaluation, list []any, visit func(number any)) {
	for _, element := range list {
		switch element := element.(type) {
		case []any:
			eachNumber(e, element, visit)
		case int, byte, float64:
			visit(element)
		default:
			e.fail(errMismatch)
		}
	}
}
