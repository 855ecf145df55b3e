// Package delay delivers the records of delay topics to their targets when they are due (ADR 26). It is the shell of
// the core schedule. Apache Kafka has no counterpart.
//
// Produce validates the records and authorizes them for the target (admit.go). Each replica applies its committed
// records to an index on its own disk (index.go), so a follower can take over at once. The leader repeats two steps
// (leader.go): it moves due records to the outbox with one append, and it sends the committed outbox to the target.
//
// Invariants:
//
//   - An index is used only while the log still has the offsets and the leader epoch that the index was built from.
//     Compaction removes no tombstone that the index has not applied.
//   - A leader acts only after it has applied its whole log. It thereby learns the outcome of every earlier append.
//   - A leader reads the clock before it reads the log. A cancellation that was acknowledged before the due time is
//     therefore always in effect.
//   - A leader never continues the sequence numbers of an earlier one. After an unclean election, the target would
//     otherwise take new records for duplicates.
//
// A broker without a replica of a delay topic opens no index and sends no requests.
package delay
