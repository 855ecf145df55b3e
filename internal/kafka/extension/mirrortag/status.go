package mirrortag

import (
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/verdict"
)

// Unknown is the value of an offset, a count or a duration that is not known.
const Unknown = -1

// State is the durable state of a mirror's topic:
//
//	Mirroring -> Stopping -> Stopped        promotion or failover
//	Frozen -> Truncating -> Mirroring       failback
type State string

// These are the states. A topic accepts producers only if it is Stopped.
const (
	Mirroring  State = "mirroring"
	Stopping   State = "stopping"
	Stopped    State = "stopped"
	Frozen     State = "frozen"
	Truncating State = "truncating"
	// Unreadable replaces a stored state that this version cannot decode. Only Frozen can follow it.
	Unreadable State = "unreadable"
)

// IsReadOnly reports whether a topic in this state refuses producers. A topic of no mirror has the empty state.
func (s State) IsReadOnly() bool { return s != "" && s != Stopped }

// HasStopped reports whether a promotion or a failover has ended the copying.
func (s State) HasStopped() bool { return s == Stopping || s == Stopped }

// Mirror is the status of a mirror.
type Mirror struct {
	// Spec has Hidden in place of its secrets.
	Spec            Spec   `json:"spec"`
	SourceClusterID string `json:"sourceClusterId"`
	// IsStopped is true after the whole mirror was promoted or failed over.
	IsStopped bool `json:"stopped,omitempty"`
	// Lag covers all topics.
	Lag    Lag        `json:"lag"`
	Sync   SyncStatus `json:"sync"`
	Topics []Topic    `json:"topics"`
}

// Lag is the distance to the source. Both fields are Unknown while the source is silent, its replicas do not confirm
// their leader, or a partition is halted.
type Lag struct {
	// Records is the number of the source's committed offsets that are not committed here.
	Records int64 `json:"records"`
	// Ms is an estimate of the age of the oldest such record.
	Ms int64 `json:"ms"`
}

// UnknownLag is the Lag of a partition whose source is silent.
var UnknownLag = Lag{Unknown, Unknown}

// Add returns the lag of two sets of partitions together.
func (l Lag) Add(other Lag) Lag {
	if l == UnknownLag || other == UnknownLag {
		return UnknownLag
	}
	return Lag{l.Records + other.Records, max(l.Ms, other.Ms)}
}

// SyncStatus describes the copying of everything but records. It is kept in the memory of one broker.
type SyncStatus struct {
	// ListedAtMs is the Unix time of the last list of the source's topics and partitions that the mirror has applied,
	// or 0 if it is unknown.
	ListedAtMs int64 `json:"listedAtMs,omitempty"`
	// SyncedAtMs is the Unix time at which the copied group offsets were read from the source, or 0 if it is unknown.
	SyncedAtMs int64 `json:"syncedAtMs,omitempty"`
	// Groups is the number of groups whose offsets were copied then.
	Groups int `json:"groups"`
	// OffsetsAhead is true if the offsets were copied before all earlier records had arrived. After a failover, the
	// output that an application wrote for input that it has committed may then be missing.
	OffsetsAhead bool `json:"offsetsAhead,omitempty"`
	// Error tells why the last attempt failed.
	Error string `json:"error,omitempty"`
	// Problems lists the topics, settings, groups and ACLs that could not be copied.
	Problems []Problem `json:"problems,omitempty"`
	// Unselected is nil until this broker has read the source's lists of topics and groups.
	Unselected *Unselected `json:"unselected,omitempty"`
}

// Unselected names the topics and groups of the source that a mirror does not select. Each list is sorted, and ends
// after 1,000 names. The topics that hold the state of the source's own brokers are left out.
type Unselected struct {
	Topics []string `json:"topics,omitempty"`
	Groups []string `json:"groups,omitempty"`
}

// Problem is something that a mirror has not copied. Message is complete without Topic and Group, which may be empty.
type Problem struct {
	Topic   string `json:"topic,omitempty"`
	Group   string `json:"group,omitempty"`
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}

// Topic is the status of a mirror's topic.
type Topic struct {
	Name  string `json:"name"`
	State State  `json:"state"`
	// SinceMs is the Unix time at which the topic entered its state.
	SinceMs       int64 `json:"sinceMs"`
	NumPartitions int   `json:"numPartitions"`
	// Lag is zero for a Stopped topic. It is unknown during a failover or a failback.
	Lag Lag `json:"lag"`
	// Skipped is the sum of Partition.Skipped, SkippedAtMs is the latest of their times, and Error is the first
	// Partition.Error.
	Skipped     int64  `json:"skipped,omitempty"`
	SkippedAtMs int64  `json:"skippedAtMs,omitempty"`
	Error       string `json:"error,omitempty"`
	// Partitions is empty for a Stopped topic.
	Partitions []Partition `json:"partitions,omitempty"`
}

