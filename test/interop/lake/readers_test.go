//go:build e2e

package lake

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"moldau.dev/moldau/test/harness/moldau"
)

var (
	binary string
	tools  = flag.String("tools", "", "the directory into which 'make lake-test' has installed the readers")

	duckDB    = &reader{name: "DuckDB", command: func() []string { return python("duckdb") }}
	pyIceberg = &reader{name: "PyIceberg", command: func() []string { return python("pyiceberg") }}
	javaAPI   = &reader{name: "Java", command: func() []string { return java("Reader") }}

	allReaders = []*reader{duckDB, pyIceberg, javaAPI}
)

func TestMain(m *testing.M) {
	code := moldau.Main(m, &binary)
	for _, r := range allReaders {
		r.stop()
	}
	os.Exit(code)
}

func python(engine string) []string {
	return []string{filepath.Join(*tools, "venv", "bin", "python"), filepath.Join("testdata", "reader.py"), engine}
}

func java(class string, args ...string) []string {
	jars := filepath.Join(*tools, "jars")
	classPath := jars + string(os.PathListSeparator) + filepath.Join(jars, "*")
	return append([]string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classPath, class}, args...)
}

// query selects all columns of a table.
type query struct {
	Catalog string `json:"catalog"`
	Table   string `json:"table"`
	// Snapshot is 0 for the current snapshot.
	Snapshot int64   `json:"snapshot,omitempty"`
	Filter   *filter `json:"filter,omitempty"`
	// S3 holds the endpoint, the user and the secret if the table is in S3.
	S3 map[string]string `json:"s3,omitempty"`
}

// filter compares a column with a number or a string. The operator is =, <= or >=.
type filter struct {
	Column   string `json:"column"`
	Operator string `json:"operator"`
	Value    any    `json:"value"`
}

// reader is a process that runs queries. All tests share it, because it takes seconds to start.
type reader struct {
	name    string
	command func() []string

	mu        sync.Mutex
	process   *exec.Cmd // process is nil until the first query.
	queries   io.Writer
	responses *json.Decoder
}

func (r *reader) start() error {
	args := r.command()
	cmd := exec.CommandContext(context.Background(), args[0], args[1:]...)
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		return fmt.Errorf("%w: run the test with 'make lake-test'", err)
	}
	r.process, r.queries, r.responses = cmd, in, json.NewDecoder(out)
	return nil
}

func (r *reader) stop() {
	if r.process != nil {
		_ = r.process.Process.Kill()
		_ = r.process.Wait()
	}
}

func (r *reader) read(q query) ([]json.RawMessage, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.process == nil {
		if err := r.start(); err != nil {
			return nil, err
		}
	}
	var response struct {
		Rows  []json.RawMessage
		Error string
	}
	if err := errors.Join(json.NewEncoder(r.queries).Encode(q), r.responses.Decode(&response)); err != nil {
		return nil, fmt.Errorf("the reader has exited: %w", err)
	}
	if response.Error != "" {
		return nil, errors.New(response.Error)
	}
	return response.Rows, nil
}

// object is a JSON object, such as a row.
type object = map[string]any

// parse decodes JSON. Equal numbers get the same text, but an integer stays different from a floating-point number.
func parse(text []byte) (value any) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&value); err != nil {
		panic(fmt.Sprintf("%s: %v", text, err))
	}
	return normalize(value)
}

func normalize(value any) any {
	switch v := value.(type) {
	case object:
		for name, member := range v {
			v[name] = normalize(member)
		}
	case []any:
		for i, element := range v {
			v[i] = normalize(element)
		}
	case json.Number:
		if f, err := v.Float64(); err == nil && strings.ContainsAny(v.String(), ".eE") {
			return json.Number(strconv.FormatFloat(f, 'e', -1, 64))
		}
	}
	return value
}

func toJSON(value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return string(text)
}

// expect checks that each reader returns exactly the wanted facts, in any order. describe turns a row into facts.
func expect(t *testing.T, readers []*reader, q query, want []string, describe func(row object) []string) {
	t.Helper()
	if len(want) == 0 {
		t.Fatalf("the test expects no rows for %s", toJSON(q))
	}
	problems := make([]string, len(readers))
	var reading sync.WaitGroup
	for i, r := range readers {
		reading.Go(func() {
			rows, err := r.read(q)
			if err != nil {
				problems[i] = err.Error()
				return
			}
			var got []string
			for _, row := range rows {
				got = append(got, describe(parse(row).(object))...)
			}
			problems[i] = difference("missing", want, got) + difference("unexpected or repeated", got, want)
		})
	}
	reading.Wait()
	for i, problem := range problems {
		if problem != "" {
			t.Errorf("%s, %s:\n%s", readers[i].name, toJSON(q), problem)
		}
	}
}

// difference lists the first elements that a has more often than b. It returns "" if there are none.
func difference(label string, a, b []string) string {
	counts := map[string]int{}
	for _, s := range b {
		counts[s]++
	}
	var extra []string
	for _, s := range a {
		counts[s]--
		if counts[s] < 0 {
			extra = append(extra, fmt.Sprintf("%.300s", s))
		}
	}
	if len(extra) == 0 {
		return ""
	}
	return fmt.Sprintf("%d %s:\n\t%s\n", len(extra), label, strings.Join(extra[:min(len(extra), 10)], "\n\t"))
}
