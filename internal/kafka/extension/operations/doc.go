// Package operations defines the private calls with which clients and nodes operate the active controller. rpc.Table
// has their permissions. A call that changes the cluster must require the ALTER permission.
package operations
