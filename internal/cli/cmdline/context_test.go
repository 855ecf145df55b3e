package cmdline

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/cli/contexts"
)

// Each source has its own client.id, which stands for its credentials.
func TestContextIsUsedCompletelyOrNotAtAll(t *testing.T) {
	t.Chdir(t.TempDir())
	must.OK(t, os.WriteFile("full", []byte("bootstrap.servers=full:1\nclient.id=full"), 0o600))
	must.OK(t, os.WriteFile("login", []byte("client.id=login"), 0o600))
	newEnv := func(variables string) *Env {
		values := map[string]string{contexts.DirVariable: "contexts"}
		for pair := range strings.FieldsSeq(variables) {
			name, value, _ := strings.Cut(pair, "=")
			values["MOLDAU_"+name] = value
		}
		env := testEnv(io.Discard)
		env.Getenv = func(name string) string { return values[name] }
		return env
	}
	store := newEnv("").Contexts()
	for _, name := range []string{"dev", "prod"} {
		must.OK(t, store.Save(&contexts.Context{Name: name, Properties: map[string]string{
			bootstrapServers: name + ":1", "client.id": name, "schema.registry.url": "http://" + name,
		}}))
	}
	must.OK(t, store.SetCurrent("dev"))
	for _, test := range []struct{ variables, flags, want string }{
		{"", "", "[dev:1] dev <http://dev> the current context"},
		{"", "-X client.id=x", "[dev:1] x <http://dev> the current context"},
		{"CONTEXT=prod", "", "[prod:1] prod <http://prod> $MOLDAU_CONTEXT"},
		{"CONTEXT=dev BROKERS=b:1 CONFIG=missing", "--context prod", "[prod:1] prod <http://prod> --context"},
		{"REGISTRY=r", "--context prod --command-config login", "[prod:1] login <> --context"},
		{"", "--context prod --registry r", "[prod:1] prod <r> --context"},
		{"", "--registry http://dev", "[dev:1] dev <http://dev> the current context"},
		{"CONTEXT=prod", "-b b:1", "[b:1] moldau <> the command line"},
		{"", "-X bootstrap.servers=b:1", "[b:1] moldau <> the command line"},
		{"CONTEXT=prod", "--command-config full", "[full:1] full <> full"},
		{"BROKERS=b:1", "", "[b:1] moldau <> $MOLDAU_BROKERS"},
		{"CONFIG=full", "", "[full:1] full <> full"},

		{"", "--context prod -b b:1", "exclude each other"},
		{"", "--context prod -X bootstrap.servers=b:1", "exclude each other"},
		{"", "-X bootstrap.servers=", "-X has no value"},
		{"", "--context prod --context dev", "more than once"},
		{"", "--context prod --command-config full", "other brokers than the context prod"},
		{"", "--command-config login", "login names no brokers"},
		{"CONFIG=login", "", "login names no brokers"},
		{"CONTEXT=prod BROKERS=b:1", "", "both $MOLDAU_CONTEXT and $MOLDAU_BROKERS"},
		{"CONTEXT=prod CONFIG=full", "", "both $MOLDAU_CONTEXT and $MOLDAU_CONFIG"},
		{"CONTEXT=gone", "", `$MOLDAU_CONTEXT: there is no context "gone"`},
		{"", "--registry r", "may not belong to the context dev"},
		{"REGISTRY=r", "", "$MOLDAU_REGISTRY names a schema registry"},
	} {
		cmd := new(cobra.Command)
		c := NewConnection(newEnv(test.variables), cmd)
		registry := NewRegistry(c, cmd)
		must.OK(t, cmd.ParseFlags(strings.Fields(test.flags)))
		s, err := c.settings()
		got := fmt.Sprint(err)
		if err == nil {
			url, _ := registry.namedURL()
			got = fmt.Sprintf("%s %s <%s> %s", s.seeds, s.clientID, url, c.selection().Source)
		}
		if !strings.Contains(got, test.want) || err != nil && ExitCode(err) != ExitUsage {
			t.Errorf("%s moldau %s: got %q, want %q", test.variables, test.flags, got, test.want)
		}
	}
	// Kafka's scripts connect in this way.
	s, err := NewConnectionTo(newEnv("CONTEXT=prod"), "", nil).settings()
	if err != nil || s.seeds[0] != defaultBrokers || s.clientID != "moldau" {
		t.Errorf("a connection without flags has the settings %+v, %v", s, err)
	}
}

func TestPropertiesFileMayBeAPipe(t *testing.T) {
	r, w, err := os.Pipe()
	must.OK(t, err)
	defer r.Close()
	io.WriteString(w, "bootstrap.servers=piped:1")
	w.Close()
	brokers, err := connect(t, "--command-config", fmt.Sprint("/dev/fd/", r.Fd())).Brokers()
	if err != nil || brokers[0] != "piped:1" {
		t.Errorf("got %v, %v", brokers, err)
	}
}
