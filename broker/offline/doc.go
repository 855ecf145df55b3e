// Package offline reads the files of a node that is stopped: it dumps single
// files, lists and verifies whole data directories, prints the cluster's metadata, and
// repairs damaged logs.
//
// Dump decodes one file into entries. List tells what log directories hold.
// Verify reads every byte of them and reports what is wrong as Findings, each with
// the file, the position, the cause and the hint. FindRepairs says what can be done for
// logs that are damaged, and Repair.Apply does it. LoadMetadata builds the metadata
// from the newest snapshot and the log after it. The files may be Moldau's or
// Apache Kafka's: the formats are the same (docs/formats).
//
// FindAdoption and Adoption.Apply create a new cluster for partitions whose metadata is lost.
//
// This package has no compatibility promise. It is exported only because the moldau command needs it, its API uses
// internal types, and any release may change it.
//
// Invariants:
//
//   - Nothing is written, created or locked but by Repair.Apply, which keeps a copy of
//     all that it changes.
//   - Memory is bounded by the largest batch, not by the directory: see
//     maxBatchBytes.
//   - Bytes that make no sense give a Finding, never a panic, and never an
//     allocation of a size that they claim.
//
// What a start of the node mends by itself is left to it. It does not read remote
// storage. The formats themselves belong to
// record, segment, producerstate, leaderepoch, checkpoint and metadata.
//
// Apache Kafka: DumpLogSegments (kafka-dump-log), MetadataShell
// (kafka-metadata-shell).
package offline
