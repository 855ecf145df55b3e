// Package admin implements the commands that administer a cluster: topics, groups, share, transactions, configs, users,
// tokens, acls, quotas, cluster, partitions and quorum. It parses flags, prompts for confirmation and prints results.
// The operations themselves are in internal/client/admin.
//
// If a command names several resources, it tries all of them, reports each failure with its hint, and exits with 1 if
// any failed. Destructive commands prompt for confirmation, and --dry-run shows what a command would do. JSON output
// has exact numbers and stable field names in camel case.
//
// In Apache Kafka: TopicCommand, GetOffsetShell, DeleteRecordsCommand,
// ConsumerGroupCommand, ConfigCommand, ClusterTool, BrokerApiVersionsCommand,
// FeatureCommand, LogDirsCommand, MetadataQuorumCommand, ReassignPartitionsCommand,
// LeaderElectionCommand.
package admin
