package cmdline

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client"
)

// Suggest returns a command line, such as "moldau groups delete billing", with the flags that send it to the same
// cluster as the running command. It returns the line unchanged if that command takes no cluster or already names one.
func (e *Env) Suggest(line string) string {
	words := strings.Fields(line)
	if e.conn == nil || len(words) < 2 || slices.Contains(words, "-b") || slices.Contains(words, "--help") {
		return line
	}
	cmd, _, err := e.root.Find(words[1:])
	if err != nil || !cmd.Runnable() || cmd.HasSubCommands() || cmd.Flag("brokers") == nil {
		return line
	}
	return strings.Join(append([]string{line}, e.conn.clusterFlags(cmd)...), " ")
}

// SuggestIn adds the current cluster's connection flags to every single-quoted moldau command in a message. Notef and
// Report call it automatically.
func (e *Env) SuggestIn(message string) string {
	return client.RewriteCommands(message, e.Suggest)
}

// clusterFlags returns the flags that send cmd to the cluster of c. They also repeat what came from the environment,
// because a variable may have been set for a single command. Other properties of -X are left out, because they may
// be secrets.
func (c *Connection) clusterFlags(cmd *cobra.Command) (flags []string) {
	if list, origin := c.brokerList(); origin == fromCommandLine || origin == fromEnvironment {
		flags = append(flags, "-b", human.ShellQuote(list))
	}
	if file, _ := c.configFile(); file != "" {
		flags = append(flags, "--command-config", human.ShellQuote(file))
	}
	// Leave a registry URL with user information out of the suggested command, because it contains a password.
	if url, origin := c.registryURL(); origin != fromFile && url != "" && !strings.Contains(url, "@") {
		if cmd.Parent().PersistentFlags().Lookup("registry") != nil {
			// Suggest --registry only for the schemas subcommands. Other commands use the flag only for some key and
			// value encodings.
			flags = append(flags, "--registry", human.ShellQuote(url))
		}
	}
	return flags
}
