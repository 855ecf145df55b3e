// Package kraft has no code. Its subpackages maintain the cluster metadata, like Kafka's QuorumController and
// KafkaRaftClient.
//
//   - The core controller makes the decisions. It keeps an index of each broker's replicas, so heartbeats, failovers
//     and periodic work do not read all partitions.
//   - quorum replicates the decisions with etcd's Raft library. Raft keeps running while the core works, so no amount
//     of work causes an election.
//   - observer fetches the metadata log on a node that is only a broker, and loader publishes each new image.
//   - channel carries requests to the active controller. lifecycle registers a broker, and sends its heartbeats.
//   - liveness probes silent brokers, so that a frozen one is fenced long before its session expires (ADR 13).
//   - membership lets a controller with an empty disk join or create a cluster (ADR 12).
//   - restart delays a shutdown until the controller admits it (ADR 10).
//   - The core balancer decides which partitions the active controller moves by itself, from the metadata and from
//     each broker's loadreport (ADR 11). It also empties a node that is being decommissioned. The controller then
//     removes the node's vote and its registration.
package kraft
