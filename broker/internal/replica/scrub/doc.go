// Package scrub finds damaged records on a broker's disks and repairs them from other replicas (ADR 14).
//
// A Scrubber has two goroutines. The first one reads segments at a limited rate: all of them once per interval, and
// those of some topics when an operator asks. The second one works at full speed. It verifies the segments in which a
// reader has met corrupt data, and repairs the damaged ones.
//
// Package storage does the verification and replaces the segments. It also holds the result, so that damage is
// forgotten when retention, a truncation or a deletion removes it. This package schedules the work, chooses the replica
// to copy from, moves the leadership there, and explains the state to the operator.
//
// Invariants:
//
//   - A repair removes no intact record, so a damaged replica stays in the ISR and can serve the repairs of others.
//   - The leadership moves only to an in-sync replica that has shown an intact copy of the damaged records.
//   - A Scrubber without work has no open file and no connection, and waits for one timer.
//
// Apache Kafka has no counterpart.
package scrub
