// Package quota holds clients to their quotas on one node.
//
// A Manager follows the quotas in the metadata. It has a ledger for each Kind, and in it an account
// for those who share a bound. It says how long a client has to wait; to tell the client, and not to
// read its connection meanwhile, is the caller's business.
//
// What always holds: a kind of which no quota is set costs one atomic load; only clients under a
// quota have an account; and accounts are bounded, whatever names clients give themselves.
//
// In Apache Kafka: ClientQuotaManager, ClientRequestQuotaManager, ControllerMutationQuotaManager,
// ConnectionQuotas. KIPs: 13, 55, 124, 219, 599, 612.
package quota
