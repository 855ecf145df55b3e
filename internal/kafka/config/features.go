package config

import "moldau.dev/moldau/internal/base/sorts"

// feature is a feature of topics that cannot be combined with all others.
type feature int

const (
	delayedDelivery feature = iota
	disklessWrites
	tieredCompaction
)

// requirements states which features of a topic can be combined. A feature needs the listed values of other keys. They
// replace the broker's defaults, and a topic that sets another value is rejected. All other combinations are allowed,
// and a mirror can copy every topic.
var requirements = [...]values{
	delayedDelivery: {
		"cleanup.policy":                      []string{"compact"},
		"message.timestamp.type":              "LogAppendTime",
		"diskless.enable":                     false,
		"iceberg.enable":                      false,
		"errors.deadletterqueue.group.enable": false,
		"moldau.queue.enable":                 false,
		"confluent.key.schema.validation":     false,
		"confluent.value.schema.validation":   false,
	},
	disklessWrites:   {"remote.storage.enable": true, "remote.log.copy.disable": false},
	tieredCompaction: {"remote.log.copy.disable": false},
}

// conflict returns the first key that a topic overrides with a value that the feature does not allow, or "" if there is
// none. v holds the parsed values of the overrides.
func (f feature) conflict(overrides map[string]string, v values) string {
	for _, key := range sorts.SortedKeys(requirements[f]) {
		if _, isSet := overrides[key]; isSet && format(v[key]) != format(requirements[f][key]) {
			return key
		}
	}
	return ""
}

// Mode describes how a partition differs from one in Apache Kafka (ADR 29). The zero value is a Kafka partition, with
// or without tiered storage. The general code of the log, the replicas and the record APIs reads only the Mode, and
// does not know which feature has set it.
type Mode struct {
	// Headers selects the check of the headers in a client's batch.
	Headers HeaderCheck
	// UploadsFirst is true if a client's batch is written to the object store, and the log gets a reference to it. Each
	// in-sync replica then serves the clients in its rack (ADR 25).
	UploadsFirst bool
	// FollowsSource is true if the log start offset follows that of another cluster, instead of retention (ADR 24).
	FollowsSource bool
	// HasReceipts is true if compaction removes a record when it has a receipt, so that records need no key. The
	// broker's own batches may then exceed max.message.bytes, because they contain records of that size (ADR 26).
	HasReceipts bool
	// FeedsTable and FeedsIndex are true if the log must keep its records until a table (ADR 17) or an index (ADR 26)
	// has read them. See storage.Holder.
	FeedsTable, FeedsIndex bool
}

// HeaderCheck selects what the broker requires of the headers deliver-at, deliver-after and expires-at.
type HeaderCheck int8

const (
	// HeadersIgnored accepts all headers.
	HeadersIgnored HeaderCheck = iota
	// HeadersImmediate requires valid headers, and rejects a record that asks for a later delivery.
	HeadersImmediate
	// HeadersScheduled requires valid headers, and a target topic that can receive the record when it is due.
	HeadersScheduled
)

// Mode decides what kind of partitions the topic has.
func (t *Topic) Mode() Mode {
	m := Mode{
		UploadsFirst:  t.Tier.Diskless,
		FollowsSource: t.IsMirrored,
		FeedsTable:    t.Table.Enabled,
	}
	switch {
	case t.Queue.IsDelayTopic():
		m.Headers = HeadersScheduled
		m.HasReceipts = true
		m.FeedsIndex = true
	case t.Queue.Enabled && !t.DeadLetterQueueGroupEnable:
		// Dead letters keep their headers, and a rejection would drop them.
		m.Headers = HeadersImmediate
	}
	return m
}
