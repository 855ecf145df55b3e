package schemas

import (
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *tool) newDelete() *cobra.Command {
	var (
		version   string
		permanent bool
	)
	cmd := &cobra.Command{
		Use:     "delete SUBJECT",
		Aliases: []string{"rm", "remove"},
		Short:   "Delete a subject, or one version",
		Long: `Delete a subject, or one version. That hides it: records with its ids can still
be read, and registering the schema again brings its id back.

--permanent removes what has been deleted before. Records with these ids may then
never be read again, so at a terminal it asks, and elsewhere it wants -y.`,
		Example: "  moldau schemas delete orders-value --version 3\n  moldau schemas delete orders-value --version 3 --permanent",
		Args:    cmdline.Args(1, 1),
	}
	cmd.Flags().StringVar(&version, "version", "", "only the version with this `number`")
	cmd.Flags().BoolVar(&permanent, "permanent", false, "remove for good what has been deleted")
	confirm := cmdline.NewConfirmation(t.env, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		target, what, versions := subjectPath(args[0]), args[0], []int32{0}
		var answer any = &versions
		if cmd.Flags().Changed("version") {
			target, what, answer = target+"/versions/"+url.PathEscape(version), "version "+version+" of "+what, &versions[0]
		}
		if permanent {
			what += " for good"
			if err := confirm.Ask(cmd.Context(), "Delete %s, so that its records may never be read again?", what); err != nil {
				return err
			}
		}
		if err := t.ask(cmd.Context(), http.MethodDelete, fmt.Sprint(target, "?permanent=", permanent), nil, answer); err != nil {
			return err
		}
		return t.out.Write(versions, func() error { return t.env.Printf("Deleted %s.", what) })
	}
	return cmd
}
