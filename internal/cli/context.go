package cli

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/cli/contexts"
)

// contextCommands implements the subcommands of 'moldau context'.
type contextCommands struct {
	env *cmdline.Env
	out *cmdline.Output
}

func newContext(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "context",
		Aliases: []string{"contexts"},
		Short:   "Store clusters under names, and choose one",
		Long: `A context stores the address, the credentials and the ID of a cluster under a name.
A command uses the first of these that is set:

  1. --context, -b, or bootstrap.servers in -X or --command-config
  2. $MOLDAU_CONTEXT, or $MOLDAU_BROKERS and $MOLDAU_CONFIG
  3. the current context, which 'moldau context use' sets
  4. localhost:9092

The credentials of a context are never used with another address. Commands fail
if the brokers report another cluster ID than the context has. Kafka's scripts
ignore contexts.

The contexts are files in ~/.config/moldau/contexts that only you can read.
$XDG_CONFIG_HOME or $MOLDAU_CONTEXT_DIR selects another directory.`,
		Example: `  moldau context create prod -b kafka1:9094 --command-config admin.properties
  moldau context use prod
  moldau topics list --context staging`,
		Args: cmdline.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c := &contextCommands{env: env, out: cmdline.NewOutput(env, cmd)}
	cmd.AddCommand(c.newCreate(), c.newSet(), c.newUse(), c.newList(), c.newCurrent(), c.newShow(), c.newRename(),
		c.newDelete())
	return cmd
}

// contextEditor holds the flags that 'context create' and 'context set' share.
type contextEditor struct {
	conn    *cmdline.Connection
	color   string
	offline bool
}

func (c *contextCommands) newEditor(cmd *cobra.Command) *contextEditor {
	e := &contextEditor{conn: cmdline.NewConnectionWithoutContext(c.env, cmd)}
	colors := strings.Join(contexts.Colors(), ", ")
	cmd.Flags().StringVar(&e.color, "console-color", "", "`color` of the cluster in the console: "+colors)
	cmd.Flags().BoolVar(&e.offline, "offline", false, "do not connect to check the settings and the cluster ID")
	c.env.CompleteFlag(cmd, "console-color",
		cobra.FixedCompletions(contexts.Colors(), cobra.ShellCompDirectiveNoFileComp))
	cmdline.Check(cmd, func([]string) error {
		if e.color != "" && !slices.Contains(contexts.Colors(), e.color) {
			return cmdline.Usagef("--console-color %s: want one of %s", e.color, colors)
		}
		return nil
	})
	return e
}

// save applies the flags to a context, checks the result, and stores it.
func (c *contextCommands) save(cmd *cobra.Command, e *contextEditor, stored *contexts.Context) error {
	if err := e.conn.CopyTo(stored); err != nil {
		return err
	}
	stored.Color = cmp.Or(e.color, stored.Color)
	conn := e.conn.ForContext(stored)
	if _, err := conn.Options(); err != nil {
		return err
	}
	if !e.offline {
		client, err := conn.Client(cmd.Context())
		if errors.Is(err, cmdline.ErrClusterChanged) {
			return cmdline.WithHint(err, "nothing was saved. Add --new-cluster if this is intended")
		}
		if err != nil {
			hint, _ := cmdline.Hint(err)
			return cmdline.WithHint(err, "%s",
				strings.TrimSpace(hint+"\nNothing was saved. Add --offline to save the context without this check"))
		}
		client.Close()
		if stored.ClusterID, err = conn.ClusterID(cmd.Context()); err != nil {
			return err
		}
	}
	return c.env.Contexts().Save(stored)
}

func (c *contextCommands) newCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "create NAME",
		Aliases: []string{"add"},
		Short:   "Store a cluster under a name",
		Long: `Store the connection settings of this command under a name. They come from -b, -X,
--command-config, $MOLDAU_BROKERS and $MOLDAU_CONFIG. The command connects to the
cluster to check them, and stores its ID.

The properties are copied, so later changes to the file have no effect. Key
stores and config providers are read at each use. Relative paths are made absolute.`,
		Example: `  moldau context create local --use
  moldau context create prod --command-config admin.properties --console-color red`,
		Args: cmdline.Args(1, 1),
	}
	editor := c.newEditor(cmd)
	use := cmd.Flags().Bool("use", false, "make it the current context")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := c.env.Contexts().CheckUnused(args[0]); err != nil {
			return cmdline.AsUsage(err)
		}
		stored := &contexts.Context{Name: args[0], Color: c.unusedColor()}
		if err := c.save(cmd, editor, stored); err != nil {
			return err
		}
		if *use {
			if err := c.makeCurrent(stored.Name); err != nil {
				return err
			}
		}
		return c.report(stored, "Created the context %s for %s.", stored.Name, stored.Brokers())
	}
	return cmd
}

