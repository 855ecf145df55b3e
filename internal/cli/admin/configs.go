package admin

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

// resourceHelp is the part of the help text that explains how to name a resource.
const resourceHelp = `A resource is named by its kind and its name:

  topic NAME            a topic
  broker ID             one broker
  broker default        the default for all brokers
  broker-logger ID      the log levels of one broker
  group NAME            a group
  client-metrics NAME   a subscription to metrics of clients`

func newConfigs(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "configs",
		Aliases: []string{"config", "c"},
		Short:   "Show, explain and change configurations of topics, brokers and groups",
		Long: `Show, explain and change the configurations of topics, brokers and groups.

` + resourceHelp,
		Example: `  moldau configs describe topic orders
  moldau configs describe broker 1 --all --doc
  moldau configs get topic orders retention.ms
  moldau configs set topic orders retention.ms=604800000
  moldau configs set broker default log.retention.ms=86400000
  moldau configs unset topic orders retention.ms
  moldau configs set client-metrics producers metrics=org.apache.kafka.producer. interval.ms=30000`,
	}
	t := newCommandGroup(env, cmd)
	cmd.AddCommand(t.newConfigsDescribe(), t.newConfigsGet(), t.newConfigsSet(), t.newConfigsUnset(),
		t.newConfigsSubscriptions())
	return cmd
}

// completeResource returns a shell completion for the resource kind, then the resource name, and then configuration
// keys. Each key is followed by the suffix end, such as "=".
func (t *commandGroup) completeResource(end string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		switch len(args) {
		case 0:
			return []string{
				"topic\ta topic", "broker\tone broker, or all of them (default)",
				"broker-logger\tlog levels of a broker",
				"group\ta group", "client-metrics\ta subscription to clients' metrics",
			}, cobra.ShellCompDirectiveNoFileComp
		case 1:
			return t.completeName(cmd, args[0], typed)
		}
		r, err := admin.ParseConfigResource(args[0], args[1])
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		directive := cobra.ShellCompDirectiveNoFileComp
		if end != "" {
			directive |= cobra.ShellCompDirectiveNoSpace
		}
		return cmdline.CompleteKeys(admin.ConfigKeys(r.Type), end), directive
	}
}

