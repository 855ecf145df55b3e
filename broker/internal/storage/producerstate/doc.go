// Package producerstate tracks the latest writes of the idempotent and transactional producers of one partition. The
// broker uses this state to reject sequence gaps and zombie producers, to detect duplicate batches, and to compute the
// last stable offset (KIP-98, KIP-360, KIP-890).
//
// A Manager holds the state of one partition. The log that owns it calls Check before the leader writes a batch, Update
// afterwards, and Replay for batches that come from the leader or from disk. Snapshot files (<offset>.snapshot) let a
// restart skip most of the replay. TakeSnapshot writes one, and Load reads the newest valid one. AbortedTxn is an entry
// of a segment's transaction index (.txnindex).
//
// The package maintains these invariants:
//
//   - A snapshot holds the state after exactly the records below its offset, including the last five batches of each
//     producer.
//   - A snapshot does not need to be synced. If it is torn or missing, an older snapshot is used and more records are
//     replayed, but the state is never wrong.
//   - A producer has at most one open transaction.
//   - Unstable.FirstOffset is at or below the first record of every transaction that is open or whose marker is not yet
//     below the high watermark. The exception is a transaction that committed before the loaded snapshot. The
//     coordinator has decided it, and writes the marker again if it is truncated.
//   - A producer with an open transaction never expires.
//
// A partition without such producers uses a few words of memory and no map. A Manager has no lock, clock or goroutine.
// The log's lock guards it, and the caller passes in the time. Packages segment and storage read the log and write the
// transaction index.
//
// The corresponding Kafka code is in ProducerStateManager, ProducerAppendInfo, ProducerStateEntry,
// UnifiedLog.analyzeAndValidateProducerState and TransactionIndex.
package producerstate
