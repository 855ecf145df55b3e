// Package restorepoint stores, lists and deletes the restore points in an object store. Brokers use it for backups and
// restores, and the command line uses it when no cluster is left.
//
// A restore point is a directory of objects that are created once and never changed:
//
//	_moldau/restore-points/20260314T091500.000Z/started        empty; created first
//	                                            broker-1.0     the part of one broker, from one attempt
//	                                            metadata.0     topics, configs, users, ACLs and quotas
//	                                            manifest.json  makes the point complete
//	                                            completed      empty; shows that a missing manifest is damage
//
// The ID of a point is the time at which its backup started. The manifest has the checksums of the objects that belong
// to the point. Package backup defines their content. The records of the topics are not copied: a point refers to the
// segments of tiered storage, and Catalog.Needs keeps them from being deleted.
package restorepoint
