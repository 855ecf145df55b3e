package console

import (
	"context"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/client/lag"
)

func (c *call) groupSelection() admin.GroupSelection {
	return admin.GroupSelection{Selection: c.selection()}
}

func describeGroups(ctx context.Context, c *call) (any, error) {
	return listResult(c.admin.DescribeGroups(ctx, admin.DescribeGroupsRequest{GroupSelection: c.groupSelection()}))
}

func explainGroups(ctx context.Context, c *call) (any, error) {
	req := admin.ExplainGroupsRequest{
		GroupSelection: c.groupSelection(), Tolerance: lag.DefaultTolerance, SampleKeys: !c.masked,
	}
	if c.query.Has("tolerance") {
		var err error
		if req.Tolerance, err = time.ParseDuration(c.text("tolerance")); err != nil || req.Tolerance <= 0 {
			return nil, invalidf("--tolerance %s: want a time such as 40s", c.text("tolerance"))
		}
	}
	explained, err := c.admin.ExplainGroups(ctx, req)
	for i := range explained {
		explained[i].RewriteCommands(withBrokers(c.id))
	}
	return listResult(explained, err)
}

func resetOffsets(ctx context.Context, c *call) (any, error) {
	topics, err := admin.ParseTopicPartitions(c.query["topic"])
	if err != nil {
		return nil, err
	}
	target, err := resetTarget(c)
	if err != nil {
		return nil, err
	}
	plan, err := c.admin.PlanResetOffsets(ctx, admin.ResetOffsetsRequest{
		Group:  c.args[0],
		Topics: topics,
		Target: target,
	})
	if err != nil {
		return nil, err
	}
	if c.dryRun {
		return plan.Items, nil
	}
	return planResult(&plan.Plan, c.admin.ResetOffsets(ctx, plan))
}

// resetTarget returns the target of an offset reset. The request must have exactly one target parameter.
func resetTarget(c *call) (admin.ResetTarget, error) {
	var targets []admin.ResetTarget
	if c.bool("to-earliest") {
		targets = append(targets, admin.ToEarliest{})
	}
	if c.bool("to-latest") {
		targets = append(targets, admin.ToLatest{})
	}
	if c.query.Has("to-offset") {
		targets = append(targets, admin.ToOffset(c.int("to-offset", 64, 0)))
	}
	if c.query.Has("shift-by") {
		targets = append(targets, admin.ShiftBy(c.int("shift-by", 64, 0)))
	}
	if c.query.Has("to-group") {
		targets = append(targets, admin.ToGroup(c.text("to-group")))
	}
	if c.query.Has("to-time") {
		instant, err := human.ParseInstant(c.text("to-time"), time.Now())
		if err != nil {
			return nil, invalidf("--to-time: %v", err)
		}
		targets = append(targets, admin.ToTime(instant))
	}
	if c.query.Has("from-file") {
		// Unlike the command line, the console takes the offsets for a reset from the request body, never from a file.
		offsets, err := admin.ParseOffsets("standard input", strings.NewReader(c.input))
		if err != nil {
			return nil, err
		}
		targets = append(targets, admin.ToOffsets(offsets))
	}
	if len(targets) != 1 {
		c.failf("want one of --to-earliest, --to-latest, --to-offset, --to-time, --shift-by, --to-group or --from-file")
	}
	if c.err != nil {
		return nil, c.err
	}
	return targets[0], nil
}

func deleteGroups(ctx context.Context, c *call) (any, error) {
	plan, err := c.admin.PlanDeleteGroups(ctx, c.groupSelection())
	if err != nil {
		return nil, err
	}
	return planResult(plan, c.admin.DeleteGroups(ctx, plan))
}
