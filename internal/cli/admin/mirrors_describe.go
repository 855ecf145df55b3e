package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/cli/contexts"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

func (t *commandGroup) newMirrorsList() *cobra.Command {
	var quiet bool
	cmd := &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List the mirrors with their state and lag",
		Example: `  moldau mirrors list`,
		Args:    cmdline.Args(0, 0),
		RunE: t.run(func(ctx context.Context, s *session, _ []string) error {
			mirrors, err := s.admin.ListMirrors(ctx)
			if err != nil {
				return err
			}
			var names []string
			table := cmdline.NewTable(s.env, "MIRROR", "~SOURCE", "STATE", ">TOPICS", "LAG", ">PROBLEMS")
			for _, m := range mirrors {
				names = append(names, m.Spec.Name)
				table.Row(m.Spec.Name, m.Spec.Source[contexts.BrokersKey], mirrorState(&m), len(m.Topics),
					s.paintMirrorLag(m.Lag, !m.IsStopped), len(mirrorProblems(&m)))
			}
			if quiet {
				return writeNames(s.env, names)
			}
			return s.out.Write(mirrors, table.Write)
		}),
	}
	t.addQuiet(cmd, &quiet)
	return cmd
}

func (t *commandGroup) newMirrorsDescribe() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "describe NAME",
		Aliases: []string{"desc", "show", "status"},
		Short:   "Show the settings, topics, lag and problems of a mirror",
		Long: `Show the settings, topics, lag and problems of a mirror. The lag is the number of records
that have not been copied, and the age of the oldest one. It is unknown while the source
does not respond or a partition is halted. Credentials are never shown.`,
		Example: `  moldau mirrors describe east
  moldau mirrors describe east --topic orders --partitions`,
	}
	partitions := cmd.Flags().Bool("partitions", false, "also show the offsets and the lag of each partition")
	return t.onMirror(cmd, func(ctx context.Context, s *session, sel mirrortag.Selection) error {
		m, err := s.admin.DescribeMirror(ctx, mirrortag.DescribeArgs{Selection: sel, Partitions: *partitions})
		if err != nil {
			return err
		}
		return s.out.Write(m, func() error { return s.writeMirror(m, *partitions) })
	})
}

func (s *session) writeMirror(m *mirrortag.Mirror, withPartitions bool) error {
	topics := cmdline.NewTable(s.env, "~TOPIC", "STATE", ">PARTITIONS", "LAG")
	partitions := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", ">START", ">END", ">SOURCE-END", "LAG", "HALT")
	for _, t := range m.Topics {
		isMirroring := t.State == mirrortag.Mirroring
		topics.Row(t.Name, mirrorTopicState(t), t.NumPartitions, s.paintMirrorLag(t.Lag, isMirroring))
		for _, p := range t.Partitions {
			partitions.Row(t.Name, p.Partition, formatKnown(p.Start), formatKnown(p.End), formatKnown(p.SourceEnd),
				s.paintMirrorLag(p.Lag, isMirroring), string(p.Halt))
		}
	}
	err := cmp.Or(s.mirrorFacts(m).Write(), s.writeSection(topics))
	if withPartitions {
		err = cmp.Or(err, s.writeSection(partitions))
	}
	return cmp.Or(err, s.writeLines(problemLines("Problems:", mirrorProblems(m))...))
}

func (s *session) mirrorFacts(m *mirrortag.Mirror) *cmdline.Facts {
	facts := cmdline.NewFacts(s.env)
	facts.Add("Mirror", s.env.Bold(m.Spec.Name))
	facts.Add("Source", cmdline.Printable(m.Spec.Source[contexts.BrokersKey]+", cluster "+m.SourceClusterID))
	if protocol := m.Spec.Source["security.protocol"]; protocol != "" {
		facts.Add("Security", strings.TrimSpace(protocol+" "+m.Spec.Source["sasl.mechanism"]))
	}
	facts.Add("Topics", formatMirrorFilter(m.Spec.Topics))
	facts.Add("Groups", formatMirrorFilter(m.Spec.Groups))
	if u := m.Sync.Unselected; u != nil && !m.IsStopped {
		for _, names := range []struct {
			label string
			list  []string
		}{{"Other topics", u.Topics}, {"Other groups", u.Groups}} {
			if len(names.list) > 0 {
				facts.Add(names.label, cmdline.Printable(abbreviateList(names.list))+" (not copied)")
			}
		}
	}
	if options := mirrorOptions(&m.Spec); options != "" {
		facts.Add("Options", options)
	}
	facts.Add("State", mirrorState(m))
	if m.IsStopped {
		return facts
	}
	facts.Add("Lag", s.paintMirrorLag(m.Lag, true))
	offsets := s.env.Warn("unknown")
	if m.Sync.SyncedAtMs > 0 {
		offsets = human.Count(m.Sync.Groups, "group") + ", " + age(s.env, time.UnixMilli(m.Sync.SyncedAtMs)) + " ago"
	}
	if slices.ContainsFunc(m.Topics, hasHaltedPartition) {
		offsets += ", " + s.env.Warn("except in halted partitions")
	}
	if m.Sync.OffsetsAhead {
		offsets += ", " + s.env.Warn("ahead of the records")
	}
	facts.Add("Offsets", offsets)
	return facts
}