// HasSkippedRecently reports whether the source has deleted uncopied records within the last day, or at an
// unknown time.
func (t *Topic) HasSkippedRecently(now time.Time) bool {
	return t.Skipped > 0 && (t.SkippedAtMs == 0 || now.Sub(time.UnixMilli(t.SkippedAtMs)) < 24*time.Hour)
}

// Partition is the status of a read-only partition.
type Partition struct {
	Partition int32 `json:"partition"`
	// Start and End are the local log start offset and high watermark. They are Unknown if the leader did not respond.
	Start int64 `json:"start"`
	End   int64 `json:"end"`
	// SourceEnd is the last high watermark that the source has sent to the current leader, or Unknown.
	SourceEnd int64 `json:"sourceEnd"`
	Lag       Lag   `json:"lag"`
	// CompleteAtMs is the last Unix time at which the partition had all records of the source, or 0 if it is unknown.
	CompleteAtMs int64 `json:"completeAtMs,omitempty"`
	// Skipped is the number of offsets that the source deleted before they were copied, since the topic was created or
	// truncated. SkippedAtMs is the Unix time at which the mirror last noticed that.
	Skipped     int64 `json:"skipped,omitempty"`
	SkippedAtMs int64 `json:"skippedAtMs,omitempty"`
	// Halt is set if the partition is not copied until an operator acts.
	Halt Halt `json:"halt,omitempty"`
	// Error explains Halt, or a temporary failure.
	Error string `json:"error,omitempty"`
}

// Halt is the reason for which a partition is no longer copied.
type Halt string

const (
	// Diverged means that the source has lost records that the mirror has.
	Diverged Halt = "diverged"
	// Recreated means that the source's topic has another ID.
	Recreated Halt = "recreated"
	// Deleted means that the source no longer has the partition.
	Deleted Halt = "deleted"
	// OtherCluster means that the source has another cluster ID, for example after a restore.
	OtherCluster Halt = "other-cluster"
	// MissedDeletes means that compaction may have removed tombstones or transaction markers before they were copied.
	MissedDeletes Halt = "missed-deletes"
)

// Hint tells the operator how to continue.
func (h Halt) Hint(mirror, topic string) string {
	keep := "'moldau mirrors failover " + mirror + " --topic " + topic +
		" --keep-records' keeps this copy and makes it writable"
	if h == Deleted {
		return "'moldau topics delete " + topic + "' deletes this copy too, and " + keep
	}
	return "'moldau mirrors resync " + mirror + "' saves the records that differ and follows the source again, and " +
		keep
}

// Readiness shows whether topics can be promoted without loss. That is the case if it lists no Problem.
type Readiness struct {
	// Waiting lists the conditions that end by themselves or when producers stop, such as lag.
	Waiting []Problem `json:"waiting,omitempty"`
	// Consumers lists the groups that still consume the topics in the source.
	Consumers []Problem `json:"consumers,omitempty"`
	// Blocked lists the conditions that need an operator, such as a halted partition.
	Blocked []Problem `json:"blocked,omitempty"`
	// Unselected names what stays in the source. It is nil if the source's lists could not be read.
	Unselected *Unselected `json:"unselected,omitempty"`
}

// Outcome describes a topic at the moment at which its mirroring stopped.
type Outcome struct {
	Topic string `json:"topic"`
	// State is the current state of the topic.
	State State `json:"state"`
	// Partitions has the ends of the mirrored records, before any abort markers.
	Partitions []Partition `json:"partitions"`
	// ExceedsRetention is true if the topic has records that its retention can delete as soon as it is writable.
	ExceedsRetention bool `json:"exceedsRetention,omitempty"`
	// ListedAtMs, SyncedAtMs and OffsetsAhead are those of SyncStatus.
	ListedAtMs   int64 `json:"listedAtMs,omitempty"`
	SyncedAtMs   int64 `json:"syncedAtMs,omitempty"`
	OffsetsAhead bool  `json:"offsetsAhead,omitempty"`
	// Aborted lists the transactions that were open.
	Aborted []Transaction `json:"aborted,omitempty"`
	// UncertainProducers lists the producers that committed a transaction in this topic after another partition of the
	// mirror was last complete. That partition may lack all its records of the transaction.
	UncertainProducers []int64 `json:"uncertainProducers,omitempty"`
}

