package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/doctor"
	streamsadmin "moldau.dev/moldau/internal/streams/admin"
)

const (
	// findingWidth is the column at which the text of a finding wraps.
	findingWidth = 100
	// maxAffectedShown is the number of affected items that the text of a finding lists. The JSON output has all.
	maxAffectedShown = 10
)

func newDoctor(env *cmdline.Env) *cobra.Command {
	var d doctorFlags
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check a cluster for risks, and give a hint for each",
		Long: `Check a cluster for risks, such as single replicas, data in a temporary directory, disks
that will fill, expiring certificates, open listeners, skew and mixed versions. Each
finding has a severity, says what is at risk, and ends with a hint. The command changes
nothing. These are the checks:

` + human.Wrap(strings.Join(doctor.CheckNames(), ", "), 88, "  ") + `

The exit code is 1 if there is a warning or a critical finding, or if the cluster is
unreachable. Otherwise it is 4 if a check could not run completely, and 0 if all could.

The user needs Describe and DescribeConfigs on the cluster and on all topics, and Describe
on all groups. Apache Kafka does not provide the facts for some checks. The output names
those checks.`,
		Example: `  moldau doctor
  moldau doctor --skip open-listeners,skew
  moldau doctor --fail-on critical -o json`,
	}
	t := newCommandGroup(env, cmd)
	d.worker, d.sql = cmdline.NewConnect(t.conn, cmd), cmdline.NewSQL(t.conn, cmd)
	cmd.Flags().StringSliceVar(&d.skip, "skip", nil, "leave out these `checks`")
	cmd.Flags().StringVar(&d.failOn, "fail-on", string(doctor.Warning),
		"lowest `severity` that causes exit code 1: critical, warning or info")
	cmdline.HideDefault(cmd.Flags(), "skip")
	env.CompleteFlag(cmd, "skip", cobra.FixedCompletions(doctor.CheckNames(), cobra.ShellCompDirectiveNoFileComp))
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := d.check(); err != nil {
			return err
		}
		return t.run(d.run)(cmd, args)
	}
	return cmd
}

type doctorFlags struct {
	skip        []string
	failOn      string
	worker, sql *cmdline.Service
}

func (d *doctorFlags) check() error {
	if !slices.Contains(doctor.Severities(), doctor.Severity(d.failOn)) {
		return cmdline.Usagef("--fail-on %s: want critical, warning or info", d.failOn)
	}
	for _, name := range d.skip {
		if !slices.Contains(doctor.CheckNames(), name) {
			return cmdline.WithHint(cmdline.Usagef("--skip %s: there is no such check", name),
				"the checks are %s", strings.Join(doctor.CheckNames(), ", "))
		}
	}
	return nil
}

func (d *doctorFlags) run(ctx context.Context, s *session, _ []string) error {
	sources := doctor.Sources{
		Connect:    doctor.Service{Send: d.worker.Send, IsNamed: d.worker.IsNamed()},
		SQL:        doctor.Service{Send: d.sql.Send, IsNamed: d.sql.IsNamed()},
		CountSkips: streamsadmin.CountSkips,
		Skip:       d.skip,
	}
	facts, err := doctor.Gather(ctx, s.admin, sources, s.env.Now())
	if err != nil {
		return err
	}
	report := doctor.Examine(facts, d.skip)
	report.RewriteCommands(s.env.Suggest)
	var verdict error
	if report.CountAtLeast(doctor.Severity(d.failOn)) > 0 {
		verdict = cmdline.ErrReported
	} else if len(report.Incomplete()) > 0 {
		verdict = cmdline.ErrIncomplete
	}
	return cmp.Or(s.out.Write(report, func() error { return s.env.Printf("%s", reportText(s.env, report)) }), verdict)
}

func reportText(env *cmdline.Env, r *doctor.Report) string {
	var paragraphs []string
	for _, f := range r.Findings {
		paragraphs = append(paragraphs, findingText(env, &f))
	}
	if len(r.Incomplete()) > 0 {
		lines := []string{env.Bold("Not checked:")}
		for _, c := range r.Checks {
			label := c.Name
			for _, text := range c.Unchecked {
				lines = append(lines, labeled(label, 16, text))
				label = ""
			}
		}
		paragraphs = append(paragraphs, strings.Join(lines, "\n"))
	}
	summary := reportSummary(r)
	if r.Local && len(r.Findings) > 0 {
		summary += "\n" + env.Faint("The cluster accepts only local clients, so missing redundancy is no warning.")
	}
	return strings.Join(append(paragraphs, summary), "\n\n")
}

func findingText(env *cmdline.Env, f *doctor.Finding) string {
	paint := map[doctor.Severity]func(string) string{
		doctor.Critical: env.Bad, doctor.Warning: env.Warn, doctor.Info: env.Key,
	}[f.Severity]
	const width = len("Affected")
	lines := []string{
		fmt.Sprintf("%s %s: %s", paint(strings.ToUpper(string(f.Severity))), f.Check, env.Bold(f.Summary)),
	}
	label := "Affected"
	for _, item := range f.Affected[:min(len(f.Affected), maxAffectedShown)] {
		lines = append(lines, labeled(label, width, cmdline.Printable(item)))
		label = ""
	}
	if more := len(f.Affected) - maxAffectedShown; more > 0 {
		lines = append(lines, labeled("", width, fmt.Sprintf("and %d more (-o json lists all)", more)))
	}
	lines = append(lines, labeled("Risk", width, f.Risk), labeled("Hint", width, f.Hint),
		fmt.Sprintf("  %-*s  %s", width, "", env.Bold(f.Command)))
	return strings.Join(lines, "\n")
}

// labeled formats text beside a label of the given width, and wraps it.
func labeled(label string, width int, text string) string {
	start := fmt.Sprintf("  %-*s  ", width, label)
	return start + strings.TrimLeft(human.Wrap(text, findingWidth, strings.Repeat(" ", len(start))), " ")
}

// reportSummary counts the findings by severity and the checks by status.
func reportSummary(r *doctor.Report) string {
	var findings, checks []string
	for _, severity := range doctor.Severities() {
		if n := countFunc(r.Findings, func(f doctor.Finding) bool { return f.Severity == severity }); n > 0 {
			findings = append(findings, fmt.Sprintf("%d %s", n, severity))
		}
	}
	for _, status := range []doctor.Status{doctor.Passed, doctor.Found, doctor.Incomplete, doctor.Skipped} {
		if n := countFunc(r.Checks, func(c doctor.Check) bool { return c.Status == status }); n > 0 {
			label := string(status)
			if status == doctor.Found {
				label = "with findings"
			}
			checks = append(checks, fmt.Sprintf("%d %s", n, label))
		}
	}
	return fmt.Sprintf("Findings: %s. Checks: %s.", cmp.Or(strings.Join(findings, ", "), "none"),
		strings.Join(checks, ", "))
}

func countFunc[T any](items []T, matches func(T) bool) (n int) {
	for _, item := range items {
		if matches(item) {
			n++
		}
	}
	return n
}
