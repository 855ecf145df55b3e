// Package lake checks that DuckDB, PyIceberg and Iceberg's Java library read the Iceberg tables of topics correctly:
// after brokers were killed, for every column type, with upserts, and with Iceberg's own REST catalog. Run it with
// "make lake-test".
//
// Each reader is a program in testdata. It reads one query from each line of its input, and responds with one line
// that has either the rows or an error. All readers print values in the same JSON form:
//
//	float, double             a number with a fraction or an exponent, or "NaN", "Infinity" or "-Infinity"
//	decimal                   a string with all digits of the scale
//	binary, fixed             a string in Base64
//	date, time, timestamp     a string in ISO 8601 with microseconds; a timestamptz is in UTC and ends with Z
//	struct                    an object without the fields that are null
//	map                       an object with the keys as strings
package lake
