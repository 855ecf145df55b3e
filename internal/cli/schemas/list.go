package schemas

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

func (t *commandGroup) newList() *cobra.Command {
	var deleted bool
	cmd := &cobra.Command{
		Use:     "list [PREFIX]",
		Aliases: []string{"ls"},
		Short:   "List subjects with their latest version",
		Example: "  moldau schemas list\n  moldau schemas list orders --deleted",
		Args:    cmdline.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			versions, err := t.versions(cmd.Context(), append(args, ":*:")[0],
				fmt.Sprint("latestOnly=true&deleted=", deleted))
			if err != nil {
				return err
			}
			return t.writeVersions(versions)
		},
	}
	cmd.Flags().BoolVar(&deleted, "deleted", false, "include soft-deleted subjects")
	return cmd
}

func (t *commandGroup) newVersions() *cobra.Command {
	return &cobra.Command{
		Use:     "versions SUBJECT",
		Short:   "List the versions of a subject, including soft-deleted ones",
		Example: "  moldau schemas versions orders-value",
		Args:    cmdline.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			// Fetch the latest version first. If the argument is a subject alias, the response contains the name of the
			// actual subject.
			var latest catalog.Version
			if err := t.client.Do(cmd.Context(), http.MethodGet,
				registryclient.SubjectPath(args[0])+"/versions/latest?deleted=true", nil, &latest); err != nil {
				return err
			}
			versions, err := t.versions(cmd.Context(), string(latest.Subject), "deleted=true")
			if err != nil {
				return err
			}
			return t.writeVersions(slices.DeleteFunc(versions, func(v catalog.Version) bool {
				return v.Subject != latest.Subject
			}))
		},
	}
}

func (t *commandGroup) versions(ctx context.Context, prefix, query string) ([]catalog.Version, error) {
	const limit = 500
	for all := []catalog.Version{}; ; {
		var page []catalog.Version
		err := t.client.Do(ctx, http.MethodGet, fmt.Sprintf("/schemas?subjectPrefix=%s&%s&offset=%d&limit=%d",
			url.QueryEscape(prefix), query, len(all), limit), nil, &page)
		all = append(all, page...)
		if err != nil || len(page) != limit {
			return all, err
		}
	}
}

func (t *commandGroup) writeVersions(versions []catalog.Version) error {
	return t.out.Write(versions, func() error {
		table := cmdline.NewTable(t.env, "~SUBJECT", ">VERSION", ">ID", "TYPE", "STATE")
		for _, v := range versions {
			table.Row(string(v.Subject), v.Version, v.ID, string(cmp.Or(v.Type, schema.Avro)),
				map[bool]string{false: "live", true: "deleted"}[v.Deleted])
		}
		return table.Write()
	})
}

func (t *commandGroup) newShow() *cobra.Command {
	var version, id, format string
	cmd := &cobra.Command{
		Use:     "show [SUBJECT]",
		Aliases: []string{"get", "describe"},
		Short:   "Print a schema",
		Example: "  moldau schemas show orders-value --version 2\n" +
			"  moldau schemas show --id 7 -o json   # with references, metadata and rules",
		Args: cmdline.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if (id == "") == (len(args) == 0) {
				return cmdline.Usagef("specify either a subject or --id")
			}
			target := "/schemas/ids/" + url.PathEscape(id)
			if _, ok := schema.ParseGUID(id); ok {
				target = "/schemas/guids/" + id
			} else if id == "" {
				target = registryclient.SubjectPath(args[0]) + "/versions/" + url.PathEscape(version)
			}
			var resp map[string]any
			err := t.client.Do(cmd.Context(), http.MethodGet,
				fmt.Sprintf("%s?format=%s&deleted=%t", target, url.QueryEscape(format), version != "latest"),
				nil, &resp)
			if err != nil {
				return err
			}
			return t.out.Write(resp, func() error {
				text, indented := fmt.Sprint(resp["schema"]), new(bytes.Buffer)
				if json.Indent(indented, []byte(text), "", "  ") == nil {
					text = indented.String()
				}
				return t.env.Printf("%s", strings.TrimSpace(text))
			})
		},
	}
	cmd.Flags().StringVar(&version, "version", "latest", "version `number`")
	cmd.Flags().StringVar(&id, "id", "", "schema `id` or GUID, as found in records")
	cmd.Flags().StringVar(&format, "format", "",
		"output `format`: resolved (Avro), serialized or ignore_extensions (Protobuf)")
	cmdline.Excludes(cmd, "id", "version")
	return cmd
}
