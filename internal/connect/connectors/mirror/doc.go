// Package mirror copies topics and the offsets of consumer groups from another Kafka cluster. It has the three
// connectors of MirrorMaker 2 (KIP-382), with their settings, internal topics and offsets.
//
// MirrorSourceConnector copies the records, and creates the remote topics with their settings and ACLs. It also writes
// offset syncs, which say at which offset of the target a record of the source was written. MirrorCheckpointConnector
// uses these to translate the offsets of groups (KIP-545). MirrorHeartbeatConnector writes a record every second.
//
// Every stored position names the history of its log (lineage.go). After a restore, an unclean election or the
// recreation of a topic, a partition continues without a gap or a repetition, or it stops with an alert (progress.go).
//
// A translated offset is never too high: a consumer that moves to the target may read records again, but misses none.
package mirror
