package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/httperror"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/manifest"
	"moldau.dev/moldau/internal/schema/converters"
	"moldau.dev/moldau/internal/schema/registryclient"
)

// idle is a source that has no records.
type idle struct{}

func (idle) Open(context.Context, *connect.SourceTask) error { return nil }
func (idle) Close() error                                    { return nil }

func (idle) Poll(ctx context.Context) (connect.Batch, error) {
	<-ctx.Done()
	return connect.Batch{}, ctx.Err()
}

func idlePlugins() catalog.Catalog {
	return append(converters.Plugins(), connect.Plugin{
		Class: "Idle", NewSource: func(*connect.Config) (connect.Source, error) { return idle{}, nil },
		Settings: []connect.Setting{
			{Name: "pin", Type: connect.SettingPassword},
			{Name: "size", Type: connect.SettingInt},
			{Name: "url"},
			{Name: "note"},
		},
	})
}

// connectorA returns a manifest with the connector a. fields and config are lists in YAML's flow style.
func connectorA(fields, config string) string {
	return fmt.Sprintf("connectors: [{name: a, config: {connector.class: Idle, %s}, %s}]", config, fields)
}

// wantPlan checks the changes and the warnings of a plan, or its problems.
func (c manifestCluster) wantPlan(text, want string, prune ...manifest.Kind) {
	c.t.Helper()
	plan, err := c.plan(text, prune...)
	var got []string
	if err != nil {
		got, plan = []string{err.Error()}, new(manifest.Plan)
	}
	for _, change := range plan.Changes {
		got = append(got, fmt.Sprint(change.Action, " ", change.Resource))
		for _, d := range change.Details {
			values, _ := json.Marshal([]*string{d.Old, d.New})
			got = append(got, d.Field+string(values))
		}
	}
	if got := strings.Join(append(got, plan.Warnings...), "; "); !strings.HasSuffix(got, want) {
		c.t.Errorf("%s\n got: %s\nwant: %s", text, got, want)
	}
}

func TestConnectorsFollowTheManifest(t *testing.T) {
	t.Parallel()
	c := startManifestCluster(t, 1)
	for _, step := range []struct{ text, want string }{
		{
			"topics: [{name: t}]\n" + connectorA("state: paused", "pin: one, url: 'x://u:one@h', size: 1"),
			`; create connector a; connector.class[null,"Idle"]; pin[null,"[hidden]"]; size[null,"1"]; ` +
				`url[null,"x://u:[hidden]@h"]; state[null,"paused"]`,
		},
		{
			connectorA("", "pin: two, url: 'x://u:two@h'"),
			`update connector a; pin["[hidden]","(new)"]; url["x://u:[hidden]@h","(new)"]; size["1",null]`,
		},
		{
			connectorA("state: running, secretEnv: {note: SET}", "pin: two"),
			`a; note[null,"[hidden]"]; url["x://u:[hidden]@h",null]; state["paused","running"]`,
		},
		{connectorA("state: stopped, secretEnv: {note: SET}", "pin: two"), `a; state["running","stopped"]`},
	} {
		c.wantPlan(step.text, step.want)
		c.apply(step.text)
	}
	c.wantPlan(connectorA("secretEnv: {note: SET, pin: UNSET}", ""),
		"connector a keeps its pin, because the environment variable UNSET is not set")
	c.wantPlan(connectorA("secretEnv: {url: UNSET}", ""), "f.yaml:1: connector a has no value for url")
	_, err := c.plan(connectorA("secretEnv: {size: SET}", ""))
	if !errors.As(err, new(manifest.Problems)) || !strings.Contains(err.Error(), "reject connector a: size: ") ||
		strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v for a secret that is no number", err)
	}
	c.wantPlan("topics: []\nconnectors: []",
		`delete connector a; connector.class["Idle",null]; delete topic t; partitions["1",null]`,
		manifest.Topics, manifest.Connectors)
}

// withWorker returns a cluster whose worker has the connector a, and denies every request that is not a GET.
func withWorker(t *testing.T, config string) manifestCluster {
	send := func(_ context.Context, method, target string, _ []byte, out any) error {
		switch {
		case method != http.MethodGet:
			return &httperror.Error{Code: http.StatusForbidden, Message: "denied"}
		case strings.HasPrefix(target, "/connector-plugins/"):
			return json.Unmarshal([]byte(`[{"name": "pin", "type": "PASSWORD"}]`), out)
		}
		return json.Unmarshal([]byte(`{"a":{"info":{"config":{"name":"a","connector.class":"Idle",`+config+`}}}}`), out)
	}
	return manifestCluster{&manifest.Cluster{Worker: registryclient.Client{Transport: send}}, t}
}

func TestSecretsThatCannotBeComparedAreNoDrift(t *testing.T) {
	c := withWorker(t, `"url": "x://u:[hidden]@h"`)
	c.Admin = startManifestCluster(t, 1).Admin
	c.wantPlan(connectorA("", "url: 'x://u:one@h'"),
		"url of connector a cannot be compared, because you may not change it")
	c.wantPlan(connectorA("", "url: 'x://u:one@other'"), "denied")
}

func TestExportHidesTheSecretsOfJavaWorkers(t *testing.T) {
	c := withWorker(t, `"pin": "one", "url": "x://u:one@h", "db.password": "one", "api.key": "${env:KEY}"`)
	m, _, err := c.Export(t.Context(), []manifest.Kind{manifest.Connectors})
	if err != nil {
		t.Fatal(err)
	}
	const want = `{"connectors":[{"name":"a","state":"running",` +
		`"config":{"api.key":"${env:KEY}","connector.class":"Idle"},` +
		`"secretEnv":{"db.password":"CONNECTOR_A_DB_PASSWORD","pin":"CONNECTOR_A_PIN","url":"CONNECTOR_A_URL"}}]}`
	if got, _ := json.Marshal(m); string(got) != want {
		t.Errorf(" got %s\nwant %s", got, want)
	}
}

func TestExportKeepsSettingThatIsPasswordOnlyInAnotherClass(t *testing.T) {
	send := func(_ context.Context, _, target string, _ []byte, out any) error {
		response := `{"a": {"info": {"config": {"connector.class": "Search", "url": "x://h"}}},
			"b": {"info": {"config": {"connector.class": "Jdbc", "url": "x://h"}}}}`
		switch target {
		case "/connector-plugins/Search/config":
			response = `[{"name": "url", "type": "STRING"}]`
		case "/connector-plugins/Jdbc/config":
			response = `[{"name": "url", "type": "PASSWORD"}]`
		}
		return json.Unmarshal([]byte(response), out)
	}
	c := manifest.Cluster{Worker: registryclient.Client{Transport: send}}
	m, _, err := c.Export(t.Context(), []manifest.Kind{manifest.Connectors})
	if err != nil {
		t.Fatal(err)
	}
	if a, b := m.Connectors[0], m.Connectors[1]; len(a.SecretEnv) != 0 || len(b.SecretEnv) != 1 {
		t.Errorf("the secrets are %v and %v, want only the URL of b", a.SecretEnv, b.SecretEnv)
	}
}

func TestManifestWithoutConnectorsNeedsNoWorker(t *testing.T) {
	manifestCluster{new(manifest.Cluster), t}.wantNoChanges("connectors: []")
}
