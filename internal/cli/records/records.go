package records

import (
	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
)

// New returns the commands of this package.
func New(env *cmdline.Env) []*cobra.Command {
	return []*cobra.Command{
		NewProduce(env, interruptedTimeout), NewConsume(env, watchInterval), newFind(env), newCompare(env),
	}
}
