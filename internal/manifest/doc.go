// Package manifest describes the configuration of a Kafka cluster as a YAML file, and changes a cluster to match such a
// file. It implements `moldau apply` and `moldau export`.
//
// Applying a file has three steps:
//
//  1. [Parse] decodes the files into a [Manifest], and checks everything that does not depend on the cluster.
//  2. [Cluster.Plan] reads the state of the cluster, computes the changes, and has the cluster validate them. The
//     computation is the pure function diff, which has one file for each kind of resource.
//  3. [Cluster.Apply] makes the changes.
//
// The first two steps report all mistakes at once, as [Problems] with file and line. The third step is not atomic,
// because Kafka has no transactions for metadata. It stops at the first failure, and a new plan continues from there.
//
// The package keeps no state of its own, so it does not know which resources an earlier file has created. It therefore
// deletes a resource only if the caller asks it to prune that kind.
//
// [Cluster.Export] returns a manifest for which the plan is empty.
package manifest
