// Package incremental decides which tables need an incremental snapshot, and where the rows of such a snapshot belong
// in the stream of changes. It is a core: it does no I/O, and knows no database. Plan is the part that is stored in
// offsets, and Scheduler adds the order of the rows.
//
// The stream is the sequence of change events from the database's log. A table has a gap if the stream may have missed
// some of its changes, for example while the table was not captured. A snapshot delivers the current rows again, but
// not the missed deletes. The gap is therefore reported until an operator acknowledges it.
//
// A snapshot reads a table in chunks, in the order of a unique key. Each chunk comes from one view, which is the state
// of the database that one consistent read sees. A view includes some transactions and lacks the others. Two rules
// place the chunk in the stream:
//
//  1. The view must include every transaction that the stream has begun to deliver. A server can stream a transaction
//     before its readers see it. Scheduler therefore remembers these transactions, and rejects a view that lacks one.
//  2. The chunk is held while the stream catches up with the view. It is emitted before the first transaction that the
//     view lacks, or when the stream has reached the position of the view.
//
// Together, the rules ensure that no row follows a change that is newer than the row, so the last event for each key is
// its current state. Rule 2 also keeps a row from preceding the changes that it already contains. The exception is
// transactions that become visible in another order than that of the log. The stream then repeats these changes.
//
// Debezium follows DBLog (Andreakis and Papapanagiotou, 2020), and drops the rows whose keys change between two
// watermarks. This package drops no row and compares no keys. It therefore also delivers the large values that the log
// omits from an update, and works if the log lacks the key of a deleted row.
//
// In Debezium: AbstractIncrementalSnapshotChangeEventSource.
package incremental
