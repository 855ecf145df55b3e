package cmdline

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/contexts"
	"moldau.dev/moldau/internal/kafka/config"
)

// This file decides whether a Connection uses a context. The rule is that an address and its credentials come from the
// same place. A context is therefore used either completely or not at all, and it is combined with another setting only
// if the command line names both. A command fails where it would have to guess.

// ContextVariable is the environment variable that names a context if --context is not set.
const ContextVariable = "MOLDAU_CONTEXT"

// Contexts returns the user's contexts.
func (e *Env) Contexts() contexts.Store { return contexts.NewStore(e.Getenv) }

// CompleteContexts completes the names of contexts that are not yet among the arguments.
func (e *Env) CompleteContexts(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	names, _ := e.Contexts().Names() // A message would garble the user's command line.
	return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(args, name) }),
		cobra.ShellCompDirectiveNoFileComp
}

// LoadContext reads a context that the user has named. An unknown name is a usage error.
func (e *Env) LoadContext(name string) (*contexts.Context, error) {
	stored, err := e.Contexts().Load(name)
	if errors.Is(err, contexts.ErrNotFound) {
		err = AsUsage(err)
	}
	return stored, err
}

// ContextNames returns the values of --context. Only a command that calls this method accepts more than one, and it
// must then connect through ForContext.
func (c *Connection) ContextNames() []string { return c.contextNames }

// Context returns the context that the connection uses, or nil if it uses none.
func (c *Connection) Context() (*contexts.Context, error) {
	_, err := c.settings()
	return c.context, err
}

// RegistryURL returns the URL in the property schema.registry.url, or "" if it is not set. The URL is meant for the
// requests of other users, so it must not contain a password.
func (c *Connection) RegistryURL() (string, error) {
	s, err := c.settings()
	if err != nil {
		return "", err
	}
	switch first, _, _ := strings.Cut(s.values[registryPrefix+"url"], ","); {
	case first == "":
		return "", nil
	case strings.Contains(first, "@"):
		return "", WithHint(Usagef("every user would act with the password in %surl", registryPrefix),
			"move the user and the password to basic.auth.user.info")
	default:
		return baseURL(first), nil
	}
}

// ForContext returns a separate connection that takes its settings only from a context.
func (c *Connection) ForContext(stored *contexts.Context) *Connection {
	other := newConnection(c.env.withoutClusterVariables(), nil)
	other.verbosity, other.context = c.verbosity, stored
	return other
}

// withoutClusterVariables returns a copy of e without Moldau's environment variables, such as $MOLDAU_CONFIG and
// $MOLDAU_REGISTRY_TOKEN. They may describe another cluster than a context does.
func (e *Env) withoutClusterVariables() *Env {
	isolated := *e
	isolated.Getenv = func(name string) string {
		if strings.HasPrefix(name, "MOLDAU_") && name != contexts.DirVariable {
			return ""
		}
		return e.Getenv(name)
	}
	return &isolated
}

// readSources selects the context, if any, and reads the properties of the context or of the file into fileValues.
func (c *Connection) readSources() error {
	if c.context == nil && !c.ignoresContexts {
		if err := c.selectContext(); err != nil {
			return err
		}
	}
	if c.context == nil {
		return c.readFile()
	}
	if c.file == "" {
		c.fileValues = maps.Clone(c.context.Properties)
		if err := resolveProperties(c.fileValues); err != nil {
			return Usagef("context %s: %w", c.context.Name, err)
		}
		return nil
	}
	// The file replaces all properties of the context but its address, so that two identities are never mixed.
	if err := c.readFile(); err != nil {
		return err
	}
	if list, ok := c.fileValues[bootstrapServers]; ok && cleanList(list) != cleanList(c.context.Brokers()) {
		return WithHint(Usagef("%s names other brokers than the context %s", c.file, c.context.Name),
			"leave out --context or --command-config")
	}
	return nil
}

// selectContext sets c.context if the command uses a context.
func (c *Connection) selectContext() (err error) {
	name, source := "", "--context"
	switch {
	case len(c.contextNames) > 1:
		return Usagef("--context is given more than once, but this command uses one cluster")
	case len(c.contextNames) == 1 && c.hasBrokersFlag():
		return WithHint(Usagef("--context and -b or -X %s exclude each other", bootstrapServers),
			"the credentials of a context are sent only to its own brokers: leave out one of the flags")
	case len(c.contextNames) == 1:
		name = c.contextNames[0]
	case c.hasBrokersFlag():
		return nil
	default:
		if name, source, err = c.implicitContext(); name == "" || err != nil {
			return err
		}
	}
	stored, err := c.env.LoadContext(name)
	if err != nil {
		return fmt.Errorf("%s: %w", source, err)
	}
	if len(c.contextNames) == 0 {
		if err := c.checkServiceURLs(stored); err != nil {
			return err
		}
	}
	c.context, c.contextSource, c.env = stored, source, c.env.withoutClusterVariables()
	return nil
}

