// Package history checks a broker's correctness against the responses that its clients received.
//
// A Ledger creates records and tracks their acknowledgements. Each record contains its producer's name and a sequence
// number, so any copy of it can be identified. A Reader compares the records of a partition with the Ledger. Commits
// tracks the offset commits of consumer groups, and Deliveries tracks the records delivered to them. The package checks
// these properties:
//
//   - Offsets are consecutive.
//   - Every acknowledged record is at its acknowledged offset.
//   - No record is duplicated, and the records of each producer are in order.
//   - Keys, values and headers are unchanged.
//   - Committed offsets never move backwards and never exceed the highest offset that the group sent.
//   - A group skips no record.
//
// Several Readers may read the same partition repeatedly. If retention may delete a topic's records, the Ledger keeps
// only the records that have not been read yet. This bounds its memory use.
//
// Transactions makes similar checks for transactional producers, and Transactor is such a producer. Table is the model
// of a compacted topic.
//
// The package starts no goroutines. The closest equivalents in Apache Kafka are the verifiable producer and consumer of
// its system tests.
package history
