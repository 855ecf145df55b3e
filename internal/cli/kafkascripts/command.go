package kafkascripts

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

// NewCommand returns the command 'moldau scripts'.
func NewCommand(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "scripts",
		Short: "Use Kafka's scripts, such as kafka-topics.sh, without a JVM",
		Long: `When this binary is called by the name of one of Kafka's scripts, with or without
".sh", it takes Kafka's flags and prints Kafka's output. Use the scripts for
existing health checks, init containers and runbooks.`,
		Args: cmdline.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newInstall(env), newList(env), newRun())
	return cmd
}

func newInstall(env *cmdline.Env) *cobra.Command {
	var opts InstallOptions
	cmd := &cobra.Command{
		Use:   "install DIR",
		Short: "Create the scripts in a directory, as links to this binary",
		Long: `Create a symbolic link to this binary for each script, with and without ".sh".
The directory is created if necessary. If it already has another file with one of
the names, the command changes nothing, unless you pass --force.

Kafka's other scripts are linked too, and print their replacement. These links
never replace a file.`,
		Example: `  moldau scripts install ~/.local/bin`,
		Args:    cmdline.Args(1, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			binary, err := os.Executable()
			if err != nil {
				return fmt.Errorf("find the path of this binary: %w", err)
			}
			n, err := Install(binary, args[0], opts)
			if err != nil {
				return err
			}
			if n == 0 {
				return env.Printf("The scripts are already installed in %s.", args[0])
			}
			return env.Printf("Created %s in %s.", human.Count(n, "link"), args[0])
		},
	}
	cmd.Flags().BoolVar(&opts.Force, "force", false, "replace other files that have the name of a script")
	return cmd
}

// listEntry is an element of the JSON output of 'moldau scripts list'.
type listEntry struct {
	Name       string `json:"name"`
	Equivalent string `json:"equivalent"`
	Summary    string `json:"summary"`
}

func newList(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the scripts and the corresponding moldau commands",
		Example: `  moldau scripts list`,
		Args:    cmdline.Args(0, 0),
	}
	out := cmdline.NewOutput(env, cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		var entries []listEntry
		table := cmdline.NewTable(env, "SCRIPT", "EQUIVALENT", "~PURPOSE")
		for _, s := range allScripts() {
			entries = append(entries, listEntry{s.name, s.equivalent, s.summary})
			table.Row(s.name, s.equivalent, s.summary)
		}
		return out.Write(entries, table.Write)
	}
	return cmd
}

// newRun returns 'moldau scripts run'. The caller of cobra passes valid script names to Run, so this command only
// provides the help and reports unknown names.
func newRun() *cobra.Command {
	cmd := &cobra.Command{
		Use:       "run SCRIPT [ARGUMENT...]",
		Short:     "Run a script without installing it",
		Example:   `  moldau scripts run kafka-topics --bootstrap-server localhost:9092 --list`,
		Args:      cmdline.Args(1, cmdline.Many),
		ValidArgs: LinkNames(),
		RunE:      func(_ *cobra.Command, args []string) error { return unknownScript(args[0]) },
	}
	cmd.Flags().SetInterspersed(false)
	return cmd
}
