package config

import "time"

// Group is the effective configuration of a group (KIP-848). Each field is named after its key. A Group is immutable.
type Group struct {
	ConsumerSessionTimeout          time.Duration // consumer.session.timeout.ms
	ConsumerHeartbeatInterval       time.Duration // consumer.heartbeat.interval.ms
	ConsumerAssignmentInterval      time.Duration // consumer.assignment.interval.ms
	ShareSessionTimeout             time.Duration // share.session.timeout.ms
	ShareHeartbeatInterval          time.Duration // share.heartbeat.interval.ms
	ShareRecordLockDuration         time.Duration // share.record.lock.duration.ms
	ShareDeliveryCountLimit         int           // share.delivery.count.limit
	SharePartitionMaxRecordLocks    int           // share.partition.max.record.locks
	ShareAutoOffsetReset            string        // share.auto.offset.reset
	ShareIsolationLevel             string        // share.isolation.level
	ShareRenewAcknowledgeEnable     bool          // share.renew.acknowledge.enable
	ShareAssignmentInterval         time.Duration // share.assignment.interval.ms
	StreamsSessionTimeout           time.Duration // streams.session.timeout.ms
	StreamsHeartbeatInterval        time.Duration // streams.heartbeat.interval.ms
	StreamsNumStandbyReplicas       int           // streams.num.standby.replicas
	StreamsInitialRebalanceDelay    time.Duration // streams.initial.rebalance.delay.ms
	StreamsAssignmentInterval       time.Duration // streams.assignment.interval.ms
	StreamsTaskOffsetInterval       time.Duration // streams.task.offset.interval.ms
	StreamsNumWarmupReplicas        int           // streams.num.warmup.replicas
	StreamsRackAwareAssignmentTags  []string      // streams.rack.aware.assignment.tags
	StreamsAcceptableRecoveryLag    int64         // streams.acceptable.recovery.lag
	DeadLetterQueueTopicName        string        // errors.deadletterqueue.topic.name
	DeadLetterQueueCopyRecordEnable bool          // errors.deadletterqueue.copy.record.enable

	Queue GroupQueue
}

// ResolveGroup returns the configuration of a group with the given overrides. Values are clamped to the broker's
// bounds, which may have changed since the values were set. Groups without overrides share one struct. For other
// groups, the call takes a few microseconds.
func (b *Broker) ResolveGroup(own map[string]string) *Group {
	if len(own) == 0 {
		return b.groupDefaults
	}
	v := groupValues(b.values, own)
	for _, bound := range groupBounds {
		n := v.int(bound.key)
		if bound.min != "" {
			n = max(n, b.values.int(bound.min))
		}
		if bound.max != "" {
			n = min(n, b.values.int(bound.max))
		}
		v[bound.key] = int32(n)
	}
	return newGroup(v)
}

func newGroup(v values) *Group {
	return &Group{
		ConsumerSessionTimeout:          v.duration("consumer.session.timeout.ms", time.Millisecond),
		ConsumerHeartbeatInterval:       v.duration("consumer.heartbeat.interval.ms", time.Millisecond),
		ConsumerAssignmentInterval:      v.duration("consumer.assignment.interval.ms", time.Millisecond),
		ShareSessionTimeout:             v.duration("share.session.timeout.ms", time.Millisecond),
		ShareHeartbeatInterval:          v.duration("share.heartbeat.interval.ms", time.Millisecond),
		ShareRecordLockDuration:         v.duration("share.record.lock.duration.ms", time.Millisecond),
		ShareDeliveryCountLimit:         v.int("share.delivery.count.limit"),
		SharePartitionMaxRecordLocks:    v.int("share.partition.max.record.locks"),
		ShareAutoOffsetReset:            v.text("share.auto.offset.reset"),
		ShareIsolationLevel:             v.text("share.isolation.level"),
		ShareRenewAcknowledgeEnable:     v.bool("share.renew.acknowledge.enable"),
		ShareAssignmentInterval:         v.duration("share.assignment.interval.ms", time.Millisecond),
		StreamsSessionTimeout:           v.duration("streams.session.timeout.ms", time.Millisecond),
		StreamsHeartbeatInterval:        v.duration("streams.heartbeat.interval.ms", time.Millisecond),
		StreamsNumStandbyReplicas:       v.int("streams.num.standby.replicas"),
		StreamsInitialRebalanceDelay:    v.duration("streams.initial.rebalance.delay.ms", time.Millisecond),
		StreamsAssignmentInterval:       v.duration("streams.assignment.interval.ms", time.Millisecond),
		StreamsTaskOffsetInterval:       v.duration("streams.task.offset.interval.ms", time.Millisecond),
		StreamsNumWarmupReplicas:        v.int("streams.num.warmup.replicas"),
		StreamsRackAwareAssignmentTags:  v.list("streams.rack.aware.assignment.tags"),
		StreamsAcceptableRecoveryLag:    v.int64("streams.acceptable.recovery.lag"),
		DeadLetterQueueTopicName:        v.text("errors.deadletterqueue.topic.name"),
		DeadLetterQueueCopyRecordEnable: v.bool("errors.deadletterqueue.copy.record.enable"),
		Queue:                           groupQueue(v),
	}
}

