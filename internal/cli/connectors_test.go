package cli_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/cli/connectors"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/connectors/files"
	"moldau.dev/moldau/internal/schema/converters"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/connect"
	"moldau.dev/moldau/internal/service/console"
	"moldau.dev/moldau/internal/service/servicetest"
)

func filePlugins() catalog.Catalog { return append(converters.Plugins(), files.Plugins()...) }

func TestCommandsOperateConnector(t *testing.T) {
	dir := t.TempDir()
	input := filepath.Join(dir, "input")
	if err := os.WriteFile(input, []byte("tea\ncoffee\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	node := servicetest.Start(t, service.Services{connect.Definition(filePlugins), console.Definition()}, 1,
		"moldau.connect.listener=", "moldau.connect.allowed.paths="+dir)[0]
	source := "connector.class=FileStreamSource\ntopic=lines\nfile=" + input
	sink := `{"name": "out", "config": {"connector.class": "FileStreamSink", "topics": "x", "file": "` + dir + `"}}`
	for _, step := range []struct {
		line, in, want string
		// isEventual is true if the command is repeated until its output matches.
		isEventual bool
	}{
		{line: "plugins", want: `source +\S+FileStreamSourceConnector`},
		{line: "plugins --all", want: `converter +\S+JsonConverter`},
		{line: "plugins FileStreamSource", want: `topic +\(required\)`},
		{line: "create -", in: source, want: "failed: - does not name the connector"},
		{line: "create -", in: "{\n\"name\": x}", want: "failed: -, line 2"},
		{line: "create -", in: `{"name": "a", "confg": {}}`, want: `failed: -: .* field "config"`},
		{line: "create -", in: "\ufeff{\n\"name\": x}", want: "failed: -, line 2"},
		{line: "create -", in: "\n", want: "failed: - is empty"},
		{line: "create -", in: "[" + sink + "]", want: "failed: -: .* one connector"},
		{line: "try - -n 2 --wait 25s -c name=in", in: source, want: `^lines  null  "tea"\nlines  null  "coffee"\n$`},
		{
			line: "create - -c name=in -c topik=x", in: source,
			want: `(?s)warning: topik .*Created .* in. It runs 1 task`,
		},
		{line: "create - -c name=in", in: source, want: "failed: .*already exists"},
		{line: "list", want: `in +source +FileStreamSource +RUNNING +1/1`},
		{line: "explain in", want: `RUNNING +\S+ +2 +2 +0 +0`, isEventual: true},
		{line: "offsets in --reset -y", want: "failed: .* only while it is stopped"},
		{line: "stop in", want: "Stopped the connector in"},
		{line: "offsets in", want: `{"position":11}`},
		{
			line: "offsets in --set -", want: `{"position":4}`,
			in: `{"offsets": [{"partition": {"filename": "` + input + `"}, "offset": {"position": 4}}]}`,
		},
		{line: "resume in", want: "It runs 1 task"},
		{line: "explain in", want: `RUNNING +\S+ +1 +1 +0 +0`, isEventual: true},
		{line: "restart in --only-failed", want: "Restarting 0 tasks"},
		{line: "restart in", want: "Restarting 1 task"},
		{line: "snapshot in lines --where id=1", want: "failed: The connector in cannot take a snapshot"},
		{line: "snapshot in", want: "failed: The action start needs at least one table"},
		{line: "snapshot in lines --pause", want: "failed: The actions pause and resume apply to all tables"},
		{line: "pause in", want: "Paused"},
		{line: "create - --replace -c name=in -c topik=y", in: source, want: "Changed the connector in"},
		{line: "alter in -c batch.size=7 --delete-config topik", want: "Changed"},
		{line: "describe in", want: `(?s)PAUSED.*batch.size +7.*lines\n$`},
		{line: "stop in", want: "Stopped"},
		{line: "offsets in --reset -y", want: `^PARTITION +OFFSET\n$`},
		{line: "create -", in: sink, want: `(?s)Created the connector out.\nfailed: a task has failed: .*directory`},
		{line: "explain out", want: `(?s)Problem: Task 0 has failed.*failed: the connector has a problem`},
		{line: "stop out", want: "Stopped"},
		{line: "alter out -c topics=lines -c file=" + filepath.Join(dir, "output"), want: "Changed"},
		{
			line: "offsets out --set -", want: `{"kafka_offset":9}`,
			in: `{"offsets": [{"partition": {"kafka_topic": "lines", "kafka_partition": 0}, ` +
				`"offset": {"kafka_offset": 9}}]}`,
		},
		{line: "offsets out --accept", want: "No offset of out is marked"},
		{line: "resume out"}, // The task fails before or after the command ends, because its topic is shorter.
		{line: "offsets out", want: `{"diverged":true,"kafka_offset":\d}`, isEventual: true},
		{line: "stop out", want: "Stopped"},
		{line: "offsets out --accept -y", want: `{"kafka_offset":[0-8]}`},
		{line: "delete in", want: "failed"},
		{line: "delete in -y", want: "Deleted the connector in"},
		{line: "describe in", want: "failed: Connector in not found"},
	} {
		try := func() error {
			var out strings.Builder
			cmd := connectors.New(cmdline.NewEnv(strings.NewReader(step.in), &out, &out))
			cmd.SilenceErrors, cmd.SilenceUsage = true, true
			cmd.SetArgs(append(strings.Fields(step.line), "--connect", node.Console+"/connect"))
			if err := cmd.ExecuteContext(t.Context()); err != nil {
				fmt.Fprint(&out, "failed: ", err)
			}
			if !regexp.MustCompile(step.want).MatchString(out.String()) {
				return fmt.Errorf("%s:\n%s\nwant %s", step.line, &out, step.want)
			}
			return nil
		}
		if step.isEventual {
			must.Eventually(t, step.line, try)
		} else {
			must.OK(t, try())
		}
	}
}

// listFrom runs the command list with a server that has the handler.
func listFrom(t *testing.T, handler http.HandlerFunc) (string, error) {
	server := httptest.NewServer(handler)
	defer server.Close()
	var out strings.Builder
	cmd := connectors.New(cmdline.NewEnv(strings.NewReader(""), &out, &out))
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs([]string{"list", "--connect", server.URL})
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

func TestListNeedsNoPermissionToReadConfigurations(t *testing.T) {
	out, err := listFrom(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.RawQuery, "expand=info") {
			http.Error(w, `{"error_code": 403, "message": "denied"}`, http.StatusForbidden)
			return
		}
		fmt.Fprint(w, `{"in": {"status": {"type": "source", "connector": {"state": "STOPPED"}}}}`)
	})
	if err != nil || !regexp.MustCompile(`in +source +- +STOPPED`).MatchString(out) {
		t.Errorf("got %q and the error %v", out, err)
	}
}

func TestListReportsServerThatIsNoWorker(t *testing.T) {
	if _, err := listFrom(t, http.NotFound); err == nil || !strings.Contains(err.Error(), "not a Connect worker") {
		t.Errorf("the error is %v", err)
	}
}
