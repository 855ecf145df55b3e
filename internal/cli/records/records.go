package records

import (
	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
)

// New returns the commands of this package.
func New(env *cmdline.Env) []*cobra.Command {
	return []*cobra.Command{
		newProduce(env, interruptedTimeout), newConsume(env, watchInterval), newFind(env), newCompare(env),
	}
}
