// Package ksql runs ksqlDB's query validation tests in the SQL sandbox.
//
// Their license does not allow copying them, so the flag -tests names their directory. Without it, the package runs a
// few cases of its own. The flags -file and -case select cases by regular expressions, and -v prints their statements.
// With -report, it writes docs/internals/ksqldb-comparison.md, which also states what is compared.
package ksql
