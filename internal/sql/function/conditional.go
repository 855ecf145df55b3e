package function

import "moldau.dev/moldau/internal/sql/types"

// conditionalFunctions returns the functions that choose one of their arguments.
//
// Differs from ksqlDB: GREATEST, LEAST and COALESCE convert numbers of different types to their common type, so a
// DECIMAL result has the largest scale of the arguments. ksqlDB rejects most such calls.
func conditionalFunctions() []*Function {
	return []*Function{
		// Package expr implements COALESCE and IFNULL, because they evaluate only the arguments that they need.
		define("COALESCE", "Returns the first argument that is not NULL.", `COALESCE(NULL, 5, 6)`, `5`,
			declared("value T, others T... -> T")),
		define("IFNULL", "Returns the value, or the fallback if the value is NULL.", `IFNULL(NULL, 'none')`, `"none"`,
			declared("value T, fallback T -> T")),
		define("NULLIF", "Returns the value, or NULL if it equals the other one.", `NULLIF('n/a', 'n/a')`, `null`,
			simple("value T, other T -> T", func(a Args) any {
				if types.Compare(a[0], a[1]) == 0 {
					return nil
				}
				return a[0]
			}).withNulls()),
		define("GREATEST", "Returns the largest argument that is not NULL.", `GREATEST(5, NULL, 6)`, `6`,
			simple("value T, others T... -> T", func(a Args) any { return extreme(ascending, a...) }).withNulls()),
		define("LEAST", "Returns the smallest argument that is not NULL.", `LEAST(5, NULL, 6)`, `5`,
			simple("value T, others T... -> T", func(a Args) any { return extreme(descending, a...) }).withNulls()),
	}
}

// lambdaFunctions describes the functions that take lambdas. Package expr implements them.
func lambdaFunctions() []*Function {
	return []*Function{
		define("TRANSFORM", "Applies a lambda to each element. A map needs two lambdas, which get the key and the "+
			"value. They return the new key, which must be unique, and the new value.",
			`TRANSFORM(ARRAY[5, 6], x => x * 2)`, `[10,12]`,
			declared("array ARRAY<T>, element LAMBDA -> ARRAY<R>"),
			declared("map MAP<K,V>, key LAMBDA, value LAMBDA -> MAP<Q,R>")),
		define("FILTER", "Keeps the elements or the entries for which a lambda is true.",
			`FILTER(MAP('a' := 1, 'b' := 2), (k, v) => v > 1)`, `{"b":2}`,
			declared("array ARRAY<T>, condition LAMBDA -> ARRAY<T>"),
			declared("map MAP<K,V>, condition LAMBDA -> MAP<K,V>")),
		define("REDUCE", "Combines all elements. The lambda gets the state and an element, or the state, a key and a "+
			"value. It returns the next state. A collection that is NULL counts as empty.",
			`REDUCE(ARRAY[5, 6], 0, (total, x) => total + x)`, `11`,
			declared("array ARRAY<T>, state S, next LAMBDA -> S"),
			declared("map MAP<K,V>, state S, next LAMBDA -> S")),
	}
}
