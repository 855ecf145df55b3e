// Package cdc holds the files of the guide to change capture. run.sh creates two connectors, which keep a PostgreSQL
// table equal to a table in another database.
package cdc
