package rest

import (
	"cmp"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/service"
)

// describeGroups describes the group named in the request path, or all groups if the path names none. It omits dead
// groups, and classic groups that are not consumer groups, such as those of Kafka Connect.
func (c *call) describeGroups() ([]*client.Group, error) {
	lease, err := c.describing.Acquire(c.ctx, 1)
	if err != nil {
		return nil, err
	}
	defer lease.Release()
	name := c.r.PathValue("group")
	groups, err := c.findGroups(name)
	groups = slices.DeleteFunc(groups, func(g *client.Group) bool {
		return g.State == "Dead" ||
			g.Type == client.ClassicGroup && g.ProtocolType != "" && g.ProtocolType != "consumer"
	})
	if name != "" && len(groups) == 0 && err == nil {
		return nil, c.notFound()
	}
	if shards, ok := errors.AsType[*kadm.ShardErrors](err); ok {
		err = shards.Errs[0].Err
	}
	return groups, c.explainGroupError(err, kmsg.ACLOperationDescribe)
}

func (c *call) findGroups(name string) (groups []*client.Group, err error) {
	if name != "" {
		// Describe the group directly first. That distinguishes a missing permission from a missing group, and needs
		// only the group's coordinator.
		g := &client.Group{Group: name, Type: client.ClassicGroup, State: "Dead"}
		if err := client.DescribeGroups(c.ctx, c.id.Client(), g); err != nil || g.State != "Dead" {
			return []*client.Group{g}, err
		}
	}
	listed, err := client.ListGroups(c.ctx, c.id.Client())
	for _, id := range sorts.SortedKeys(listed) {
		if name == "" || id == name {
			groups = append(groups, listed[id])
		}
	}
	return groups, cmp.Or(err, client.DescribeGroups(c.ctx, c.id.Client(), groups...))
}

func (c *call) groups() ([]object, error) {
	groups, err := c.describeGroups()
	return mapSlice(groups, func(g *client.Group) object {
		at := resourcePath{"consumer-groups", g.Group}
		return c.resource("KafkaConsumerGroup", at, object{
			"consumer_group_id":  g.Group,
			"is_simple":          g.ProtocolType == "",
			"partition_assignor": g.Assignor,
			"state": strings.ToUpper(strings.NewReplacer("Rebalance", "_Rebalance", "Ready",
				"_Ready").Replace(g.State)),
			"type":                    strings.ToUpper(g.Type),
			"is_mixed_consumer_group": slices.ContainsFunc(g.Members, func(m client.Member) bool { return m.Classic }),
			"coordinator":             c.relatedBroker(g.Coordinator),
			"consumers":               c.related(at.join("consumers")),
			"lag_summary":             c.related(at.join("lag-summary")),
		})
	}), err
}

func (c *call) selectedMembers() ([]client.Member, error) {
	groups, err := c.describeGroups()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(groups[0].Members, func(m client.Member) bool {
		return !c.selects("consumer", m.MemberID)
	}), nil
}

// groupResource returns a v3 resource that belongs to the group named in the request path.
func (c *call) groupResource(kind string, subpath resourcePath, fields object) object {
	fields["consumer_group_id"] = c.r.PathValue("group")
	return c.resource(kind, c.groupPath(subpath...), fields)
}

func (c *call) groupPath(subpath ...any) resourcePath {
	return resourcePath{"consumer-groups", c.r.PathValue("group")}.join(subpath...)
}

func (c *call) members() ([]object, error) {
	members, err := c.selectedMembers()
	return mapSlice(members, func(m client.Member) object {
		return c.groupResource("KafkaConsumer", resourcePath{"consumers", m.MemberID}, object{
			"consumer_id": m.MemberID,
			"instance_id": m.InstanceID,
			"client_id":   m.ClientID,
			"assignments": c.related(c.groupPath("consumers", m.MemberID, "assignments")),
		})
	}), err
}

func (c *call) assignments() (found []object, err error) {
	members, err := c.selectedMembers()
	if len(members) != 1 {
		return nil, cmp.Or(err, c.notFound())
	}
	for _, topic := range sorts.SortedKeys(members[0].Assigned) {
		for _, p := range members[0].Assigned[topic] {
			if c.selects("topic", topic) && c.selects("partition", p) {
				found = append(found, c.groupResource("KafkaConsumerAssignment",
					resourcePath{"consumers", members[0].MemberID, "assignments", topic, "partitions", p}, object{
						"consumer_id":  members[0].MemberID,
						"topic_name":   topic,
						"partition_id": p,
						"partition":    c.related(resourcePath{"topics", topic, "partitions", p}),
						"lag":          c.related(c.groupPath("lags", topic, "partitions", p)),
					}))
			}
		}
	}
	return found, nil
}

