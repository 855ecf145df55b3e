package schemas

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newConfig() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config [SUBJECT]",
		Short: "Show or set compatibility and mode",
		Long: "Show or set the compatibility and mode of a subject. Without a subject, show or\nset the defaults. " +
			"An empty value removes a setting.",
		Example: "  moldau schemas config orders-value --compatibility full_transitive\n" +
			"  moldau schemas config --mode readonly",
		Args: cmdline.Args(0, 1),
	}
	flags := cmd.Flags()
	flags.String("compatibility", "", "`level`: backward, forward or full, each also with _transitive, or none")
	flags.String("policy", "",
		"`policy` for JSON Schema: strict, or lenient to allow adding and removing optional properties")
	flags.String("group", "", "compare only versions with the same value of this metadata `property`")
	flags.String("alias", "", "make the subject an alias of this `subject`")
	mode := flags.String("mode", "", "`mode`: readwrite, readonly or import")
	cmdline.AllowEmpty(flags, "compatibility", "policy", "group", "alias", "mode")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		ctx := cmd.Context()
		scope := ""
		changes := map[string]any{}
		if len(args) > 0 {
			scope = "/" + url.PathEscape(args[0])
		}
		for name, field := range map[string]string{
			"compatibility": "compatibility",
			"policy":        "compatibilityPolicy",
			"group":         "compatibilityGroup",
			"alias":         "alias",
		} {
			if value := flags.Lookup(name).Value.String(); value != "" {
				changes[field] = value
			} else if flags.Changed(name) {
				changes[field] = nil
			}
		}
		if len(changes) > 0 {
			err = t.client.Do(ctx, http.MethodPut, "/config"+scope, changes, new(any))
		}
		if err == nil && *mode != "" {
			err = t.client.Do(ctx, http.MethodPut, "/mode"+scope,
				map[string]string{"mode": strings.ToUpper(*mode)}, new(any))
		} else if err == nil && flags.Changed("mode") {
			err = t.client.Do(ctx, http.MethodDelete, "/mode"+scope, nil, new(any))
		}
		if err != nil {
			return err
		}
		return t.showConfig(ctx, scope)
	}
	return cmd
}

func (t *commandGroup) showConfig(ctx context.Context, scope string) error {
	var settings map[string]any
	for _, resource := range []string{"/config", "/mode"} {
		if err := t.client.Do(ctx, http.MethodGet, resource+scope+"?defaultToGlobal=true", nil, &settings); err != nil {
			return err
		}
	}
	return t.out.Write(settings, func() error {
		facts := cmdline.NewFacts(t.env)
		for _, name := range sorts.SortedKeys(settings) {
			if _, nested := settings[name].(map[string]any); nested {
				settings[name] = "(use -o json to see it)"
			}
			facts.Add(name, settings[name])
		}
		return facts.Write()
	})
}
