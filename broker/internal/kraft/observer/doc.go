// Package observer replicates the cluster metadata on a node that is not a voter, that is, on a broker without the
// controller role.
//
// An Observer fetches __cluster_metadata from the quorum leader and stores the log in its own directory. It passes
// committed records to packages loader and snapshot, as package quorum does on a controller. If the observer is new or
// far behind, the leader directs it to a snapshot first. It uses Apache Kafka's Fetch and FetchSnapshot APIs, so the
// controllers may run Apache Kafka.
//
// leaderDiscovery is the state machine that selects the next controller to query. It considers all controllers in the
// configuration and in the log. A controller that does not respond is retried with back-off, and the others are queried
// meanwhile.
//
// Invariants:
//   - Only committed records enter the Image, and its offset never decreases.
//   - Records of an epoch are accepted only from the leader of that epoch or of a later epoch.
//   - No controller is queried twice without a delay, unless its first response contained new information.
//   - The local files are only a copy. A crash may lose the tail of the log, which is then fetched again.
//
// In Apache Kafka: KafkaRaftClient in the states FollowerState and UnattachedState of an observer. KIP-595, KIP-630,
// KIP-853.
package observer
