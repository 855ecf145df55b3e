package ksql

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
)

// testCase is one element of the list "tests" in a file.
type testCase struct {
	Name              string
	Enabled           *bool
	Format, Config    []string
	Properties        map[string]any
	Topics            []topicSpec
	Statements        []string
	Inputs, Outputs   []recordSpec
	ExpectedException *struct{ Message string }
	Post              postConditions

	file string
	text json.RawMessage
}

type topicSpec struct {
	Name                                       string
	Partitions                                 int32
	KeyFormat, ValueFormat                     string
	KeySchema, ValueSchema                     json.RawMessage
	KeySchemaID, ValueSchemaID                 int
	KeySchemaReferences, ValueSchemaReferences []referenceSpec
}

type referenceSpec struct {
	Name, Format string
	Schema       json.RawMessage
}

type recordSpec struct {
	Topic      string
	Key, Value json.RawMessage
	Timestamp  json.Number
	Window     *windowSpec
	Headers    []kgo.RecordHeader
}

type windowSpec struct {
	Start, End int64
	Type       string
}

var (
	commentLine = regexp.MustCompile(`(?m)^\s*//.*$`)
	// testFunction matches a call of a function that exists only in ksqlDB's test code.
	testFunction = regexp.MustCompile(`(?i)\b(bad_udf|test_udf|test_udaf|test_udtf|throwing_udtf|whencondition|` +
		`whenresult|tostruct|(multi|four|five|var|mid_var|generic_var|obj_col)_arg)\s*\(`)
)

func readCases(t *testing.T, dir string) (cases []*testCase) {
	t.Helper()
	for _, path := range must.Get(filepath.Glob(filepath.Join(dir, "*.json")))(t) {
		var file struct{ Tests []json.RawMessage }
		if err := json.Unmarshal(commentLine.ReplaceAll(must.Get(os.ReadFile(path))(t), nil), &file); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		for _, text := range file.Tests {
			c := &testCase{file: strings.TrimSuffix(filepath.Base(path), ".json"), text: text}
			if err := json.Unmarshal(text, c); err != nil {
				t.Fatalf("%s: %s: %v", path, c.Name, err)
			}
			cases = append(cases, c)
		}
	}
	if len(cases) == 0 {
		t.Fatalf("%s has no cases; pass the absolute path of the directory query-validation-tests", dir)
	}
	return cases
}

func (c *testCase) id() string { return c.file + ": " + c.Name }

func (c *testCase) isDisabled() bool { return c.Enabled != nil && !*c.Enabled }

func (c *testCase) needsTestFunction() bool {
	return testFunction.MatchString(strings.Join(c.Statements, " "))
}

// replace returns a copy of the case in which pairs of old and new strings are replaced.
func (c *testCase) replace(pairs ...string) *testCase {
	copied := &testCase{file: c.file, text: []byte(strings.NewReplacer(pairs...).Replace(string(c.text)))}
	check(json.Unmarshal(copied.text, copied))
	return copied
}

// check panics on an error. A panic fails the current case, also if the case expects an error.
func check(err error) {
	if err != nil {
		panic(err)
	}
}
