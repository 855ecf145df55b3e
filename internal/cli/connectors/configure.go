package connectors

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/propfile"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/schema/registryclient"
)

const fileHelp = `FILE has the JSON of Kafka Connect's REST API, {"name": ..., "config": {...}}.
It may also have only the configuration, as JSON or as a properties file, with
the name among its settings. The file name - reads standard input.`

// readFile reads a file, or standard input for the name "-".
func (g *commandGroup) readFile(name string) ([]byte, error) {
	if name == "-" {
		return io.ReadAll(g.env.In)
	}
	return os.ReadFile(name)
}

// readConnector reads a connector in one of the formats of fileHelp, and applies settings of the form key=value.
func (g *commandGroup) readConnector(file string, settings []string) (c api.CreateRequest, _ error) {
	text, err := g.readFile(file)
	if err != nil {
		return c, err
	}
	text = bytes.TrimPrefix(text, []byte("\ufeff")) // Some editors on Windows write a byte order mark.
	if len(bytes.TrimSpace(text)) == 0 && len(settings) == 0 {
		return c, fmt.Errorf("%s is empty", file)
	}
	c, err = parseConnector(text)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return c, fmt.Errorf("%s, line %d: %w", file, 1+bytes.Count(text[:syntax.Offset], []byte("\n")), err)
	} else if err != nil {
		return c, fmt.Errorf("%s: %w", file, err)
	}
	patch, err := parseSettings(settings)
	if name := patch["name"]; name != nil {
		c.Name = *name
	}
	c.Config = patch.Apply(c.Config)
	c.Name = cmp.Or(c.Name, c.Config["name"])
	if c.Name == "" && err == nil {
		err = cmdline.WithHint(fmt.Errorf("%s does not name the connector", file), "add a name, or pass -c name=NAME")
	}
	return c, err
}

func parseConnector(text []byte) (c api.CreateRequest, err error) {
	switch start := bytes.TrimSpace(text); {
	case bytes.HasPrefix(start, []byte("[")):
		return c, errors.New("the file has a JSON array, but must have one connector")
	case !bytes.HasPrefix(start, []byte("{")):
		c.Config, err = propfile.ParseMap(text)
		return c, err
	}
	if err := json.Unmarshal(text, &c); err != nil || c.Config != nil {
		return c, err
	}
	if err := json.Unmarshal(text, &c.Config); err != nil {
		return c, fmt.Errorf(`there is no field "config", so each field is read as a setting: %w`, err)
	}
	return c, nil
}

func parseSettings(settings []string) (api.Patch, error) {
	patch := api.Patch{}
	for _, setting := range settings {
		key, value, ok := strings.Cut(setting, "=")
		if !ok {
			return nil, cmdline.Usagef("-c %s is not of the form key=value", setting)
		}
		patch[key] = &value
	}
	return patch, nil
}

func addSettingsFlag(cmd *cobra.Command, settings *[]string) {
	cmd.Flags().StringArrayVarP(settings, "config", "c", nil, "set `key=value` in the configuration (repeatable)")
}

func (g *commandGroup) newCreate() *cobra.Command {
	var settings []string
	var replace bool
	cmd := &cobra.Command{
		Use:   "create FILE",
		Short: "Create a connector",
		Long:  "Create a connector, and wait briefly until its tasks run.\n\n" + fileHelp,
		Example: "  moldau connectors create orders.json\n" +
			"  moldau connectors create orders.json --replace -c tasks.max=4",
		Args: cmdline.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			c, err := g.readConnector(args[0], settings)
			if err != nil {
				return err
			}
			if replace && g.get(ctx, pathOf(c.Name)+"/status", nil) == nil {
				return g.change(ctx, http.MethodPut, c.Name, c.Config)
			}
			err = g.send(ctx, http.MethodPost, "/connectors", c, nil)
			if registryclient.StatusOf(err) == http.StatusConflict && !replace {
				return cmdline.WithHint(err, "pass --replace to change its configuration")
			} else if err != nil {
				return err
			}
			return g.reportStart(ctx, "Created", c.Name)
		},
	}
	addSettingsFlag(cmd, &settings)
	cmd.Flags().BoolVar(&replace, "replace", false, "replace the configuration if the connector exists")
	return cmd
}

