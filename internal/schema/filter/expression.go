package filter

import (
	"cmp"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// expression is a compiled part of a filter.
type expression struct {
	eval func(*evaluation) any
	// literal is the value of a string literal.
	literal *string
	// chain is set for an optional chain such as "a?.b". It is like eval, but returns skipped{} if it ends early.
	chain func(*evaluation) any
}

// skipped is the result of a chain in which the value before a "?." is nil.
type skipped struct{}

func constant(value any) expression {
	return expression{eval: func(*evaluation) any { return value }}
}

func stringLiteral(s string) expression { return expression{eval: constant(s).eval, literal: &s} }

func array(elements []expression) expression {
	return expression{eval: func(e *evaluation) any { return e.operands(elements, 1) }}
}

func (e *evaluation) operands(list []expression, byteCost int) []any {
	values := make([]any, len(list))
	for i, x := range list {
		values[i] = e.operand(x, byteCost)
	}
	return values
}

func conditional(condition, then, otherwise expression) expression {
	return expression{eval: func(e *evaluation) any {
		if as[bool](e, e.operand(condition, 1)) {
			return then.eval(e)
		}
		return otherwise.eval(e)
	}}
}

// accessor returns a part of a value.
type accessor func(e *evaluation, value any) any

// field returns "x.name" or "x?.name". It extends an optional chain, so "a?.b.c" is nil if a is nil.
func field(x expression, name string, isOptional bool) expression {
	get := index(constant(name))
	if x.chain == nil {
		return access(x, get, isOptional)
	}
	return chain(x.chain, get, isOptional)
}

// access applies get to the value of x. If isOptional is true, it starts a chain.
func access(x expression, get accessor, isOptional bool) expression {
	if isOptional {
		return chain(x.eval, get, true)
	}
	return expression{eval: func(e *evaluation) any { return get(e, x.eval(e)) }}
}

func chain(previous func(*evaluation) any, get accessor, isOptional bool) expression {
	link := func(e *evaluation) any {
		value := previous(e)
		if value == (skipped{}) || isOptional && value == nil {
			e.charge(nil, 0)
			return skipped{}
		}
		return get(e, value)
	}
	return expression{chain: link, eval: func(e *evaluation) any {
		if value := link(e); value != (skipped{}) {
			return value
		}
		return nil
	}}
}

func index(key expression) accessor {
	return func(e *evaluation, value any) any {
		element, ok := e.lookUp(value, e.operand(key, 1))
		if !ok {
			e.fail(errMismatch)
		}
		return element
	}
}

// lookUp returns a field of a map, which is nil if it is missing, or an element of an array or a string. A negative
// index counts from the end. It returns false if the index is out of range or if collection has another type.
func (e *evaluation) lookUp(collection, key any) (any, bool) {
	switch c := collection.(type) {
	case map[string]any:
		return c[e.fieldName(key)], true
	case []any:
		if i := position(e.integer(key), len(c)); i >= 0 && i < len(c) {
			return c[i], true
		}
	case string:
		if i := position(e.integer(key), len(c)); i >= 0 && i < len(c) {
			return c[i], true
		}
	}
	return nil, false
}

func (e *evaluation) fieldName(key any) string {
	if key == nil {
		return ""
	}
	return as[string](e, key)
}

func position(index, length int) int {
	if index < 0 {
		return length + index
	}
	return index
}

// slice returns "[from:to]". Bounds that are out of range select the start or the end.
func slice(from, to expression) accessor {
	return func(e *evaluation, value any) any {
		e.charge(value, 1)
		length := e.length(value)
		end := min(max(position(e.integer(to.eval(e)), length), 0), length)
		start := min(max(position(e.integer(from.eval(e)), length), 0), end)
		if list, ok := value.([]any); ok {
			return list[start:end]
		}
		if s, ok := value.(string); ok {
			return s[start:end]
		}
		e.fail(errMismatch)
		return nil
	}
}

// length returns the number of elements of a collection, or the number of bytes of a string.
func (e *evaluation) length(value any) int {
	switch value := value.(type) {
	case []any:
		return len(value)
	case map[string]any:
		return len(value)
	}
	return len(as[string](e, value))
}

func unary(operator string, x expression) expression {
	return expression{eval: func(e *evaluation) any {
		value := e.operand(x, 1)
		switch operator {
		case "+":
			return value
		case "-":
			return e.negate(value)
		}
		return !as[bool](e, value)
	}}
}

func (e *evaluation) negate(value any) any {
	switch value := value.(type) {
	case int:
		return -value
	case byte:
		return -value
	}
	return -as[float64](e, value)
}

func match(text expression, re *regexp.Regexp, byteCost int) expression {
	return expression{eval: func(e *evaluation) any {
		value := e.operand(text, byteCost)
		return value != nil && re.MatchString(as[string](e, value))
	}}
}

func binary(operator string, left, right expression) expression {
	return expression{eval: func(e *evaluation) any {
		a := e.operand(left, 1)
		switch {
		case operator == "??" && a != nil,
			(operator == "&&" || operator == "and") && !as[bool](e, a),
			(operator == "||" || operator == "or") && as[bool](e, a):
			return a
		case right.literal != nil: // A literal is short, so it is not charged.
			return e.apply(operator, a, right.eval(e))
		}
		return e.apply(operator, a, e.operand(right, 1))
	}}
}

// search is like strings.Index. A search for a long part can take quadratic time. search therefore finds candidates by
// the first bytes of part, compares each of them with the whole part, and charges for each mismatch.
func (e *evaluation) search(s, part string) int {
	const startSize, bytesPerUnit = 63, 32 // strings.Index has a vector routine for up to 63 bytes on amd64.
	for at := 0; e.err == nil && at+len(part) <= len(s); at++ {
		i := strings.Index(s[at:], part[:min(len(part), startSize)])
		if i < 0 {
			break
		}
		at += i
		if strings.HasPrefix(s[at:], part) {
			return at
		}
		e.remaining -= len(part) / bytesPerUnit
		e.charge(nil, 0)
	}
	return -1
}

// apply returns the result of a binary operator whose left operand does not decide the result alone.
func (e *evaluation) apply(operator string, a, b any) any {
	switch operator {
	case "??", "&&", "and", "||", "or":
		return b
	case "==":
		return equal(a, b)
	case "!=":
		return !equal(a, b)
	case "in":
		return e.contains(b, a)
	case "contains":
		return a != nil && b != nil && e.search(as[string](e, a), as[string](e, b)) >= 0
	case "startsWith":
		return a != nil && b != nil && strings.HasPrefix(as[string](e, a), as[string](e, b))
	case "endsWith":
		return a != nil && b != nil && strings.HasSuffix(as[string](e, a), as[string](e, b))
	case "/":
		return e.float(a) / e.float(b)
	case "**", "^":
		return math.Pow(e.float(a), e.float(b))
	case "%":
		if !isInteger(a) || !isInteger(b) || e.integer(b) == 0 {
			e.fail(errMismatch)
			return nil
		}
		return e.integer(a) % e.integer(b)
	}
	if s, ok := a.(string); ok {
		return e.applyToStrings(operator, s, as[string](e, b))
	}
	if isInteger(a) && isInteger(b) {
		return calculate(operator, e.integer(a), e.integer(b))
	}
	return calculate(operator, e.float(a), e.float(b))
}

func (e *evaluation) applyToStrings(operator, a, b string) any {
	switch operator {
	case "+":
		e.growth += min(len(a), len(b))
		if e.growth < maxGrowth {
			return a + b
		}
		e.fail(ErrBudget)
	case "-", "*":
		e.fail(errMismatch)
	default:
		return compare(operator, a, b)
	}
	return nil
}

func calculate[T int | float64](operator string, a, b T) any {
	switch operator {
	case "+":
		return a + b
	case "-":
		return a - b
	case "*":
		return a * b
	}
	return compare(operator, a, b)
}

func compare[T cmp.Ordered](operator string, a, b T) bool {
	switch operator {
	case "<":
		return a < b
	case "<=":
		return a <= b
	case ">":
		return a > b
	}
	return a >= b
}

func (e *evaluation) contains(collection, value any) bool {
	switch c := collection.(type) {
	case nil:
		return false
	case []any:
		return slices.ContainsFunc(c, func(element any) bool { return equal(element, value) })
	}
	_, ok := as[map[string]any](e, collection)[e.fieldName(value)]
	return ok
}

// equal reports whether two values are equal. 1 equals 1.0, except inside a map.
func equal(a, b any) bool {
	if n, ok := a.(byte); ok {
		return equal(b, int(n))
	}
	switch b := b.(type) {
	case byte:
		return equal(a, int(b))
	case int:
		return a == b || a == float64(b)
	case float64:
		n, isInt := a.(int)
		return a == b || isInt && float64(n) == b
	case []any:
		list, ok := a.([]any)
		return ok && slices.EqualFunc(list, b, equal)
	case map[string]any:
		return reflect.DeepEqual(a, b)
	}
	return a == b
}

func isInteger(value any) bool {
	switch value.(type) {
	case int, byte:
		return true
	}
	return false
}

// integer converts a number to an int. It rounds towards zero.
func (e *evaluation) integer(value any) int {
	switch value := value.(type) {
	case float64:
		return int(value)
	case byte:
		return int(value)
	}
	return as[int](e, value)
}

// float converts a number to a float64.
func (e *evaluation) float(value any) float64 {
	if isInteger(value) {
		return float64(e.integer(value))
	}
	return as[float64](e, value)
}
