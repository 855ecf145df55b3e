package schemas

import (
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/schema/registryclient"
)

func (t *commandGroup) newDelete() *cobra.Command {
	var (
		version   string
		permanent bool
	)
	cmd := &cobra.Command{
		Use:     "delete SUBJECT",
		Aliases: []string{"rm", "remove"},
		Short:   "Delete a subject, or one version",
		Long: "Delete a subject or one of its versions. By default this is a soft delete.\nRecords with these " +
			"schema IDs can still be read, and registering the schema\nagain restores its ID.\n\n--permanent removes " +
			"a subject or version that is already soft-deleted. Records\nwith these IDs may then become unreadable, " +
			"so the command asks for confirmation.\nWithout a terminal, confirm with -y.",
		Example: "  moldau schemas delete orders-value --version 3\n" +
			"  moldau schemas delete orders-value --version 3 --permanent",
		Args: cmdline.Args(1, 1),
	}
	cmd.Flags().StringVar(&version, "version", "", "delete only the version with this `number`")
	cmd.Flags().BoolVar(&permanent, "permanent", false, "permanently remove a soft-deleted subject or version")
	confirm := t.registry.NewConfirmation(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		target := registryclient.SubjectPath(args[0])
		description := args[0]
		versions := []int32{0}
		var resp any = &versions
		if cmd.Flags().Changed("version") {
			target = target + "/versions/" + url.PathEscape(version)
			description = "version " + version + " of " + description
			resp = &versions[0]
		}
		var err error
		if permanent {
			description += " permanently"
			err = confirm.Ask(cmd.Context(), "Delete %s? Its records may become unreadable.", description)
		} else {
			err = t.registry.Announce(cmd.Context())
		}
		if err != nil {
			return err
		}
		err = t.client.Do(cmd.Context(), http.MethodDelete, fmt.Sprint(target, "?permanent=", permanent), nil, resp)
		if err != nil {
			return err
		}
		return t.out.Write(versions, func() error { return t.env.Printf("Deleted %s.", description) })
	}
	return cmd
}
