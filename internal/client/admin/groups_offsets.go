package admin

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// OffsetPlan is a Plan that changes the offsets of one group.
type OffsetPlan[T any] struct {
	Plan[T]
	// Group is the group whose offsets the plan changes. Its State is empty if the group does not exist yet.
	Group *client.Group
	// before holds the committed offsets whose stream time a reset keeps. It is nil if the reset keeps none.
	before kadm.OffsetResponses
}

// ParseTopicPartitions parses arguments of the form TOPIC or TOPIC:PARTITIONS. A topic without partitions maps to nil,
// which means all partitions. Together, the arguments may list at most client.MaxListedPartitions partitions.
func ParseTopicPartitions(args []string) (map[string][]int32, error) {
	wanted := map[string][]int32{}
	listed := 0
	for _, arg := range args {
		topic, numbers, hasPartitions := strings.Cut(arg, ":")
		if topic == "" {
			return nil, invalidf("%q: want TOPIC or TOPIC:PARTITIONS, such as orders:0,3-5", arg)
		}
		if _, twice := wanted[topic]; twice {
			return nil, invalidf("topic %s is given twice", topic)
		}
		wanted[topic] = nil
		if !hasPartitions {
			continue
		}
		partitions, err := client.ParsePartitions(numbers)
		if err != nil {
			return nil, invalidf("--topic %s: %w", arg, err)
		}
		listed += len(partitions)
		if listed > client.MaxListedPartitions {
			return nil, invalidf("--topic lists more than %d partitions: name whole topics instead",
				client.MaxListedPartitions)
		}
		wanted[topic] = partitions
	}
	return wanted, nil
}

// formatTopicPartitions is the inverse of ParseTopicPartitions, for messages.
func formatTopicPartitions(topics map[string][]int32) string {
	var texts []string
	for _, topic := range sorts.SortedKeys(topics) {
		texts = append(texts, strings.TrimSuffix(topic+":"+joinIDs(topics[topic]), ":"))
	}
	return strings.Join(texts, ", ")
}

// maxOffsetTopics is the maximum number of topics that ParseOffsets accepts. It bounds the memory that an unauthorized
// user can consume, because the web console parses the input before the cluster checks permissions.
const maxOffsetTopics = 50_000

// ParseOffsets parses lines of the form topic,partition,offset into offsets by topic and partition. It skips empty
// lines and lines that start with "#". name identifies the input in errors.
func ParseOffsets(name string, r io.Reader) (map[string]map[int32]int64, error) {
	given := map[string]map[int32]int64{}
	lines := bufio.NewScanner(r)
	for n := 1; lines.Scan(); n++ {
		line := strings.TrimSpace(lines.Text())
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		fields := strings.Split(line, ",")
		if len(fields) != 3 {
			return nil, invalidf("%s:%d: want topic,partition,offset", name, n)
		}
		partition, err := strconv.ParseInt(strings.TrimSpace(fields[1]), 10, 32)
		if err != nil || partition < 0 {
			return nil, invalidf("%s:%d: %q is not a partition", name, n, fields[1])
		}
		at, err := strconv.ParseInt(strings.TrimSpace(fields[2]), 10, 64)
		if err != nil || at < 0 {
			return nil, invalidf("%s:%d: %q is not an offset", name, n, fields[2])
		}
		setOffset(given, strings.TrimSpace(fields[0]), int32(partition), at)
		if len(given) > maxOffsetTopics {
			return nil, invalidf("%s names more than %d topics: split it", name, maxOffsetTopics)
		}
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if len(given) == 0 {
		return nil, invalidf("%s holds no offsets", name)
	}
	return given, nil
}

func setOffset(given map[string]map[int32]int64, topic string, partition int32, offset int64) {
	if given[topic] == nil {
		given[topic] = map[int32]int64{}
	}
	given[topic][partition] = offset
}

// partitionErrors holds errors by topic and partition. Successful partitions have a nil error.
type partitionErrors map[string]map[int32]error

func (e partitionErrors) set(topic string, partition int32, err error) {
	if e[topic] == nil {
		e[topic] = map[int32]error{}
	}
	e[topic][partition] = err
}

// setOffsets sets the offsets of a group, using the request for the group's type.
func (cl *Client) setOffsets(ctx context.Context, g *client.Group, offsets kadm.Offsets) (partitionErrors, error) {
	if g.Type == client.ShareGroup {
		errs, err := cl.kadm.AlterShareGroupOffsets(ctx, g.Group, offsets)
		return partitionErrors(errs), err
	}
	responses, err := cl.kadm.CommitOffsets(ctx, g.Group, offsets)
	if err != nil {
		return nil, err
	}
	errs := partitionErrors{}
	responses.Each(func(o kadm.OffsetResponse) { errs.set(o.Topic, o.Partition, o.Err) })
	return errs, onlyIf(isCoordinatorError, responses.Error())
}

// deleteOffsets deletes the offsets of a group, using the request for the group's type.
func (cl *Client) deleteOffsets(ctx context.Context, g *client.Group, set kadm.TopicsSet) (partitionErrors, error) {
	if g.Type != client.ShareGroup {
		errs, err := cl.kadm.DeleteOffsets(ctx, g.Group, set)
		return partitionErrors(errs), err
	}
	byTopic, err := cl.kadm.DeleteShareGroupOffsets(ctx, g.Group, set.Topics()...)
	errs := partitionErrors{}
	set.Each(func(topic string, partition int32) { errs.set(topic, partition, byTopic[topic]) })
	return errs, err
}
