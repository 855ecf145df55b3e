package restapi

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/gorilla/websocket"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/restapi/wire"
	"moldau.dev/moldau/internal/sql/types"
)

// scriptedEngine performs one step for each word of a statement, so that a test can choose the moment of a failure.
// Package service/sql tests the API with the real engine.
type scriptedEngine struct{ api.Engine }

func (scriptedEngine) Execute(ctx context.Context, r api.Request, out api.Output) (_ *api.Result, err error) {
	columns := []catalog.Column{
		{Name: "K", Type: types.String, Role: catalog.Key}, {Name: "V", Type: types.Array(types.Bigint)},
	}
	for word := range strings.FieldsSeq(strings.TrimSuffix(r.Statement, ";")) {
		switch word {
		case "pull", "push":
			isPush := word == "push"
			err = out.Header(api.Header{QueryID: "q", Columns: columns, IsPush: isPush, IsTable: isPush})
		case "windowed":
			columns[1] = catalog.Column{Name: "WINDOWEND", Type: types.Bigint}
		case "header":
			columns[1] = catalog.Column{Name: "H", Type: types.Bytes, Role: catalog.Header, HeaderKey: "x"}
		case "row":
			err = out.Rows([]api.Row{{Values: []any{"a", []any{int64(1), nil}}, Key: []byte("a")}})
		case "delete":
			err = out.Rows([]api.Row{{Values: []any{"a", nil}, Key: []byte("a"), IsDeletion: true}})
		case "warn":
			err = out.Warning("Careful.")
		case "fail":
			err = types.Errorf(types.Position{Line: 1, Column: 2}, "Wrong.").WithHint("Fix it.")
		case "wait":
			<-ctx.Done()
			err = ctx.Err()
		case "set":
			return &api.Result{Session: &api.Session{Properties: map[string]string{"p": "set"}}}, nil
		case "create":
			command := api.Command{Verb: "CREATE", Object: "STREAM", Name: "S"}
			return &api.Result{Message: fmt.Sprint(r.Properties), Command: command}, nil
		case "queries":
			return &api.Result{
				Command: api.Command{Verb: "SHOW", Object: "QUERIES"},
				Queries: []api.Query{{ID: "q", Kind: api.Push}},
			}, nil
		case "table":
			return &api.Result{Table: &api.Table{
				Columns: []string{"ID", "Lag"}, IsInteger: map[string]bool{"Lag": true},
				Rows: [][]string{{"1", "5"}, {"2", ""}},
			}}, nil
		case "unavailable":
			err = types.ErrUnavailable.Errorf("Try again.")
		case "crash":
			err = types.ErrInternal.Errorf("A bug.")
		case "connectors":
			return &api.Result{Command: api.Command{Verb: "SHOW", Object: "CONNECTORS"}, Connect: []byte(`{"c": {
				"info": {"config": {"connector.class": "File"}},
				"status": {"type": "sink", "connector": {"state": "RUNNING"}, "tasks": [{"state": "FAILED"}]}}}`)}, nil
		}
		if err != nil {
			break
		}
	}
	return nil, err
}

func (scriptedEngine) Insert(_ context.Context, _ api.User, _ string, rows [][]byte) error {
	for _, row := range rows {
		if row[0] != '{' {
			return types.ErrData.Errorf("Not an object.")
		}
	}
	return nil
}

type testStream struct {
	io.Writer
	*http.ResponseController
}

type testBody struct{ io.Reader }

func (testBody) Release() {}

func newHandler() http.Handler {
	return New(Options{
		Engine: scriptedEngine{}, ServiceID: "service",
		ClusterID: func(context.Context) (string, error) { return "cluster", nil },
		IsHealthy: func() bool { return false },
		User:      func(r *http.Request) api.User { return api.User{Principal: r.URL.RawQuery} },
		NewStream: func(w http.ResponseWriter) Stream { return testStream{w, http.NewResponseController(w)} },
		NewBody:   func(r *http.Request) Body { return testBody{r.Body} },
	})
}

func send(h http.Handler, method, target, accept, body string) string {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, target, strings.NewReader(body))
	r.Header.Set("Accept", accept)
	h.ServeHTTP(w, r)
	return fmt.Sprint(w.Code, "\n", w.Body)
}

func TestFormats(t *testing.T) {
	h := newHandler()
	datadriven.RunTest(t, "testdata/formats", func(t *testing.T, d *datadriven.TestData) string {
		var accept string
		d.MaybeScanArgs(t, "accept", &accept)
		return send(h, d.Cmd, d.CmdArgs[0].Key, accept, d.Input)
	})
}

