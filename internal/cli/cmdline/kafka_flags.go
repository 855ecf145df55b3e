package cmdline

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// kafkaFlags maps flag names of Kafka's tools to the names that Moldau uses.
var kafkaFlags = map[string]string{
	"bootstrap-server": "brokers", "broker-list": "brokers",
	"command-property": "property", "consumer-property": "property", "producer-property": "property",
	"isolation-level":    "isolation",
	"max-messages":       "number",
	"replication-factor": "replicas",
}

// AcceptKafkaFlags makes root and all its subcommands accept the flag names of Kafka's tools as aliases.
func AcceptKafkaFlags(root *cobra.Command) {
	root.SetGlobalNormalizationFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if alias, ok := kafkaFlags[name]; ok {
			name = alias
		}
		return pflag.NormalizedName(name)
	})
}

// AddNameFlag adds a hidden flag whose values are prepended to the positional arguments of cmd, so that --topic orders
// works as in Kafka's tools. It does nothing if cmd already has a flag with that name.
func AddNameFlag(cmd *cobra.Command, flag string) {
	if cmd.Flags().Lookup(flag) != nil {
		return
	}
	var names []string
	cmd.Flags().StringArrayVar(&names, flag, nil, "")
	_ = cmd.Flags().MarkHidden(flag) // MarkHidden fails only for an unknown flag.
	check, run := cmd.Args, cmd.RunE
	if check != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error { return check(cmd, slices.Concat(names, args)) }
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return run(cmd, slices.Concat(names, args)) }
}
