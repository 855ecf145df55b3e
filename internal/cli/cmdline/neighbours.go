package cmdline

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// kafkaFlags are flags of Kafka's own tools and what they are called here.
var kafkaFlags = map[string]string{
	"bootstrap-server": "brokers", "broker-list": "brokers",
	"command-property": "property", "consumer-property": "property", "producer-property": "property",
	"isolation-level":    "isolation",
	"max-messages":       "number",
	"replication-factor": "replicas",
}

// KafkaFlags has all commands below root understand the names that Kafka's tools give
// to their flags.
func KafkaFlags(root *cobra.Command) {
	root.SetGlobalNormalizationFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if here, ok := kafkaFlags[name]; ok {
			name = here
		}
		return pflag.NormalizedName(name)
	})
}

// NamedBy has a command take what its first arguments name by a flag too, as Kafka's
// tools do: --topic orders. A flag of that name that the command has stays what it is.
func NamedBy(cmd *cobra.Command, flag string) {
	if cmd.Flags().Lookup(flag) != nil {
		return
	}
	var names []string
	cmd.Flags().StringArrayVar(&names, flag, nil, "")
	_ = cmd.Flags().MarkHidden(flag) // It was added above.
	check, run := cmd.Args, cmd.RunE
	if check != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error { return check(cmd, slices.Concat(names, args)) }
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return run(cmd, slices.Concat(names, args)) }
}
