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

func (t *tool) newGroupsExplain() *cobra.Command {
	var explain groupsExplain
	cmd := &cobra.Command{
		Use:     "explain NAME...",
		Aliases: []string{"why"},
		Short:   "Say why a group lags: one sentence, its evidence, a hint",
		Long: `Say why a group lags, from what the brokers have seen of its fetches, commits and
rebalances: nobody reads; a member is busy with one batch; one record stops it each
time; rebalances without end; reads without commits; an open transaction; one
partition or key gets most; a quota; too few members; retention is about to overtake.
Of share groups also: locks run out; records are given back. Of streams groups: not ready.

It needs Describe on the group and Read on its topics, and for retention
DescribeConfigs on them. Apache Kafka's brokers do not tell what they see.`,
		Example: `  moldau groups explain billing
  moldau groups explain billing --tolerance 5m
  moldau groups explain -r '.*' -o json`,
		Args:              cmdline.Args(1, cmdline.Many),
		ValidArgsFunction: t.conn.CompleteGroups,
		RunE:              t.run(explain.run),
	}
	cmd.Flags().DurationVar(&explain.tolerance, "tolerance", lag.DefaultTolerance, "how `long` a record may wait for its commit before the group counts as behind")
	cmd.Flags().BoolVar(&explain.noKeys, "no-keys", false, "read no records, and so name no key that gets most of them")
	explain.addFlags(cmd, "groups")
	return cmd
}

type groupsExplain struct {
	selection
	tolerance time.Duration
	noKeys    bool
}

// explainedGroup is why a group lags, in JSON.
type explainedGroup struct {
	Group string `json:"group"`
	lag.Explanation
	Events []groupEvent `json:"events"`
}

// groupEvent is something that has happened to a group, in JSON.
type groupEvent struct {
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
	explained := []explainedGroup{}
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

func (e *groupsExplain) explain(ctx context.Context, s *session, g *group) (explainedGroup, error) {
	seen, err := s.observe(ctx, g)
	if err != nil {
		return explainedGroup{}, err
	}
	// What costs more to learn is asked for only where a first look leads to it.
	for _, f := range lag.Explain(&seen.Group, e.tolerance).Findings {
		switch p := seen.partitions[f.Topic][f.Partition]; {
		case f.Cause == lag.Skew && !e.noKeys:
			s.sampleKeys(ctx, seen.topics[f.Topic], p)
		case f.Cause == lag.OpenTransaction:
			listed, _ := s.admin.ListTransactions(ctx, []int64{p.Producer}, nil) // Else its number names it.
			for id := range listed {
				p.TransactionalID = id
			}
		}
	}
	explained := explainedGroup{g.Group, lag.Explain(&seen.Group, e.tolerance), []groupEvent{}}
	for i := range explained.Findings {
		f := &explained.Findings[i]
		f.Hint, f.Command = s.env.SuggestIn(f.Hint), s.env.Suggest(f.Command)
	}
	for _, event := range slices.Backward(seen.Events) {
		explained.Events = append(explained.Events, groupEvent{human.Time(seen.at.Add(-event.Ago)), lag.Tell(event)})
	}
	return explained, nil
}

func (g *explainedGroup) text(env *cmdline.Env) string {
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
