package offline

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
)

// Kind is the format of a file.
type Kind string

// These are the file formats that Dump can read. They are described in docs/internals/formats.
const (
	KindLog               Kind = "log"
	KindIndex             Kind = "index"
	KindTimeIndex         Kind = "timeindex"
	KindTxnIndex          Kind = "txnindex"
	KindProducerSnapshot  Kind = "producer-snapshot"
	KindMetadataSnapshot  Kind = "metadata-snapshot"
	KindLeaderEpochs      Kind = "leader-epochs"
	KindOffsets           Kind = "offsets"
	KindPartitionMetadata Kind = "partition-metadata"
	KindMetaProperties    Kind = "meta-properties"
	KindQuorumState       Kind = "quorum-state"
	KindCleanShutdown     Kind = "clean-shutdown"
)

// Kinds returns all file formats that Dump can read.
func Kinds() []Kind {
	return []Kind{
		KindLog, KindIndex, KindTimeIndex, KindTxnIndex, KindProducerSnapshot, KindMetadataSnapshot, KindLeaderEpochs,
		KindOffsets, KindPartitionMetadata, KindMetaProperties, KindQuorumState, KindCleanShutdown,
	}
}

// ParseKind returns the Kind with the given name, or an error that lists the valid names.
func ParseKind(s string) (Kind, error) {
	if k := Kind(s); slices.Contains(Kinds(), k) {
		return k, nil
	}
	names := make([]string, 0, len(Kinds()))
	for _, k := range Kinds() {
		names = append(names, string(k))
	}
	return "", fmt.Errorf("unknown file type %q: must be one of %s", s, strings.Join(names, ", "))
}

// temporarySuffixes are appended to a file's regular suffix while the file is being written, replaced or deleted.
var temporarySuffixes = []string{segment.DeletedSuffix, segment.CleanedSuffix, segment.SwapSuffix, ".tmp", ".part"}

// KindOf infers the format of a file from its name. It returns false if the name is not that of a file in a log
// directory.
func KindOf(path string) (Kind, bool) {
	name := filepath.Base(path)
	for _, suffix := range temporarySuffixes {
		name = strings.TrimSuffix(name, suffix)
	}
	switch name {
	case leaderepoch.File:
		return KindLeaderEpochs, true
	case checkpoint.RecoveryPointFile, checkpoint.HighWatermarkFile, checkpoint.LogStartOffsetFile,
		checkpoint.CleanerOffsetFile:
		return KindOffsets, true
	case checkpoint.PartitionMetadataFile:
		return KindPartitionMetadata, true
	case checkpoint.MetaPropertiesFile:
		return KindMetaProperties, true
	case quorum.StateFile:
		return KindQuorumState, true
	case checkpoint.CleanShutdownFile:
		return KindCleanShutdown, true
	}
	switch filepath.Ext(name) {
	case segment.LogSuffix:
		return KindLog, true
	case segment.IndexSuffix:
		return KindIndex, true
	case segment.TimeIndexSuffix:
		return KindTimeIndex, true
	case segment.TxnIndexSuffix:
		return KindTxnIndex, true
	case segment.SnapshotSuffix:
		return KindProducerSnapshot, true
	case snapshot.Suffix:
		return KindMetadataSnapshot, true
	default:
		return "", false
	}
}
