package schemas

import (
	"encoding/json"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/serde"
)

func (t *commandGroup) newSample() *cobra.Command {
	return &cobra.Command{
		Use:   "sample SUBJECT",
		Short: "Print a value that matches a schema",
		Long: "Print a value that matches the latest version of a subject, as one line of JSON.\n" +
			"Edit it, and pass it to 'moldau produce'.",
		Example: "  moldau schemas sample orders-value | moldau produce orders",
		Args:    cmdline.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			schemas := serde.NewSchemas(cmd.Context(), new(serde.Cache), t.client.Transport)
			latest, err := schemas.Version(args[0], -1)
			if err != nil {
				return err
			}
			parsed, err := schemas.ByID(schema.ID{Number: latest.ID}, args[0])
			if err != nil {
				return err
			}
			sample, err := parsed.Sample(t.env.Now())
			if err != nil {
				return err
			}
			return t.out.Write(json.RawMessage(sample), func() error { return t.env.Printf("%s", sample) })
		},
	}
}
