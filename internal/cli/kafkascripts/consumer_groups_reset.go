package kafkascripts

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// resetScenarios lists the flags of kafka-consumer-groups that select the new offsets.
var resetScenarios = []string{
	"to-offset", "to-datetime", "by-duration", "to-earliest", "to-latest", "to-current", "shift-by", "from-file",
}

func checkResetFlags(in *invocation) error {
	if !in.has("reset-offsets") {
		return nil
	}
	switch in.count("dry-run", "execute") {
	case 0:
		in.warnf("WARN: No action will be performed as the --execute option is missing.")
	case 2:
		return usagef("Option [reset-offsets] only accepts one of [execute] and [dry-run]")
	}
	for i, scenario := range resetScenarios {
		if err := in.exclude(scenario, resetScenarios[i+1:]...); err != nil {
			return err
		}
	}
	switch {
	case in.count("all-topics", "topic", "from-file") == 0:
		return usagef("One of the reset scopes should be defined: --all-topics, --topic.")
	case in.count(resetScenarios...) == 0:
		return usagef("Option '[reset-offsets]' requires one of the following scenarios: [[%s]]",
			strings.Join(resetScenarios, "], ["))
	}
	return nil
}

func resetOffsets(ctx context.Context, in *invocation, c *cluster, names []string) error {
	var moved []admin.MovedOffset
	for _, name := range names {
		offsets, err := resetGroup(ctx, in, c, name)
		if err != nil {
			return err
		}
		moved = append(moved, offsets...)
	}
	if in.has("export") {
		return exportOffsets(in, moved)
	}
	if len(names) == 0 {
		in.println("")
		return nil
	}
	var rows []paddedRow
	for _, o := range moved {
		rows = append(rows,
			paddedRow{"GROUP": o.Group, "TOPIC": o.Topic, "PARTITION": o.Partition, "NEW-OFFSET": o.Offset})
	}
	paddedTable{
		fixed("GROUP", maxLength(15, names)), growing("TOPIC", 15), fixed("PARTITION", 10), fixed("NEW-OFFSET", 0),
	}.print(in, rows)
	return nil
}

// resetGroup returns the new offsets of a group, and commits them if the command line has --execute.
func resetGroup(ctx context.Context, in *invocation, c *cluster, name string) ([]admin.MovedOffset, error) {
	g, err := describeConsumerGroup(ctx, c, name)
	switch {
	case errors.Is(err, admin.ErrNotFound):
		g = &client.Group{Group: name}
	case err != nil:
		return nil, err
	case g.State != "Empty" && g.State != "Dead":
		printGroupError(in, "Assignments can only be reset if the group '%s' is inactive, but the current state is %s.",
			name, g.State)
		return nil, nil
	}
	req, err := resetRequest(ctx, in, c, g)
	if err != nil || req.Target == nil {
		return nil, err
	}
	plan, err := c.admin.PlanResetOffsets(ctx, req)
	if err != nil {
		return nil, err
	}
	if plan.Group.Type == client.ShareGroup {
		return nil, cmdline.WithHint(failf("Group %s is not a consumer group.", name),
			"'moldau groups reset' resets the offsets of a share group")
	}
	for i, o := range plan.Items {
		if in.has("to-current") && o.Before != nil {
			plan.Items[i].Offset = *o.Before
		}
		if _, byTime := req.Target.(admin.ToTime); byTime && o.Lag == 0 {
			in.printf("\nWarn: Partition %d from topic %s is empty. Falling back to latest known offset.\n",
				o.Partition, o.Topic)
		}
	}
	if in.has("execute") {
		if err := c.admin.ResetOffsets(ctx, plan); err != nil {
			return nil, failf("%s", javaMessage(err))
		}
	}
	return plan.Items, nil
}

// resetRequest translates the command line for one group. The request has no target if there is nothing to reset.
func resetRequest(
	ctx context.Context, in *invocation, c *cluster, g *client.Group,
) (req admin.ResetOffsetsRequest, err error) {
	req = admin.ResetOffsetsRequest{Group: g.Group, Topics: map[string][]int32{}}
	committed, err := committedOffsets(ctx, c, g)
	if err != nil {
		return req, err
	}
	partitions := sortedPartitions(committed)
	if !in.has("all-topics") {
		var unknown map[string]error
		if partitions, unknown, err = expandTopicFlags(ctx, in, c); err != nil {
			return req, err
		}
		if len(unknown) > 0 {
			return req, failf("%s", javaMessage(unknown[slices.Min(slices.Collect(maps.Keys(unknown)))]))
		}
	}
	if err := checkPartitionsOnline(ctx, c, partitions); err != nil {
		return req, err
	}
	if in.has("from-file") {
		// As in Kafka, the file also resets partitions that --topic does not name.
		offsets, err := readResetFile(in, g.Group)
		if len(offsets) > 0 {
			req.Target = offsets
		} else if err == nil {
			printGroupError(in, "No reset plan for group %s found", g.Group)
		}
		return req, err
	}
	for _, tp := range partitions {
		if _, ok := committed[tp]; !ok && in.has("shift-by") {
			return req, usagef("Cannot shift offset for partition %v since there is no current committed offset", tp)
		}
		req.Topics[tp.Topic] = append(req.Topics[tp.Topic], tp.Partition)
	}
	if len(partitions) > 0 {
		req.Target, err = resetTarget(in)
	}
	return req, err
}