// groupBound names a group configuration key and the broker keys that set its minimum and maximum value.
type groupBound struct{ key, min, max string }

// groupBounds lists the group configuration keys whose values must lie between a minimum and a maximum set on the
// broker. They are checked in this order.
var groupBounds = []groupBound{
	{
		"consumer.heartbeat.interval.ms", "group.consumer.min.heartbeat.interval.ms",
		"group.consumer.max.heartbeat.interval.ms",
	},
	{"consumer.session.timeout.ms", "group.consumer.min.session.timeout.ms", "group.consumer.max.session.timeout.ms"},
	{
		"consumer.assignment.interval.ms", "group.consumer.min.assignment.interval.ms",
		"group.consumer.max.assignment.interval.ms",
	},
	{"share.heartbeat.interval.ms", "group.share.min.heartbeat.interval.ms", "group.share.max.heartbeat.interval.ms"},
	{"share.session.timeout.ms", "group.share.min.session.timeout.ms", "group.share.max.session.timeout.ms"},
	{
		"share.record.lock.duration.ms", "group.share.min.record.lock.duration.ms",
		"group.share.max.record.lock.duration.ms",
	},
	{"share.delivery.count.limit", "group.share.min.delivery.count.limit", "group.share.max.delivery.count.limit"},
	{
		"share.partition.max.record.locks", "group.share.min.partition.max.record.locks",
		"group.share.max.partition.max.record.locks",
	},
	{
		"share.assignment.interval.ms", "group.share.min.assignment.interval.ms",
		"group.share.max.assignment.interval.ms",
	},
	{
		"streams.heartbeat.interval.ms", "group.streams.min.heartbeat.interval.ms",
		"group.streams.max.heartbeat.interval.ms",
	},
	{"streams.session.timeout.ms", "group.streams.min.session.timeout.ms", "group.streams.max.session.timeout.ms"},
	{"streams.num.standby.replicas", "", "group.streams.max.standby.replicas"},
	{
		"streams.assignment.interval.ms", "group.streams.min.assignment.interval.ms",
		"group.streams.max.assignment.interval.ms",
	},
	{"streams.task.offset.interval.ms", "group.streams.min.task.offset.interval.ms", ""},
	{"streams.num.warmup.replicas", "", "group.streams.max.warmup.replicas"},
}

// groupValues returns the value of every group configuration key: the group's override if it is valid, or else the
// broker's default. It does not apply the broker's minimum and maximum values.
func groupValues(broker values, group map[string]string) values {
	v := make(values, len(groupDef.keys))
	for i := range groupDef.keys {
		k := &groupDef.keys[i]
		v[k.Name] = brokerGroupValue(broker, k)
		if raw, ok := group[k.Name]; ok {
			if value, err := k.Parse(raw); err == nil {
				v[k.Name] = value
			}
		}
	}
	return v
}

// brokerGroupValue returns the value of a group key for a group that does not override it.
func brokerGroupValue(broker values, k *Key) any {
	switch {
	case len(k.Synonyms) == 0:
		return k.Default
	case k.Name == "streams.assignor.name":
		// The first assignor in the broker's list is the default.
		if names := broker.list(k.Synonyms[0]); len(names) > 0 {
			return names[0]
		}
		return nil
	}
	return broker[k.Synonyms[0]]
}