// unusedColor returns the first color that no context has, or the first color if all are in use.
func (c *contextCommands) unusedColor() string {
	unused := contexts.Colors()
	all, _ := c.loadAll() // A damaged context must not prevent the creation of another one.
	for _, other := range all {
		unused = slices.DeleteFunc(unused, func(color string) bool { return color == other.Color })
	}
	return append(unused, contexts.Colors()...)[0]
}

func (c *contextCommands) newSet() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Change a context",
		Long: `Change a context. -b replaces its address and -X sets one property. --command-config
replaces all properties, but keeps the address if the file has none. Environment
variables have no effect.`,
		Example: `  moldau context set prod -b kafka4:9094,kafka5:9094
  moldau context set prod -X schema.registry.url=https://registry:8081
  moldau context set local --new-cluster`,
		Args:              cmdline.Args(1, 1),
		ValidArgsFunction: c.env.CompleteContexts,
	}
	editor := c.newEditor(cmd)
	cmd.Flag("brokers").Usage = "new bootstrap servers, as comma-separated `host:port`"
	cmd.Flag("command-config").Usage = "`file` with Kafka client properties that replace the stored ones"
	unset := cmd.Flags().StringArray("unset", nil, "remove the property with this `key` (repeatable)")
	isNew := cmd.Flags().Bool("new-cluster", false, "accept another cluster ID, as after the cluster was created again")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		stored, err := c.env.LoadContext(args[0])
		if err != nil {
			return err
		}
		for _, key := range *unset {
			if _, ok := stored.Properties[key]; !ok || key == contexts.BrokersKey {
				return cmdline.WithHint(cmdline.Usagef("--unset %s: the context has no such optional property", key),
					"'moldau context show %s' lists its properties", stored.Name)
			}
			delete(stored.Properties, key)
		}
		if *isNew {
			stored.ClusterID = ""
		}
		if err := c.save(cmd, editor, stored); err != nil {
			return err
		}
		return c.report(stored, "Saved the context %s for %s.", stored.Name, stored.Brokers())
	}
	return cmd
}

func (c *contextCommands) newUse() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "use NAME",
		Short: "Set the current context",
		Long: `Set the context that commands use by default, in all your terminals. To choose a
context for one terminal, set $MOLDAU_CONTEXT instead.`,
		Example:           "  moldau context use prod\n  moldau context use --none",
		Args:              cmdline.Args(0, 1),
		ValidArgsFunction: c.env.CompleteContexts,
	}
	none := cmd.Flags().Bool("none", false, "use no context by default")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if *none == (len(args) == 1) {
			return cmdline.Usagef("want either the name of a context or --none")
		}
		if *none {
			if err := c.makeCurrent(""); err != nil {
				return err
			}
			return c.out.Write(nil, func() error { return c.env.Printf("No context is current now.") })
		}
		stored, err := c.env.LoadContext(args[0])
		if err == nil {
			err = c.makeCurrent(stored.Name)
		}
		if err != nil {
			return err
		}
		return c.report(stored, "The current context is now %s, at %s.", stored.Name, stored.Brokers())
	}
	return cmd
}

// makeCurrent sets the current context, and warns if the environment takes precedence over it.
func (c *contextCommands) makeCurrent(name string) error {
	if err := c.env.Contexts().SetCurrent(name); err != nil {
		return err
	}
	for _, variable := range []string{cmdline.ContextVariable, cmdline.BrokersVariable, cmdline.ConfigVariable} {
		if c.env.Getenv(variable) != "" {
			c.env.Warning("$" + variable + " takes precedence over the current context: unset it in this terminal")
		}
	}
	return nil
}

// contextView is a context in the output of a command. It has no secrets.
type contextView struct {
	Name string `json:"name"`
	// InUse is true if a command without connection flags uses the context.
	InUse      bool              `json:"inUse"`
	Brokers    string            `json:"brokers"`
	ClusterID  string            `json:"clusterId"`
	Color      string            `json:"color"`
	File       string            `json:"file"`
	Properties map[string]string `json:"properties"`
}

func (c *contextCommands) view(stored *contexts.Context) contextView {
	selection, _ := c.env.Selection() // After an error, no context is in use. 'context current' reports the error.
	return contextView{
		Name: stored.Name, InUse: selection.Context == stored.Name, Brokers: stored.Brokers(),
		ClusterID: stored.ClusterID, Color: stored.Color, File: c.env.Contexts().Path(stored.Name),
		Properties: stored.MaskedProperties(),
	}
}

// report prints a message, or the context with -o json.
func (c *contextCommands) report(stored *contexts.Context, format string, args ...any) error {
	return c.out.Write(c.view(stored), func() error { return c.env.Printf(format, args...) })
}

// loadAll returns the contexts that can be read, and the errors of the others.
func (c *contextCommands) loadAll() (all []*contexts.Context, _ error) {
	names, failures := c.env.Contexts().Names()
	for _, name := range names {
		stored, err := c.env.Contexts().Load(name)
		if err == nil {
			all = append(all, stored)
		}
		failures = errors.Join(failures, err)
	}
	return all, failures
}