// expandTopicFlags returns the sorted partitions that the --topic flags name. It also returns the errors of the topics
// whose partitions it had to look up but could not.
func expandTopicFlags(
	ctx context.Context, in *invocation, c *cluster,
) (_ []kafka.TopicPartition, unknown map[string]error, _ error) {
	var wholeTopics []string
	var listed []kafka.TopicPartition
	for _, arg := range in.values("topic") {
		topic, numbers, hasNumbers := strings.Cut(arg, ":")
		if !hasNumbers {
			wholeTopics = append(wholeTopics, topic)
			continue
		}
		if numbers == "" || strings.Contains(numbers, ":") {
			return nil, nil, usagef("Invalid topic arg '%s', expected topic name and partitions", arg)
		}
		for number := range strings.SplitSeq(numbers, ",") {
			partition, err := strconv.ParseInt(number, 10, 32)
			if err != nil {
				return nil, nil, usagef("Invalid partition '%s' specified in topic arg '%s''", number, arg)
			}
			listed = append(listed, kafka.TopicPartition{Topic: topic, Partition: int32(partition)})
		}
	}
	partitions, unknown, err := c.describePartitions(ctx, wholeTopics)
	if err != nil {
		return nil, nil, err
	}
	for _, tp := range listed {
		partitions[tp] = partitionMetadata{}
	}
	return sortedPartitions(partitions), unknown, nil
}

func checkPartitionsOnline(ctx context.Context, c *cluster, partitions []kafka.TopicPartition) error {
	described, unknown, err := c.describePartitions(ctx, topicsOf(partitions))
	if err != nil {
		return err
	}
	var missing, offline []kafka.TopicPartition
	for _, tp := range partitions {
		p, exists := described[tp]
		switch {
		case unknown[tp.Topic] != nil:
			return failf("%s", wrappedString(unknown[tp.Topic]))
		case !exists:
			missing = append(missing, tp)
		case p.Leader < 0:
			offline = append(offline, tp)
		}
	}
	if len(missing) > 0 {
		return failf("The partitions \"%s\" do not exist", joinValues(missing, ","))
	}
	if len(offline) > 0 {
		return failf("The partitions \"%s\" have no leader", joinValues(offline, ","))
	}
	return nil
}

// resetTarget returns the target for every scenario except --from-file.
func resetTarget(in *invocation) (admin.ResetTarget, error) {
	switch {
	case in.has("to-earliest"):
		return admin.ToEarliest{}, nil
	case in.has("to-offset"):
		return admin.ToOffset(max(in.int64("to-offset"), 0)), nil
	case in.has("shift-by"):
		return admin.ShiftBy(in.int64("shift-by")), nil
	case in.has("to-datetime"):
		instant, err := parseDateTime(in.value("to-datetime"))
		return admin.ToTime(instant), err
	case in.has("by-duration"):
		_, age, err := config.ParseOffsetReset("by_duration:" + in.value("by-duration"))
		if err != nil {
			return nil, cmdline.WithHint(failf("Text cannot be parsed to a Duration"), "%v", err)
		}
		return admin.ToTime(in.env.Now().Add(-age)), nil
	default: // With --to-current, partitions without a committed offset are also reset to the end.
		return admin.ToLatest{}, nil
	}
}

// parseDateTime parses the formats of Utils.getDateTime. A time without a zone is in UTC. Unlike in Kafka, the
// milliseconds are optional.
func parseDateTime(text string) (time.Time, error) {
	for _, zone := range []string{"", "Z07:00", "Z0700", "Z07"} {
		if instant, err := time.Parse("2006-01-02T15:04:05"+zone, text); err == nil {
			// Negative timestamps have special meanings in ListOffsets, such as the end of the log.
			return time.UnixMilli(max(instant.UnixMilli(), 0)), nil
		}
	}
	err := failf("java.text.ParseException: Unparseable date: \"%s\"", text)
	return time.Time{}, cmdline.WithHint(err, "write the time as 2026-01-31T12:00:00.000, with an optional zone")
}

// readResetFile returns the offsets of a group in the file of --from-file. Its lines have the form
// group,topic,partition,offset. The group may be left out if the command line names exactly one.
func readResetFile(in *invocation, group string) (admin.ToOffsets, error) {
	file := in.value("from-file")
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	records, err := csv.NewReader(strings.NewReader(string(text))).ReadAll()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	offsets := admin.ToOffsets{}
	for _, fields := range records {
		if len(fields) == 3 && len(in.values("group")) == 1 {
			fields = append([]string{group}, fields...)
		}
		if len(fields) != 4 {
			return nil, fmt.Errorf("%s: want lines of the form group,topic,partition,offset", file)
		}
		partition, partitionErr := strconv.ParseInt(strings.TrimSpace(fields[2]), 10, 32)
		offset, offsetErr := strconv.ParseInt(strings.TrimSpace(fields[3]), 10, 64)
		if partitionErr != nil || offsetErr != nil || offset < 0 {
			return nil, fmt.Errorf("%s: %q has an invalid partition or offset", file, strings.Join(fields[1:], ","))
		}
		if topic := fields[1]; fields[0] == group {
			if offsets[topic] == nil {
				offsets[topic] = map[int32]int64{}
			}
			offsets[topic][int32(partition)] = offset
		}
	}
	return offsets, nil
}

// exportOffsets prints offsets in the format of readResetFile.
func exportOffsets(in *invocation, offsets []admin.MovedOffset) error {
	var records [][]string
	for _, o := range offsets {
		fields := []string{o.Group, o.Topic, strconv.Itoa(int(o.Partition)), strconv.FormatInt(o.Offset, 10)}
		if len(in.values("group")) == 1 {
			fields = fields[1:]
		}
		records = append(records, fields)
	}
	err := csv.NewWriter(in).WriteAll(records)
	in.println("")
	return err
}
