package sql

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/cli/contexts"
	"moldau.dev/moldau/internal/sql/restapi/wire"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

const (
	twoColumns  = `"columns":[{"name":"K","type":"STRING","key":true},{"name":"N","type":"BIGINT"}]`
	pullHeader  = `{"header":{` + twoColumns + "}}\n"
	tableHeader = `{"header":{"push":true,"table":true,` + twoColumns + "}}\n"
	end         = `{"end":{}}` + "\n"
)

// startService returns the URL of a server with fixed responses. The query SELECT LIVE sends the events of the channel
// until the client stops it.
func startService(t *testing.T, live <-chan string) string {
	list := func(name string) string { return pullHeader + `{"row":["` + name + `",0]}` + "\n" + end }
	responses := map[string]string{
		"SHOW STREAMS": list("ORDERS"), "SHOW TABLES": list("my table"), "SHOW FUNCTIONS": list("UCASE"),
		"DESCRIBE ORDERS": list("QUANTITY"), "DESCRIBE `my table`": list("QUALITY"),
		"SELECT ROWS": pullHeader + `{"row":["a\u001b",9007199254740993]}` + "\n{}\n" +
			`{"row":["",null]}` + "\n" + end,
		"EXPLAIN Q":   `{"header":{"statement":"/* why */ explain q"}}` + "\n" + `{"end":{"message":"1. Read"}}`,
		"SELECT CUT":  pullHeader + `{"row":["a",1]}` + "\n",
		"SELECT FAIL": pullHeader + `{"error":{"message":"division by zero"}}`,
		"SELECT GONE": tableHeader + `{"row":["a",null],"key":"a","deleted":true}` + "\n" + end,
		"SET 'a' = 'b'": `{"header":{"warnings":["careful"]}}` + "\n" +
			`{"end":{"message":"Set.","session":{"properties":{"a":"b"}}}}`,
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request wire.Request
		if body, _ := io.ReadAll(r.Body); json.Unmarshal(body, &request) != nil {
			return
		}
		statement, err := syntax.Parse(request.SQL)
		if err != nil {
			e := types.AsError(err)
			w.WriteHeader(http.StatusBadRequest)
			json.NewEncoder(w).Encode(
				wire.Error{Message: e.Message, Hint: e.Hint, Line: e.Position.Line, Column: e.Position.Column})
			return
		}
		switch text := syntax.Format(statement); text {
		case "SHOW PROPERTIES":
			fmt.Fprintf(w, `{"end":{"message":"%v"}}`, request.Session)
		case "SELECT LOGIN":
			w.WriteHeader(http.StatusUnauthorized)
		case "SELECT REGISTRY":
			http.NotFound(w, r)
		case "SELECT PROXY":
			http.Error(w, "<html>", http.StatusBadGateway)
		case "SELECT LIVE":
			for io.WriteString(w, tableHeader); r.Context().Err() == nil; {
				w.(http.Flusher).Flush()
				select {
				case event := <-live:
					fmt.Fprintln(w, event)
				case <-r.Context().Done():
				}
			}
		default:
			io.WriteString(w, responses[text])
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func run(t *testing.T, env *cmdline.Env, variables map[string]string, args ...string) int {
	env.Getenv = func(name string) string { return variables[name] }
	cmd := New(env)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(args)
	err := cmd.ExecuteContext(t.Context())
	if err != nil {
		env.Report(err)
	}
	return cmdline.ExitCode(err)
}

func TestDropAndTerminateShowTheClusterOnce(t *testing.T) {
	url := startService(t, nil)
	variables := map[string]string{contexts.DirVariable: t.TempDir(), cmdline.ContextVariable: "prod"}
	contexts.NewStore(func(name string) string { return variables[name] }).Save(&contexts.Context{
		Name: "prod", Properties: map[string]string{contexts.BrokersKey: "unused:1", "sql.url": url},
	})
	for script, want := range map[string]int{
		"show streams": 0, "/* old */ drop stream a; drop table b": 1, "show streams; TERMINATE q": 1,
	} {
		var out strings.Builder
		run(t, cmdline.NewEnv(nil, &out, &out), variables, "-e", script)
		if strings.Count(out.String(), "Cluster: prod at the SQL service "+url) != want {
			t.Errorf("%s:\n%s", script, &out)
		}
	}
}

func TestScriptsPrintResultsAndStopAtTheFirstError(t *testing.T) {
	url := startService(t, nil)
	t.Chdir(t.TempDir())
	os.WriteFile("loop.sql", []byte("RUN SCRIPT 'loop.sql';"), 0o600)
	os.WriteFile("typo.sql", []byte("\n  SELECT a\n\tFORM s; SHOW STREAMS;"), 0o600)
	for _, c := range []struct {
		args, in, out, err string // the arguments are separated by |
		code               int
	}{
		{args: "-e|select rows", out: "K                       N\n" +
			`"a\x1b"  9007199254740993` + "\n                     NULL\n"},
		{
			args: "-ojson", in: "set 'a'='b'; select rows", err: "warning: careful\nSet.\n",
			out: `{"K":"a\u001b","N":9007199254740993}` + "\n" + `{"K":"","N":null}` + "\n",
		},
		{args: "-e|select gone", out: "K          N\na  (deleted)\n"},
		{args: "-ojson|-e|select gone", out: `{"K":"a","N":null,"_deleted":true}` + "\n"},
		{args: "-e|set 'a'='b'|-e|show properties", out: "Set.\n{map[a:b] map[]}\n"},
		{args: "--set|p=1|-d|v=2|-e|show properties", out: "{map[p:1] map[v:2]}\n"},
		{
			args: "-d|f=typo|-e|run script '${f}.sql'", code: 1,
			err: "moldau: typo.sql:3:2: unexpected FORM\n   FORM s; SHOW STREAMS;\n   ^^^^\n  hint: did you mean FROM?",
		},
		{args: "-e|/*日本*/ selct 1", code: 1, err: "selct 1\n           ^^^^^\n"},
		{args: "-f|-", in: "\nselect fail", code: 1, err: "stdin:2:1: division by zero"},
		{args: "-f|loop.sql", code: 1, err: "nested more than 10 levels"},
		{args: "-e|select cut", code: 1, out: "K  N\na  1\n", err: "ended before the statement"},
		{args: "-e|select login", code: 1, err: "sql.basic.auth.user.info"},
		{args: "-e|select proxy", code: 1, err: "502 Bad Gateway"},
		{args: "-e|select registry", code: 1, err: "check that --server names"},
		{args: "-ojson|-e|explain q", out: `{"Plan":"1. Read"}` + "\n"},
		{args: "-d|v", code: 2, err: "want name=value"},
		{args: "select 1", code: 2, err: "put -e in front"},
	} {
		var out, errOut strings.Builder
		env := cmdline.NewEnv(strings.NewReader(c.in), &out, &errOut)
		code := run(t, env, nil, strings.Split("--server|"+url+"|"+c.args, "|")...)
		if code != c.code || out.String() != c.out || !strings.Contains(errOut.String(), c.err) {
			t.Errorf("%s: exit code %d\n%s%s", c.args, code, &out, &errOut)
		}
	}
}

func TestHistoryEntryKeepsTheMeaningOfTheInput(t *testing.T) {
	const input = "SELECT a, -- comment\n'x\n\"y''\\' FROM/**/s;\n"
	entry := oneLine(input)
	want, _ := syntax.Parse(input)
	if got, err := syntax.Parse(entry); err != nil || !syntax.Equal(got, want) || strings.Contains(entry, "\n") {
		t.Errorf("got %s, %v", entry, err)
	}
}

func TestHistoryFileIsBoundedAndHasNoSecrets(t *testing.T) {
	path := filepath.Join(t.TempDir(), "history")
	os.WriteFile(path, []byte(strings.Repeat("old;\n", 2*maxHistoryEntries)), 0o600)
	h, _ := openHistory(path)
	for _, input := range []string{"new;", "new;", " private;", "DEFINE Password='x';", "CREATE SINK\nCONNECTOR c;"} {
		h.record(input)
	}
	if data, _ := os.ReadFile(path); string(data) != strings.Repeat("old;\n", maxHistoryEntries)+"new;\n" {
		t.Errorf("the file has %d bytes and ends with %q", len(data), data[len(data)-60:])
	}
}
