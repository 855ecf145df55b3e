package cmdline

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// Partitions is a sorted list of distinct partition numbers, parsed from text such as "0,3-5".
type Partitions []int32

// NewPartitions adds the flag -p, --partitions to cmd. An empty list means all partitions.
func NewPartitions(env *Env, cmd *cobra.Command) *Partitions {
	p := new(Partitions)
	cmd.Flags().VarP(p, "partitions", "p", "use only these `partitions`, such as 0,3-5")
	env.CompleteFlag(cmd, "partitions", cobra.NoFileCompletions)
	return p
}

// Set adds a comma-separated list of partitions and ranges.
func (p *Partitions) Set(text string) error {
	parsed, err := client.ParsePartitions(text)
	if err != nil {
		return err
	}
	*p = append(*p, parsed...)
	sorts.Sort(*p)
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

// Type implements pflag.Value.
func (p *Partitions) Type() string { return "partitions" }
