// Package journal defines the journal of diskless topics, and decides which of its batches continue a restore point
// (ADR 25). It does no I/O. docs/internals/formats/diskless.md describes the format.
//
// A restore point, or point for short, is one consistent state of the cluster in a backup. Base says where a partition
// ends in it. The partition's tail is the batches in the journal that follow that end without a gap, which is a range
// of offsets that the journal lacks.
//
// Each leader copies its committed batches to the journal, together with its leader epoch history. The entries of a
// partition can overlap after an election, and can contradict each other after an unclean election or a restore. The
// history of the newest leader then decides: two logs have the same batch at an offset if they have the same leader
// epoch there (KIP-101).
//
// A restore reads the journal twice, so that it never has to keep the batches in memory. It first adds all entries to a
// Summary per partition, which yields a Tail. Tail.Select then picks the batches from each entry.
package journal
