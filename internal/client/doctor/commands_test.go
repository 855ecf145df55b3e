package doctor_test

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/admin"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/cli/connectors"
	"moldau.dev/moldau/internal/client/doctor"
)

func TestSuggestedCommandsExist(t *testing.T) {
	for _, line := range doctor.SuggestedCommands() {
		env, root := cmdline.NewEnv(nil, nil, nil), new(cobra.Command)
		root.AddCommand(append(admin.New(env), connectors.New(env))...)
		cmd, args, err := root.Find(strings.Fields(line)[1:])
		if err == nil {
			err = cmd.ParseFlags(args)
		}
		if err == nil {
			err = cmd.ValidateArgs(cmd.Flags().Args())
		}
		// 'moldau cluster features' has subcommands, but lists the features without one.
		if err != nil || cmd.HasSubCommands() && cmd.Name() != "features" {
			t.Errorf("%s is not a complete command: %v", line, err)
		}
	}
}
