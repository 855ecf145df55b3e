package admin

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/cli/contexts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

func (t *commandGroup) newMirrorsCreate() *cobra.Command {
	return t.newMirrorsPut(true, &cobra.Command{
		Use:   "create NAME --from HOST:PORT",
		Short: "Start to copy another cluster into this one",
		Long: `Start to copy another cluster into this one. By default the mirror copies all topics and
groups, including those that are created later. A pattern is a regular expression that
must match a whole name.

The brokers of this cluster connect to the source. For TLS or SASL, pass a file with
Java client properties, or the name of a context. The brokers store the credentials
and the contents of the key store and the trust store.`,
		Example: `  moldau mirrors create east --from kafka.east.example.com:9092
  moldau mirrors create cloud --source-config cloud.properties --topic 'orders.*' --throttle 50MB`,
	})
}

func (t *commandGroup) newMirrorsAlter() *cobra.Command {
	return t.newMirrorsPut(false, &cobra.Command{
		Use:   "alter NAME",
		Short: "Change the patterns, the throttle or the credentials of a mirror",
		Long: `Change the settings that the flags name, and keep the others. --topic and --group replace
their lists. --exclude-topic and --exclude-group add to theirs. A topic that is already
mirrored stays mirrored.

--source-config replaces all client properties. To change the address of a source
that needs credentials, pass these again.`,
		Example: `  moldau mirrors alter east --throttle 0 --acls=false
  moldau mirrors alter east --source-config renewed.properties`,
	})
}

// newMirrorsPut completes the command create or alter.
func (t *commandGroup) newMirrorsPut(create bool, cmd *cobra.Command) *cobra.Command {
	settings := newMirrorFlags(cmd)
	bindMirrorFlag(settings, cmd.Flags().StringArrayVar, "topic", "copy only the topics that match this `pattern`",
		func(s *mirrortag.Spec, v []string) { s.Topics.Include = v })
	dryRun := cmd.Flags().Bool("dry-run", false, "check the settings and the connection, and change nothing")
	var clearExcludes bool
	if !create {
		cmd.Flags().BoolVar(&clearExcludes, "clear-excludes", false, "first remove all exclude patterns")
	}
	cmd.Args = cmdline.Args(1, 1)
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) (err error) {
		put := mirrortag.PutArgs{Spec: mirrortag.Spec{Name: args[0]}, Create: create, ValidateOnly: *dryRun}
		status := "created"
		if !create {
			if !settings.isGiven() && !clearExcludes {
				return cmdline.Usagef("name a setting to change, such as --throttle")
			}
			if put.Spec, err = s.readMirrorSpec(ctx, args[0]); err != nil {
				return err
			}
			status = "altered"
		}
		if clearExcludes {
			put.Spec.Topics.Exclude, put.Spec.Groups.Exclude = nil, nil
		}
		if err := settings.apply(s, &put.Spec); err != nil {
			return err
		}
		if err := s.admin.PutMirror(ctx, put); err != nil {
			return err
		}
		if !create && slices.ContainsFunc([]string{"topic", "exclude-topic"}, cmd.Flags().Changed) {
			s.noteStillMirrored(ctx, &put.Spec)
		}
		return s.writeMirrorChange(args[0], status, *dryRun)
	})
	return cmd
}

// noteStillMirrored names the mirrored topics that the patterns of spec do not select.
func (s *session) noteStillMirrored(ctx context.Context, spec *mirrortag.Spec) {
	matches, _ := spec.Topics.Compile() // PutMirror has validated the patterns.
	topics := s.findTopicMirrors(ctx)
	maps.DeleteFunc(topics, func(name string, m *topicMirror) bool {
		return m.Name != spec.Name || kafka.IsInternal(name) || matches(name)
	})
	if names := sorts.SortedKeys(topics); len(names) > 0 {
		s.env.Notef("moldau: these topics no longer match, but stay mirrored until you fail them over or "+
			"delete them: %s", abbreviateList(names))
	}
}

func (s *session) readMirrorSpec(ctx context.Context, name string) (mirrortag.Spec, error) {
	m, err := s.admin.DescribeMirror(ctx, mirrortag.DescribeArgs{Selection: mirrortag.Selection{Mirror: name}})
	if err != nil {
		return mirrortag.Spec{}, err
	}
	return m.Spec, nil
}

// mirrorFlags holds the flags that define a mirror.
type mirrorFlags struct {
	flags      *pflag.FlagSet
	from, file string
	// setters maps the name of a flag to the function that stores its value.
	setters map[string]func(*mirrortag.Spec)
}

// bindMirrorFlag defines a flag with a method of pflag.FlagSet. If the flag is given, set receives its value.
func bindMirrorFlag[T any](
	f *mirrorFlags, define func(*T, string, T, string), name, usage string, set func(*mirrortag.Spec, T),
) {
	var value T
	define(&value, name, value, usage)
	f.setters[name] = func(s *mirrortag.Spec) { set(s, value) }
}

