// Package ddl tracks the columns and keys of MySQL and MariaDB tables by applying DDL statements to a Catalog.
//
// The statements come from a binlog, so the server has already accepted them. The parser therefore does not validate
// them, and skips the parts that cannot change a column, such as expressions and partitions. It returns an error for
// any other syntax that it does not know, so that a table never gets wrong columns.
//
// Tables are described as in Debezium's schema history. As in Debezium, a column is optional unless its definition or a
// PRIMARY KEY clause says otherwise, although the server makes some further columns NOT NULL.
package ddl
