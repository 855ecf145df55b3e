// Package acl makes and explains authorization decisions. It performs no I/O, so brokers use it to authorize requests
// and the command line uses it to explain their decisions.
//
// A Binding is one ACL. It allows or denies a principal, connecting from certain hosts, an operation on the resources
// that match a Pattern. An Index holds all ACLs of a cluster, and a Policy holds a node's authorizer configuration. A
// Filter selects ACLs to list or delete.
//
// Policy.Decide returns the Decision for an Action by applying the first rule that matches:
//
//  1. Super users are always allowed.
//  2. A matching DENY ACL denies the action.
//  3. A matching ALLOW ACL allows the action.
//  4. The action is denied, unless the resource has no ACLs at all and Policy.AllowIfNoACL is set.
//
// The corresponding Apache Kafka classes are AclBinding, AclBindingFilter and StandardAuthorizerData.
package acl