// Transaction is the part of a transaction that is in one partition.
type Transaction struct {
	Partition   int32 `json:"partition"`
	ProducerID  int64 `json:"producerId"`
	FirstOffset int64 `json:"firstOffset"`
	// CommittedIn names up to ten partitions, such as "orders-0", in which the producer has committed since it wrote
	// this part. If there is one, the transaction must be assumed to have arrived in part.
	CommittedIn []string `json:"committedIn,omitempty"`
}

// Difference is the result of comparing a local topic with the source's topic of the same name.
type Difference struct {
	Topic string `json:"topic"`
	// State and SinceMs are those of the local topic, and are empty if it belongs to no mirror.
	State   State `json:"state,omitempty"`
	SinceMs int64 `json:"sinceMs,omitempty"`
	// SourceID is the ID of the source's topic.
	SourceID string `json:"sourceId"`
	// IsOriginal is true if the local topic is writable, and the source's topic is read-only or has not failed over
	// from the local records. The failback was then probably started in the wrong cluster.
	IsOriginal bool `json:"original,omitempty"`
	// Recopy, if not empty, tells why Resume deletes the local topic and copies it from its start.
	Recopy string `json:"recopy,omitempty"`
	// Verdict is proven if the local topic is a copy of the source's. It may be behind, but has no other records, and
	// lacks none at its start.
	Verdict verdict.Verdict `json:"verdict"`
	// Consumers names the local groups that have members for the topic, and the clients that are fetching from it
	// without leader epochs, which cannot detect a truncation (KIP-320). It is set only on request, and only if
	// MovesConsumers reports true. Resume then fails unless it is empty.
	Consumers []string `json:"consumers,omitempty"`
	// ExpiredBeforeMs is the timestamp below which records are older than the source's retention.ms, or 0.
	ExpiredBeforeMs int64                 `json:"expiredBeforeMs,omitempty"`
	Partitions      []PartitionDifference `json:"partitions"`
}

// HasOwnRecords reports whether the local topic ends with records that are not known to be in the source.
func (d *Difference) HasOwnRecords() bool {
	return slices.ContainsFunc(d.Partitions, func(p PartitionDifference) bool { return p.Common < p.End })
}

// MovesConsumers reports whether Resume removes offsets that a running consumer may have reached.
func (d *Difference) MovesConsumers() bool {
	return d.Recopy != "" ||
		slices.ContainsFunc(d.Partitions, func(p PartitionDifference) bool { return min(p.Common, p.ResumeAt) < p.End })
}

// PartitionDifference compares one partition. The local records from Common up to End are not known to be in the
// source, and Resume discards them. The mirror then also deletes the local records below SourceStart.
type PartitionDifference struct {
	Partition int32 `json:"partition"`
	// Start and End are the local log start offset and high watermark. Common is between them.
	Start  int64 `json:"start"`
	Common int64 `json:"common"`
	End    int64 `json:"end"`
	// SourceStart and SourceEnd are the source's log start offset and high watermark.
	SourceStart int64 `json:"sourceStart"`
	SourceEnd   int64 `json:"sourceEnd"`
	// ResumeAt is the offset from which the source is copied. It is Common unless the logs have no common records, or
	// LacksStart is true.
	ResumeAt int64 `json:"resumeAt"`
	// LacksStart is true if the source has records before Start that its retention settings still keep.
	LacksStart bool `json:"lacksStart,omitempty"`
	// UnverifiedEnd is the offset below which it is unknown whether the source has or had a discarded record.
	UnverifiedEnd int64 `json:"unverifiedEnd,omitempty"`
	// IsRefilled is true if Resume empties the partition and copies the common records again. That is necessary if
	// LacksStart is true, or if compaction may have removed some of them because of the discarded records.
	IsRefilled bool `json:"refilled,omitempty"`
	// Aborted lists the transactions that began before Common, and that the source aborted when it failed over. The
	// local log may have committed them after Common, so their records are lost as well.
	Aborted []Transaction `json:"aborted,omitempty"`
	// Undecided is the number of offsets before Common with transactions that Aborted may lack. The source may still
	// abort them, or its compaction may have removed their markers.
	Undecided int64 `json:"undecided,omitempty"`
	// Revived is the number of offsets before Common with transactions that only the local log has aborted. Their
	// records can become visible, so the local groups must read them again.
	Revived int64 `json:"revived,omitempty"`
}

// OffsetLimit returns the highest offset that a group may keep. A group with a higher one would skip records.
func (p *PartitionDifference) OffsetLimit() int64 {
	if p.Common > p.Start {
		return p.Common - p.Revived
	}
	return min(p.Start, p.SourceStart)
}