// hasBrokersFlag reports whether -b or -X bootstrap.servers is given, even with an empty value.
func (c *Connection) hasBrokersFlag() bool {
	return len(c.brokers) > 0 || c.hasProperty(bootstrapServers)
}

// implicitContext returns the context for a command line without --context and -b, and the source that selects it. The
// name is empty if the command uses no context.
func (c *Connection) implicitContext() (name, source string, err error) {
	if err := c.readFile(); err != nil {
		return "", "", err
	}
	_, origin := c.brokerList()
	if origin == fromFile && c.file != "" {
		return "", "", nil
	}
	name, source = c.env.Getenv(ContextVariable), "$"+ContextVariable
	for _, other := range []string{BrokersVariable, ConfigVariable} {
		if name != "" && c.env.Getenv(other) != "" {
			return "", "", WithHint(Usagef("both $%s and $%s are set", ContextVariable, other),
				"unset one of them, or choose the cluster with --context or -b")
		}
	}
	if origin != fromDefault {
		return "", "", nil
	}
	if name == "" {
		source = "the current context"
		if name, err = c.env.Contexts().Current(); err != nil {
			return "", "", err
		}
	}
	if file, _ := c.configFile(); file != "" && name != "" {
		return "", "", WithHint(Usagef("%s names no brokers, and may not belong to the context %s", file, name),
			"name the brokers with -b, or pass both --context %s and --command-config %s", name, file)
	}
	return name, source, nil
}

// checkServiceURLs returns an error if a flag or a variable names an HTTP service that the context does not name. The
// service may belong to another cluster, and the user may have forgotten that a context is in use.
func (c *Connection) checkServiceURLs(stored *contexts.Context) error {
	for _, r := range c.services {
		url, origin := r.namedURL()
		if url == "" || url == stored.Properties[r.prefix+"url"] {
			continue
		}
		const problem = "%s names a %s that may not belong to the context %s"
		if origin == fromEnvironment {
			return WithHint(Usagef(problem, "$"+r.variable, r.title, stored.Name),
				"unset the variable, or choose the cluster with --context %s or -b", stored.Name)
		}
		return WithHint(Usagef(problem, "the command line", r.title, stored.Name),
			"add --context %s to use it with the credentials of the context, or name its cluster with -b", stored.Name)
	}
	return nil
}

// CopyTo stores the connection's settings in a context. A new context, which has no properties, gets the settings that
// a command would use, also from environment variables. In an existing one, only the flags change something: a file
// replaces all properties, and -X and -b replace single ones. c must come from NewConnectionWithoutContext.
func (c *Connection) CopyTo(stored *contexts.Context) error {
	brokers := stored.Brokers()
	if brokers != "" {
		c.env = c.env.withoutClusterVariables()
	}
	values, err := c.readProperties()
	if err != nil {
		return err
	}
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	if c.unresolved != nil {
		clear(stored.Properties)
	}
	// Keep the references to config providers, so that a secret from another file or a variable is not copied.
	for key, value := range c.unresolved {
		if _, isUsed := values[key]; isUsed || strings.HasPrefix(key, "config.providers") {
			stored.Set(key, strings.TrimSpace(value), dir)
		}
	}
	for _, pair := range c.pairs {
		key, _, _ := config.CutSetting(pair)
		if err := c.set(new(settings), key, values[key]); err != nil {
			return err
		}
		stored.Set(key, values[key], dir)
	}
	if list, origin := c.brokerList(); origin != fromDefault || brokers == "" {
		brokers = list
	}
	stored.Set(bootstrapServers, brokers, dir)
	return nil
}

// Selection describes the cluster that a command connects to.
type Selection struct {
	// Context is empty if the command uses no context.
	Context string `json:"context"`
	Brokers string `json:"brokers"`
	// Source names the flag, the variable or the file that has selected the cluster.
	Source string `json:"source"`
}

// Selection returns the cluster of a command without connection flags. It does not connect.
func (e *Env) Selection() (Selection, error) {
	c := newConnection(e, nil)
	if err := c.readSources(); err != nil {
		return Selection{}, err
	}
	return c.selection(), nil
}

// SelectsCluster reports whether an environment variable or the current context applies to a command without
// connection flags.
func (e *Env) SelectsCluster() bool {
	current, _ := e.Contexts().Current() // The commands that need the context report the error.
	return cmp.Or(e.Getenv(BrokersVariable), e.Getenv(ConfigVariable), e.Getenv(ContextVariable), current) != ""
}

// selection may be called only after readSources.
func (c *Connection) selection() Selection {
	list, origin := c.brokerList()
	s := Selection{Brokers: list}
	switch {
	case c.context != nil:
		s.Context, s.Source = c.context.Name, cmp.Or(c.contextSource, "context "+c.context.Name)
	case origin == fromCommandLine:
		s.Source = "the command line"
	case origin == fromFile:
		file, _ := c.configFile()
		s.Source = cmp.Or(file, "the client properties")
	case origin == fromEnvironment:
		s.Source = "$" + BrokersVariable
	default:
		s.Source = "the default"
	}
	return s
}
