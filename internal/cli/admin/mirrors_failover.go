package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

func (t *commandGroup) newMirrorsPromote() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "promote NAME",
		Short: "Wait until nothing is missing, and then make the topics writable",
		Long: `Move to this cluster without losing a record. Stop the applications first. The command waits
until the source is idle, its consumers have left, and all records and group offsets have
arrived. It then aborts open transactions and makes the topics writable. If you interrupt
the wait, the mirror keeps running.

The source stays writable. The command checks it again at the end, and fails if a producer
has written to it in the meantime. With --dry-run, the exit code is 0 only if a promotion
could proceed now.`,
		Example: `  moldau mirrors promote east --dry-run
  moldau mirrors promote east --topic orders --topic payments`,
	}
	var req admin.StopMirrorRequest
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "show what the promotion would wait for, and keep mirroring")
	cmd.Flags().BoolVar(&req.IgnoreConsumers, "ignore-consumers", false,
		"do not wait for the source's consumers, which may then repeat records")
	return t.onMirror(cmd, func(ctx context.Context, s *session, sel mirrortag.Selection) error {
		req.Selection = sel
		report, err := s.admin.PromoteMirror(ctx, req)
		if isFatal(err) {
			return err
		}
		if r := report.Readiness; r != nil && len(r.Blocked)+len(r.Waiting)+len(r.Consumers) > 0 {
			err = cmdline.ErrReported
		}
		return cmp.Or(s.out.Write(report, func() error { return s.writeLines(promotionLines(report)...) }), err)
	})
}

func promotionLines(report *admin.MirrorReport) []string {
	r, findings := report.Readiness, indented(append(report.TransactionFindings(), report.UnselectedFindings()...))
	if r == nil {
		title := stopTitle("Promoted", report)
		return slices.Concat([]string{title}, findings, definitionLines(report))
	}
	obstacles := slices.Concat(problemLines("It would fail:", r.Blocked),
		problemLines("It would wait:", slices.Concat(r.Waiting, r.Consumers)))
	title := "A promotion would make " + reportSize(report) + " writable."
	if len(obstacles) == 0 {
		title += " Nothing is missing in them."
	}
	return slices.Concat([]string{title}, findings, obstacles)
}

func (t *commandGroup) newMirrorsFailover() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "failover NAME",
		Short: "Make the topics writable now, and report what may be missing",
		Long: `Stop mirroring without contacting the source, abort open transactions, and make the topics
writable. Consumer groups continue at their copied offsets. The command first shows what may
be missing, and asks for confirmation. You can repeat it. If the source still works,
'moldau mirrors promote' loses nothing.

Partitions are copied independently, so a transaction may have arrived in part. The report
names examples, and its JSON form lists all partitions and transactions.`,
		Example: `  moldau mirrors failover east --dry-run
  moldau mirrors failover east --yes`,
	}
	dryRun := cmd.Flags().Bool("dry-run", false, "show what may be missing, and keep mirroring")
	confirm := cmdline.NewConfirmation(t.env, cmd)
	return t.onMirror(cmd, func(ctx context.Context, s *session, sel mirrortag.Selection) error {
		if *dryRun {
			report, err := s.admin.FailoverMirror(ctx, admin.StopMirrorRequest{Selection: sel, DryRun: true})
			if err != nil {
				return err
			}
			return s.writeMirrorReport(report, failoverPlanTitle(report), nil)
		}
		if err := s.confirmFailover(ctx, confirm, sel); err != nil {
			return err
		}
		report, err := s.admin.FailoverMirror(ctx, admin.StopMirrorRequest{Selection: sel})
		if err != nil {
			return err
		}
		return s.writeMirrorReport(report, stopTitle("Failed over", report), failoverAdvice(report))
	})
}

func failoverPlanTitle(report *admin.MirrorReport) string {
	return "A failover would make " + reportSize(report) + " writable."
}

