package cli

import (
	"cmp"
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/cli/cmdline"
)

// kafkaVersion is the Apache Kafka release whose protocol, file formats and settings this binary implements.
const kafkaVersion = "4.4"

// versions is the JSON output of 'moldau version'.
type versions struct {
	Moldau string `json:"moldau"`
	// Commit is empty if the build did not record it.
	Commit string `json:"commit"`
	Kafka  string `json:"kafka"`
	Go     string `json:"go"`
}

func newVersions() versions {
	return versions{Moldau: version.Number, Commit: version.Commit(), Kafka: kafkaVersion, Go: runtime.Version()}
}

func (v versions) String() string {
	return fmt.Sprintf("moldau %s (commit %s, Kafka %s)", v.Moldau, cmp.Or(v.Commit, "unknown"), v.Kafka)
}

func newVersion(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  cmdline.Args(0, 0),
	}
	out := cmdline.NewOutput(env, cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		v := newVersions()
		return out.Write(v, func() error { return env.Printf("%s", v) })
	}
	return cmd
}
