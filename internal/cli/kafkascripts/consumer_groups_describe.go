package kafkascripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
)

func describeGroups(ctx context.Context, in *invocation, c *cluster, names []string) error {
	var groups []*client.Group
	for _, name := range names {
		g, err := describeConsumerGroup(ctx, c, name)
		if errors.Is(err, admin.ErrNotFound) {
			return codeErrorf(kerr.GroupIDNotFound, "Group %s not found.", name)
		}
		if err != nil {
			return err
		}
		groups = append(groups, g)
	}
	for _, g := range groups {
		var err error
		switch {
		case !reportGroupState(in, g):
		case in.has("members"):
			printGroupMembers(in, g)
		case in.has("state"):
			err = printGroupState(ctx, in, c, g)
		default:
			err = printGroupOffsets(ctx, in, c, g)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func describeConsumerGroup(ctx context.Context, c *cluster, name string) (*client.Group, error) {
	g, err := c.admin.DescribeConsumerGroup(ctx, name)
	if err == nil && !isConsumerGroup(g) {
		return nil, failf("java.lang.IllegalArgumentException: GroupId %s is not a consumer group (%s).",
			name, g.ProtocolType)
	}
	return g, err
}

// reportGroupState prints a note if the group is not stable, and reports whether the group exists.
func reportGroupState(in *invocation, g *client.Group) bool {
	switch g.State {
	case "Stable":
	case "Dead":
		printGroupError(in, "Consumer group '%s' does not exist.", g.Group)
		return false
	case "Empty":
		in.warnf("\nConsumer group '%s' has no active members.", g.Group)
	default:
		in.warnf("\nWarning: Consumer group '%s' is rebalancing.", g.Group)
	}
	return true
}

// printGroupOffsets prints the partitions of each member, starting with the member that has the most. The unassigned
// partitions with committed offsets follow.
func printGroupOffsets(ctx context.Context, in *invocation, c *cluster, g *client.Group) error {
	committed, err := committedOffsets(ctx, c, g)
	if err != nil {
		return err
	}
	members := slices.Clone(g.Members)
	sorts.SortStableFunc(members, func(a, b client.Member) int {
		return cmp.Compare(len(partitionsOf(b.Assigned)), len(partitionsOf(a.Assigned)))
	})
	var rows []paddedRow
	var partitions []kafka.TopicPartition // partitions has one element for each row.
	unassigned := maps.Clone(committed)
	for _, m := range members {
		for _, tp := range partitionsOf(m.Assigned) {
			rows = append(rows, paddedRow{"CONSUMER-ID": m.MemberID, "HOST": m.Host, "CLIENT-ID": m.ClientID})
			partitions = append(partitions, tp)
			delete(unassigned, tp)
		}
	}
	for _, tp := range sortedPartitions(unassigned) {
		rows = append(rows, paddedRow{})
		partitions = append(partitions, tp)
	}
	if len(rows) == 0 {
		return nil
	}
	timestamps := map[kafka.TopicPartition]int64{}
	for _, tp := range partitions {
		timestamps[tp] = namedTimestamps["latest"]
	}
	// A partition that fails, for example because it has no leader, is printed without an end offset.
	ends, _ := listOffsets(ctx, c.kgo, timestamps)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	for i, tp := range partitions {
		row := rows[i]
		row["GROUP"], row["TOPIC"], row["PARTITION"] = g.Group, tp.Topic, tp.Partition
		offset, hasOffset := committed[tp]
		if hasOffset {
			row["CURRENT-OFFSET"] = offset.At
		}
		if hasOffset && offset.LeaderEpoch >= 0 {
			row["LEADER-EPOCH"] = offset.LeaderEpoch
		}
		if end, ok := ends[tp]; ok {
			row["LOG-END-OFFSET"] = end
			if hasOffset {
				row["LAG"] = end - offset.At
			}
		}
	}
	t := paddedTable{growing("GROUP", 15), growing("TOPIC", 15), fixed("PARTITION", 10)}
	t.addIf(in.has("verbose"), fixed("LEADER-EPOCH", 15))
	t = append(t, fixed("CURRENT-OFFSET", 15), fixed("LOG-END-OFFSET", 15), fixed("LAG", 15),
		growing("CONSUMER-ID", 15), growing("HOST", 15), fixed("CLIENT-ID", 0))
	t.print(in, rows)
	return nil
}

func committedOffsets(ctx context.Context, c *cluster, g *client.Group) (map[kafka.TopicPartition]kadm.Offset, error) {
	fetched, err := c.admin.CommittedOffsets(ctx, g)
	offsets := map[kafka.TopicPartition]kadm.Offset{}
	fetched.Each(func(o kadm.OffsetResponse) {
		if o.Err == nil && o.At >= 0 {
			offsets[kafka.TopicPartition{Topic: o.Topic, Partition: o.Partition}] = o.Offset
		}
	})
	return offsets, err
}

// partitionsOf returns the partitions of an assignment, sorted.
func partitionsOf(a client.Assignment) []kafka.TopicPartition {
	var partitions []kafka.TopicPartition
	for _, topic := range sorts.SortedKeys(a) {
		for _, p := range a[topic] {
			partitions = append(partitions, kafka.TopicPartition{Topic: topic, Partition: p})
		}
	}
	return partitions
}

func printGroupMembers(in *invocation, g *client.Group) {
	var rows []paddedRow
	var static, classic int
	for _, m := range g.Members {
		row := paddedRow{
			"GROUP":              g.Group,
			"CONSUMER-ID":        m.MemberID,
			"GROUP-INSTANCE-ID":  *cmp.Or(m.InstanceID, new("")),
			"HOST":               m.Host,
			"CLIENT-ID":          m.ClientID,
			"#PARTITIONS":        len(partitionsOf(m.Assigned)),
			"CURRENT-ASSIGNMENT": formatAssignment(m.Assigned),
			"TARGET-ASSIGNMENT":  formatAssignment(m.Target),
			"UPGRADED":           !m.Classic,
		}
		if g.Type == client.ConsumerGroup {
			row["CURRENT-EPOCH"], row["TARGET-EPOCH"] = m.MemberEpoch, g.AssignmentEpoch
		}
		if m.InstanceID != nil {
			static++
		}
		if m.Classic {
			classic++
		}
		rows = append(rows, row)
	}
	t := paddedTable{growing("GROUP", 15), growing("CONSUMER-ID", 15)}
	t.addIf(static > 0, growing("GROUP-INSTANCE-ID", 17))
	t = append(t, growing("HOST", 15), growing("CLIENT-ID", 15))
	if in.has("verbose") {
		t = append(t, fixed("#PARTITIONS", 15), fixed("CURRENT-EPOCH", 15), growing("CURRENT-ASSIGNMENT", 20),
			fixed("TARGET-EPOCH", 15), growing("TARGET-ASSIGNMENT", 20))
		t.addIf(classic > 0 && classic < len(g.Members), fixed("UPGRADED", 0))
	} else {
		t = append(t, fixed("#PARTITIONS", 16)) // Kafka's tool prints a separator after the last column.
	}
	t.print(in, rows)
}

// formatAssignment formats an assignment as a:0,1;b:2.
func formatAssignment(a client.Assignment) string {
	var topics []string
	for topic, partitions := range a {
		topics = append(topics, topic+":"+joinValues(partitions, ","))
	}
	return cmp.Or(strings.Join(sortedSet(topics), ";"), missingValue)
}

func printGroupState(ctx context.Context, in *invocation, c *cluster, g *client.Group) error {
	coordinator := kadm.NewClient(c.kgo).FindGroupCoordinators(ctx, g.Group)[g.Group]
	if coordinator.Err != nil {
		return coordinator.Err
	}
	row := paddedRow{
		"GROUP":               g.Group,
		"COORDINATOR (ID)":    fmt.Sprintf("%s:%d  (%d)", coordinator.Host, coordinator.Port, coordinator.NodeID),
		"ASSIGNMENT-STRATEGY": cmp.Or(g.Assignor, missingValue),
		"STATE":               g.State,
		"#MEMBERS":            len(g.Members),
	}
	if g.Type == client.ConsumerGroup {
		row["GROUP-EPOCH"], row["TARGET-ASSIGNMENT-EPOCH"] = g.GroupEpoch, g.AssignmentEpoch
	}
	t := paddedTable{
		growing("GROUP", 15), growing("COORDINATOR (ID)", 25), fixed("ASSIGNMENT-STRATEGY", 20), fixed("STATE", 20),
	}
	t.addIf(in.has("verbose"), fixed("GROUP-EPOCH", 15), fixed("TARGET-ASSIGNMENT-EPOCH", 25))
	append(t, fixed("#MEMBERS", 0)).print(in, []paddedRow{row})
	return nil
}
