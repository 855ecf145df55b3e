package cli

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpWidth is the column at which the descriptions of flags wrap, like the rest of the help.
const helpWidth = 100

// printUsage prints the part of a command's help that follows its description. Unlike cobra's default, it wraps the
// descriptions of flags. A template could do that too, but it would keep unused methods in the binary (ADR 3).
func printUsage(cmd *cobra.Command) error {
	var sections []string
	add := func(title, body string) {
		if body != "" {
			sections = append(sections, title+"\n"+body)
		}
	}
	// These calls also merge the inherited flags, which UseLine depends on.
	local, inherited := cmd.LocalFlags(), cmd.InheritedFlags()
	var forms []string
	if cmd.Runnable() {
		forms = append(forms, "  "+cmd.UseLine())
	}
	if cmd.HasAvailableSubCommands() {
		forms = append(forms, "  "+cmd.CommandPath()+" [command]")
	}
	add("Usage:", strings.Join(forms, "\n"))
	if len(cmd.Aliases) > 0 {
		add("Aliases:", "  "+cmd.NameAndAliases())
	}
	add("Examples:", cmd.Example)
	ungrouped := "Available Commands:"
	for _, group := range cmd.Groups() {
		add(group.Title, listCommands(cmd, group.ID))
		ungrouped = "Additional Commands:"
	}
	add(ungrouped, listCommands(cmd, ""))
	add("Flags:", listFlags(local))
	add("Global Flags:", listFlags(inherited))
	if cmd.HasAvailableSubCommands() {
		sections = append(sections,
			fmt.Sprintf(`Use "%s [command] --help" for more information about a command.`, cmd.CommandPath()))
	}
	_, err := fmt.Fprintln(cmd.OutOrStderr(), strings.Join(sections, "\n\n"))
	return err
}

// listCommands returns one line for each subcommand of cmd in a group.
func listCommands(cmd *cobra.Command, group string) string {
	var lines []string
	for _, child := range cmd.Commands() {
		if child.GroupID == group && (child.IsAvailableCommand() || child.Name() == "help") {
			lines = append(lines, fmt.Sprintf("  %-*s %s", child.NamePadding(), child.Name(), child.Short))
		}
	}
	return strings.Join(lines, "\n")
}

func listFlags(flags *pflag.FlagSet) string {
	shown := pflag.NewFlagSet("", pflag.ContinueOnError)
	shown.SortFlags = flags.SortFlags
	flags.VisitAll(func(f *pflag.Flag) {
		copied := *f
		if f.Value.Type() == "bool" {
			copied.Value = plainSwitch{f.Value}
		}
		shown.AddFlag(&copied)
	})
	return strings.TrimRightFunc(shown.FlagUsagesWrapped(helpWidth), unicode.IsSpace)
}

// plainSwitch hides the method IsBoolFlag, for which pflag would append "[=true|false]" to the name of every switch.
type plainSwitch struct{ pflag.Value }