func hasHaltedPartition(t mirrortag.Topic) bool { return slices.ContainsFunc(t.Partitions, isHalted) }

func isHalted(p mirrortag.Partition) bool { return p.Halt != "" }

// mirrorOptions lists the settings that differ from their defaults, by the names of their flags.
func mirrorOptions(spec *mirrortag.Spec) string {
	var options []string
	add := func(isSet bool, text string) {
		if isSet {
			options = append(options, text)
		}
	}
	add(spec.ACLs, "acls")
	add(spec.SkipSchemas, "skip-schemas")
	add(spec.SkipDefinitions, "skip-definitions")
	add(spec.AllowMissedDeletes, "allow-missed-deletes")
	add(spec.ThrottleBytesPerSecond > 0, "throttle "+human.Bytes(spec.ThrottleBytesPerSecond)+"/s")
	add(spec.ReplicationFactor > 0, "replicas "+human.Number(spec.ReplicationFactor))
	add(spec.SyncIntervalMs > 0, "sync-interval "+human.Duration(spec.SyncInterval()))
	return strings.Join(options, ", ")
}

func formatMirrorFilter(f mirrortag.Filter) string {
	text := cmp.Or(abbreviateList(f.Include), "all")
	if len(f.Exclude) > 0 {
		text += " except " + abbreviateList(f.Exclude)
	}
	return text
}

func (s *session) paintMirrorLag(lag mirrortag.Lag, isMirroring bool) string {
	switch {
	case !isMirroring:
		return ""
	case lag == mirrortag.UnknownLag:
		return s.env.Warn(admin.FormatMirrorLag(lag))
	}
	return admin.FormatMirrorLag(lag)
}

// mirrorState lists the distinct states of a mirror and its topics.
func mirrorState(m *mirrortag.Mirror) string {
	own := mirrortag.Mirroring
	if m.IsStopped {
		own = mirrortag.Stopped
	}
	states := map[string]bool{}
	for _, t := range m.Topics {
		states[mirrorTopicState(t)] = true
	}
	return cmp.Or(strings.Join(sorts.SortedKeys(states), ", "), string(own))
}

func mirrorTopicState(t mirrortag.Topic) string {
	if firstHalted(t) != nil {
		return "halted"
	}
	return string(t.State)
}

func firstHalted(t mirrortag.Topic) *mirrortag.Partition {
	if i := slices.IndexFunc(t.Partitions, isHalted); i >= 0 {
		return &t.Partitions[i]
	}
	return nil
}

// mirrorProblems returns everything that needs attention, with the halted topics first.
func mirrorProblems(m *mirrortag.Mirror) []mirrortag.Problem {
	var halts, others []mirrortag.Problem
	if m.Sync.Error != "" {
		others = append(others, mirrortag.Problem{Message: m.Sync.Error})
	}
	for _, t := range m.Topics {
		switch p := firstHalted(t); {
		case p != nil:
			halts = append(halts, mirrortag.Problem{
				Message: fmt.Sprintf("%s-%d is halted (%s): %s", t.Name, p.Partition, p.Halt, p.Error),
				Hint:    p.Halt.Hint(m.Spec.Name, t.Name),
			})
		case t.State == mirrortag.Frozen:
			others = append(others, mirrortag.Problem{
				Message: t.Name + " is frozen by a failback",
				Hint:    "if the failback was interrupted, 'moldau mirrors resync " + m.Spec.Name + "' continues it",
			})
		case t.Error != "":
			others = append(others, mirrortag.Problem{Message: t.Name + ": " + t.Error})
		case t.Skipped > 0:
			others = append(others, mirrortag.Problem{
				Message: t.Name + " lacks " + human.Count(t.Skipped, "offset") + " that the source deleted too early",
			})
		}
	}
	return slices.Concat(halts, others, m.Sync.Problems)
}

// problemLines returns a section with the first problems and their hints, or nil if there are none.
func problemLines(title string, problems []mirrortag.Problem) []string {
	if len(problems) == 0 {
		return nil
	}
	lines := []string{"", title}
	for _, p := range admin.FirstMirrorProblems(problems) {
		lines = append(lines, "  "+p.Message)
		if p.Hint != "" {
			lines = append(lines, "    hint: "+p.Hint)
		}
	}
	return lines
}

// topicMirror describes the mirror that makes a topic read-only.
type topicMirror struct {
	Name  string `json:"name"`
	State string `json:"state"`
}

func (m *topicMirror) String() string { return m.Name + " (" + m.State + ", read-only)" }

// findTopicMirrors returns the mirrors of the read-only topics, as far as the cluster reports them in time.
func (s *session) findTopicMirrors(ctx context.Context) map[string]*topicMirror {
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	mirrors, _ := s.admin.ListMirrors(ctx) // Apache Kafka has no mirrors.
	found := map[string]*topicMirror{}
	for _, m := range mirrors {
		for _, t := range m.Topics {
			if t.State.IsReadOnly() {
				found[t.Name] = &topicMirror{m.Spec.Name, mirrorTopicState(t)}
			}
		}
	}
	return found
}
