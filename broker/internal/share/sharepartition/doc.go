// Package sharepartition decides who in a share group gets which records of one partition
// (KIP-932). It is the core of what the partition's leader keeps in memory.
//
//	available --Acquire--> acquired --accept--> acknowledged
//	    ^                   |    |
//	    +--release, expiry--+    +--reject, last delivery--> (archiving -->) archived
//
// A Partition has the records in flight, from the start offset to the end offset, as runs with one
// fate each: its work goes by runs, not by records.
//
// Nothing is ever taken back. A decision counts at once and raises the Version; the shell writes
// what is Unsaved until the share coordinator has it, tells Saved, and only then answers who has
// acknowledged. So the window moves on while the write is replicated, and one write carries the
// acknowledgements of many members.
//
// What always holds: a record has at most one holder; a complete record is never acquired; only
// complete records are below the start offset; a record is neither delivered again nor sent to the
// dead-letter queue before the end of its last delivery is saved. Acquisitions are not saved: the next
// leader delivers such records again, with the same count.
//
// In Apache Kafka: SharePartition, InFlightBatch, InFlightState.
package sharepartition