func (t *commandGroup) completeName(cmd *cobra.Command, kind, typed string) ([]string, cobra.ShellCompDirective) {
	switch strings.TrimSuffix(kind, "s") {
	case "topic":
		return t.conn.CompleteTopics(cmd, nil, typed)
	case "group":
		return t.conn.CompleteGroups(cmd, nil, typed)
	case "broker":
		brokers, directive := t.conn.CompleteBrokers(cmd, nil, typed)
		return append(brokers, admin.DefaultBroker+"\tall brokers"), directive
	case "broker-logger":
		return t.conn.CompleteBrokers(cmd, nil, typed)
	default:
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
}

func (t *commandGroup) newConfigsDescribe() *cobra.Command {
	var describe configsDescribe
	cmd := &cobra.Command{
		Use:     "describe KIND NAME [KEY]...",
		Aliases: []string{"desc", "show", "list", "ls"},
		Short:   "Show configurations that differ from the default, with their source",
		Long: `Show the configurations of a resource that are set on it or inherited from its
broker, each with its value, default and source. Name keys to show only those, or
use --all to include the keys that have their default value.

` + resourceHelp,
		Example: `  moldau configs describe topic orders
  moldau configs describe topic orders retention.ms --doc
  moldau configs describe broker 1 --all
  moldau configs describe broker default
  moldau configs describe group billing --all -o json`,
		Args:              cmdline.Args(2, cmdline.Many),
		ValidArgsFunction: t.completeResource(""),
		RunE:              t.run(describe.run),
	}
	cmd.Flags().BoolVarP(&describe.all, "all", "a", false, "include configurations that have their default value")
	cmd.Flags().BoolVar(&describe.doc, "doc", false, "explain each configuration")
	cmdline.OnlyIf(cmd, func(args []string) bool { return len(args) == 2 }, "when keys are named", "all")
	return cmd
}

type configsDescribe struct{ all, doc bool }

func (d *configsDescribe) run(ctx context.Context, s *session, args []string) error {
	r, err := admin.ParseConfigResource(args[0], args[1])
	if err != nil {
		return err
	}
	described, err := s.admin.DescribeConfigs(ctx, admin.DescribeConfigsRequest{
		Resource: r,
		Keys:     args[2:],
		All:      d.all,
	})
	if err != nil {
		return err
	}
	entries := described.Configs
	return s.out.Write(described, func() error {
		switch {
		case len(entries) == 0 && !d.all:
			s.env.Notef("%s has no configuration of its own; --all shows every one", upperFirst(r.String()))
			return nil
		case d.doc:
			return s.writeConfigDocs(entries)
		default:
			return s.configTable(entries).Write()
		}
	})
}

func upperFirst(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

func (t *commandGroup) newConfigsGet() *cobra.Command {
	var get configsGet
	return &cobra.Command{
		Use:   "get KIND NAME KEY",
		Short: "Print one value, for scripts",
		Long: `Print only the value of one configuration. The command prints an empty line if the
value is not set, and fails if the value is sensitive.

` + resourceHelp,
		Example:           `  retention=$(moldau configs get topic orders retention.ms)`,
		Args:              cmdline.Args(3, 3),
		ValidArgsFunction: t.completeResource(""),
		RunE:              t.run(get.run),
	}
}

type configsGet struct{}

func (configsGet) run(ctx context.Context, s *session, args []string) error {
	r, err := admin.ParseConfigResource(args[0], args[1])
	if err != nil {
		return err
	}
	described, err := s.admin.DescribeConfigs(ctx, admin.DescribeConfigsRequest{Resource: r, Keys: args[2:]})
	if err != nil {
		return err
	}
	e := described.Configs[0]
	if e.Sensitive {
		return fmt.Errorf("%s is sensitive: the cluster never reveals its value", e.Key)
	}
	return s.out.Write(e, func() error { return s.env.Printf("%s", orEmpty(e.Value)) })
}

func (t *commandGroup) newConfigsSet() *cobra.Command {
	var set configsSet
	cmd := &cobra.Command{
		Use:     "set KIND NAME KEY=VALUE...",
		Aliases: []string{"alter"},
		Short:   "Set configurations",
		Long: `Set configurations of a resource atomically. KEY+=VALUE adds a value to a list, and
KEY-=VALUE removes it.

` + retentionHelp + "\n\n" + resourceHelp,
		Example: `  moldau configs set topic orders retention.ms=604800000 cleanup.policy+=compact
  moldau configs set broker default log.retention.ms=86400000 --dry-run
  moldau configs set broker-logger 1 root=DEBUG`,
		Args:              cmdline.Args(3, cmdline.Many),
		ValidArgsFunction: t.completeResource("="),
		RunE:              t.run(set.run),
	}
	set.addFlags(t.env, cmd)
	return cmd
}

type configsSet struct{ configsAlter }

func (c *configsSet) run(ctx context.Context, s *session, args []string) error {
	changes, err := admin.ParseConfigChanges(args[2:])
	if err != nil {
		return err
	}
	r, err := admin.ParseConfigResource(args[0], args[1])
	if err != nil {
		return err
	}
	return c.alter(ctx, s, r, changes)
}

func (t *commandGroup) newConfigsUnset() *cobra.Command {
	var unset configsUnset
	cmd := &cobra.Command{
		Use:     "unset KIND NAME KEY...",
		Aliases: []string{"delete", "rm", "reset"},
		Short:   "Unset configurations, so that the default applies",
		Long: `Unset configurations of a resource: the broker's value or Kafka's default then
applies.

` + retentionHelp + "\n\n" + resourceHelp,
		Example: `  moldau configs unset topic orders retention.ms
  moldau configs unset broker default log.retention.ms`,
		Args:              cmdline.Args(3, cmdline.Many),
		ValidArgsFunction: t.completeResource(""),
		RunE:              t.run(unset.run),
	}
	unset.addFlags(t.env, cmd)
	return cmd
}

type configsUnset struct{ configsAlter }

func (c *configsUnset) run(ctx context.Context, s *session, args []string) error {
	r, err := admin.ParseConfigResource(args[0], args[1])
	if err != nil {
		return err
	}
	var changes []admin.ConfigChange
	for _, key := range args[2:] {
		changes = append(changes, admin.ConfigChange{Key: key, Op: kmsg.IncrementalAlterConfigOpDelete})
	}
	return c.alter(ctx, s, r, changes)
}

// configsAlter is the common part of 'configs set' and 'configs unset'.
type configsAlter struct {
	dryRun  bool
	confirm *cmdline.Confirmation
}

func (c *configsAlter) addFlags(env *cmdline.Env, cmd *cobra.Command) {
	cmd.Flags().BoolVar(&c.dryRun, "dry-run", false, "validate the request, and change nothing")
	c.confirm = cmdline.NewConfirmation(env, cmd)
}

func (c *configsAlter) alter(
	ctx context.Context, s *session, r admin.ConfigResource, changes []admin.ConfigChange,
) error {
	req := admin.AlterConfigsRequest{Resource: r, Changes: changes, DryRun: true}
	if r.Type == kmsg.ConfigResourceTypeTopic && admin.ChangesRetention(changes) {
		planned, err := s.admin.AlterConfigs(ctx, req)
		if isFatal(err) {
			return err
		}
		if err := s.confirmExpiry(ctx, c.confirm, c.dryRun, planned, changes); err != nil {
			return err
		}
	}
	req.DryRun = c.dryRun
	return s.writeAltered(s.admin.AlterConfigs(ctx, req))
}

func (t *commandGroup) completeTopicConfig(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return cmdline.CompleteKeys(admin.ConfigKeys(kmsg.ConfigResourceTypeTopic), "="),
		cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}
