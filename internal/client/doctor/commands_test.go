package doctor_test

import (
	"regexp"
	"testing"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/admin"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/cli/connectors"
	"moldau.dev/moldau/internal/cli/sql"
)

func TestSuggestedCommandsExist(t *testing.T) {
	words := regexp.MustCompile(`'[^']*'|\S+`)
	for _, line := range suggestedCommands() {
		env, root := cmdline.NewEnv(nil, nil, nil), new(cobra.Command)
		root.AddCommand(append(admin.New(env), connectors.New(env), sql.New(env))...)
		cmd, args, err := root.Find(words.FindAllString(line, -1)[1:])
		if err == nil {
			err = cmd.ParseFlags(args)
		}
		if err == nil {
			err = cmd.ValidateArgs(cmd.Flags().Args())
		}
		// 'moldau cluster features' has subcommands, but lists the features without one. 'moldau sql' is similar.
		if err != nil || cmd.HasSubCommands() && cmd.Name() != "features" && cmd.Name() != "sql" {
			t.Errorf("%s is not a complete command: %v", line, err)
		}
	}
}

// suggestedCommands returns the commands of the findings in all scenarios.
func suggestedCommands() (commands []string) {
	for _, s := range scenarios() {
		for _, f := range s.examine().Findings {
			commands = append(commands, f.Command)
		}
	}
	return commands
}