func (c *contextCommands) newList() *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List the contexts",
		Long:    "List the contexts. The column IN-USE marks the one that commands use in this terminal.",
		Example: "  moldau context list",
		Args:    cmdline.Args(0, 0),
		RunE: func(*cobra.Command, []string) error {
			all, err := c.loadAll()
			views := []contextView{}
			table := cmdline.NewTable(c.env, "CONTEXT", "IN-USE", "~BROKERS", "CLUSTER-ID")
			for _, stored := range all {
				v, mark := c.view(stored), ""
				if v.InUse {
					mark = c.env.Good("yes")
				}
				views = append(views, v)
				table.Row(v.Name, mark, v.Brokers, v.ClusterID)
			}
			if len(all) == 0 && err == nil {
				c.env.Notef("There are no contexts. 'moldau context create NAME' stores one.")
			}
			return errors.Join(c.out.Write(views, table.WriteUnlessEmpty), err)
		},
	}
}

func (c *contextCommands) newCurrent() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "current",
		Short: "Show which cluster commands use, and why",
		Long: `Show the cluster that a command without connection flags uses in this terminal, and
the source that selects it. The command does not connect.`,
		Example: "  moldau context current\n  moldau context current -q   # for a shell prompt",
		Args:    cmdline.Args(0, 0),
	}
	quiet := cmd.Flags().BoolP("quiet", "q", false, "print only the name of the context, or nothing if none is in use")
	cmdline.OnlyIf(cmd, func([]string) bool { return !c.out.JSON() }, "on JSON output", "quiet")
	cmd.RunE = func(*cobra.Command, []string) error {
		selection, err := c.env.Selection()
		switch {
		case err != nil || *quiet && selection.Context == "":
			return err
		case *quiet:
			return c.env.Printf("%s", selection.Context)
		}
		facts := cmdline.NewFacts(c.env)
		facts.Add("Context", selection.Context)
		facts.Add("Brokers", selection.Brokers)
		facts.Add("Selected by", selection.Source)
		return c.out.Write(selection, facts.Write)
	}
	return cmd
}

func (c *contextCommands) newShow() *cobra.Command {
	return &cobra.Command{
		Use:               "show NAME",
		Aliases:           []string{"describe"},
		Short:             "Show the settings of a context, without its secrets",
		Example:           "  moldau context show prod",
		Args:              cmdline.Args(1, 1),
		ValidArgsFunction: c.env.CompleteContexts,
		RunE: func(_ *cobra.Command, args []string) error {
			stored, err := c.env.LoadContext(args[0])
			if err != nil {
				return err
			}
			v := c.view(stored)
			facts, table := cmdline.NewFacts(c.env), cmdline.NewTable(c.env, "PROPERTY", "~VALUE")
			facts.Add("Context", v.Name)
			facts.Add("Cluster id", v.ClusterID)
			facts.Add("Color", v.Color)
			facts.Add("File", v.File)
			for _, key := range sorts.SortedKeys(v.Properties) {
				table.Row(key, cmdline.Printable(v.Properties[key]))
			}
			return c.out.Write(v, func() error { return errors.Join(facts.Write(), c.env.Printf(""), table.Write()) })
		},
	}
}

func (c *contextCommands) newRename() *cobra.Command {
	return &cobra.Command{
		Use:               "rename NAME NEW_NAME",
		Short:             "Rename a context",
		Example:           "  moldau context rename prod prod-eu",
		Args:              cmdline.Args(2, 2),
		ValidArgsFunction: c.env.CompleteContexts,
		RunE: func(_ *cobra.Command, args []string) error {
			stored, err := c.env.LoadContext(args[0])
			if err == nil {
				err = cmdline.AsUsage(c.env.Contexts().CheckUnused(args[1]))
			}
			if err == nil {
				err = c.env.Contexts().Rename(args[0], args[1])
			}
			if err != nil {
				return err
			}
			stored.Name = args[1]
			return c.report(stored, "Renamed the context %s to %s.", args[0], args[1])
		},
	}
}

func (c *contextCommands) newDelete() *cobra.Command {
	return &cobra.Command{
		Use:               "delete NAME",
		Aliases:           []string{"rm", "remove"},
		Short:             "Delete a context",
		Long:              "Delete a context with its stored credentials. The cluster is not changed.",
		Example:           "  moldau context delete staging",
		Args:              cmdline.Args(1, 1),
		ValidArgsFunction: c.env.CompleteContexts,
		RunE: func(_ *cobra.Command, args []string) error {
			current, err := c.env.Contexts().Current()
			if err == nil {
				err = c.env.Contexts().Delete(args[0])
			}
			if err != nil {
				return err
			}
			if current == args[0] {
				c.env.Notef("No context is current now. 'moldau context current' shows which cluster commands use.")
			}
			return c.out.Write(map[string]string{"name": args[0]}, func() error {
				return c.env.Printf("Deleted the context %s.", args[0])
			})
		},
	}
}
