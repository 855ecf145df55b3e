// Package groups serves the group APIs, including FindCoordinator, JoinGroup, SyncGroup, Heartbeat, LeaveGroup,
// OffsetCommit, OffsetFetch, OffsetDelete, DescribeGroups, ListGroups and DeleteGroups.
//
// The handlers authorize requests, deal with message versions, and look up topics, topic IDs and coordinator partition
// leaders in the metadata. Package group implements the rest.
//
// In Apache Kafka: the methods of KafkaApis.
package groups
