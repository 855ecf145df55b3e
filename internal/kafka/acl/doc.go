// Package acl says who may do what, and why. It is pure: brokers decide by it, and the command
// line explains by it what they decide.
//
// A Binding is one ACL: it allows or denies an operation on a Pattern of resources to a principal
// from some hosts. An Index holds all of a cluster's, a Policy what a node's configuration adds.
// Policy.Decide gives the Decision about an Action: super users may do everything; else any ACL
// that denies decides, then any that allows; else it is denied, unless the resource has no ACL for
// anybody and the Policy opens such resources. A Filter selects ACLs, to list or to delete them.
//
// In Apache Kafka: AclBinding, AclBindingFilter, StandardAuthorizerData.
package acl