// partitionLag is a group's lag in one partition. Member is the zero value if the partition is not assigned.
type partitionLag struct {
	kadm.Offset
	End, Lag int64
	Member   client.Member
}

// selectedLags returns the group's lag for each partition that the path selects and for which the group has an offset.
// The largest lag comes first.
func (c *call) selectedLags() (found []partitionLag, err error) {
	groups, err := c.describeGroups()
	if err != nil {
		return nil, err
	}
	g := groups[0]
	progress := client.FetchProgress(c.ctx, c.id.Client(), g)[g.Group]
	if len(progress.Offsets) == 0 {
		return nil, progress.Err
	}
	ends, err := c.admin().ListEndOffsets(c.ctx, slices.Collect(maps.Keys(progress.Offsets))...)
	owners := ownersOf(g)
	for _, o := range progress.Offsets.Sorted() {
		if !c.selects("topic", o.Topic) || !c.selects("partition", o.Partition) {
			continue
		}
		err = cmp.Or(err, o.Err) // Report the partition's error. Otherwise an incomplete total lag would look complete.
		end, listed := ends.Lookup(o.Topic, o.Partition)
		if lag, ok := progress.Lag(o.Topic, o.Partition, end.Offset); ok && listed {
			l := partitionLag{Offset: o.Offset, End: end.Offset, Lag: lag}
			if owner := owners[kafka.TopicPartition{Topic: o.Topic, Partition: o.Partition}]; owner != nil {
				l.Member = *owner
			}
			found, err = append(found, l), cmp.Or(err, end.Err)
		}
	}
	sorts.SortStableFunc(found, func(a, b partitionLag) int { return cmp.Compare(b.Lag, a.Lag) })
	return found, err
}

// ownersOf returns the first member to which each partition is assigned.
func ownersOf(g *client.Group) map[kafka.TopicPartition]*client.Member {
	owners := map[kafka.TopicPartition]*client.Member{}
	for i := range slices.Backward(g.Members) {
		for topic, partitions := range g.Members[i].Assigned {
			for _, p := range partitions {
				owners[kafka.TopicPartition{Topic: topic, Partition: p}] = &g.Members[i]
			}
		}
	}
	return owners
}

func (c *call) lags() ([]object, error) {
	lags, err := c.selectedLags()
	return mapSlice(lags, func(l partitionLag) object {
		return c.groupResource("KafkaConsumerLag", resourcePath{"lags", l.Topic, "partitions", l.Partition}, object{
			"topic_name":     l.Topic,
			"partition_id":   l.Partition,
			"current_offset": l.At,
			"log_end_offset": l.End,
			"lag":            l.Lag,
			"consumer_id":    l.Member.MemberID,
			"instance_id":    l.Member.InstanceID,
			"client_id":      l.Member.ClientID,
		})
	}), err
}

func (c *call) lagSummary() (any, error) {
	lags, err := c.selectedLags()
	if len(lags) == 0 {
		return nil, cmp.Or(err, service.Errorf(http.StatusNotFound,
			"Group %s has not committed any offsets yet, so it has no lag", c.r.PathValue("group")))
	}
	worst, total := lags[0], int64(0)
	for _, lag := range lags {
		total += lag.Lag
	}
	return c.groupResource("KafkaConsumerGroupLagSummary", resourcePath{"lag-summary"}, object{
		"total_lag":            total,
		"max_lag":              worst.Lag,
		"max_lag_topic_name":   worst.Topic,
		"max_lag_partition_id": worst.Partition,
		"max_lag_consumer_id":  worst.Member.MemberID,
		"max_lag_instance_id":  worst.Member.InstanceID,
		"max_lag_client_id":    worst.Member.ClientID,
		"max_lag_consumer":     c.related(c.groupPath("consumers", worst.Member.MemberID)),
		"max_lag_partition":    c.related(resourcePath{"topics", worst.Topic, "partitions", worst.Partition}),
	}), err
}
