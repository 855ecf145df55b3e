package storetag

import (
	"time"

	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// Status asks a broker for the state of its store, and of the tiered partitions that it leads.
var Status = rpc.Method[StatusArgs, BrokerStatus]{Name: "status"}

// StatusArgs are the arguments of Status.
type StatusArgs struct {
	// Topics restricts the result to these topics, unless it is empty.
	Topics []string `json:"topics,omitempty"`
	// Summarize requests BrokerStatus.Topics instead of BrokerStatus.Partitions, which keeps the result small.
	Summarize bool `json:"summarize,omitempty"`
}

// BrokerStatus is the result of Status.
type BrokerStatus struct {
	// URL is the location of the store. It is empty if tiered storage is disabled on the broker.
	URL string `json:"url"`
	// Error says why the broker cannot write to the store, and what to do. It is empty if the store is healthy.
	Error string `json:"error,omitempty"`
	// ReadOnly is true if the cluster reads a store that another cluster owns.
	ReadOnly bool `json:"readOnly,omitempty"`
	// CacheBytes and CacheLimitBytes are the current and the maximum size of the disk cache.
	CacheBytes      int64 `json:"cacheBytes"`
	CacheLimitBytes int64 `json:"cacheLimitBytes"`
	// Partitions and Topics list only the topics that the caller may describe.
	Partitions []PartitionStatus `json:"partitions"`
	Topics     []TopicStatus     `json:"topics,omitempty"`
	// TieredTopics holds the number of partitions of each such topic in the cluster, so that a caller can tell which
	// partitions no leader has reported.
	TieredTopics map[string]int `json:"tieredTopics,omitempty"`
	// Damaged lists the remote segments that reads or checks on this broker have found damaged.
	Damaged []Damage `json:"damaged"`
	// Check describes the running or the last check on this broker. It is nil if there has been none since the start.
	Check *CheckStatus `json:"check,omitempty"`
	// Diskless is nil if the broker cannot serve diskless topics.
	Diskless *DisklessStatus `json:"diskless,omitempty"`
}

// PartitionStatus shows where the records of a tiered partition are.
type PartitionStatus struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// The store has the offsets in [LogStartOffset, RemoteEndOffset). The leader's disk has those from
	// LocalStartOffset on.
	LogStartOffset   int64 `json:"logStartOffset"`
	LocalStartOffset int64 `json:"localStartOffset"`
	RemoteEndOffset  int64 `json:"remoteEndOffset"`
	HighWatermark    int64 `json:"highWatermark"`
	Usage
	// RetentionPercent and LocalRetentionPercent are the total and the local size as a percentage of retention.bytes
	// and local.retention.bytes. They are 0 if there is no such limit.
	RetentionPercent      int `json:"retentionPercent"`
	LocalRetentionPercent int `json:"localRetentionPercent"`
	// CopyDisabled is true if the partition uploads no new segments.
	CopyDisabled bool `json:"copyDisabled,omitempty"`
	// Error is the failure of the partition's last upload, deletion or compaction.
	Error string `json:"error,omitempty"`
}

// Damage describes a remote segment, or a batch of a diskless topic, whose objects are missing or corrupt.
type Damage struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// StartOffset and EndOffset are the offsets of the segment or batch, with EndOffset exclusive.
	StartOffset int64  `json:"startOffset"`
	EndOffset   int64  `json:"endOffset"`
	Key         string `json:"key"`
	Reason      string `json:"reason"`
}

// IsSame reports whether two findings concern the same records in the same object.
func (d Damage) IsSame(other Damage) bool {
	other.Reason = d.Reason
	return d == other
}

// StartCheck makes a broker compare the whole store with the metadata, in the background. Status reports the progress
// and the result. If a check is running, StartCheck returns its status and starts none.
var StartCheck = rpc.Method[CheckArgs, CheckStatus]{Name: "start-check"}

// CheckArgs are the arguments of StartCheck.
type CheckArgs struct {
	// Verify downloads every segment and verifies its checksums. Otherwise the check only lists the objects.
	Verify bool `json:"verify,omitempty"`
	// DeleteOrphans deletes the orphans that are older than a day, or than the cluster's restore.
	DeleteOrphans bool `json:"deleteOrphans,omitempty"`
}

// CheckStatus is the progress or the result of a check. The damage that it finds is in BrokerStatus.Damaged.
type CheckStatus struct {
	CheckArgs
	Started time.Time `json:"started"`
	// Finished is zero while the check runs.
	Finished time.Time `json:"finished,omitzero"`
	// Error says why the check ended early. The counts below are then incomplete.
	Error string `json:"error,omitempty"`
	// Verdict says whether all objects that the cluster needs exist and, with Verify, are intact. It includes the
	// damage in topics that the caller may not describe.
	Verdict verdict.Verdict `json:"verdict"`
	// Objects is the number of objects listed so far.
	Objects int `json:"objects"`
	// Checked of Segments remote segments have been checked.
	Segments int `json:"segments"`
	Checked  int `json:"checked"`
	// DisklessObjects is the number of checked objects that diskless topics refer to.
	DisklessObjects int `json:"disklessObjects"`
	// Orphans and OrphanBytes count the segment objects that neither the metadata nor a restore point refers to.
	// OrphanKeys names the first 100 of them, and DeletedOrphans counts those that the check has deleted.
	Orphans        int      `json:"orphans"`
	OrphanBytes    int64    `json:"orphanBytes"`
	OrphanKeys     []string `json:"orphanKeys"`
	DeletedOrphans int      `json:"deletedOrphans"`
}

// IsComplete reports whether the check has run to its end. s may be nil.
func (s *CheckStatus) IsComplete() bool { return s != nil && !s.Finished.IsZero() && s.Error == "" }
