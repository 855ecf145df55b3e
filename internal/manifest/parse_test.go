package manifest

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/client"
)

// parseText parses a file dir/f. The variable SET and the file dir/password hold a password.
func parseText(text string) (*Manifest, error) {
	return Parse([]File{{Name: "dir/f", Text: []byte(text)}}, Environment{
		Getenv: func(name string) string { return map[string]string{"SET": "hush"}[name] },
		ReadFile: func(path string) ([]byte, error) {
			if path != "dir/password" {
				return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
			}
			return []byte("hush\n"), nil
		},
	})
}

// describeProblems returns one line for each problem, with its hint.
func describeProblems(problems Problems) (text string) {
	for _, p := range problems {
		hint, _ := client.Hint(p)
		text += fmt.Sprintf("%v; %s\n", p, hint)
	}
	return text
}

func TestEachMistakeIsReportedOnceWithoutSecrets(t *testing.T) {
	for text, want := range map[string]string{
		"topics:\n- name: a\n b: c":                                   "invalid YAML",
		"topics: {name: a}":                                           "f:1: topics must be a list",
		"topics: [a]":                                                 "an entry of topics must be a mapping",
		"topics: [{partitions: 1}]":                                   "the topic has no name",
		"topics: [{name: a b}]":                                       "f:1: Topic name is invalid",
		"topics: [{name: __consumer_offsets}]":                        "is an internal topic",
		"topics: [{name: a, partitions: 0}]":                          "partitions must be an integer from 1",
		"topics: [{name: a, name: b}]":                                "name is already set",
		"topics: [{name: a}]\n---\ntopics: [{name: a}]":               "f:3: topic a is already declared at dir/f:1",
		"topics: [{name: a, settings: {retention.ms: long}}]":         "Not a number",
		"topics: [{name: a, settings: {retention.ms: }}]":             "retention.ms has no value",
		"topics: [&a {name: a, <<: *a}]":                              "levels of merged mappings",
		"settings: {log.retention.ms: 1}":                             `below "cluster:"`,
		"settings: {brokers: {one: {}}}":                              "is not a broker ID",
		"settings: {cluster: {retention.ms: 1}}":                      "the default for all topics is log.retention.ms",
		"settings: {cluster: {log.retention.mss: 1}}":                 "did you mean log.retention.ms?",
		"settings: {cluster: {node.id: 1}}":                           "Cannot update these configs dynamically",
		"settings: {brokers: {1: {ssl.key.password: hush}}}":          "moldau configs set",
		"users: [{name: a, password: hush}]":                          `unknown key "password"`,
		"users: [{name: a, passwordEnv: hush!}]":                      "must be the name of an environment variable",
		"users: [{name: a, passwordFile: hush}]":                      "passwordFile of user a: file does not exist",
		"users: [{name: a, mechanism: SCRAM-SHA512}]":                 "did you mean SCRAM-SHA-512?",
		"users: [{name: a}, {name: a, mechanism: SCRAM-SHA-512}]":     "is already declared",
		"acls: [{principal: a, operations: read}]":                    "an ACL needs",
		"acls: [{principal: a, operations: raed, topics: a}]":         `"raed" is not an operation`,
		"acls: [{principal: a, operations: read, hosts: []}]":         "hosts is empty",
		"quotas: [{limits: {request_percentage: 1}}]":                 "a quota needs",
		"quotas: [{user: a, limits: {producer_bytes_rate: 1}}]":       "did you mean producer_byte_rate?",
		"connectors: [{config: {connector.class: a}}]":                "the connector has no name",
		"connectors: [{name: a}]":                                     "has no connector.class",
		"connectors: [{name: a, secretEnv: {b: hush!}}]":              "must be the name of an environment variable",
		"mirrors: [{name: a}]":                                        "the source has no bootstrap.servers",
		"mirrors: [{name: a, throttle: fast}]":                        "throttle must be a size",
		"mirrors: [{name: a, syncInterval: 5}]":                       "syncInterval must be a duration",
		"schemas: [{subject: a}]":                                     "the entry has no schema",
		"schemas: [{subject: a, file: a.avsc}]":                       "open dir/a.avsc",
		"schemas: [{subject: a, schema: x, references: [{name: b}]}]": "a reference needs",
	} {
		_, err := parseText(text)
		problems, _ := errors.AsType[Problems](err)
		got := describeProblems(problems)
		if len(problems) != 1 || !strings.Contains(got, want) || strings.Contains(got, "hush") {
			t.Errorf("%s\ngot: %swant one problem with: %s", text, got, want)
		}
	}
}

func TestAnchorsShareSettings(t *testing.T) {
	m, err := parseText(`
topics:
  - {name: a, settings: &shared {retention.ms: 1, cleanup.policy: [compact, delete]}}
  - {name: b, settings: {retention.ms: 2, <<: *shared}}`)
	if err != nil {
		t.Fatal(err)
	}
	if got := m.Topics[1].Settings; got["retention.ms"].Text != "2" || got["cleanup.policy"].Text != "compact,delete" {
		t.Errorf("got %v", got)
	}
}

func TestExpansionOfAliasesIsLimited(t *testing.T) {
	merges := "topics:\n- &a0 {}\n"
	for i := range 10 {
		merges += fmt.Sprintf("- &a%d {<<: [%s]}\n", i+1, strings.Repeat(fmt.Sprintf("*a%d,", i), 20))
	}
	for name, text := range map[string]string{
		"merges": merges,
		"a long text": fmt.Sprintf("schemas: [&a {subject: a, schema: %s}%s]",
			strings.Repeat("x", 100_000), strings.Repeat(",*a", 3000)),
		"combinations in ACLs": fmt.Sprintf("acls: [&a {principal: a, operations: read, topics: [%s], hosts: [%s]}%s]",
			strings.Repeat("t,", 100), strings.Repeat("'*',", 100), strings.Repeat(",*a", 210)),
	} {
		if _, err := parseText(text); err == nil || !strings.Contains(err.Error(), "the file expands to more than") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestPasswordFileIsRelativeToTheManifest(t *testing.T) {
	m, err := parseText("users: [{name: a, passwordFile: password}]")
	if err != nil || m.Users[0].password != "hush" {
		t.Errorf("got %+v, %v", m, err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("topics: [&a {name: a, settings: {retention.ms: 1}}, {<<: [*a], name: b}]\nsettings: {brokers: {1: {}}}")
	f.Add("acls: [{principal: a, operations: [read], topics: a}]\nschemas: [{subject: a, schema: '\"int\"'}]")
	f.Fuzz(func(_ *testing.T, text string) {
		if m, err := parseText(text); err == nil {
			diff(m, &state{hasAuthorizer: true}, Options{Prune: PrunableKinds()})
		}
	})
}