// newMirrorFlags adds all flags except --topic, whose meaning depends on the command.
func newMirrorFlags(cmd *cobra.Command) *mirrorFlags {
	flags := cmd.Flags()
	f := &mirrorFlags{flags: flags, setters: map[string]func(*mirrortag.Spec){}}
	flags.StringVar(&f.from, "from", "", "the source's brokers as comma-separated `host:port`, or a context's name")
	flags.StringVar(&f.file, "source-config", "", "`file` with Kafka client properties for the source")
	bindMirrorFlag(f, flags.StringArrayVar, "exclude-topic", "do not copy the topics that match this `pattern`",
		func(s *mirrortag.Spec, v []string) { s.Topics.Exclude = addPatterns(s.Topics.Exclude, v) })
	bindMirrorFlag(f, flags.StringArrayVar, "group", "copy only the groups that match this `pattern`",
		func(s *mirrortag.Spec, v []string) { s.Groups.Include = v })
	bindMirrorFlag(f, flags.StringArrayVar, "exclude-group", "do not copy the groups that match this `pattern`",
		func(s *mirrortag.Spec, v []string) { s.Groups.Exclude = addPatterns(s.Groups.Exclude, v) })
	bindMirrorFlag(f, flags.BoolVar, "acls", "copy the ACLs of topics, groups and transactional IDs",
		func(s *mirrortag.Spec, v bool) { s.ACLs = v })
	bindMirrorFlag(f, flags.BoolVar, "skip-schemas", "do not copy the schemas",
		func(s *mirrortag.Spec, v bool) { s.SkipSchemas = v })
	bindMirrorFlag(f, flags.BoolVar, "skip-definitions", "do not copy connectors and SQL queries",
		func(s *mirrortag.Spec, v bool) { s.SkipDefinitions = v })
	bindMirrorFlag(f, flags.BoolVar, "allow-missed-deletes", "continue compacted topics that may lack tombstones",
		func(s *mirrortag.Spec, v bool) { s.AllowMissedDeletes = v })
	bindMirrorFlag(f, flags.Int16Var, "replicas", "`number` of replicas of new topics (default the source's)",
		func(s *mirrortag.Spec, v int16) { s.ReplicationFactor = v })
	bindMirrorFlag(f, flags.DurationVar, "sync-interval", "how often to copy group offsets and new topics (default 1s)",
		func(s *mirrortag.Spec, v time.Duration) { s.SyncIntervalMs = v.Milliseconds() })
	var throttle human.Size
	flags.Var(&throttle, "throttle", "maximum bytes per second that each broker fetches, such as 50MB; 0 is no limit")
	f.setters["throttle"] = func(s *mirrortag.Spec) { s.ThrottleBytesPerSecond = int64(throttle) }
	return f
}

func addPatterns(patterns, more []string) []string {
	for _, pattern := range more {
		if !slices.Contains(patterns, pattern) {
			patterns = append(patterns, pattern)
		}
	}
	return patterns
}

func (f *mirrorFlags) isGiven() bool {
	return f.from != "" || f.file != "" || slices.ContainsFunc(sorts.SortedKeys(f.setters), f.flags.Changed)
}

// apply changes the fields of spec whose flags are given.
func (f *mirrorFlags) apply(s *session, spec *mirrortag.Spec) error {
	for name, set := range f.setters {
		if f.flags.Changed(name) {
			set(spec)
		}
	}
	values, err := f.readProperties(s)
	switch {
	case err != nil:
		return err
	case values == nil:
		values = spec.Source
	default:
		if values, err = sourceProperties(values); err != nil {
			return cmdline.Usagef("the properties of the source: %w", err)
		}
	}
	spec.Source = map[string]string{contexts.BrokersKey: spec.Source[contexts.BrokersKey]}
	maps.Copy(spec.Source, values)
	if f.from != "" && !f.namesContext() {
		spec.Source[contexts.BrokersKey] = f.from
	}
	if spec.Source[contexts.BrokersKey] == "" {
		return cmdline.Usagef("name the source of the new mirror %s with --from HOST:PORT", spec.Name)
	}
	return nil
}

func (f *mirrorFlags) namesContext() bool { return f.from != "" && !strings.Contains(f.from, ":") }

// readProperties returns the client properties of the context or the file, or nil if the flags name neither.
func (f *mirrorFlags) readProperties(s *session) (map[string]string, error) {
	switch {
	case f.namesContext() && f.file != "":
		return nil, cmdline.Usagef("with --source-config, --from must be HOST:PORT")
	case f.namesContext():
		stored, err := s.env.LoadContext(f.from)
		if err != nil {
			return nil, cmdline.WithHint(err, "--from takes HOST:PORT, or a name from 'moldau context list'")
		}
		return s.conn.ForContext(stored).Properties()
	case f.file != "":
		values, err := cmdline.ReadClientProperties(f.file)
		s.noteUnknownProperties(f.file, values)
		return values, err
	}
	return nil, nil
}
