package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/cli/contexts"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

func (t *commandGroup) newMirrorsFailback() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "failback NAME --from HOST:PORT",
		Short: "Make the old source a mirror of the cluster that has taken over",
		Long: `Run this command against the old source after a failover. It creates or restarts a mirror
in the opposite direction, which copies only the difference. With --topic, a new mirror
gets the names as its patterns.

The old source may have records that were never copied. The command shows them, asks for
confirmation, makes the topics read-only, saves these records to a file, and only then
discards them. 'moldau produce -i json' reads that file. Stop the consumers of the topics
that lose records first. If the command is interrupted, run it again. To move the
applications back afterwards, promote the new mirror.`,
		Example: `  moldau mirrors failback west --from kafka.west.example.com:9092 --dry-run
  moldau mirrors failback west --from kafka.west.example.com:9092 --save /var/backups`,
	}
	return t.withFailback(cmd, &mirrorsFailback{settings: newMirrorFlags(cmd)})
}

func (t *commandGroup) newMirrorsResync() *cobra.Command {
	return t.withFailback(&cobra.Command{
		Use:   "resync NAME",
		Short: "Follow the source again after a failover or a halt",
		Long: `Make the stopped and halted topics of a mirror follow the source again. Only the difference
is copied. Like 'moldau mirrors failback', the command shows and saves the records that
the source does not have before it discards them.`,
		Example: `  moldau mirrors resync east --dry-run
  moldau mirrors resync east --topic orders`,
	}, new(mirrorsFailback))
}

type mirrorsFailback struct {
	// settings is nil for the command resync.
	settings      *mirrorFlags
	confirm       *cmdline.Confirmation
	dir           string
	dryRun, force bool
}

func (t *commandGroup) withFailback(cmd *cobra.Command, f *mirrorsFailback) *cobra.Command {
	cmd.Flags().StringVar(&f.dir, "save", ".", "`directory` for the files with the discarded records")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "show the records that would be discarded, and change nothing")
	cmd.Flags().BoolVar(&f.force, "force", false, "also accept writable topics that the source has not taken over")
	f.confirm = cmdline.NewConfirmation(t.env, cmd)
	return t.onMirror(cmd, f.run)
}

// failbackResult is the JSON for a failback.
type failbackResult struct {
	*admin.FailbackPlan
	Files []*discardFile `json:"files,omitempty"`
}

func (f *mirrorsFailback) run(ctx context.Context, s *session, sel mirrortag.Selection) error {
	spec, err := f.spec(ctx, s, sel)
	if err != nil {
		return err
	}
	plan, err := s.admin.PlanFailback(ctx, admin.FailbackRequest{Selection: sel, Spec: spec, Force: f.force})
	if err != nil {
		return err
	}
	if f.dryRun {
		return s.out.Write(plan, func() error { return s.writeFailbackPlan(plan) })
	}
	if err := f.confirmPlan(ctx, s, plan); err != nil {
		return err
	}
	saver, err := newDiscardSaver(vfs.Default, f.dir, plan)
	if err != nil {
		return err
	}
	defer saver.close()
	// Name the files at once. If the command is killed after it has discarded the records, the next run saves nothing.
	saver.onCommit = func() {
		if lines := f.savedLines(plan, saver.durable); s.out.JSON() || s.writeLines(lines...) != nil {
			s.writeNotes(lines)
		}
	}
	if err := s.admin.Failback(ctx, plan, saver); err != nil {
		return err
	}
	return s.out.Write(failbackResult{plan, saver.durable}, func() error {
		if len(sel.Topics) > 0 {
			return s.writeLines("The selected topics follow the source of the mirror " + sel.Mirror + " now.")
		}
		return s.writeLines("The mirror " + sel.Mirror + " follows its source now.")
	})
}

// spec returns the definition of the mirror, or nil if the stored one applies.
func (f *mirrorsFailback) spec(ctx context.Context, s *session, sel mirrortag.Selection) (*mirrortag.Spec, error) {
	if f.settings == nil {
		return nil, nil
	}
	spec, err := s.readMirrorSpec(ctx, sel.Mirror)
	switch {
	case errors.Is(err, admin.ErrNotFound):
		spec.Name = sel.Mirror
		for _, topic := range sel.Topics {
			spec.Topics.Include = append(spec.Topics.Include, regexp.QuoteMeta(topic))
		}
	case err != nil || !f.settings.isGiven():
		return nil, err
	}
	return &spec, f.settings.apply(s, &spec)
}

