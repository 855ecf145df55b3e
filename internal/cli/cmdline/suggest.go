package cmdline

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client"
)

// Suggest appends the connection flags of the running command to a command line that a hint suggests, such as "moldau
// groups delete billing". The suggested command then connects to the same cluster. Suggest returns the line unchanged
// if it already has -b or --context, or needs no cluster.
func (e *Env) Suggest(line string) string {
	words := strings.Fields(line)
	isFinal := func(word string) bool { return word == "-b" || word == "--context" || word == "--help" }
	if e.conn == nil || len(words) < 2 || slices.ContainsFunc(words, isFinal) {
		return line
	}
	cmd, args, err := e.root.Find(words[1:])
	// A command that has subcommands is complete if a flag follows it, as in "moldau sql -e STATEMENT".
	hasFlag := len(args) > 0 && strings.HasPrefix(args[0], "-")
	if err != nil || !cmd.Runnable() || cmd.HasSubCommands() && !hasFlag || cmd.Flag("context") == nil {
		return line
	}
	return strings.Join(append([]string{line}, e.conn.clusterFlags(cmd)...), " ")
}

// SuggestIn adds the current cluster's connection flags to every single-quoted moldau command in a message. Notef and
// Report call it automatically.
func (e *Env) SuggestIn(message string) string {
	return client.RewriteCommands(message, e.Suggest)
}

// clusterFlags returns the flags that make cmd connect to the same cluster as c. They include settings from environment
// variables, which the user may have set for one command only, and the current context, which may change. Other -X
// properties are omitted, because they may contain secrets.
func (c *Connection) clusterFlags(cmd *cobra.Command) (flags []string) {
	switch list, origin := c.brokerList(); {
	case c.context != nil:
		flags = append(flags, "--context", c.context.Name)
	case len(c.contextNames) > 0: // The command has failed before it has read the context.
		return []string{"--context", human.ShellQuote(c.contextNames[0])}
	case origin == fromCommandLine || origin == fromEnvironment:
		flags = append(flags, "-b", human.ShellQuote(list))
	}
	if file, _ := c.configFile(); file != "" {
		flags = append(flags, "--command-config", human.ShellQuote(file))
	}
	for _, service := range c.services {
		// Leave a URL with user information out of the suggested command, because it contains a password.
		url, origin := service.namedURL()
		// Add the flag only if the suggested command belongs to the service's group, such as 'moldau schemas'. Other
		// commands may reject it.
		if origin != fromFile && url != "" && !strings.Contains(url, "@") &&
			(cmd.Name() == service.name && cmd.Flag(service.flagName) != nil ||
				cmd.Parent().PersistentFlags().Lookup(service.flagName) != nil) {
			flags = append(flags, "--"+service.flagName, human.ShellQuote(url))
		}
	}
	return flags
}
