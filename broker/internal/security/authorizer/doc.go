// Package authorizer is the shell around package acl: it keeps the index of the cluster's ACLs
// up to date, decides by it, counts, tells the log what would hint each refusal, and tells the
// audit trail of all decisions.
//
// Until a node has the metadata that were committed when it started, only super users may do
// anything: by older ACLs it might allow what has been taken away since.
//
// In Apache Kafka: StandardAuthorizer, AclPublisher.
package authorizer