func (g *commandGroup) newAlter() *cobra.Command {
	var settings, deleted []string
	var takesOver bool
	cmd := &cobra.Command{
		Use:               "alter NAME",
		Short:             "Change settings of a connector",
		Long:              "Change settings of a connector. Its tasks restart and continue at their offsets.",
		Example:           "  moldau connectors alter orders -c errors.tolerance=all --delete-config tasks.max",
		Args:              cmdline.Args(1, 1),
		ValidArgsFunction: g.completeNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			patch, err := parseSettings(settings)
			if err != nil {
				return err
			}
			for _, key := range deleted {
				patch[key] = nil
			}
			if len(patch) == 0 && !takesOver {
				return cmdline.Usagef("specify -c or --delete-config")
			}
			return g.change(cmd.Context(), http.MethodPatch, args[0], patch)
		},
	}
	addSettingsFlag(cmd, &settings)
	cmd.Flags().StringSliceVar(&deleted, "delete-config", nil, "remove the setting with this `key` (repeatable)")
	cmd.Flags().BoolVar(&takesOver, "take-over", false, "become the connector's creator, even without a change")
	return cmd
}

func (g *commandGroup) change(ctx context.Context, method, name string, body any) error {
	var changed api.Connector
	if err := g.send(ctx, method, pathOf(name)+"/config", body, &changed); err != nil {
		return err
	}
	// The statuses may still be those of the old tasks, so waiting for them would prove nothing.
	return g.out.Write(changed, func() error { return g.env.Printf("Changed the connector %s.", name) })
}

func (g *commandGroup) newTry() *cobra.Command {
	var settings []string
	var limit int
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "try FILE",
		Short: "Show the first records of a connector, and write nothing",
		Long: "Show the first records of a connector after its transforms. A source starts\n" +
			"without offsets. A sink reads its topics from the start, and does not connect\n" +
			"to its target. Nothing is written, created or acknowledged.\n\n" + fileHelp,
		Example: "  moldau connectors try orders.json\n  moldau connectors try orders.json -n 100 -o json",
		Args:    cmdline.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := g.readConnector(args[0], settings)
			if err != nil {
				return err
			}
			var samples api.Samples
			target := fmt.Sprintf("/moldau/try?limit=%d&wait=%dms", limit, wait.Milliseconds())
			err = g.send(cmd.Context(), http.MethodPost, target, c, &samples)
			if registryclient.StatusOf(err) == http.StatusNotFound {
				return errors.New("only Moldau's workers can try a connector")
			} else if err != nil {
				return err
			}
			if len(samples.Records) == 0 {
				g.env.Notef("The connector has found no record within %s, or its transforms have dropped all records.",
					human.Duration(wait))
			}
			return g.out.Write(samples.Records, func() error { return g.writeSamples(samples) })
		},
	}
	addSettingsFlag(cmd, &settings)
	cmd.Flags().IntVarP(&limit, "max-messages", "n", 10, "stop after this `number` of records")
	cmd.Flags().DurationVar(&wait, "wait", 5*time.Second, "stop after this `duration` if there are fewer records")
	return cmd
}

func (g *commandGroup) writeSamples(samples api.Samples) error {
	var failure error
	for _, r := range samples.Records {
		line := fmt.Sprintf("%s  %s  %s", g.env.Key(r.Topic), r.Key, r.Value)
		if r.Headers != nil {
			headers, _ := json.Marshal(r.Headers) // They have just been decoded from JSON.
			line += "  " + g.env.Faint(string(headers))
		}
		if r.Error != "" {
			line += "\n  " + g.env.Bad("error:") + " " + r.Error
			failure = fmt.Errorf("a record has failed: %w", cmdline.ErrReported)
		}
		if err := g.env.Printf("%s", line); err != nil {
			return err
		}
	}
	return failure
}