// confirmFailover shows the report only if the user is asked, because it could delay an automatic failover.
func (s *session) confirmFailover(ctx context.Context, confirm *cmdline.Confirmation, sel mirrortag.Selection) error {
	if confirm.WillPrompt() {
		report, err := s.admin.FailoverMirror(ctx, admin.StopMirrorRequest{Selection: sel, DryRun: true})
		if err != nil {
			return err
		}
		s.writeNotes(append([]string{failoverPlanTitle(report)}, indented(report.Findings(s.env.Now()))...))
	}
	return confirm.Ask(ctx, "Stop the mirror %s, and give up the records that it has not copied?", sel.Mirror)
}

func (t *commandGroup) newMirrorsReport() *cobra.Command {
	return t.onMirror(&cobra.Command{
		Use:   "report NAME",
		Short: "Show the report of a failover again",
		Long: `Show what may have been missing when the mirroring of the topics stopped. For a topic that
is still mirrored, show what a failover would report now. The JSON form lists all partitions
and transactions.`,
		Example: `  moldau mirrors report east
  moldau mirrors report east --topic orders -o json`,
	}, func(ctx context.Context, s *session, sel mirrortag.Selection) error {
		report, err := s.admin.ReportMirror(ctx, sel)
		if err != nil {
			return err
		}
		title := "Mirroring has stopped for " + reportSize(report) + "."
		if slices.ContainsFunc(report.Topics, func(o mirrortag.Outcome) bool { return o.State.IsReadOnly() }) {
			title = "After a failover now, this would be the report for " + reportSize(report) + "."
		}
		return s.writeMirrorReport(report, title, nil)
	})
}

func (s *session) writeMirrorReport(report *admin.MirrorReport, title string, advice []string) error {
	return s.out.Write(report, func() error {
		return s.writeLines(slices.Concat([]string{title}, indented(report.Findings(s.env.Now())), advice)...)
	})
}

// newlyStopped returns the topics that were not stopped before the command.
func newlyStopped(report *admin.MirrorReport) []mirrortag.Outcome {
	return slices.DeleteFunc(slices.Clone(report.Topics), func(o mirrortag.Outcome) bool {
		return slices.Contains(report.AlreadyStopped, o.Topic)
	})
}

// stopTitle returns the first line of the result of a promotion or a failover.
func stopTitle(verb string, report *admin.MirrorReport) (title string) {
	topics, earlier := newlyStopped(report), len(report.AlreadyStopped)
	if len(topics) > 0 || earlier == 0 {
		title = verb + " " + reportSize(&admin.MirrorReport{Topics: topics}) + ". "
	}
	if earlier > 0 {
		title += "Mirroring had already stopped for " + human.Count(earlier, "topic") + ". "
	}
	return title + "Clients can write to this cluster now."
}

func reportSize(report *admin.MirrorReport) string {
	return human.Count(len(report.Topics), "topic") + " with " + human.Count(report.NumPartitions(), "partition")
}

func indented(lines []string) (result []string) {
	for _, line := range lines {
		result = append(result, "  "+line)
	}
	return result
}

// failoverAdvice returns the steps that are left to the user after a failover.
func failoverAdvice(report *admin.MirrorReport) []string {
	lines := definitionLines(report)
	for _, o := range newlyStopped(report) {
		if topic, isLog := strings.CutSuffix(o.Topic, admin.RedriveLogSuffix); isLog {
			lines = append(lines, "The last redrives from "+topic+" may have been copied only in part. Check their "+
				"records in the queue, because the next redrive can repeat or skip them.")
		}
	}
	return lines
}

// definitionLines tells how to start the connectors and queries that the mirror has copied, if there are any.
func definitionLines(report *admin.MirrorReport) (lines []string) {
	has := func(prefix string) bool {
		return slices.ContainsFunc(newlyStopped(report), func(o mirrortag.Outcome) bool {
			return strings.HasPrefix(o.Topic, prefix)
		})
	}
	if has(kafka.ConnectConfigTopic) {
		lines = append(lines, "The copied connectors are stopped. When they no longer run in the source, "+
			"start each with 'moldau connectors resume NAME'.")
	}
	if has(kafka.SQLPrefix) {
		lines = append(lines, `The copied SQL queries are stopped. Start them with 'moldau sql -e "RESUME ALL"'.`)
	}
	return lines
}