func TestLargeScriptsAreRejected(t *testing.T) {
	for _, script := range []string{strings.Repeat("x", maxRequestBytes), strings.Repeat("set;", maxStatements+1)} {
		if got := send(newHandler(), "POST", "/ksql", "", `{"ksql":"`+script+`"}`); got[:3] != "413" {
			t.Errorf("got %s", got)
		}
	}
}

func TestWindowBoundsAreKeysOnlyInPullQueries(t *testing.T) {
	for kind, want := range map[string]bool{"pull": true, "push": false} {
		got := send(newHandler(), "POST", "/query", "", `{"ksql": "windowed `+kind+`;"}`)
		if strings.Contains(got, "`WINDOWEND` BIGINT KEY") != want {
			t.Errorf("%s: got %s", kind, got)
		}
	}
}

func TestSchemaOfAPullQueryMarksHeaderColumns(t *testing.T) {
	got := send(newHandler(), "POST", "/query", "", `{"ksql": "header pull;"}`)
	if !strings.Contains(got, "`H` BYTES HEADER('x')") {
		t.Errorf("got %s", got)
	}
}

func TestPushQueryIsListedWithoutCounters(t *testing.T) {
	got := send(newHandler(), "POST", "/ksql", "", `{"ksql": "queries;"}`)
	if !strings.Contains(got, `"queryType":"PUSH"`) || strings.Contains(got, `"processed"`) {
		t.Errorf("got %s, want a push query without counters", got)
	}
}

func TestInfoReportsAnUnhealthyEngine(t *testing.T) {
	if got := send(newHandler(), "GET", "/info", "", ""); !strings.Contains(got, `"serverStatus":"ERROR"`) {
		t.Errorf("got %s", got)
	}
}

func TestRowsOfASlowScanAreSentSoon(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, body := httptest.NewRecorder(), strings.NewReader(`{"ksql":"pull row wait;"}`)
		go newHandler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "POST", wire.Path, body))
		time.Sleep(flushDelay)
		synctest.Wait()
		if !strings.Contains(w.Body.String(), `{"row":`) {
			t.Errorf("got %q", w.Body)
		}
	})
}

func TestIdlePushQueryIsKeptAliveUntilItsOwnerClosesIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h, response := newHandler(), make(chan string)
		go func() { response <- send(h, "POST", "/query?alice", "", `{"ksql":"push wait"}`) }()
		time.Sleep(2 * keepAliveInterval)
		synctest.Wait()
		for _, step := range [][2]string{{"bob", "400"}, {"alice", "200"}} {
			if got := send(h, "POST", "/close-query?"+step[0], "", `{"queryId":"q"}`); got[:3] != step[1] {
				t.Errorf("%s got %s", step[0], got)
			}
		}
		if got := <-response; !strings.HasSuffix(got, "}},\n\n\n"+`{"finalMessage":"Query Completed"}]`) {
			t.Errorf("got %q", got)
		}
	})
}

func TestInsertIsAcknowledgedBeforeRequestEnds(t *testing.T) {
	server := httptest.NewServer(newHandler())
	defer server.Close()
	body, rows := io.Pipe()
	defer rows.Close()
	go fmt.Fprintln(rows, `{"target":"s"}`)
	resp, err := server.Client().Post(server.URL+"/inserts-stream", typeDelimited, body)
	if err != nil {
		t.Fatal(err)
	}
	acks := bufio.NewScanner(resp.Body)
	for seq := range 2 {
		fmt.Fprintln(rows, "{}")
		acks.Scan()
		if acks.Text() != fmt.Sprintf(`{"status":"ok","seq":%d}`, seq) {
			t.Errorf("got %q", acks.Text())
		}
	}
}

func TestWebSocketServesOnlyOwnOrigin(t *testing.T) {
	server := httptest.NewServer(newHandler())
	defer server.Close()
	address := "ws" + server.URL[4:] + "/ws/query?request=" + url.QueryEscape(`{"ksql":"push delete fail"}`)
	_, resp, _ := websocket.DefaultDialer.Dial(address, http.Header{"Origin": {"http://evil.test"}})
	if resp.StatusCode != http.StatusForbidden {
		t.Errorf("another origin got %s", resp.Status)
	}
	conn, _, err := websocket.DefaultDialer.Dial(address, http.Header{"Origin": {server.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, want := range []string{`[{"name":"K"`, `{"row":{"columns":["a",null],"tombstone":true}}`, `{"error":"W`} {
		if _, got, err := conn.ReadMessage(); !strings.HasPrefix(string(got), want) {
			t.Errorf("got %s, %v, want %s", got, err, want)
		}
	}
	if _, _, err := conn.ReadMessage(); !websocket.IsCloseError(err, websocket.CloseInternalServerErr) {
		t.Errorf("got %v", err)
	}
}
