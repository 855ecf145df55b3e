package integration

import (
	"errors"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/manifest"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/connect"
	"moldau.dev/moldau/internal/service/console"
	"moldau.dev/moldau/internal/service/registry"
	"moldau.dev/moldau/internal/service/servicetest"
)

// manifestCluster is a running cluster with an authorizer, a schema registry, a Connect worker and an audit topic.
type manifestCluster struct {
	*manifest.Cluster
	t *testing.T
}

func startManifestCluster(t *testing.T, brokers int) manifestCluster {
	services := service.Services{registry.Definition(), connect.Definition(idlePlugins), console.Definition()}
	node := servicetest.Start(t, services, brokers, "moldau.connect.listener=",
		"authorizer.class.name="+config.StandardAuthorizer, "super.users=User:ANONYMOUS", "moldau.audit.topic=audit")[0]
	client, err := kgo.NewClient(kgo.SeedBrokers(node.Kafka))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	transport := registryclient.HTTP{URL: node.Registry, Do: servicetest.Client.Do, MaxResponseSize: 1 << 20}
	worker := registryclient.HTTP{URL: node.Console + "/connect", Do: func(r *http.Request) (*http.Response, error) {
		r.Header.Set("Content-Type", "application/json")
		return servicetest.Client.Do(r)
	}}
	return manifestCluster{&manifest.Cluster{
		Admin:    admin.New(client, admin.Options{}),
		Registry: registryclient.Client{Transport: transport.Send},
		Worker:   registryclient.Client{Transport: worker.Send},
	}, t}
}

// plan parses text as a file in the directory of the examples. Every environment variable except UNSET is set.
func (c manifestCluster) plan(text string, prune ...manifest.Kind) (*manifest.Plan, error) {
	getenv := func(name string) string {
		if name == "UNSET" {
			return ""
		}
		return "secret"
	}
	m, err := manifest.Parse([]manifest.File{{Name: "../../examples/f.yaml", Text: []byte(text)}},
		manifest.Environment{Getenv: getenv, ReadFile: os.ReadFile})
	if err != nil {
		return nil, err
	}
	return c.Plan(c.t.Context(), m, manifest.Options{Prune: prune, Caller: "User:ANONYMOUS"})
}

