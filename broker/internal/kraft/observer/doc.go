// Package observer follows the cluster's metadata on a node that has no vote in the quorum:
// a broker that is not a controller too.
//
// An Observer fetches __cluster_metadata from the leader of the quorum, keeps the log in its
// own directory, and hands what is committed to the Loader (package loader) and the snapshots
// (package snapshot), as package quorum does on a controller. When it has been away for
// long, or is new, the leader sends it to a snapshot first. It speaks Apache Kafka's Fetch
// and FetchSnapshot, so the controllers may be Apache Kafka's.
//
// quest is the core: whom to ask next. A leader is found through every controller that is
// known: those of the configuration and those that the log names. One that does not answer
// is set aside, not forgotten, and others are asked meanwhile.
//
// What always holds:
//   - Only what is committed gets into the Image, and the Image never goes back.
//   - What was written in an epoch is taken from the leader of that epoch, or of a later one.
//   - Nobody is asked twice without a pause in between, unless the first answer brought news.
//   - The files are a copy: after a crash the log may have lost its end, which is fetched again.
//
// In Apache Kafka: KafkaRaftClient in the states FollowerState and UnattachedState of an
// observer. KIP-595, KIP-630, KIP-853.
package observer
