// Package cluster serves the APIs that describe nodes, such as DescribeCluster and DescribeLogDirs. Package api serves
// ApiVersions, and request.Forward serves the APIs that the active controller handles.
//
// In Apache Kafka: AuthHelper.computeDescribeClusterResponse, ReplicaManager.describeLogDirs. KIP-700, KIP-827,
// KIP-919, KIP-1073.
package cluster
