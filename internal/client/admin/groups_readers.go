package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/backlog"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

const deadLetterTopicKey = "errors.deadletterqueue.topic.name"

// Reader is a group together with its progress in each topic that it reads.
type Reader struct {
	*client.Group
	// Topics has the topics in which the group has offsets or assigned partitions.
	Topics map[string]*Reading
	// Offsets holds the committed offsets, or the start offsets of a share group.
	Offsets kadm.OffsetResponses
	// DeadLetterTopic is set only for a share group (KIP-1191).
	DeadLetterTopic string
}

// Reading is the progress of a group in one topic.
type Reading struct {
	// Lag and End are the sums of the lags and of the end offsets. Lag is nil if a partition's lag is unknown.
	Lag *int64
	End int64
	// IsBehind is true if a record waits for the group. Apache Kafka does not tell records from transaction markers,
	// past which many clients do not commit, so a lag of one offset does not count there.
	IsBehind bool
	// Age is the age of the oldest unread record in these partitions. It is 0 if it is unknown, as with Apache Kafka.
	Age time.Duration

	total backlog.Total
}

// ListReaders returns the groups that the user may list, sorted by name. It measures the progress only of the groups
// that read one of the topics, or of all groups if no topic is given. A group that cannot be described is a partial
// failure.
func (cl *Client) ListReaders(ctx context.Context, topics ...string) (readers []Reader, err error) {
	defer convertError(&err)
	listed, err := cl.listGroups(ctx)
	if err != nil {
		return nil, err
	}
	var groups []*client.Group
	var failed failures
	for _, name := range sorts.SortedKeys(listed) {
		if cl.isAllowed(ctx, kmsg.ACLResourceTypeGroup, name, kmsg.ACLOperationDescribe) {
			groups = append(groups, listed[name])
		} else {
			failed.add(ErrUnauthorized, "group %q", name)
		}
	}
	failed.add(cl.readMembers(ctx, groups...), "members")
	progress, _ := cl.fetchProgress(ctx, groups...) // The affected groups have the error.
	isSelected := map[string]bool{}
	for _, topic := range topics {
		isSelected[topic] = true
	}
	var measured []*client.Group
	for _, g := range groups {
		p := progress[g.Group]
		failed.add(cmp.Or(p.Err, p.Offsets.Error()), "offsets of group %q", g.Group)
		r := newReader(g, p.Offsets)
		readers = append(readers, r)
		if len(topics) == 0 ||
			slices.ContainsFunc(sorts.SortedKeys(r.Topics), func(t string) bool { return isSelected[t] }) {
			measured = append(measured, g)
		}
	}
	failed.add(cl.addDeadLetterTopics(ctx, readers), "dead-letter topics of share groups")
	rows, _, err := cl.partitionsWithLag(ctx, measured, progress)
	failed.add(err, "lag")
	timestamps := cl.readTimestamps(ctx, rows)
	for _, r := range readers {
		r.addProgress(rows[r.Group.Group], timestamps, cl.opts.Now())
	}
	return readers, failed.partialError()
}

func newReader(g *client.Group, offsets kadm.OffsetResponses) Reader {
	r := Reader{Group: g, Topics: map[string]*Reading{}, Offsets: offsets}
	for topic := range offsets {
		r.Topics[topic] = new(Reading)
	}
	for _, m := range g.Members {
		for topic := range m.Assigned {
			r.Topics[topic] = new(Reading)
		}
	}
	return r
}

func (cl *Client) addDeadLetterTopics(ctx context.Context, readers []Reader) (err error) {
	resourceOf := func(r Reader) ConfigResource {
		return ConfigResource{kmsg.ConfigResourceTypeGroupConfig, r.Group.Group}
	}
	var resources []ConfigResource
	for _, r := range readers {
		switch {
		case r.Type != client.ShareGroup:
		case cl.isAllowed(ctx, kmsg.ACLResourceTypeGroup, r.Group.Group, kmsg.ACLOperationDescribeConfigs):
			resources = append(resources, resourceOf(r))
		default:
			err = ErrUnauthorized
		}
	}
	if len(resources) == 0 {
		return err
	}
	described, failed, requestErr := cl.sendDescribeConfigs(ctx, new(kmsg.DescribeConfigsRequest),
		[]string{deadLetterTopicKey}, resources)
	for i, r := range readers {
		readers[i].DeadLetterTopic = configValues(described[resourceOf(r)])[deadLetterTopicKey]
		err = cmp.Or(err, failed[resourceOf(r)])
	}
	return cmp.Or(requestErr, err)
}

// unreadOffset returns the first offset that the group has not read. ok is false unless the group has a lag.
func (r *GroupPartition) unreadOffset() (offset int64, ok bool) {
	if r.Lag == nil || *r.Lag == 0 {
		return 0, false
	}
	if r.CommittedOffset != nil {
		return *r.CommittedOffset, true
	}
	return *r.EndOffset - *r.Lag, true
}

// readTimestamps returns the timestamps of the first unread records of the groups. It omits those that are unavailable.
func (cl *Client) readTimestamps(
	ctx context.Context, rows map[string][]GroupPartition,
) map[kafka.TopicPartition]observed.Waiting {
	wanted := map[string]map[int32]observed.Offsets{}
	for _, partitions := range rows {
		for _, p := range partitions {
			if offset, ok := p.unreadOffset(); ok {
				if wanted[p.Topic] == nil {
					wanted[p.Topic] = map[int32]observed.Offsets{}
				}
				wanted[p.Topic][p.Partition] = append(wanted[p.Topic][p.Partition], offset)
			}
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	req := kmsg.NewPtrListOffsetsRequest()
	for topic, partitions := range wanted {
		t := kmsg.ListOffsetsRequestTopic{Topic: topic}
		for partition, offsets := range partitions {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition, p.Timestamp = partition, -1 // The broker adds the timestamps to its response about the end.
			observed.Put(&p.UnknownTags, offsets)
			t.Partitions = append(t.Partitions, p)
		}
		req.Topics = append(req.Topics, t)
	}
	found := map[kafka.TopicPartition]observed.Waiting{}
	for _, shard := range cl.kgo.RequestSharded(ctx, req) {
		if shard.Err != nil {
			continue
		}
		for _, t := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				tp := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				found[tp] = observed.GetWaiting(&p.UnknownTags)
			}
		}
	}
	return found
}

func (r Reader) addProgress(
	rows []GroupPartition, timestamps map[kafka.TopicPartition]observed.Waiting, now time.Time,
) {
	for _, p := range rows {
		reading := r.Topics[p.Topic]
		p.addLagTo(&reading.total)
		reading.Lag = reading.total.Value()
		if p.Lag == nil {
			continue
		}
		reading.End += *p.EndOffset
		if offset, ok := p.unreadOffset(); ok {
			found := timestamps[kafka.TopicPartition{Topic: p.Topic, Partition: p.Partition}].For(r.Scope, offset)
			age, hasAge := found.Age(offset, now)
			reading.IsBehind = reading.IsBehind || found[offset] != observed.NoRecord && (hasAge || *p.Lag > 1)
			reading.Age = max(reading.Age, age)
		}
	}
}
