// Package storetag defines the private calls with which clients ask one broker about tiered storage, backups and
// Iceberg tables. rpc.Table has their permissions.
package storetag
