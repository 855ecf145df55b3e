package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/client/doctor"
	"moldau.dev/moldau/internal/flow"
	streamsadmin "moldau.dev/moldau/internal/streams/admin"
	"moldau.dev/moldau/internal/streams/plan"
)

func newFlow(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "flow [TEXT]",
		Short: "Show what reads and writes which topics, with rates and lag",
		Long: `Show which connectors, producers, SQL queries, streams applications, Iceberg
tables and groups read and write which topics. With TEXT, show only the names
that contain it, and everything upstream and downstream of them.

RATE is the records per second that a writer has recently written. LAG is the
number of offsets that a reader has yet to process. If a part of the flow is
unknown, the command says so and exits with 4. The console draws the same flow.`,
		Example: `  moldau flow
  moldau flow orders -o json`,
		Args: cmdline.Args(0, 1),
	}
	t := &commandGroup{env: env, conn: cmdline.NewConnection(env, cmd), out: cmdline.NewOutput(env, cmd)}
	services := newFlowServices(t.conn, cmd)
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) error {
		graph, err := flow.Gather(ctx, services.sources(s), env.Now())
		if err != nil {
			return err
		}
		view := graph.View(flow.Filter{Search: strings.Join(args, "")})
		if err := s.out.Write(view, func() error { return s.writeFlow(view) }); err != nil || len(view.Unknown) == 0 {
			return err
		}
		s.writeNotes(gapNotes(view.Unknown))
		return cmdline.ErrIncomplete
	})
	return cmd
}

func (s *session) writeFlow(view *flow.View) error {
	nodes := map[string]*flow.Node{}
	var problems []string
	for _, n := range view.Nodes {
		nodes[n.ID] = n.Node
		if len(n.Problems) > 0 {
			problems = append(problems, n.String()+": "+s.paintProblems(n.Node, n.Problems))
		}
	}
	table := cmdline.NewTable(s.env, "FROM", "TO", ">RATE", ">LAG", "~NOTE")
	for _, e := range view.Edges {
		table.Row(nodes[e.From], nodes[e.To], formatRate(e.Rate), formatOptional(e.Lag),
			s.trafficNote(e.Traffic, new(flow.Node)))
	}
	if err := table.Write(); err != nil || len(problems) == 0 {
		return err
	}
	return s.env.Printf("\n%s", strings.Join(problems, "\n"))
}

// writeUsage prints the writers and readers of a topic, if it has any.
func (s *session) writeUsage(u flow.Usage) error {
	if len(u.Writers)+len(u.Readers) == 0 {
		return nil
	}
	table := cmdline.NewTable(s.env, "USED BY", "AS", ">RATE", ">LAG", "~NOTE")
	for _, use := range slices.Concat(u.Writers, u.Readers) {
		role := "writer"
		if use.Role == flow.Reads {
			role = "reader"
		}
		table.Row(use.Node, role, formatRate(use.Rate), formatOptional(use.Lag), s.trafficNote(use.Traffic, use.Node))
	}
	return s.writeSection(table)
}

func formatRate(rate *float64) string {
	switch {
	case rate == nil:
		return ""
	case *rate == 0 || *rate >= 10:
		return fmt.Sprintf("%.0f/s", *rate)
	default:
		return fmt.Sprintf("%.1f/s", max(*rate, 0.1))
	}
}

// trafficNote returns what the numbers of an edge do not say, together with the problems of the node n.
func (s *session) trafficNote(t flow.Traffic, n *flow.Node) string {
	var notes []string
	if t.Role == flow.DeadLetters || t.Role == flow.State {
		notes = append(notes, strings.ReplaceAll(string(t.Role), "-", " "))
	}
	if t.IdleMs != nil && *t.Rate == 0 {
		notes = append(notes, "last wrote "+flow.FormatAge(*t.IdleMs)+" ago")
	}
	if problems := slices.Concat(n.Problems, t.Problems); len(problems) > 0 {
		notes = append(notes, s.paintProblems(n, problems))
	} else if len(t.Skipped) > 0 {
		notes = append(notes, "skipped "+plan.Printable(admin.FormatSkips(t.Skipped))+" earlier")
	}
	return strings.Join(notes, "; ")
}

func (s *session) paintProblems(n *flow.Node, problems []string) string {
	text := plan.Printable(strings.Join(problems, "; "))
	if n.IsFailed {
		return s.env.Bad(text)
	}
	return s.env.Warn(text)
}

func gapNotes(gaps []flow.Gap) (notes []string) {
	for _, gap := range gaps {
		notes = append(notes, gap.String())
	}
	return notes
}

// flowServices holds the services that know parts of the data flow.
type flowServices struct{ worker, sql *cmdline.Service }

// newFlowServices adds the flags for the addresses of the services to cmd.
func newFlowServices(conn *cmdline.Connection, cmd *cobra.Command) flowServices {
	return flowServices{cmdline.NewConnect(conn, cmd), cmdline.NewSQL(conn, cmd)}
}

func (f flowServices) sources(s *session) flow.Sources {
	// This client shows no progress, because Gather sends its requests concurrently.
	cluster := admin.New(s.kafka, admin.Options{Now: s.env.Now})
	streams := &streamsadmin.Client{Kafka: s.kafka, Cluster: cluster}
	return flow.Sources{
		Cluster: cluster, Plan: streams.Plan,
		Connect: doctor.Service{Send: f.worker.Send, IsNamed: f.worker.IsNamed()},
		SQL:     doctor.Service{Send: f.sql.Send, IsNamed: f.sql.IsNamed()},
	}
}

// gatherFlow returns the data flow for a command that has another main task. A failure only makes the flow unknown.
func gatherFlow(ctx context.Context, s *session, sources flow.Sources) *flow.Graph {
	graph, err := flow.Gather(ctx, sources, s.env.Now())
	if err != nil {
		reason, _, _ := strings.Cut(err.Error(), "\n")
		return &flow.Graph{Unknown: []flow.Gap{{What: "readers and writers", Reason: reason}}}
	}
	return graph
}

// deletionWarnings names what would break if the topics were deleted. isDeleted selects what is deleted with them.
func (f flowServices) deletionWarnings(
	ctx context.Context, s *session, topics []string, isDeleted func(*flow.Node) bool,
) []string {
	return f.warnings(ctx, s, topics, func(g *flow.Graph, topic string) []string { return g.Impact(topic, isDeleted) })
}

// growthWarnings names the consequences of adding partitions to the topics.
func (f flowServices) growthWarnings(ctx context.Context, s *session, topics []string) []string {
	if len(topics) == 0 {
		return nil
	}
	const keys = "New partitions cannot be removed, and most keys move to another partition. Consumers can then " +
		"receive\nthe records of a key out of order, and compaction keeps the key's last record in its old partition."
	return append([]string{keys}, f.warnings(ctx, s, topics, (*flow.Graph).GrowthImpact)...)
}

// warnings lists the impact of a change on each topic, and then the parts of the data flow that are unknown.
func (f flowServices) warnings(
	ctx context.Context, s *session, topics []string, impactOn func(g *flow.Graph, topic string) []string,
) (warnings []string) {
	if len(topics) == 0 {
		return nil
	}
	graph := gatherFlow(ctx, s, f.sources(s))
	for _, topic := range topics {
		if impact := impactOn(graph, topic); len(impact) > 0 {
			warnings = append(warnings, "Topic "+topic+" is in use:\n  "+strings.Join(impact, "\n  "))
		}
	}
	return append(warnings, gapNotes(graph.Unknown)...)
}
