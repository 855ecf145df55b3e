package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/backlog"
)

// GroupSelection selects groups by name and type.
type GroupSelection struct {
	Selection
	// Type, if not empty, is the required group type, such as client.ShareGroup. Selecting a group of another type by
	// its exact name is an error. A regular expression skips groups of other types.
	Type string
}

// checkGroupType returns an error if groupType is not empty and g has another type.
func checkGroupType(g *client.Group, groupType string) error {
	if groupType == "" || g.Type == groupType {
		return nil
	}
	return withHint(fmt.Errorf("%q is a %s group, not a %s group", g.Group, g.Type, groupType),
		"'moldau groups' is for groups of every type")
}

// listGroups returns the groups of all brokers by name, without their members.
func (cl *Client) listGroups(ctx context.Context) (map[string]*client.Group, error) {
	var groups map[string]*client.Group
	err := cl.retryCoordinator(ctx, func() error {
		var err error
		groups, err = client.ListGroups(ctx, cl.kgo)
		return err
	})
	return groups, err
}

// selectGroups returns the selected groups with their members, sorted by name.
func (cl *Client) selectGroups(ctx context.Context, sel GroupSelection) ([]*client.Group, failures, error) {
	all, err := cl.listGroups(ctx)
	if err != nil {
		return nil, nil, err
	}
	names, failed, err := sel.resolve(sorts.SortedKeys(all), "group")
	if err != nil {
		return nil, nil, err
	}
	var picked []*client.Group
	for _, name := range names {
		if err := checkGroupType(all[name], sel.Type); err == nil {
			picked = append(picked, all[name])
		} else if !sel.Regex {
			failed = append(failed, err)
		}
	}
	if err := cl.readMembers(ctx, picked...); err != nil {
		return nil, nil, err
	}
	return picked, failed, nil
}

func (cl *Client) readMembers(ctx context.Context, groups ...*client.Group) error {
	return cl.retryCoordinator(ctx, func() error { return client.DescribeGroups(ctx, cl.kgo, groups...) })
}

// readListedMembers is like readMembers, but marks the groups that the user may not describe as hidden. It returns the
// others. A user with Describe on the cluster may list all groups.
func (cl *Client) readListedMembers(ctx context.Context, groups []*client.Group) ([]*client.Group, error) {
	var names []string
	for _, g := range groups {
		g.IsHidden = !cl.isAllowed(ctx, kmsg.ACLResourceTypeGroup, g.Group, kmsg.ACLOperationDescribe)
		names = append(names, g.Group)
	}
	visible := func() []*client.Group {
		return slices.DeleteFunc(slices.Clone(groups), func(g *client.Group) bool { return g.IsHidden })
	}
	err := cl.readMembers(ctx, visible()...)
	if errors.Is(kindOf(err), ErrUnauthorized) {
		// One denial fails the whole request, whereas FindCoordinator has a result for each group.
		coordinators := cl.kadm.FindGroupCoordinators(ctx, names...)
		for _, g := range groups {
			g.IsHidden = g.IsHidden || errors.Is(coordinators[g.Group].Err, kerr.GroupAuthorizationFailed)
		}
		err = cl.readMembers(ctx, visible()...)
	}
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		err = nil // There is only one group, and it is now hidden.
	}
	return visible(), err
}

// fetchProgress returns the offsets of the groups, keyed by group name. It also sets their Scope.
func (cl *Client) fetchProgress(
	ctx context.Context, groups ...*client.Group,
) (all map[string]client.Progress, err error) {
	err = cl.retryCoordinator(ctx, func() (retryErr error) {
		all = client.FetchProgress(ctx, cl.kgo, groups...)
		for _, p := range all {
			retryErr = cmp.Or(retryErr, onlyIf(isCoordinatorError, cmp.Or(p.Err, p.Offsets.Error())))
		}
		return retryErr
	})
	for _, g := range groups {
		g.Scope = all[g.Group].Scope
	}
	return all, err
}

// DescribeConsumerGroup describes a classic or consumer group and its members. Unlike DescribeGroups, it contacts only
// the group's coordinator. It fails with ErrNotFound if the group does not exist or has another type.
func (cl *Client) DescribeConsumerGroup(ctx context.Context, name string) (_ *client.Group, err error) {
	defer convertError(&err)
	for _, groupType := range []string{client.ConsumerGroup, client.ClassicGroup} {
		g := &client.Group{Group: name, Type: groupType}
		err = cl.retryCoordinator(ctx, func() error { return client.DescribeGroups(ctx, cl.kgo, g) })
		// After any other error, try the classic type, because the cluster may lack the consumer protocol (KIP-848).
		if g.State != "" || errors.Is(kindOf(err), ErrUnauthorized) || isCoordinatorError(err) {
			return g, err
		}
	}
	return nil, cmp.Or(err, notFoundf("there is no consumer group %q", name))
}

