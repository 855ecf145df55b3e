package console

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/admin"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/service"
)

const (
	// commandTimeout leaves time to tell of it.
	commandTimeout = service.Timeout * 5 / 6
	// maxArgs bounds the arguments of a command.
	maxArgs = 16
)

// output is what a command has printed, in JSON. It has a Problem beside its Result if it has failed in part.
type output struct {
	Result  json.RawMessage `json:"result,omitempty"`
	Problem string          `json:"problem,omitempty"`
}

// run runs the command that the path names. The query has its flags, and its arguments as arg;
// the body of a POST may have its standard input as input.
func (c *console) run(r *http.Request, id *service.Identity) (any, error) {
	name, query := r.PathValue("noun")+" "+r.PathValue("verb"), r.URL.Query()
	cmd, ok := commands()[name]
	if !ok {
		return nil, service.Errorf(http.StatusNotFound, "The console does not run 'moldau %s': run it in a shell", name)
	}
	flags, err := cmd.flagsOf(query)
	if err != nil {
		return nil, err
	}
	var body struct{ Input string }
	if err := service.ReadJSON(r, &body); err != nil {
		return nil, err
	}
	if cmd.changes && !query.Has("dry-run") {
		if r.Method != http.MethodPost {
			return nil, service.Errorf(http.StatusMethodNotAllowed, "'moldau %s' changes the cluster: use POST", name)
		}
		if err := c.host.Writable(); err != nil {
			return nil, err
		}
		defer c.surveys.outdate()
	}
	if conf := c.host.Config; name == "groups explain" && len(conf.MaskedFields) > 0 && !slices.Contains(conf.UnmaskedUsers, id.Principal) {
		flags = append(flags, "--no-keys")
	}
	ctx, cancel := context.WithTimeout(r.Context(), commandTimeout)
	defer cancel()
	slot, err := c.commands.Acquire(ctx, 1)
	if err != nil {
		return nil, err
	}
	defer slot.Release()

	flags = append(flags, "--brokers="+id.Brokers()) // Only for the commands that this one suggests.
	var out, notes bytes.Buffer
	env := newEnv(id, body.Input, &out, &notes)
	err = execute(ctx, env, name, flags, query["arg"])
	result, problem := bytes.TrimSpace(out.Bytes()), env.SuggestIn(tell(err))
	if err == nil {
		return output{Result: result}, nil
	}
	if errors.Is(err, cmdline.ErrReported) {
		problem = strings.TrimSpace(notes.String())
	}
	if denied := c.missingACL(ctx, id, cmd, query["arg"], err, problem); denied != nil {
		return nil, denied
	}
	if len(result) > len("[]") {
		return output{result, problem}, nil
	}
	return nil, &service.Error{Code: codeOf(err), Message: problem}
}

// flagsOf refuses what the table does not have.
func (cmd command) flagsOf(query url.Values) (flags []string, err error) {
	if len(query["arg"]) > maxArgs {
		return nil, service.Errorf(http.StatusBadRequest, "The console takes up to %d arguments: ask for fewer at once", maxArgs)
	}
	allowed := strings.Fields(cmd.flags)
	for _, flag := range slices.Sorted(maps.Keys(query)) {
		for _, value := range query[flag] {
			switch {
			case flag == "arg":
			case !strings.Contains(flag, "=") && (slices.Contains(allowed, flag) || slices.Contains(allowed, flag+"="+value)):
				flags = append(flags, "--"+flag+"="+value)
			default:
				return nil, service.Errorf(http.StatusBadRequest, "The console does not take --%s=%s here, only %q: run the command in a shell", flag, value, allowed)
			}
		}
	}
	return flags, nil
}

// newEnv is a world in which there is nothing but the user's client.
func newEnv(id *service.Identity, input string, out, notes io.Writer) *cmdline.Env {
	env := cmdline.NewEnv(strings.NewReader(input), out, notes)
	env.Getenv, env.Client, env.May = func(string) string { return "" }, id.Client(), id.May
	return env
}

func execute(ctx context.Context, env *cmdline.Env, name string, flags, args []string) error {
	root := &cobra.Command{Use: "moldau", SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(admin.New(env)...)
	root.SetOut(env.Err)
	root.SetErr(env.Err)
	words := strings.Fields(name)
	if cmd, _, err := root.Find(words); err == nil && cmd.Flag("yes") != nil {
		flags = append(flags, "--yes") // The page has asked.
	}
	root.SetArgs(slices.Concat(words, flags, []string{"--output=json", "--"}, args))
	return root.ExecuteContext(ctx)
}

// tell gives cause and hint; nothing for nil.
func tell(err error) string {
	if err == nil {
		return ""
	}
	if hint, ok := cmdline.Hint(err); ok {
		return err.Error() + "\n" + hint
	}
	return err.Error()
}

func codeOf(err error) int {
	switch code := service.AsError(err).Code; {
	case errors.Is(err, admin.ErrMissing):
		return http.StatusNotFound
	case code == http.StatusInternalServerError: // Neither the cluster nor the network: the command has said no.
		return http.StatusUnprocessableEntity
	default:
		return code
	}
}
