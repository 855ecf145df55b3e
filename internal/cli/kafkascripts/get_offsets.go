package kafkascripts

import (
	"context"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// getOffsetsScript corresponds to GetOffsetShell.
func getOffsetsScript() script {
	return script{
		name:       "kafka-get-offsets",
		summary:    "Print the offsets of partitions.",
		equivalent: "moldau topics offsets",
		classes:    []string{"GetOffsetShell"},
		flags: connectionFlags([]flag{
			{name: "topic", arg: "regex", help: "The topics. The default is all topics."},
			{name: "partitions", arg: "0,1,...", help: "The partitions. The default is all partitions."},
			{
				name: "topic-partitions", arg: "regex:partitions,...",
				help: "The topics and partitions, such as orders:0,events:2-5. A range excludes its end.",
			},
			{
				name: "time", arg: "time", fallback: "latest",
				help: "A timestamp in milliseconds, or earliest, latest or max-timestamp.",
			},
			{name: "exclude-internal-topics", help: "Omit internal topics."},
			{name: "offsets", arg: "count", bits: 32, help: noEffect},
			{name: "max-wait-ms", arg: "ms", bits: 32, help: noEffect},
		}...),
		run: runGetOffsets,
	}
}

// namedTimestamps holds the special timestamps of a ListOffsets request.
var namedTimestamps = map[string]int64{
	"latest": -1, "earliest": -2, "max-timestamp": -3, "earliest-local": -4, "latest-tiered": -5,
	"earliest-pending-upload": -6,
}

func runGetOffsets(ctx context.Context, in *invocation) error {
	timestamp, ok := namedTimestamps[in.value("time")]
	if !ok {
		var err error
		if timestamp, err = strconv.ParseInt(in.value("time"), 10, 64); err != nil {
			return usagef("Error occurred: Malformed time argument %s.", in.value("time"))
		}
	}
	rules, err := partitionRules(in)
	if err != nil {
		return err
	}
	c, err := in.connect(ctx)
	if err != nil {
		return err
	}
	topics, err := listTopics(ctx, c)
	if err != nil {
		return err
	}
	timestamps := map[kafka.TopicPartition]int64{}
	for _, t := range topics {
		if t.IsInternal && in.has("exclude-internal-topics") {
			continue
		}
		for _, p := range t.Partitions {
			if slices.ContainsFunc(rules, func(r partitionRule) bool { return r.matches(*t.Topic, p.Partition) }) {
				timestamps[kafka.TopicPartition{Topic: *t.Topic, Partition: p.Partition}] = timestamp
			}
		}
	}
	if len(timestamps) == 0 {
		return failf("Error occurred: Could not match any topic-partitions with the specified filters")
	}
	offsets, failed := listOffsets(ctx, c.kgo, timestamps)
	for _, tp := range sortedPartitions(failed) {
		in.warnf("Skip getting offsets for topic-partition %v due to error: %s", tp, javaString(failed[tp]))
	}
	// Kafka sorts by the text topic-partition, so partition 10 precedes partition 2.
	byText := func(a, b kafka.TopicPartition) int { return strings.Compare(a.String(), b.String()) }
	for _, tp := range sorts.SortedKeysFunc(offsets, byText) {
		in.printf("%s:%d:%d\n", tp.Topic, tp.Partition, offsets[tp])
	}
	return ctx.Err()
}

// partitionRule selects a range of partitions of the topics that match a pattern.
type partitionRule struct {
	topics     *regexp.Regexp
	begin, end int64
}

func (r partitionRule) matches(topic string, partition int32) bool {
	return r.begin <= int64(partition) && int64(partition) < r.end && r.topics.MatchString(topic)
}

// partitionRules returns the rules that --topic-partitions, or --topic and --partitions, describe.
func partitionRules(in *invocation) ([]partitionRule, error) {
	if in.has("topic-partitions") {
		if in.count("topic", "partitions") > 0 {
			return nil, usagef("Error occurred: --topic-partitions cannot be used with --topic or --partitions")
		}
		return parsePartitionRules(in.value("topic-partitions"))
	}
	filter := ".*"
	if in.has("topic") {
		filter = in.value("topic")
	}
	topics, err := compileIncludeList(filter)
	if err != nil || in.value("partitions") == "" {
		return []partitionRule{{topics, 0, math.MaxInt32}}, err
	}
	var rules []partitionRule
	for field := range strings.SplitSeq(in.value("partitions"), ",") {
		partition, err := strconv.ParseInt(field, 10, 32)
		if err != nil {
			return nil, usagef("Error occurred: --partitions expects a comma separated list of numeric partition ids, "+
				"but received: %s", in.value("partitions"))
		}
		rules = append(rules, partitionRule{topics, partition, partition + 1})
	}
	return rules, nil
}

// parsePartitionRules parses a list such as "a:0,b:1-3,c:2-,:-2,d". Every part of a rule is optional.
func parsePartitionRules(text string) ([]partitionRule, error) {
	var rules []partitionRule
	for spec := range strings.SplitSeq(strings.TrimRight(text, ","), ",") {
		filter, partitions, _ := strings.Cut(spec, ":")
		if filter == "" {
			filter = ".*"
		}
		topics, err := compileIncludeList(filter)
		if err != nil {
			return nil, err
		}
		begin, end, isRange := strings.Cut(partitions, "-")
		rule := partitionRule{topics, 0, math.MaxInt32}
		if begin != "" {
			rule.begin, err = strconv.ParseInt(begin, 10, 32)
		}
		if begin != "" && !isRange {
			rule.end = rule.begin + 1
		}
		if end != "" && err == nil {
			rule.end, err = strconv.ParseInt(end, 10, 32)
		}
		if err != nil {
			return nil, usagef("Error occurred: Invalid rule specification: %s", spec)
		}
		rules = append(rules, rule)
	}
	return rules, nil
}
