package admin

import (
	"context"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// GroupStates lists the states that a group can have.
var GroupStates = []string{
	"Stable", "Empty", "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling", "NotReady", "Dead",
}

// GroupTypes lists the types of groups.
var GroupTypes = []string{client.ClassicGroup, client.ConsumerGroup, client.ShareGroup, client.StreamsGroup}

// ListGroupsRequest selects the groups to list. An empty filter matches all groups.
type ListGroupsRequest struct {
	// Patterns holds regular expressions, of which one must match the whole name.
	Patterns []string
	// States and Types filter by group state and group type. The valid values are listed in GroupStates and GroupTypes
	// and are case-insensitive.
	States, Types []string
	// NamesOnly skips the requests for members and lag.
	NamesOnly bool
}

// GroupSummary is one entry in a list of groups. Members is nil if the user may not describe the group. Lag is nil if
// the group has no partitions, or if the lag in one of them is unknown.
type GroupSummary struct {
	Group        string `json:"group"`
	Type         string `json:"type"`
	ProtocolType string `json:"protocolType"`
	State        string `json:"state"`
	Members      *int   `json:"members"`
	Lag          *int64 `json:"lag"`
	Coordinator  int32  `json:"coordinator"`
}

func summarizeGroup(g *client.Group, partitions []GroupPartition) GroupSummary {
	summary := GroupSummary{
		Group: g.Group, Type: g.Type, ProtocolType: g.ProtocolType, State: g.State, Lag: totalLag(g, partitions),
		Coordinator: g.Coordinator,
	}
	if !g.IsHidden {
		summary.Members = new(len(g.Members))
	}
	return summary
}

// ListGroups returns the groups that the user may list, sorted by name. A group whose offsets cannot be read is a
// partial failure.
func (cl *Client) ListGroups(ctx context.Context, req ListGroupsRequest) (_ []GroupSummary, err error) {
	defer convertError(&err)
	for _, state := range req.States {
		if !matches(GroupStates, state) {
			return nil, invalidf("--state %s: want %s", state, strings.Join(GroupStates, ", "))
		}
	}
	for _, t := range req.Types {
		if !matches(GroupTypes, t) {
			return nil, invalidf("--type %s: want %s", t, strings.Join(GroupTypes, ", "))
		}
	}
	all, err := cl.listGroups(ctx)
	if err != nil {
		return nil, err
	}
	names, err := filterNames(sorts.SortedKeys(all), req.Patterns)
	if err != nil {
		return nil, err
	}
	var groups []*client.Group
	for _, name := range names {
		if g := all[name]; matches(req.States, g.State) && matches(req.Types, g.Type) {
			groups = append(groups, g)
		}
	}
	var partitions map[string][]GroupPartition
	var failed failures
	if !req.NamesOnly {
		visible, err := cl.readListedMembers(ctx, groups)
		if err != nil {
			return nil, err
		}
		if partitions, failed, err = cl.groupPartitions(ctx, visible); err != nil {
			return nil, err
		}
	}
	rows := []GroupSummary{}
	for _, g := range groups {
		rows = append(rows, summarizeGroup(g, partitions[g.Group]))
	}
	return rows, failed.partialError()
}

// ListGroupMembers returns the selected groups with their members. Unknown names are partial failures.
func (cl *Client) ListGroupMembers(ctx context.Context, sel GroupSelection) (_ []*client.Group, err error) {
	defer convertError(&err)
	groups, failed, err := cl.selectGroups(ctx, sel)
	if err != nil {
		return nil, err
	}
	return nonNil(groups), failed.partialError()
}

// DescribeGroupsRequest selects the groups to describe.
type DescribeGroupsRequest struct {
	GroupSelection
	// LaggingOnly omits the partitions that are known to have no lag.
	LaggingOnly bool
}

// group is an alias for embedding client.Group in GroupDescription. Without the alias, the embedded field would be
// named Group and would shadow client.Group.Group, which holds the group ID.
type group = client.Group

// GroupDescription describes a group with its members and partitions. Lag is the total lag, or nil if it is unknown.
type GroupDescription struct {
	group
	Lag        *int64           `json:"lag"`
	Partitions []GroupPartition `json:"partitions"`
}

// DescribeGroups returns the selected groups with their members, offsets and lag. Unknown names and groups whose
// offsets cannot be read are partial failures.
func (cl *Client) DescribeGroups(ctx context.Context, req DescribeGroupsRequest) (_ []GroupDescription, err error) {
	defer convertError(&err)
	groups, failed, err := cl.selectGroups(ctx, req.GroupSelection)
	if err != nil {
		return nil, err
	}
	partitions, unread, err := cl.groupPartitions(ctx, groups)
	if err != nil {
		return nil, err
	}
	failed = append(failed, unread...)
	described := []GroupDescription{}
	for _, g := range groups {
		rows := []GroupPartition{}
		for _, r := range partitions[g.Group] {
			if !req.LaggingOnly || r.Error != nil || r.Lag != nil && *r.Lag > 0 {
				rows = append(rows, r)
			}
		}
		described = append(described, GroupDescription{*g, totalLag(g, partitions[g.Group]), rows})
	}
	return described, failed.partialError()
}
