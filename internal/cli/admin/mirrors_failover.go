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
could proceed now. It is 4 if the mirroring of a selected topic has already stopped, because
that topic is not checked.`,
		Example: `  moldau mirrors promote east --dry-run
  moldau mirrors promote east --topic orders --topic payments`,
	}
	var req admin.StopMirrorRequest
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "show what the promotion would wait for, and keep mirroring")
	cmd.Flags().BoolVar(&req.IgnoreConsumers, "ignore-consumers", false,
		"do not wait for the source's consumers, which may then repeat records")
	addKeepRecordsFlag(cmd, &req)
	return t.onMirror(cmd, func(ctx context.Context, s *session, sel mirrortag.Selection) error {
		req.Selection = sel
		report, err := s.admin.PromoteMirror(ctx, req)
		if isFatal(err) {
			return err
		}
		if r := report.Readiness; r != nil && len(r.Blocked)+len(r.Waiting)+len(r.Consumers) > 0 {
			err = cmdline.ErrReported
		} else if r != nil && slices.ContainsFunc(report.Topics, hasStopped) {
			err = cmdline.ErrIncomplete
		}
		return cmp.Or(s.out.Write(report, func() error { return s.writeLines(promotionLines(report)...) }), err)
	})
}

func addKeepRecordsFlag(cmd *cobra.Command, req *admin.StopMirrorRequest) {
	cmd.Flags().BoolVar(&req.KeepRecords, "keep-records", false,
		"set retention.ms and retention.bytes of the topics to -1, so that no record expires")
}

func hasStopped(o mirrortag.Outcome) bool { return o.State.HasStopped() }

func promotionLines(report *admin.MirrorReport) []string {
	r := report.Readiness
	findings := indented(slices.Concat(
		report.DeletionFindings(), report.TransactionFindings(), report.UnselectedFindings()))
	if r == nil {
		title := stopTitle("Promoted", report)
		return slices.Concat([]string{title}, findings, definitionLines(report))
	}
	obstacles := slices.Concat(problemLines("It would fail:", r.Blocked),
		problemLines("It would wait:", slices.Concat(r.Waiting, r.Consumers)))
	title := planTitle("promotion", report)
	if slices.ContainsFunc(report.Topics, hasStopped) {
		findings = append(findings, "  The stopped topics are not checked, and may lack records. See "+
			"'moldau mirrors report "+report.Mirror+"', and select the others with --topic.")
	} else if len(obstacles)+len(report.DeletionFindings()) == 0 {
		title += " Nothing is missing in them."
	}
	return slices.Concat([]string{title}, findings, retentionAdvice(report), obstacles)
}

// planTitle returns the first line of the dry run of a promotion or a failover.
func planTitle(operation string, report *admin.MirrorReport) string {
	topics := slices.DeleteFunc(slices.Clone(report.Topics), hasStopped)
	title := "A " + operation + " would make " + reportSize(&admin.MirrorReport{Topics: topics}) + " writable."
	if earlier := len(report.Topics) - len(topics); earlier > 0 {
		title += " Mirroring has already stopped for " + human.Count(earlier, "topic") + "."
	}
	return title
}

// retentionAdvice tells how to keep the records that would expire, if there are any.
func retentionAdvice(report *admin.MirrorReport) []string {
	expires := func(o mirrortag.Outcome) bool { return o.ExceedsRetention && !hasStopped(o) }
	if !slices.ContainsFunc(report.Topics, expires) {
		return nil
	}
	return []string{"To keep the records that are beyond the retention, add --keep-records."}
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
	var req admin.StopMirrorRequest
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "show what may be missing, and keep mirroring")
	addKeepRecordsFlag(cmd, &req)
	confirm := cmdline.NewConfirmation(t.env, cmd)
	return t.onMirror(cmd, func(ctx context.Context, s *session, sel mirrortag.Selection) error {
		req.Selection = sel
		if req.DryRun {
			report, err := s.admin.FailoverMirror(ctx, req)
			if err != nil {
				return err
			}
			return s.writeMirrorReport(report, planTitle("failover", report), retentionAdvice(report))
		}
		if err := s.confirmFailover(ctx, confirm, req); err != nil {
			return err
		}
		report, err := s.admin.FailoverMirror(ctx, req)
		if err != nil {
			return err
		}
		return s.writeMirrorReport(report, stopTitle("Failed over", report), failoverAdvice(report))
	})
}

// confirmFailover shows the report only if the user is asked, because it could delay an automatic failover.
func (s *session) confirmFailover(
	ctx context.Context, confirm *cmdline.Confirmation, req admin.StopMirrorRequest,
) error {
	if confirm.WillPrompt() {
		req.DryRun = true
		report, err := s.admin.FailoverMirror(ctx, req)
		if err != nil {
			return err
		}
		s.writeNotes(slices.Concat([]string{planTitle("failover", report)},
			indented(report.Findings(s.env.Now())), retentionAdvice(report)))
	}
	return confirm.Ask(ctx, "Stop the mirror %s, and give up the records that it has not copied?", req.Mirror)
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
