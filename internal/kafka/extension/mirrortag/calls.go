// Package mirrortag defines the calls with which clients manage mirrors (ADR 24). A mirror copies topics from another
// cluster and keeps their offsets. The behavior follows KIP-1279, whose wire format Kafka has not released yet.
//
// These private calls (see rpc.Table) are sent to any broker of the cluster that receives the records. A call that
// changes a mirror returns when that broker has applied the change. An unknown mirror is RESOURCE_NOT_FOUND. A call
// that fails with a retriable error (kerr.IsRetriable) can be repeated.
//
// A permission "on the mirror" is granted by an ACL on the cluster, or by one on acl.MirrorName of the mirror.
package mirrortag

import (
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

var (
	// Put creates a mirror or replaces its Spec, after it has connected to the source. A property whose value is Hidden
	// keeps its stored value, provided that no other property changes.
	Put = rpc.Method[PutArgs, struct{}]{Name: "mirror-put"}
	// ChangedProperties returns the sorted keys of Spec.Source whose values are neither Hidden nor those that are
	// stored for Spec.Name. It lets 'moldau apply' find a rotated password, and does not contact the source.
	ChangedProperties = rpc.Method[Spec, []string]{Name: "mirror-changed"}
	// Delete deletes a mirror and keeps its topics. It fails while one of them is read-only.
	Delete = rpc.Method[Selection, struct{}]{Name: "mirror-delete"}
	// Describe returns the mirrors on which the caller has the permission DESCRIBE, sorted by name. It leaves out the
	// topics and groups that the caller may not describe. It does not contact the source.
	Describe = rpc.Method[DescribeArgs, []Mirror]{Name: "mirror-describe"}
	// Sync copies the topics, settings, ACLs and group offsets now, and reports whether a promotion would lose
	// anything. It takes from one to about ten seconds, and needs the permission ALTER on the mirror.
	Sync = rpc.Method[Selection, Readiness]{Name: "mirror-sync"}
	// Uncopied returns a Problem for each topic that the mirror selects in the source's current list, and that lacks
	// its copy or a partition here. It changes nothing, and needs the permission ALTER on the mirror.
	Uncopied = rpc.Method[Selection, []Problem]{Name: "mirror-uncopied"}
	// Stop ends the mirroring of topics without contacting the source. The topics are Stopping when it returns, and the
	// brokers make them Stopped. If no topic is selected, the mirror also stops adding topics. Stop needs the
	// permission ALTER on the mirror.
	Stop = rpc.Method[StopArgs, struct{}]{Name: "mirror-stop"}
	// Report returns the Outcome of each Stopped topic, and for any other topic the Outcome that Stop would have now.
	// The permissions are those of Describe.
	Report = rpc.Method[Selection, []Outcome]{Name: "mirror-report"}
	// Compare compares local topics with the source, and changes nothing. It fails if it cannot read something that it
	// must compare. It needs the permission ALTER on the mirror, or on the cluster if CompareArgs.Spec is set.
	Compare = rpc.Method[CompareArgs, []Difference]{Name: "mirror-compare"}
	// Freeze makes the selected local topics Frozen topics of the mirror, so that a Difference remains valid. Stop
	// makes them writable again.
	Freeze = rpc.Method[Selection, struct{}]{Name: "mirror-freeze"}
	// Resume discards records of Frozen topics and then mirrors these topics. It moves the offsets of groups back to
	// PartitionDifference.OffsetLimit.
	Resume = rpc.Method[ResumeArgs, struct{}]{Name: "mirror-resume"}
)

// PutArgs are the arguments of Put.
type PutArgs struct {
	Spec Spec `json:"spec"`
	// Create makes Put fail with DUPLICATE_RESOURCE if the mirror exists. Otherwise the mirror must exist.
	Create bool `json:"create,omitempty"`
	// Restart makes a mirror add topics again after Stop.
	Restart bool `json:"restart,omitempty"`
	// AcceptOtherCluster accepts a source whose cluster ID has changed. The topics that are being mirrored stay
	// halted until Resume.
	AcceptOtherCluster bool `json:"acceptOtherCluster,omitempty"`
	ValidateOnly       bool `json:"validateOnly,omitempty"`
}

// Selection names topics of a mirror. An empty Topics selects the whole mirror.
type Selection struct {
	Mirror string   `json:"mirror"`
	Topics []string `json:"topics,omitempty"`
}

// StopArgs are the arguments of Stop.
type StopArgs struct {
	Selection
	// KeepRecords sets retention.ms and retention.bytes to -1 in the topics that the call stops.
	KeepRecords bool `json:"keepRecords,omitempty"`
}

// DescribeArgs are the arguments of Describe. An empty Mirror selects all mirrors.
type DescribeArgs struct {
	Selection
	// Partitions requests all partitions. Otherwise Topic.Partitions has only those that are halted.
	Partitions bool `json:"partitions,omitempty"`
}

// CompareArgs are the arguments of Compare. An empty Topics selects each topic that exists in both clusters, and that
// belongs to the mirror or matches its Spec.
type CompareArgs struct {
	Selection
	// Spec, if not nil, replaces the stored one. The mirror then need not exist.
	Spec *Spec `json:"spec,omitempty"`
	// Consumers requests Difference.Consumers.
	Consumers bool `json:"consumers,omitempty"`
}

// ResumeArgs are the arguments of Resume.
type ResumeArgs struct {
	Mirror string `json:"mirror"`
	// Topics holds unchanged results of Compare for Frozen topics.
	Topics []Difference `json:"topics"`
}
