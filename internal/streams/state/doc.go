// Package state keeps the state stores of all tasks of a process in one Pebble database.
//
// Each partition of a store is a key prefix, so all stores share one set of memtables, one block cache and one memory
// limit. A Store collects its changes in memory until the transaction that logged them has committed. The changes then
// enter Pebble in one batch, together with the changelog offset that they reach.
//
// The changelog is the write-ahead log, so Pebble's own is turned off and no write waits for the disk. Pebble flushes
// its memtables in order, and never splits a batch.
//
// Invariant: after any crash, each store holds exactly the effect of its changelog up to the offset in its Checkpoint.
// A crash therefore costs the replay of the unflushed memtables, and never a full restore.
//
// The keys of the database are:
//
//	0 uint32 | "process"                 the process ID
//	0 uint32 | "store" | store ID uint32 the ID and the Checkpoint of a store, as JSON
//	store ID uint32 | key                an entry of that store
//
// In Apache Kafka: RocksDBStore, StateDirectory, and the transactional state stores of KIP-892.
package state
