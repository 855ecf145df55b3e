// Package backup creates restore points in the store of tiered storage, and restores a new cluster from one (ADR 16).
// Package restorepoint names, lists and deletes the points.
//
// One broker leads a backup (create.go), and takes all brokers through these steps (session.go). A step begins only
// after all brokers have finished the one before it.
//
//  1. Begin: learn of the point, so that its segments are kept, and fix the start of every tiered partition.
//  2. Hold: delay new transaction commits, and wait for the markers of earlier ones.
//  3. Save the offsets of the groups.
//  4. Cut: fix the high watermark of every tiered partition.
//  5. Release the hold. The leading broker then checks that no partition has changed its leader since step 1.
//  6. Upload the records below the cut, and write the broker's part of the point (part.go).
//
// The leading broker then reads all parts back, checks that they are complete, and writes the manifest.
//
// A restore advances through the stages of metadata.Restore (restore.go). Each stage is idempotent and ends with one
// atomic change of the metadata, so any broker can resume after a crash. In the last stage, each broker loads the
// offsets and schemas of the partitions that it leads (load.go).
//
// Between the points, the leaders of diskless topics copy their committed references to a journal (ADR 25, package
// journal, journal_write.go). A restore of the latest point decides which of them continue the point (journal_plan.go),
// and each new leader appends these to its log (journal_replay.go). A partition that has lost all its replicas does so
// too (journal_recover.go). The invariants below describe only the points.
//
// Invariants:
//
//   - A point has either all commit markers of a transaction, including its offsets, or none. Only
//     moldau.restore.skip.damaged can break this in a restored cluster. The commits of a mirror's source cannot be
//     held, so a restore warns about mirrored topics.
//   - No saved offset is beyond the cut, because the offsets are saved before it.
//   - No record from the saved offsets on is deleted before it is in the point, because the starts are fixed before the
//     offsets are saved (see tiering.Cut).
//   - Every schema that a record of the point uses is in the point, because the schemas are read after the cut.
//   - No segment is deleted while a point refers to it.
//   - A restored cluster serves no client before the restore is complete.
package backup
