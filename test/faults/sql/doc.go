// Package sql tests that persistent queries stay exact while the nodes of a real cluster are killed, paused and added.
//
// Filters, aggregations, windows and joins run under a steady load. The test computes every record that each query must
// write, and compares that with the committed output. It also checks that all queries continue while a node is down.
// Run it with 'make sql-faults'.
package sql