// CommittedOffsets returns the committed offsets of a group. A group that does not exist has none.
func (cl *Client) CommittedOffsets(ctx context.Context, g *client.Group) (_ kadm.OffsetResponses, err error) {
	defer convertError(&err)
	return cl.committedOffsets(ctx, g)
}

// committedOffsets returns the committed offsets of one group.
func (cl *Client) committedOffsets(ctx context.Context, g *client.Group) (kadm.OffsetResponses, error) {
	all, err := cl.fetchProgress(ctx, g)
	if err = cmp.Or(err, all[g.Group].Err); err != nil {
		return nil, fmt.Errorf("offsets of group %q: %w", g.Group, err)
	}
	return all[g.Group].Offsets, nil
}

// GroupPartition is the position of a group in one partition. CommittedOffset is nil if the group has not committed,
// and the member fields are nil if the partition is unassigned. For a share group, CommittedOffset is the start offset,
// and the member fields describe the first assigned member.
type GroupPartition struct {
	Topic           string  `json:"topic"`
	Partition       int32   `json:"partition"`
	CommittedOffset *int64  `json:"committedOffset"`
	EndOffset       *int64  `json:"endOffset"`
	Lag             *int64  `json:"lag"`
	Metadata        string  `json:"metadata"`
	MemberID        *string `json:"memberId"`
	ClientID        *string `json:"clientId"`
	Host            *string `json:"host"`
	Error           *string `json:"error,omitempty"`

	// Members lists all members that the partition is assigned to.
	Members []*client.Member `json:"-"`
}

// groupPartitions returns, by group name, the partitions that are assigned to the group or have a committed offset,
// each with its lag.
func (cl *Client) groupPartitions(
	ctx context.Context, groups []*client.Group,
) (map[string][]GroupPartition, failures, error) {
	all, err := cl.fetchProgress(ctx, groups...)
	if err != nil {
		return nil, nil, err
	}
	return cl.partitionsWithLag(ctx, groups, all)
}

// partitionsWithLag is like groupPartitions for groups whose progress has already been fetched.
func (cl *Client) partitionsWithLag(
	ctx context.Context, groups []*client.Group, all map[string]client.Progress,
) (map[string][]GroupPartition, failures, error) {
	var failed failures
	rows, topics := map[string][]GroupPartition{}, map[string]bool{}
	for _, g := range groups {
		name, fetched := g.Group, all[g.Group]
		if fetched.Err != nil {
			failed.add(client.ExplainError(fetched.Err, ""), "offsets of group %q", name)
		}
		for _, o := range fetched.Offsets.Sorted() {
			row := GroupPartition{
				Topic:           o.Topic,
				Partition:       o.Partition,
				CommittedOffset: knownOrNil(o.At),
				Metadata:        o.Metadata,
			}
			if o.Err != nil {
				row.Error = errorText(client.ExplainError(o.Err, ""))
			}
			rows[name] = append(rows[name], row)
			topics[o.Topic] = true
		}
	}
	for _, g := range groups {
		rows[g.Group] = addAssigned(rows[g.Group], g)
		for _, row := range rows[g.Group] {
			topics[row.Topic] = true
		}
	}
	if len(topics) == 0 {
		return rows, failed, nil
	}
	names := sorts.SortedKeys(topics)
	ends, err := cl.kadm.ListEndOffsets(ctx, names...)
	if ignorePartial(err) != nil {
		return nil, nil, err
	}
	addShardErrors(ends, err)
	starts, err := cl.kadm.ListStartOffsets(ctx, names...)
	if ignorePartial(err) != nil {
		return nil, nil, err
	}
	for _, g := range groups {
		name := g.Group
		rows[name] = addUncommitted(rows[name], ends)
		for i := range rows[name] {
			rows[name][i].setLag(all[name], starts, ends)
		}
	}
	return rows, failed, nil
}

