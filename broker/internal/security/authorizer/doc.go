// Package authorizer authorizes requests with package acl. It keeps an index of the cluster's ACLs up to date, counts
// decisions, logs each denial with a hint, and reports decisions to the audit trail.
//
// Until a node has loaded the metadata that was committed when it started, only super users are allowed, because
// outdated ACLs could grant permissions that have since been revoked.
//
// In Apache Kafka: StandardAuthorizer, AclPublisher.
package authorizer
