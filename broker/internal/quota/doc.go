// Package quota enforces client quotas on one node.
//
// A Manager applies the quotas from the metadata. It has a ledger for each Kind, and each ledger has one account for
// each set of clients that share a quota. The Manager computes throttle times. The caller must report them to the
// client and mute its connection.
//
// Invariants:
//
//   - If no quota of a kind is set, checking that kind costs one atomic load.
//   - Only clients that have a quota have an account.
//   - The number of accounts is bounded, regardless of the client IDs that clients choose.
//
// In Apache Kafka: ClientQuotaManager, ClientRequestQuotaManager, ControllerMutationQuotaManager, ConnectionQuotas.
// KIPs: 13, 55, 124, 219, 599, 612.
package quota
