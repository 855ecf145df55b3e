// Package lake copies topics to Iceberg tables, and maintains these tables (ADR 17).
//
// Every broker runs a Writer, and there is no coordinator. Once per commit interval, a broker does this for each table:
//
//  1. It loads the table. The current snapshot holds the next offset of each partition.
//  2. It reads the committed records of the partitions that it leads, from those offsets on (fetch.go).
//  3. It decodes them (decode.go), adds any columns that they need, and writes Parquet files (ingest.go).
//  4. It commits the files and the new offsets as one snapshot (task.go). If another broker has committed first, it
//     loads the table again. It repeats the commit if the offsets of its partitions are unchanged, and otherwise drops
//     the files.
//
// Nothing is buffered between two rounds, because the log is the buffer. The memory therefore depends on the number of
// workers, and hardly on the number of tables.
//
// The leader of a topic's first partition also merges small files, and removes unused ones (maintain.go). The pure
// functions in plan.go choose the files to merge. All this work is paced by package admission.
//
// # Invariants
//
//   - A snapshot has the rows of exactly the committed records below its offsets. No step relies on being the only
//     leader: a broker that was replaced or paused can only waste work.
//   - The broker may delete a record only after a load of the table has shown an offset above it.
//   - No file is deleted because a commit has failed, since the commit may have taken effect. Package table explains
//     when a file can be deleted.
//   - The content of a record never stops a table. The failure of the store, the catalog or the registry does.
//
// Apache Kafka has no counterpart. The nearest one is the sink connector of Apache Iceberg.
package lake
