package admin

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client"
)

// DeletedGroup is the planned or actual outcome of deleting a group.
type DeletedGroup struct {
	Group   string  `json:"group"`
	State   string  `json:"state"`
	Members int     `json:"members"`
	Status  string  `json:"status"`
	Error   *string `json:"error,omitempty"`
}

// PlanDeleteGroups returns the selected groups. A group that has members gets StatusFailed and will not be deleted.
func (cl *Client) PlanDeleteGroups(ctx context.Context, sel GroupSelection) (_ *Plan[DeletedGroup], err error) {
	defer convertError(&err)
	groups, failed, err := cl.selectGroups(ctx, sel)
	if err != nil {
		return nil, err
	}
	rows := []DeletedGroup{}

	for _, g := range groups {
		row := DeletedGroup{Group: g.Group, State: g.State, Members: len(g.Members), Status: "would be deleted"}
		if len(g.Members) > 0 {
			err := errHasMembers(g)
			row.Status, row.Error = StatusFailed, errorText(err)
			failed.add(err, "delete group %q", g.Group)
		}
		rows = append(rows, row)
	}
	return &Plan[DeletedGroup]{Items: rows, failed: failed}, nil
}

// DeleteGroups deletes the groups in the plan, including their committed offsets. If only some deletions fail, it
// returns their errors as plan.Err().
func (cl *Client) DeleteGroups(ctx context.Context, plan *Plan[DeletedGroup]) (err error) {
	defer convertError(&err)
	rows := plan.Items
	var empty []string
	for _, r := range rows {
		if r.Status != StatusFailed {
			empty = append(empty, r.Group)
		}
	}
	if len(empty) == 0 {
		return plan.Err()
	}
	var responses kadm.DeleteGroupResponses
	err = cl.retryCoordinator(ctx, func() error {
		var err error
		responses, err = cl.kadm.DeleteGroups(ctx, empty...)
		if ignorePartial(err) != nil {
			return err
		}
		return onlyIf(isCoordinatorError, responses.Error())
	})
	if err != nil {
		return err
	}
	for i := range rows {
		response, requested := responses[rows[i].Group]
		switch {
		case !requested:
		case response.Err != nil:
			err := client.ExplainError(response.Err, response.ErrMessage)
			rows[i].Status, rows[i].Error = StatusFailed, errorText(err)
			plan.failed.add(err, "delete group %q", rows[i].Group)
		default:
			rows[i].Status = "deleted"
		}
	}
	return plan.Err()
}

// DeleteOffsetsRequest selects committed offsets of one group.
type DeleteOffsetsRequest struct {
	Group string
	// Type, if not empty, is the expected group type, such as client.ShareGroup.
	Type string
	// Topics maps each topic to the partitions whose offsets are deleted, or to nil for all partitions. For a share
	// group, offsets can be deleted only for whole topics.
	Topics map[string][]int32
}

// DeletedOffset is the planned or actual outcome of deleting a committed offset.
type DeletedOffset struct {
	Group     string  `json:"group"`
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Offset    int64   `json:"committedOffset"`
	Status    string  `json:"status"`
	Error     *string `json:"error,omitempty"`
}

// PlanDeleteOffsets returns the committed offsets that the request selects. It fails with ErrNotFound if there are
// none.
func (cl *Client) PlanDeleteOffsets(
	ctx context.Context, req DeleteOffsetsRequest,
) (_ *OffsetPlan[DeletedOffset], err error) {
	defer convertError(&err)
	groups, failed, err := cl.selectGroups(ctx, GroupSelection{
		Selection: Selection{Names: []string{req.Group}},
		Type:      req.Type,
	})
	if err != nil || len(failed) > 0 {
		return nil, firstError(err, failed)
	}
	g, name := groups[0], groups[0].Group
	for topic, partitions := range req.Topics {
		if g.Type == client.ShareGroup && partitions != nil {
			return nil, invalidf("the offsets of a share group can be removed only for whole topics: give -t %s", topic)
		}
	}
	fetched, err := cl.committedOffsets(ctx, g)
	if err != nil {
		return nil, err
	}
	rows := []DeletedOffset{}

	for _, o := range fetched.Sorted() {
		partitions, ok := req.Topics[o.Topic]
		if ok && (partitions == nil || slices.Contains(partitions, o.Partition)) {
			rows = append(rows, DeletedOffset{
				Group:     name,
				Topic:     o.Topic,
				Partition: o.Partition,
				Offset:    o.At,
				Status:    "would be removed",
			})
		}
	}
	if len(rows) == 0 {
		return nil, withHint(
			notFoundf("group %s has committed nothing for %s", name, formatTopicPartitions(req.Topics)),
			"'moldau groups describe %s' shows its committed offsets", human.ShellQuote(name))
	}
	return &OffsetPlan[DeletedOffset]{Plan: Plan[DeletedOffset]{Items: rows}, Group: g}, nil
}

// DeleteOffsets deletes the committed offsets that the plan lists. If only some partitions fail, it returns their
// errors as plan.Err().
func (cl *Client) DeleteOffsets(ctx context.Context, plan *OffsetPlan[DeletedOffset]) (err error) {
	defer convertError(&err)
	rows := plan.Items
	set := kadm.TopicsSet{}
	for _, r := range rows {
		set.Add(r.Topic, r.Partition)
	}
	var errs partitionErrors
	err = cl.retryCoordinator(ctx, func() error {
		var err error
		errs, err = cl.deleteOffsets(ctx, plan.Group, set)
		return err
	})
	if err != nil {
		return err
	}
	for i := range rows {
		r := &rows[i]
		r.Status = "removed"
		if err := errs[r.Topic][r.Partition]; err != nil {
			err = client.ExplainError(err, "")
			r.Status, r.Error = StatusFailed, errorText(err)
			plan.failed.add(err, "remove the offset of %s-%d", r.Topic, r.Partition)
		}
	}
	return plan.Err()
}
