package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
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

// fetchProgress returns the offsets of the groups, keyed by group name.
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
	starts, err := cl.kadm.ListStartOffsets(ctx, names...)
	if ignorePartial(err) != nil {
		return nil, nil, err
	}
	for _, g := range groups {
		name := g.Group
		rows[name] = addUncommitted(rows[name], ends)
		for i := range rows[name] {
			rows[name][i].setLag(g, all[name], starts, ends)
		}
	}
	return rows, failed, nil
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
			if !partitions[p] {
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

// setLag sets the end offset and the lag. Without a committed offset, all records of the partition count as lag. The
// lag of a share group stays unknown until the group has a start offset.
func (r *GroupPartition) setLag(g *client.Group, progress client.Progress, starts, ends kadm.ListedOffsets) {
	l, ok := ends.Lookup(r.Topic, r.Partition)
	switch {
	case !ok:
		return
	case l.Err != nil:
		r.Error = errorText(client.ExplainError(l.Err, ""))
		return
	}
	r.EndOffset = &l.Offset
	if lag, ok := progress.Lag(r.Topic, r.Partition, l.Offset); ok {
		r.Lag = &lag
	} else if start, ok := starts.Lookup(r.Topic, r.Partition); ok && start.Err == nil && g.Type != client.ShareGroup {
		r.Lag = new(max(0, l.Offset-start.Offset))
	}
}

// totalLag returns the sum of the known lags, or -1 if no lag is known.
func totalLag(rows []GroupPartition) int64 {
	total := int64(-1)
	for _, r := range rows {
		if r.Lag != nil {
			total = max(total, 0) + *r.Lag
		}
	}
	return total
}

// IsInternalGroup reports whether a group belongs to a SQL query. Lists of groups and of applications leave such groups
// out by default, because users know the query under its own name.
func IsInternalGroup(group string) bool { return strings.HasPrefix(group, kafka.SQLPrefix) }
