package cmdline

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/client"
)

// Partitions are the partitions of a flag or an argument, each once and in
// order: 0,3-5.
type Partitions []int32

// NewPartitions adds -p, --partitions to a command. None are all of them.
func NewPartitions(env *Env, cmd *cobra.Command) *Partitions {
	p := new(Partitions)
	cmd.Flags().VarP(p, "partitions", "p", "only these `partitions`, as 0,3-5")
	env.CompleteFlag(cmd, "partitions", cobra.NoFileCompletions)
	return p
}

// Set adds partitions and ranges with commas between.
func (p *Partitions) Set(text string) error {
	parsed, err := client.ParsePartitions(text)
	if err != nil {
		return err
	}
	*p = append(*p, parsed...)
	slices.Sort(*p)
	*p = slices.Compact(*p)
	return nil
}

func (p *Partitions) String() string {
	texts := make([]string, len(*p))
	for i, n := range *p {
		texts[i] = itoa(n)
	}
	return strings.Join(texts, ",")
}

// Type names the value in the help.
func (p *Partitions) Type() string { return "partitions" }
