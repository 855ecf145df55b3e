//go:build e2e

package databases

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/schema/converters"
)

var jars = flag.String("jars", "", "the directory with the jars of pom.xml")

// item, job and result are described in testdata/RunTasks.java.
type item struct {
	Topic string `json:"topic"`
	Key   string `json:"key"`
	Value string `json:"value"`
}

type job struct {
	Task   string            `json:"task"`
	Config map[string]string `json:"config"`
	Count  int               `json:"count"`
	Items  []item            `json:"items"`
}

type result struct {
	Items             []item
	Partition, Offset map[string]any
}

func needJars(t *testing.T) {
	if *jars == "" {
		t.Skip("the flag -jars is not set")
	}
}

func settings(pairs ...string) map[string]string {
	values := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		values[pairs[i]] = pairs[i+1]
	}
	return values
}

func runJava(t *testing.T, jobs []job) (results []result) {
	t.Helper()
	in, out := filepath.Join(t.TempDir(), "jobs"), filepath.Join(t.TempDir(), "results")
	data, _ := json.Marshal(jobs)
	must.OK(t, os.WriteFile(in, data, 0o600))
	output, err := exec.CommandContext(t.Context(), "java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
		"-Duser.timezone=UTC", "-cp", filepath.Join(*jars, "*"), "testdata/RunTasks.java", in, out).CombinedOutput()
	if err != nil {
		t.Fatalf("java: %v\n%s", err, output)
	}
	data, err = os.ReadFile(out)
	must.OK(t, err)
	must.OK(t, json.Unmarshal(data, &results))
	return results
}

// read runs the job of a source in Go.
func read(t *testing.T, plugin connect.Plugin, j job) (r result) {
	encode := func(data connect.Data) string {
		text, err := converters.NewJSON(converters.JSONFormat{}, true).Encode(t.Context(), "", data)
		must.OK(t, err)
		return string(text)
	}
	run := connecttest.StartSource(t, plugin, j.Config)
	defer run.Crash()
	for _, record := range run.Next(j.Count) {
		r.Items = append(r.Items, item{record.Topic, encode(record.Key), encode(record.Value)})
	}
	r.Partition, r.Offset = run.Offsets[0].Partition, run.Offsets[0].Offset
	return r
}

// write runs the job of a sink in Go.
func write(t *testing.T, plugin connect.Plugin, j job) {
	decode := func(text string) (data connect.Data) {
		if text != "" {
			var err error
			data, err = converters.NewJSON(converters.JSONFormat{}, true).Decode(t.Context(), "", []byte(text))
			must.OK(t, err)
		}
		return data
	}
	run := connecttest.StartSink(t, plugin, j.Config)
	defer run.Crash()
	for _, i := range j.Items {
		run.Write(connect.Record{Topic: i.Topic, Key: decode(i.Key), Value: decode(i.Value)})
	}
}

func compare(t *testing.T, what string, java, ours any) {
	t.Helper()
	if diff := cmp.Diff(java, ours); diff != "" {
		t.Errorf("%s differs (-Java +Go):\n%s", what, diff)
	}
}
