package storetag

import (
	"cmp"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension"
)

// Usage holds the sizes and the lag of one or more tiered partitions, as their leaders report them.
type Usage struct {
	// UnknownPartitions counts the partitions that have no leader, or whose leader has not loaded their remote
	// segments. The other fields are then incomplete.
	UnknownPartitions int `json:"unknownPartitions,omitempty"`
	// SizeBytes counts each record once. Records that are both on disk and in the store count towards LocalBytes and
	// RemoteBytes.
	SizeBytes      int64 `json:"sizeBytes"`
	LocalBytes     int64 `json:"localBytes"`
	RemoteBytes    int64 `json:"remoteBytes"`
	RemoteSegments int   `json:"remoteSegments"`
	// CopyLagBytes and CopyLagSegments count the closed segments that have not been uploaded.
	CopyLagBytes    int64 `json:"copyLagBytes"`
	CopyLagSegments int   `json:"copyLagSegments"`
	// DeleteLagBytes and DeleteLagSegments count the remote segments that await deletion. They exclude the segments
	// that a restore point keeps.
	DeleteLagBytes    int64 `json:"deleteLagBytes"`
	DeleteLagSegments int   `json:"deleteLagSegments"`
	// DiscardedSegments counts the remote segments of a compacted topic whose records an unclean election has
	// discarded, and that the brokers cannot delete. They may hold values that compaction has erased.
	DiscardedSegments int `json:"discardedSegments,omitempty"`
	// DisklessPartitions counts the partitions with diskless.enable=true. DisklessBytes is the size of the records that
	// the leaders' logs hold as references. It is part of SizeBytes, but not of LocalBytes.
	DisklessPartitions int   `json:"disklessPartitions,omitempty"`
	DisklessBytes      int64 `json:"disklessBytes,omitempty"`
	// ComputationTime is the time that the broker needed to compute the sizes. It is not sent to clients.
	ComputationTime time.Duration `json:"-"`
}

// Add adds other to u.
func (u *Usage) Add(other Usage) {
	u.UnknownPartitions += other.UnknownPartitions
	u.SizeBytes += other.SizeBytes
	u.LocalBytes += other.LocalBytes
	u.RemoteBytes += other.RemoteBytes
	u.RemoteSegments += other.RemoteSegments
	u.CopyLagBytes += other.CopyLagBytes
	u.CopyLagSegments += other.CopyLagSegments
	u.DeleteLagBytes += other.DeleteLagBytes
	u.DeleteLagSegments += other.DeleteLagSegments
	u.DiscardedSegments += other.DiscardedSegments
	u.DisklessPartitions += other.DisklessPartitions
	u.DisklessBytes += other.DisklessBytes
	u.ComputationTime += other.ComputationTime
}

// TopicStatus sums up the PartitionStatus of several partitions of a topic.
type TopicStatus struct {
	Topic      string `json:"topic"`
	Partitions int    `json:"partitions"`
	Usage
	// CopyDisabled is true if a partition uploads no new segments.
	CopyDisabled bool `json:"copyDisabled,omitempty"`
	// Error is the error of the first partition that has one.
	Error string `json:"error,omitempty"`
}

// Summarize sums up partitions by topic. The result is sorted by name.
func Summarize(partitions []PartitionStatus) []TopicStatus {
	topics := make([]TopicStatus, len(partitions))
	for i, p := range partitions {
		topics[i] = TopicStatus{p.Topic, 1, p.Usage, p.CopyDisabled, p.Error}
	}
	return Merge(topics)
}

// Merge sums up the entries that have the same topic. The result is sorted by name, and is not nil.
func Merge(topics []TopicStatus) []TopicStatus {
	sums := map[string]TopicStatus{}
	for _, t := range topics {
		sum := sums[t.Topic]
		t.Add(sum.Usage)
		t.Partitions += sum.Partitions
		t.CopyDisabled = t.CopyDisabled || sum.CopyDisabled
		t.Error = cmp.Or(sum.Error, t.Error)
		sums[t.Topic] = t
	}
	merged := make([]TopicStatus, 0, len(sums))
	for _, name := range sorts.SortedKeys(sums) {
		merged = append(merged, sums[name])
	}
	return merged
}

// RequestPartitionStatus asks the broker to add a PartitionStatus to each tiered partition in the response that it
// leads. A client that reads the sizes of partitions thereby needs no second request.
func RequestPartitionStatus(req *kmsg.DescribeLogDirsRequest) {
	extension.PutJSON(&req.UnknownTags, extension.StoreTag, true)
}

// WantsPartitionStatus reports whether RequestPartitionStatus was called for the request.
func WantsPartitionStatus(req *kmsg.DescribeLogDirsRequest) bool {
	wanted, _ := extension.GetJSON[bool](&req.UnknownTags, extension.StoreTag, len("false"))
	return wanted
}

// SetPartitionStatus stores a status in a partition of the response.
func SetPartitionStatus(p *kmsg.DescribeLogDirsResponseDirTopicPartition, s PartitionStatus) {
	extension.PutJSON(&p.UnknownTags, extension.StoreTag, s)
}

// PartitionStatusOf returns the status in a partition of the response, or nil if it is missing or malformed.
func PartitionStatusOf(p *kmsg.DescribeLogDirsResponseDirTopicPartition) *PartitionStatus {
	s, _ := extension.GetJSON[*PartitionStatus](&p.UnknownTags, extension.StoreTag, math.MaxInt)
	return s
}
