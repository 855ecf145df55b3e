package admin

import (
	"context"
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/lag"
)

// ExplainGroupsRequest selects the groups whose lag to explain.
type ExplainGroupsRequest struct {
	GroupSelection
	// Tolerance is how long a record may remain in the log before the group commits an offset past it. After that time,
	// the group counts as lagging. Tolerance must be positive; lag.DefaultTolerance suits most groups.
	Tolerance time.Duration
	// SampleKeys allows reading the newest records of a skewed partition, so that the explanation can name the most
	// frequent key. Leave it false if the user must not see record contents.
	SampleKeys bool
}

// LagExplanation explains why a group lags. Events lists the group's recent events, newest first.
type LagExplanation struct {
	Group string `json:"group"`
	lag.Explanation
	Events []GroupEvent `json:"events"`
}

// GroupEvent is an event in the history of a group, such as a member that joined or left.
type GroupEvent struct {
	Time        string `json:"time"`
	Description string `json:"description"`
}

// RewriteCommands applies rewrite to each moldau shell command that the lag explanation suggests to the user.
func (e *LagExplanation) RewriteCommands(rewrite func(command string) string) {
	for i := range e.Findings {
		f := &e.Findings[i]
		f.Hint = client.RewriteCommands(f.Hint, rewrite)
		f.Command = rewrite(f.Command)
	}
}

// ExplainGroups diagnoses why the selected groups lag. It needs Moldau brokers, and the permissions Describe on the
// group and Read on its topics. Unknown names and groups that cannot be explained are partial failures.
func (cl *Client) ExplainGroups(ctx context.Context, req ExplainGroupsRequest) (_ []LagExplanation, err error) {
	defer convertError(&err)
	if req.Tolerance <= 0 {
		return nil, invalidf("the tolerance %v is not positive", req.Tolerance)
	}
	groups, failed, err := cl.selectGroups(ctx, req.GroupSelection)
	if err != nil {
		return nil, err
	}
	explained := []LagExplanation{}
	for _, g := range groups {
		explanation, err := cl.explainGroup(ctx, &req, g)
		if err != nil {
			failed.add(err, "explain group %q", g.Group)
			continue
		}
		explained = append(explained, explanation)
	}
	return explained, failed.partialError()
}

func (cl *Client) explainGroup(
	ctx context.Context, req *ExplainGroupsRequest, g *client.Group,
) (LagExplanation, error) {
	obs, err := cl.observe(ctx, g)
	if err != nil {
		return LagExplanation{}, err
	}
	// Run a preliminary lag analysis to decide which additional data to request. A skewed partition needs a sample of
	// record keys. An open transaction needs its transactional ID.
	for _, f := range lag.Explain(&obs.Group, req.Tolerance).Findings {
		switch p := obs.partitions[f.Topic][f.Partition]; {
		case f.Cause == lag.Skew && req.SampleKeys:
			cl.sampleKeys(ctx, obs.topics[f.Topic], p)
		case f.Cause == lag.OpenTransaction:
			// Look up the transactional ID of the open transaction. If that fails, the lag explanation shows the
			// producer ID instead.
			listed, _ := cl.kadm.ListTransactions(ctx, []int64{p.Producer}, nil)
			for id := range listed {
				p.TransactionalID = id
				t, _ := cl.readTransaction(ctx, id)
				p.TwoPhaseCommit = t.TwoPhaseCommit
			}
		}
	}
	explained := LagExplanation{g.Group, lag.Explain(&obs.Group, req.Tolerance), []GroupEvent{}}

	for _, event := range slices.Backward(obs.Events) {
		explained.Events = append(explained.Events, GroupEvent{
			human.Time(obs.at.Add(-event.Ago)), lag.DescribeEvent(event),
		})
	}
	return explained, nil
}
