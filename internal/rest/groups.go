package rest

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/web"
)

// describeGroups gives the consumer group of the path, or all if it has none.
func (c *call) describeGroups() ([]kadm.DescribedGroup, error) {
	name := c.r.PathValue("group")
	described, err := c.admin().DescribeGroups(c.ctx, slices.DeleteFunc([]string{name}, func(s string) bool { return s == "" })...)
	groups := slices.DeleteFunc(described.Sorted(), func(g kadm.DescribedGroup) bool {
		return g.Err != nil || g.State == "Dead" || g.ProtocolType != "" && g.ProtocolType != "consumer"
	})
	if err = cmp.Or(err, described[name].Err); name != "" && len(groups) == 0 && (err == nil || errors.Is(err, kerr.GroupIDNotFound)) {
		return nil, c.notFound()
	}
	if shards, ok := errors.AsType[*kadm.ShardErrors](err); ok {
		err = shards.Errs[0].Err
	}
	return groups, c.onGroup(err, kmsg.ACLOperationDescribe)
}

func (c *call) groups() ([]object, error) {
	groups, err := c.describeGroups()
	return each(groups, func(g kadm.DescribedGroup) object {
		at := place{"consumer-groups", g.Group}
		return c.resource("KafkaConsumerGroup", at, object{
			"consumer_group_id": g.Group, "is_simple": g.ProtocolType == "", "partition_assignor": g.Protocol,
			"state": strings.ToUpper(strings.Replace(g.State, "Rebalance", "_Rebalance", 1)), "type": "CLASSIC", "is_mixed_consumer_group": false,
			"coordinator": c.relatedBroker(g.Coordinator.NodeID), "consumers": c.related(at.and("consumers")), "lag_summary": c.related(at.and("lag-summary")),
		})
	}), err
}

func (c *call) selectedMembers() ([]kadm.DescribedGroupMember, error) {
	groups, err := c.describeGroups()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(groups[0].Members, func(m kadm.DescribedGroupMember) bool { return !c.selects("consumer", m.MemberID) }), nil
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
	return each(members, func(m kadm.DescribedGroupMember) object {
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
	for _, t := range (&kadm.DescribedGroup{Members: members}).AssignedPartitions().Sorted() {
		for _, p := range t.Partitions {
			if c.selects("topic", t.Topic) && c.selects("partition", p) {
				found = append(found, c.ofGroup("KafkaConsumerAssignment", place{"consumers", members[0].MemberID, "assignments", t.Topic, "partitions", p}, object{
					"consumer_id": members[0].MemberID, "topic_name": t.Topic, "partition_id": p,
					"partition": c.related(place{"topics", t.Topic, "partitions", p}), "lag": c.related(c.inGroup("lags", t.Topic, "partitions", p)),
				}))
			}
		}
	}
	return found, nil
}

// selectedLags are those of partitions with a committed offset, the largest first. Each has a Member.
func (c *call) selectedLags() (found []kadm.GroupMemberLag, err error) {
	if _, err := c.describeGroups(); err != nil {
		return nil, err
	}
	lags, err := c.admin().Lag(c.ctx, c.r.PathValue("group"))
	for _, lag := range lags[c.r.PathValue("group")].Lag.Sorted() {
		if lag.Commit.At >= 0 && c.selects("topic", lag.Topic) && c.selects("partition", lag.Partition) {
			lag.Member = cmp.Or(lag.Member, &kadm.DescribedGroupMember{})
			found, err = append(found, lag), cmp.Or(err, lag.Err)
		}
	}
	slices.SortStableFunc(found, func(a, b kadm.GroupMemberLag) int { return cmp.Compare(b.Lag, a.Lag) })
	return found, cmp.Or(err, lags.Error())
}

func (c *call) lags() ([]object, error) {
	lags, err := c.selectedLags()
	return each(lags, func(l kadm.GroupMemberLag) object {
		return c.ofGroup("KafkaConsumerLag", place{"lags", l.Topic, "partitions", l.Partition}, object{
			"topic_name": l.Topic, "partition_id": l.Partition, "current_offset": l.Commit.At, "log_end_offset": l.End.Offset, "lag": l.Lag,
			"consumer_id": l.Member.MemberID, "instance_id": l.Member.InstanceID, "client_id": l.Member.ClientID,
		})
	}), err
}

func (c *call) lagSummary() (any, error) {
	lags, err := c.selectedLags()
	if len(lags) == 0 {
		return nil, cmp.Or(err, web.Errorf(http.StatusNotFound, "Group %s has committed no offsets yet, and so has no lag", c.r.PathValue("group")))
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
