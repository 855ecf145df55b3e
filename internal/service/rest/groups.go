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

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/service"
)

// describeGroups returns the group of the path, or all that consume if it has none.
func (c *call) describeGroups() ([]*client.Group, error) {
	turn, err := c.describing.Acquire(c.ctx, 1)
	if err != nil {
		return nil, err
	}
	defer turn.Release()
	name := c.r.PathValue("group")
	groups, err := c.findGroups(name)
	groups = slices.DeleteFunc(groups, func(g *client.Group) bool {
		return g.State == "Dead" || g.Type == client.ClassicGroup && g.ProtocolType != "" && g.ProtocolType != "consumer"
	})
	if name != "" && len(groups) == 0 && err == nil {
		return nil, c.notFound()
	}
	if shards, ok := errors.AsType[*kadm.ShardErrors](err); ok {
		err = shards.Errs[0].Err
	}
	return groups, c.onGroup(err, kmsg.ACLOperationDescribe)
}

func (c *call) findGroups(name string) (groups []*client.Group, err error) {
	if name != "" {
		// This tells a missing right from a missing group, and needs only its coordinator.
		g := &client.Group{Group: name, Type: client.ClassicGroup, State: "Dead"}
		if err := client.DescribeGroups(c.ctx, c.id.Client(), g); err != nil || g.State != "Dead" {
			return []*client.Group{g}, err
		}
	}
	listed, err := client.ListGroups(c.ctx, c.id.Client())
	for _, id := range slices.Sorted(maps.Keys(listed)) {
		if name == "" || id == name {
			groups = append(groups, listed[id])
		}
	}
	return groups, cmp.Or(err, client.DescribeGroups(c.ctx, c.id.Client(), groups...))
}

func (c *call) groups() ([]object, error) {
	groups, err := c.describeGroups()
	return each(groups, func(g *client.Group) object {
		at := place{"consumer-groups", g.Group}
		return c.resource("KafkaConsumerGroup", at, object{
			"consumer_group_id": g.Group, "is_simple": g.ProtocolType == "", "partition_assignor": g.Assignor,
			"state": strings.ToUpper(strings.NewReplacer("Rebalance", "_Rebalance", "Ready", "_Ready").Replace(g.State)), "type": strings.ToUpper(g.Type),
			"is_mixed_consumer_group": slices.ContainsFunc(g.Members, func(m client.Member) bool { return m.Classic }),
			"coordinator":             c.relatedBroker(g.Coordinator), "consumers": c.related(at.and("consumers")), "lag_summary": c.related(at.and("lag-summary")),
		})
	}), err
}

func (c *call) selectedMembers() ([]client.Member, error) {
	groups, err := c.describeGroups()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(groups[0].Members, func(m client.Member) bool { return !c.selects("consumer", m.MemberID) }), nil
}

// ofGroup makes a resource below the group of the path.
func (c *call) ofGroup(kind string, below place, fields object) object {
	fields["consumer_group_id"] = c.r.PathValue("group")
	return c.resource(kind, c.inGroup(below...), fields)
}

func (c *call) inGroup(below ...any) place {
	return place{"consumer-groups", c.r.PathValue("group")}.and(below...)
}

func (c *call) members() ([]object, error) {
	members, err := c.selectedMembers()
	return each(members, func(m client.Member) object {
		return c.ofGroup("KafkaConsumer", place{"consumers", m.MemberID}, object{
			"consumer_id": m.MemberID, "instance_id": m.InstanceID, "client_id": m.ClientID, "assignments": c.related(c.inGroup("consumers", m.MemberID, "assignments")),
		})
	}), err
}

func (c *call) assignments() (found []object, err error) {
	members, err := c.selectedMembers()
	if len(members) != 1 {
		return nil, cmp.Or(err, c.notFound())
	}
	for _, topic := range slices.Sorted(maps.Keys(members[0].Assigned)) {
		for _, p := range members[0].Assigned[topic] {
			if c.selects("topic", topic) && c.selects("partition", p) {
				found = append(found, c.ofGroup("KafkaConsumerAssignment", place{"consumers", members[0].MemberID, "assignments", topic, "partitions", p}, object{
					"consumer_id": members[0].MemberID, "topic_name": topic, "partition_id": p,
					"partition": c.related(place{"topics", topic, "partitions", p}), "lag": c.related(c.inGroup("lags", topic, "partitions", p)),
				}))
			}
		}
	}
	return found, nil
}

// partitionLag is how far a group is behind in a partition. Member is zero if nobody has it.
type partitionLag struct {
	kadm.Offset
	End, Lag int64
	Member   client.Member
}

// selectedLags are those of partitions in which the group has begun, the largest first.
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
		err = cmp.Or(err, o.Err) // Else a sum without it would pass for the whole.
		end, listed := ends.Lookup(o.Topic, o.Partition)
		if lag, ok := progress.Lag(o.Topic, o.Partition, end.Offset); ok && listed {
			l := partitionLag{Offset: o.Offset, End: end.Offset, Lag: lag}
			if owner := owners[kafka.TopicPartition{Topic: o.Topic, Partition: o.Partition}]; owner != nil {
				l.Member = *owner
			}
			found, err = append(found, l), cmp.Or(err, end.Err)
		}
	}
	slices.SortStableFunc(found, func(a, b partitionLag) int { return cmp.Compare(b.Lag, a.Lag) })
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
	return each(lags, func(l partitionLag) object {
		return c.ofGroup("KafkaConsumerLag", place{"lags", l.Topic, "partitions", l.Partition}, object{
			"topic_name": l.Topic, "partition_id": l.Partition, "current_offset": l.At, "log_end_offset": l.End, "lag": l.Lag,
			"consumer_id": l.Member.MemberID, "instance_id": l.Member.InstanceID, "client_id": l.Member.ClientID,
		})
	}), err
}

func (c *call) lagSummary() (any, error) {
	lags, err := c.selectedLags()
	if len(lags) == 0 {
		return nil, cmp.Or(err, service.Errorf(http.StatusNotFound, "Group %s has committed no offsets yet, and so has no lag", c.r.PathValue("group")))
	}
	worst, total := lags[0], int64(0)
	for _, lag := range lags {
		total += lag.Lag
	}
	return c.ofGroup("KafkaConsumerGroupLagSummary", place{"lag-summary"}, object{
		"total_lag": total, "max_lag": worst.Lag, "max_lag_topic_name": worst.Topic, "max_lag_partition_id": worst.Partition,
		"max_lag_consumer_id": worst.Member.MemberID, "max_lag_instance_id": worst.Member.InstanceID, "max_lag_client_id": worst.Member.ClientID,
		"max_lag_consumer":  c.related(c.inGroup("consumers", worst.Member.MemberID)),
		"max_lag_partition": c.related(place{"topics", worst.Topic, "partitions", worst.Partition}),
	}), err
}
