package function

import (
	"math"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/sql/types"
)

func arrayFunctions() []*Function {
	arrayLength := func(a Args) any {
		if len(a) > 1 && (a.int(1) != 1 || len(a.array(0)) == 0) {
			return nil
		}
		return int32(len(a.array(0)))
	}
	return []*Function{
		define("ARRAY_LENGTH CARDINALITY", "Returns the number of elements. With PostgreSQL's dimension, it is "+
			"NULL if the array is empty or the dimension is not 1.", `ARRAY_LENGTH(ARRAY[5, 6])`, `2`,
			simple("array ARRAY<T>, dimension INTEGER? -> INTEGER", arrayLength)),
		define("ARRAY_CONTAINS", "Reports whether an array has an element, which may be NULL. It is never NULL.",
			`ARRAY_CONTAINS(ARRAY[5, 6], 6)`, `true`,
			simple("array ARRAY<T>, element T -> BOOLEAN", func(a Args) any {
				return slices.ContainsFunc(a.array(0), equalTo(a[1]))
			}).withNulls()),
		define("ARRAY_CONCAT ARRAY_CAT", "Concatenates two arrays. It is NULL only if both are NULL.",
			`ARRAY_CONCAT(ARRAY[5], ARRAY[5, 6])`, `[5,5,6]`,
			simple("left ARRAY<T>, right ARRAY<T> -> ARRAY<T>", concatArrays).withNulls()),
		define("ARRAY_REMOVE", "Removes all occurrences of an element, which may be NULL.",
			`ARRAY_REMOVE(ARRAY[5, 6, 5], 5)`, `[6]`,
			simple("array ARRAY<T>, element T -> ARRAY<T>", removeElement).withNulls()),
		define("ARRAY_MIN", "Returns the smallest element that is not NULL.", `ARRAY_MIN(ARRAY[6, NULL, 5])`, `5`,
			simple("array ARRAY<T> -> T", func(a Args) any { return extreme(descending, a.array(0)...) })),
		define("ARRAY_MAX", "Returns the largest element that is not NULL.", `ARRAY_MAX(ARRAY[6, NULL, 5])`, `6`,
			simple("array ARRAY<T> -> T", func(a Args) any { return extreme(ascending, a.array(0)...) })),
		define("ARRAY_SORT", "Sorts in the direction ASC, which is the default, or DESC. NULL always comes last.",
			`ARRAY_SORT(ARRAY[5, NULL, 6], 'DESC')`, `[6,5,null]`,
			simple("array ARRAY<T>, direction STRING? -> ARRAY<T>", sortArray)),
		define("ARRAY_JOIN", "Joins the elements with a delimiter, by default a comma. NULL is written as null.",
			`ARRAY_JOIN(ARRAY[5, NULL], '-')`, `"5-null"`,
			joinVariant("array ARRAY<T>, delimiter STRING? -> STRING", "null")),
		define("ARRAY_TO_STRING", "Joins the elements with a delimiter. NULL is skipped unless null_text is given.",
			`ARRAY_TO_STRING(ARRAY[5, NULL, 6], '-')`, `"5-6"`,
			joinVariant("array ARRAY<T>, delimiter STRING, null_text STRING? -> STRING", nil)),
		define("SLICE", "Returns the elements from first to last, or NULL if they do not exist. "+
			"A bound that is NULL stands for that end of the array.", `SLICE(ARRAY[5, 6, 7], 2, 3)`, `[6,7]`,
			simple("array ARRAY<T>, first INTEGER, last INTEGER -> ARRAY<T>", sliceArray).withNulls()),
		define("GENERATE_SERIES", "Returns the numbers from first to last. The default step is 1 or -1.",
			`GENERATE_SERIES(1, 7, 3)`, `[1,4,7]`,
			fallible("first INTEGER, last INTEGER, step INTEGER? -> ARRAY<INTEGER>", series[int32]),
			fallible("first BIGINT, last BIGINT, step BIGINT? -> ARRAY<BIGINT>", series[int64])),
	}
}

func setFunctions() []*Function {
	const binary = "left ARRAY<T>, right ARRAY<T> -> ARRAY<T>"
	return []*Function{
		define("ARRAY_DISTINCT", "Keeps the first occurrence of each element.",
			`ARRAY_DISTINCT(ARRAY[6, 5, 6])`, `[6,5]`,
			simple("array ARRAY<T> -> ARRAY<T>", func(a Args) any { return except(a.array(0), nil) })),
		define("ARRAY_UNION", "Returns the distinct elements that are in either array.",
			`ARRAY_UNION(ARRAY[5, 6], ARRAY[6, 7])`, `[5,6,7]`,
			simple(binary, func(a Args) any { return except(slices.Concat(a.array(0), a.array(1)), nil) })),
		define("ARRAY_INTERSECT", "Returns the distinct elements that are in both arrays.",
			`ARRAY_INTERSECT(ARRAY[5, 6], ARRAY[6, 7])`, `[6]`,
			simple(binary, func(a Args) any { return except(a.array(0), except(a.array(0), a.array(1))) })),
		define("ARRAY_EXCEPT", "Returns the distinct elements that are only in the left array.",
			`ARRAY_EXCEPT(ARRAY[5, 6], ARRAY[6, 7])`, `[5]`,
			simple(binary, func(a Args) any { return except(a.array(0), a.array(1)) })),
	}
}