func (f *mirrorsFailback) confirmPlan(ctx context.Context, s *session, plan *admin.FailbackPlan) error {
	if len(plan.Topics) == 0 {
		return nil
	}
	if !s.out.JSON() {
		if err := s.writeFailbackPlan(plan); err != nil {
			return err
		}
	}
	return f.confirm.Ask(ctx, "Make %s read-only, and discard %s?",
		human.Count(len(plan.Topics), "topic"), countDiscarded(plan.Discards...))
}

// maxListedDiscards is the number of partitions that the text form of a plan lists.
const maxListedDiscards = 20

func (s *session) writeFailbackPlan(plan *admin.FailbackPlan) error {
	var names, internal []string
	var recopies []mirrortag.Problem
	for _, d := range plan.Topics {
		if kafka.IsInternal(d.Topic) {
			internal = append(internal, d.Topic)
		} else {
			names = append(names, d.Topic)
		}
		if d.Recopy != "" {
			recopies = append(recopies, mirrortag.Problem{Message: d.Topic + ": " + d.Recopy})
		}
	}
	lines := []string{
		"Topics to follow the source: " + cmp.Or(abbreviateList(append(names, internal...)), "no change"),
		"To save and discard: " + countDiscarded(plan.Discards...),
	}
	for i, d := range plan.Discards {
		if i == maxListedDiscards {
			lines = append(lines, fmt.Sprintf("  and %d more; --dry-run -o json lists them", len(plan.Discards)-i))
			break
		}
		line := fmt.Sprintf("  %s-%d: %s", d.Topic, d.Partition, countDiscarded(d))
		if d.Start < d.End {
			line += fmt.Sprintf(", truncated from offset %d", d.Start)
		}
		lines = append(lines, line)
		for _, r := range d.Sample {
			lines = append(lines, fmt.Sprintf("    offset %d  %s  key %q  value %q",
				r.Offset, r.Timestamp, r.Key, r.Value))
		}
	}
	return s.writeLines(append(lines, problemLines("To delete and copy again from the start:", recopies)...)...)
}

func countDiscarded(discards ...admin.Discard) string {
	var committed, open, unverified int64
	var text string
	for _, d := range discards {
		committed += d.Committed
		open += d.Open
		unverified += d.Unverified
		if d.IsEstimate {
			text = "up to "
		}
	}
	text += human.Count(committed, "record")
	if open > 0 {
		text += fmt.Sprintf(" and %d of open transactions", open)
	}
	if unverified > 0 {
		text += fmt.Sprintf(" and %d that the source may have had", unverified)
	}
	return text
}

func (f *mirrorsFailback) savedLines(plan *admin.FailbackPlan, files []*discardFile) (lines []string) {
	for _, file := range files {
		lines = append(lines, fmt.Sprintf("Saved %s in %s", human.Count(file.Records, file.Kind+" record"), file.Path))
		switch file.Kind {
		case committedKind:
			lines = append(lines, "If you still need these records, append them in the source:",
				"  moldau produce -i json -f "+human.ShellQuote(file.Path)+" "+f.sourceFlags(plan))
		case string(admin.DiscardUnverified):
			lines = append(lines, "The source may have these records, or may have deleted them. Append only lost ones.")
		case deliveredKind:
			lines = append(lines, "The source's delay topics normally deliver these too. Append only the missing ones.")
		}
	}
	return lines
}

// sourceFlags returns the flags that connect a command to the source. They have a placeholder for the credentials,
// because the mirror's user normally may not write.
func (f *mirrorsFailback) sourceFlags(plan *admin.FailbackPlan) string {
	if f.settings != nil && f.settings.namesContext() {
		return "--context " + human.ShellQuote(f.settings.from)
	}
	flags := "-b " + human.ShellQuote(plan.SourceProperty(contexts.BrokersKey))
	if protocol := plan.SourceProperty("security.protocol"); protocol != "" && protocol != "PLAINTEXT" {
		flags += " --command-config FILE"
	}
	return flags
}
