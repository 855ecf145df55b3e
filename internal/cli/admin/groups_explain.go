package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/lag"
)

func (t *commandGroup) newGroupsExplain() *cobra.Command {
	var explain groupsExplain
	cmd := &cobra.Command{
		Use:     "explain NAME...",
		Aliases: []string{"why"},
		Short:   "Explain why a group lags, with evidence and a hint",
		Long:    "Explain why a group lags, based on the fetches, commits and rebalances that the brokers\nhave observed. The command detects: no active consumer, a member that is busy with one\nbatch, a poison record, repeated rebalances, reads without commits, an open transaction,\na skewed partition or key, a quota, too few members, and retention that is about to delete\nunread records. For share groups it also detects expiring locks and released records, and\nfor streams groups the state NotReady.\n\nIt needs Describe on the group and Read on its topics, and DescribeConfigs on the topics\nto check retention. Brokers of Apache Kafka do not provide these observations.",
		Example: `  moldau groups explain billing
  moldau groups explain billing --tolerance 5m
  moldau groups explain -r '.*' -o json`,
		Args:              cmdline.Args(1, cmdline.Many),
		ValidArgsFunction: t.conn.CompleteGroups,
		RunE:              t.run(explain.run),
	}
	cmd.Flags().DurationVar(&explain.tolerance, "tolerance", lag.DefaultTolerance, "how `long` a record may wait for its commit before the group counts as behind")
	cmd.Flags().BoolVar(&explain.noKeys, "no-keys", false, "do not read records, and so do not name the most frequent key")
	explain.addFlags(cmd, "groups")
	return cmd
}

type groupsExplain struct {
	selection
	tolerance time.Duration
	noKeys    bool
}

// LagExplanation explains why a group lags. Events lists the group's recent events, newest first.
type LagExplanation struct {
	Group string `json:"group"`
	lag.Explanation
	Events []GroupEvent `json:"events"`
}

// GroupEvent is an event in the history of a group, such as a member that joined or left.
type GroupEvent struct {
	Time string `json:"time"`
	What string `json:"what"`
}

func (e *groupsExplain) run(ctx context.Context, s *session, args []string) error {
	if e.tolerance <= 0 {
		return cmdline.Usagef("--tolerance %v: want a time such as 40s", e.tolerance)
	}
	groups, failed, err := s.pickGroups(ctx, &e.selection, args)
	if err != nil {
		return err
	}
	explained := []LagExplanation{}
	for _, g := range groups {
		one, err := e.explain(ctx, s, g)
		if failed.add(err, "explain group %q", g.Group); err == nil {
			explained = append(explained, one)
		}
	}
	return s.finish(s.out.Write(explained, func() error {
		for i, g := range explained {
			text := g.text(s.env)
			if i > 0 {
				text = "\n" + text
			}
			if err := s.env.Printf("%s", text); err != nil {
				return err
			}
		}
		return nil
	}), failed)
}

func (e *groupsExplain) explain(ctx context.Context, s *session, g *group) (LagExplanation, error) {
	obs, err := s.observe(ctx, g)
	if err != nil {
		return LagExplanation{}, err
	}
	// Key samples and transactional IDs cost extra requests, so fetch them only if a first analysis needs them.
	for _, f := range lag.Explain(&obs.Group, e.tolerance).Findings {
		switch p := obs.partitions[f.Topic][f.Partition]; {
		case f.Cause == lag.Skew && !e.noKeys:
			s.sampleKeys(ctx, obs.topics[f.Topic], p)
		case f.Cause == lag.OpenTransaction:
			listed, _ := s.admin.ListTransactions(ctx, []int64{p.Producer}, nil) // After an error, the producer ID names the transaction.
			for id := range listed {
				p.TransactionalID = id
			}
		}
	}
	explained := LagExplanation{g.Group, lag.Explain(&obs.Group, e.tolerance), []GroupEvent{}}
	for i := range explained.Findings {
		f := &explained.Findings[i]
		f.Hint, f.Command = s.env.SuggestIn(f.Hint), s.env.Suggest(f.Command)
	}
	for _, event := range slices.Backward(obs.Events) {
		explained.Events = append(explained.Events, GroupEvent{human.Time(obs.at.Add(-event.Ago)), lag.Tell(event)})
	}
	return explained, nil
}

func (g *LagExplanation) text(env *cmdline.Env) string {
	text := env.Bold(g.Group) + ": "
	if len(g.Findings) == 0 {
		return text + env.Good(g.Sentence)
	}
	for i, f := range g.Findings {
		if i > 0 {
			text += "\nAlso: "
		}
		text += env.Warn(f.Sentence)
		label := "Evidence"
		for _, line := range f.Evidence {
			text += fmt.Sprintf("\n  %-8s  %s", label, line)
			label = ""
		}
		text += "\n  Hint      " + f.Hint
		if f.Command != "" {
			text += "\n            " + env.Bold(f.Command)
		}
	}
	return text
}
