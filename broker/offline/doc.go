// Package offline reads the files of a stopped node. It dumps single files, lists and verifies log directories, loads
// the cluster metadata, and repairs damaged logs.
//
// [Dump] decodes one file into entries. [List] returns the partitions in log directories. [Verify] reads every byte of
// the directories and reports each problem as a [Finding], with the file, position, cause and hint. [FindRepairs] plans
// the repair of damaged logs, and [Repair.Apply] executes a plan. [LoadMetadata] builds the metadata from the newest
// snapshot and the log that follows it. The files may have been written by Moldau or by Apache Kafka, which use the
// same formats (see docs/internals/formats).
//
// [FindAdoption] and [Adoption.Apply] create a new cluster for partitions whose metadata is lost.
//
// This package has no compatibility promise. It is exported only because the moldau command needs it, its API uses
// internal types, and any release may change it.
//
// Invariants:
//
//   - Only Repair.Apply and the adoption functions write, create or lock files. Repair.Apply keeps a copy of every
//     segment that it changes.
//   - Memory use is bounded by the largest batch (see maxBatchBytes), not by the size of the directory.
//   - Malformed input produces a Finding. It never causes a panic or an allocation of a size read from the input.
//
// The package does not repair damage that the node repairs at startup, and it does not read remote storage. The file
// formats are implemented in the packages record, segment, producerstate, leaderepoch, checkpoint and metadata.
//
// The counterparts in Apache Kafka are DumpLogSegments (kafka-dump-log) and MetadataShell (kafka-metadata-shell).
package offline