func tableFunctions() []*Function {
	return []*Function{
		define("EXPLODE UNNEST", "Returns one row for each element.", `EXPLODE(ARRAY[5, 6])`, `[5,6]`,
			simple("array ARRAY<T> -> T", firstArg)),
		define("CUBE_EXPLODE", "Returns one row for each distinct way to replace elements with NULL.",
			`CUBE_EXPLODE(ARRAY[5, 6])`, `[[null,null],[null,6],[5,null],[5,6]]`,
			fallible("array ARRAY<T> -> ARRAY<T>", cube)),
	}
}

func hasNull(values []any) bool { return slices.Contains(values, nil) }

func equalTo(v any) func(any) bool {
	return func(other any) bool { return types.Compare(v, other) == 0 }
}

// These are the factors for the result of types.Compare that give a direction.
const (
	ascending  = 1
	descending = -1
)

// extreme returns the value that comes last in a direction. It ignores NULL.
func extreme(direction int, values ...any) any { return extremeBy(types.Compare, direction, values...) }

func extremeBy(compare func(a, b any) int, direction int, values ...any) (result any) {
	for _, v := range values {
		if result == nil || v != nil && direction*compare(v, result) > 0 {
			result = v
		}
	}
	return result
}

func concatArrays(a Args) any {
	if a[0] == nil {
		return a[1]
	}
	return append(slices.Clip(a.array(0)), a.array(1)...)
}

func removeElement(a Args) any {
	if a[0] == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(a.array(0)), equalTo(a[1]))
}

func sortArray(a Args) any {
	direction := ascending
	switch strings.ToUpper(optional(a, 1, "ASC")) {
	case "ASC", "ASCENDING":
	case "DESC", "DESCENDING":
		direction = descending
	default:
		return nil
	}
	sorted := slices.Clone(a.array(0))
	slices.SortFunc(sorted, func(x, y any) int {
		if x == nil || y == nil {
			return types.Compare(y, x)
		}
		return direction * types.Compare(x, y)
	})
	return sorted
}

func joinVariant(signature string, nullText any) Variant {
	return prepared(signature, func(c *Call) error {
		elem := c.Parameters[0].Elem
		if elem.IsCompound() {
			return types.ErrInvalid.Errorf("cannot join elements of type %s", elem).
				WithHint("cast the array to ARRAY<STRING>")
		}
		c.Eval = func(b *Budget, a Args) (any, error) {
			if a[0] == nil {
				return nil, nil
			}
			texts := make(Args, len(a.array(0)))
			for i, v := range a.array(0) {
				texts[i] = optional(a, 2, nullText)
				if v != nil {
					texts[i] = scalarText(elem, v)
					if err := b.Allocate(len(texts.text(i))); err != nil {
						return nil, err
					}
				}
			}
			if len(a) == 1 {
				return join(b, texts, ",")
			}
			return join(b, texts, a.text(1))
		}
		return nil
	}).withNulls()
}

func sliceArray(a Args) any {
	array := a.array(0)
	start, end := int(optional[int32](a, 1, 1))-1, int(optional(a, 2, int32(len(array))))
	if a[0] == nil || start < 0 || start > end || end > len(array) {
		return nil
	}
	return slices.Clone(array[start:end])
}

func series[N int32 | int64](b *Budget, a Args) (any, error) {
	first, last, direction := a[0].(N), a[1].(N), N(ascending)
	if last < first {
		direction = descending
	}
	step := optional(a, 2, direction)
	if step == 0 || first != last && (step < 0) != (direction < 0) {
		return nil, invalid("the step must lead from the first number to the last one")
	}
	// The distance between two BIGINT values fits only into an unsigned number.
	steps := (uint64(max(first, last)) - uint64(min(first, last))) / uint64(max(int64(step), -int64(step)))
	if err := b.fits(int(min(steps, math.MaxInt32)) * elementSize); err != nil {
		return nil, err
	}
	result := make([]any, steps+1)
	for i := range result {
		result[i] = first + N(i)*step
	}
	return result, nil
}

// valueSet is a set of values of one type.
type valueSet map[string]struct{}

// add reports whether the value is new.
func (s valueSet) add(v any) bool {
	before := len(s)
	s[string(types.AppendBinary(nil, v))] = struct{}{}
	return len(s) > before
}

// except returns the distinct values that are not excluded, in the order of their first occurrence.
func except(values, excluded []any) []any {
	seen, result := valueSet{}, []any{}
	for _, v := range excluded {
		seen.add(v)
	}
	for _, v := range values {
		if seen.add(v) {
			result = append(result, v)
		}
	}
	return result
}

func cube(b *Budget, a Args) (any, error) {
	rows, rowSize := []any{make([]any, len(a.array(0)))}, types.Size(a[0])
	for i, v := range slices.Backward(a.array(0)) {
		if v == nil {
			continue
		}
		if err := b.fits(2 * len(rows) * rowSize); err != nil {
			return nil, err
		}
		for _, without := range rows {
			with := slices.Clone(without.([]any))
			with[i] = v
			rows = append(rows, with)
		}
	}
	return rows, nil
}