// addShardErrors adds the partitions whose leaders have not responded to listed. err is the error of the request.
func addShardErrors(listed kadm.ListedOffsets, err error) {
	shards, ok := errors.AsType[*kadm.ShardErrors](err)
	if !ok {
		return
	}
	for _, shard := range shards.Errs {
		req, ok := shard.Req.(*kmsg.ListOffsetsRequest)
		if !ok {
			continue
		}
		for _, t := range req.Topics {
			if listed[t.Topic] == nil {
				listed[t.Topic] = map[int32]kadm.ListedOffset{}
			}
			for _, p := range t.Partitions {
				listed[t.Topic][p.Partition] = kadm.ListedOffset{Topic: t.Topic, Partition: p.Partition, Err: shard.Err}
			}
		}
	}
}

// addUncommitted adds the partitions without a committed offset, for the topics that the group reads.
func addUncommitted(rows []GroupPartition, ends kadm.ListedOffsets) []GroupPartition {
	known := map[string]map[int32]bool{}
	for _, r := range rows {
		if known[r.Topic] == nil {
			known[r.Topic] = map[int32]bool{}
		}
		known[r.Topic][r.Partition] = true
	}
	for topic, partitions := range known {
		for p := range ends[topic] {
			if !partitions[p] && p >= 0 { // The entry -1 has the error of the topic.
				rows = append(rows, GroupPartition{Topic: topic, Partition: p})
			}
		}
	}
	sortPartitions(rows)
	return rows
}

func sortPartitions(rows []GroupPartition) {
	sorts.SortFunc(rows, func(a, b GroupPartition) int {
		return comparePartitions(a.Topic, b.Topic, a.Partition, b.Partition)
	})
}

// addAssigned fills in the assigned group members of each partition in rows. It appends a row for each assigned
// partition that has no committed offset.
func addAssigned(rows []GroupPartition, g *client.Group) []GroupPartition {
	// Index the rows by partition to avoid quadratic time. The group leader is an untrusted client and can put any
	// number of partitions into the assignment.
	index := make(map[kafka.TopicPartition]int, len(rows))
	for i, r := range rows {
		index[kafka.TopicPartition{Topic: r.Topic, Partition: r.Partition}] = i
	}
	for i := range g.Members {
		m := &g.Members[i]
		for topic, partitions := range m.Assigned {
			for _, p := range partitions {
				id := kafka.TopicPartition{Topic: topic, Partition: p}
				at, known := index[id]
				if !known {
					at = len(rows)
					index[id] = at
					rows = append(rows, GroupPartition{Topic: topic, Partition: p})
				}
				rows[at].Members = append(rows[at].Members, m)
				if rows[at].MemberID == nil {
					rows[at].MemberID = &m.MemberID
					rows[at].ClientID = &m.ClientID
					rows[at].Host = &m.Host
				}
			}
		}
	}
	return rows
}

// setLag sets the end offset and the lag, or else the error. It sets neither if the partition does not exist.
func (r *GroupPartition) setLag(progress client.Progress, starts, ends kadm.ListedOffsets) {
	end, ok := ends.Lookup(r.Topic, r.Partition)
	if !ok {
		end, ok = ends.Lookup(r.Topic, -1) // This entry has the error of the topic.
		if !ok || errors.Is(end.Err, kerr.UnknownTopicOrPartition) {
			return
		}
	}
	if end.Err == nil {
		r.EndOffset = &end.Offset
	}
	start, ok := starts.Lookup(r.Topic, r.Partition)
	if !ok {
		start.Err = kerr.LeaderNotAvailable
	}
	position, err := progress.Position(r.Topic, r.Partition, start.Offset, end.Offset)
	if err = cmp.Or(end.Err, start.Err, err); err != nil {
		r.Error = errorText(client.ExplainError(err, ""))
		return
	}
	r.Lag = new(position.Lag())
}

// addLagTo adds the lag to total, unless the partition does not exist.
func (r *GroupPartition) addLagTo(total *backlog.Total) {
	if r.Lag != nil || r.Error != nil {
		total.Add(r.Lag)
	}
}

// totalLag returns the lag of a group, or nil if it is unknown.
func totalLag(g *client.Group, rows []GroupPartition) *int64 {
	if g.IsHidden || g.Scope.HasHiddenTopics {
		return nil
	}
	var total backlog.Total
	for i := range rows {
		rows[i].addLagTo(&total)
	}
	return total.Value()
}

// IsInternalGroup reports whether a group belongs to a SQL query. Lists of groups and of applications leave such groups
// out by default, because users know the query under its own name.
func IsInternalGroup(group string) bool { return strings.HasPrefix(group, kafka.SQLPrefix) }
