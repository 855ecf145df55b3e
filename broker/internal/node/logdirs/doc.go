// Package logdirs locks, identifies and formats the log directories of a node.
//
// Open locks the directories and reads their meta.properties. Dirs.CheckStart rejects a start that would create a new
// cluster next to existing data. Dirs.Format and Dirs.InitMetadataLog format new directories during a start, and
// FormatPlan does so for "moldau format". Package storage manages the partitions inside the directories.
//
// In Apache Kafka: MetaPropertiesEnsemble, Formatter, StorageTool.
package logdirs
