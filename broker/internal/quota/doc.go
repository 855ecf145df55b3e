// Package quota enforces client quotas on one node.
//
// A Manager applies the quotas from the cluster metadata. For each Kind of quota, it tracks the usage of each client,
// or of each set of clients that share a quota. The Manager only computes throttle times. The caller must report them
// to the client and mute its connection.
//
// Invariants:
//
//   - If no quota of a kind is set, checking that kind costs one atomic load.
//   - Requests share a lock only if they share a quota.
//   - Usage is tracked only for clients that have a quota.
//   - The number of tracked clients is bounded, regardless of the client IDs that clients choose.
//
// In Apache Kafka: ClientQuotaManager, ClientRequestQuotaManager, ControllerMutationQuotaManager, ConnectionQuotas.
// KIPs: 13, 55, 124, 219, 599, 612.
package quota