// apply applies text, and checks that a second plan is empty.
func (c manifestCluster) apply(text string, prune ...manifest.Kind) {
	c.t.Helper()
	plan, err := c.plan(text, prune...)
	if err == nil {
		err = c.Apply(c.t.Context(), plan)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	c.wantNoChanges(text, prune...)
}

func (c manifestCluster) wantNoChanges(text string, prune ...manifest.Kind) {
	c.t.Helper()
	plan, err := c.plan(text, prune...)
	if err != nil || len(plan.Changes)+len(plan.Warnings) > 0 {
		c.t.Fatalf("got the plan %+v and the error %v, want no changes for:\n%s", plan, err, text)
	}
}

func (c manifestCluster) export() string {
	c.t.Helper()
	var text strings.Builder
	m, _, err := c.Export(c.t.Context(), nil)
	if err == nil {
		err = m.WriteYAML(&text)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return text.String()
}

const uncommonResources = `
topics:
  - {name: "123", settings: {cleanup.policy: [], min.cleanable.dirty.ratio: 0.00001}}
settings:
  brokers:
    1: {log.cleaner.backoff.ms: 7000, listener.name.plaintext.max.connections: 500}
users:
  - {name: a-b, passwordEnv: A, iterations: 5000}
  - {name: a.b, passwordEnv: A, mechanism: scram-sha-256}
acls:
  - {principal: "User:CN=a, O=b", operations: [alter, describe-configs], cluster: true, hosts: [10.0.0.0/8, "::1"]}
  - {principal: "*", permission: deny, operations: all, topics: ["null", "x,y"], transactionalIds: t, prefixed: true}
  - {principal: a-b, operations: create-tokens, users: a.b}
  - {principal: on-call, operations: describe, mirrors: [east, west], cluster: true}
  - {principal: on-call, operations: alter, mirrors: eu-, prefixed: true}
  - {principal: viewer, operations: describe, mirrors: "*"}
quotas:
  - {user: a-b, clientId: <default>, limits: {request_percentage: 12.5}}
  - {ip: 10.0.0.1, limits: {connection_creation_rate: 5}}
schemas:
  - compatibility: FORWARD
  - subject: a/invoice
    type: protobuf
    references: [{name: money.proto, subject: money}]
    schema: 'syntax = "proto3"; import "money.proto"; message Invoice { Money total = 1; }'
  - {subject: money, type: protobuf, schema: 'syntax = "proto3"; message Money { int64 cents = 1; }'}
  - {subject: ":.eu:id", type: json, schema: '{"type": "string"}'}
  - {subject: ":.eu:user", type: json, schema: '{"$ref": "id.json"}', references: [{name: id.json, subject: id}]}
  - {subject: history, compatibility: NONE, schema: '"int"'}
  - {subject: history, schema: '"string"'}
connectors:
  - {name: a/b, state: stopped, config: {connector.class: Idle, size: 007, note: ""}, secretEnv: {pin: A}}
`

func TestExportReproducesTheClusterOnAnEmptyOne(t *testing.T) {
	t.Parallel()
	example, err := os.ReadFile("../../examples/cluster.yaml")
	if err != nil {
		t.Fatal(err)
	}
	source, target := startManifestCluster(t, 1), startManifestCluster(t, 1)
	empty := target.export()
	source.apply(string(example) + "---" + uncommonResources)
	// The history of this subject now violates its level.
	source.apply("schemas: [{subject: history, compatibility: FULL}]")
	exported := source.export()
	for _, unwanted := range []string{": secret", "name: _connect", "name: audit", "name: _schemas"} {
		if strings.Contains(exported, unwanted) {
			t.Errorf("the export contains %q:\n%s", unwanted, exported)
		}
	}
	// These clusters have no SQL service, so their exports have no section sql.
	kinds := slices.DeleteFunc(manifest.PrunableKinds(), func(k manifest.Kind) bool { return k == manifest.SQL })
	source.wantNoChanges(exported, kinds...)
	target.apply(exported)
	if diff := cmp.Diff(exported, target.export()); diff != "" {
		t.Errorf("the copy differs (-source +copy):\n%s", diff)
	}
	target.apply(strings.Replace(empty, "schemas: []", "schemas: [{compatibility: BACKWARD}]", 1), kinds...)
	if diff := cmp.Diff(empty, target.export()); diff != "" {
		t.Errorf("the cluster is not empty after pruning (-want +got):\n%s", diff)
	}
}

func TestReferencesFollowVersionsThatTheRegistryRenumbers(t *testing.T) {
	t.Parallel()
	c := startManifestCluster(t, 1)
	c.apply(`
schemas:
  - {subject: order, schema: '["Money"]', references: [{name: Money, subject: money, version: 4}]}
  - {subject: money, version: 4, schema: '{"type": "enum", "name": "Money", "symbols": ["EUR"]}'}
  - {subject: money, version: 9, schema: '{"type": "enum", "name": "Money", "symbols": ["EUR", "USD"]}'}
`)
	if exported := c.export(); !strings.Contains(exported, "subject: money\n        version: 1\n") {
		t.Errorf("the reference does not name version 1:\n%s", exported)
	}
	_, err := c.plan(`schemas: [{subject: money, schema: '"int"'}]`)
	const want = "f.yaml:1: the registry would reject"
	if !errors.As(err, new(manifest.Problems)) || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v for an incompatible schema", err)
	}
}

func TestReplicationFactorChangesInBothDirections(t *testing.T) {
	t.Parallel()
	c := startManifestCluster(t, 2)
	c.apply("topics: [{name: a, partitions: 2, replicationFactor: 1}]")
	c.apply("topics: [{name: a, partitions: 3, replicationFactor: 2, settings: {min.insync.replicas: 2}}]")
	c.apply("topics: [{name: a, partitions: 4, replicationFactor: 1}]", manifest.TopicSettings)
}

func TestApplyStopsAtTheFirstFailure(t *testing.T) {
	t.Parallel()
	c := startManifestCluster(t, 1)
	const text = "topics: [{name: a}, {name: b}, {name: c}]"
	plan, err := c.plan(text)
	if err != nil {
		t.Fatal(err)
	}
	c.apply("topics: [{name: b}]")
	if err := c.Apply(t.Context(), plan); !errors.Is(err, admin.ErrAlreadyExists) {
		t.Errorf("got %v, want the error for topic b", err)
	}
	for i, want := range []manifest.Status{manifest.Done, manifest.Failed, manifest.Planned} {
		if got := plan.Changes[i]; got.Status != want {
			t.Errorf("%s is %s, want %s", got.Resource, got.Status, want)
		}
	}
	c.apply(text)
}
