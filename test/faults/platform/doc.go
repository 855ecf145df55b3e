// Package platform tests all parts of Moldau together, as real processes in a secured cluster, under a seeded schedule
// of faults. Its tests need the build tag e2e, the flag -binary and the variable CONNECT_SERVERS.
//
// A load changes tables in PostgreSQL, and change capture writes them to topics. SQL queries, a streams application,
// Iceberg tables, sinks and a mirror read these topics. At the end, each of their outputs must equal the result of a
// batch computation over the source's journal. The only permitted difference is the loss that a restore has reported.
//
// A part sets up one feature, and registers its outputs and statuses. A fault disturbs the running platform. Each has
// its own file, and one line in allParts or allFaults. See docs/internals/reliability/platform.md.
//
// The files recovery*_test.go use the same clusters for a test of failovers and failbacks, which needs no database. See
// docs/internals/reliability/recovery.md.
//
// The files soak*_test.go run the same pipeline for hours without faults, and check that no resource leaks.
package platform
