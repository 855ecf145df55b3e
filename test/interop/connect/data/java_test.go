//go:build e2e

package data

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"moldau.dev/moldau/internal/schema/converters/confluent/registrytest"
)

var (
	jars   = flag.String("jars", "", "the directory with the jars of ../debezium/pom.xml")
	update = flag.Bool("update", false, "rewrite "+goldenFile)
)

func TestResultsEqualJavaResults(t *testing.T) {
	if *jars == "" {
		t.Skip("the flag -jars is not set")
	}
	cases := allCases()
	registries := make([]*registrytest.Registry, len(cases))
	var input bytes.Buffer
	for i, c := range cases {
		var config map[string]string
		config, registries[i] = c.start(t)
		key, keyErr := envelope(c.key)
		value, valueErr := envelope(c.value)
		err := json.NewEncoder(&input).Encode(map[string]any{
			"Name":   c.name,
			"Class":  c.class,
			"Config": config,
			"Topic":  c.topic,
			"Key":    key,
			"Value":  value,
			"Bytes":  c.bytes,
		})
		if keyErr != nil || valueErr != nil || err != nil {
			t.Fatal(c.name, keyErr, valueErr, err)
		}
	}
	output := json.NewDecoder(bytes.NewReader(runJava(t, &input)))
	results := readGolden(t)
	current := map[string]string{}
	var golden bytes.Buffer
	for i, c := range cases {
		var result []string
		if err := output.Decode(&result); err != nil {
			t.Fatal(c.name, err)
		}
		current[c.name] = results[c.name]
		if result[0] != "unavailable" {
			current[c.name] = summarize(result, registries[i])
		}
		fmt.Fprintf(&golden, "%s\t%s\n", c.name, current[c.name])
	}
	if *update {
		if err := os.WriteFile(goldenFile, golden.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	compare(t, current)
}

func runJava(t *testing.T, input *bytes.Buffer) []byte {
	java := exec.CommandContext(
		t.Context(),
		"java",
		"-XX:TieredStopAtLevel=1",
		"-XX:+UseSerialGC",
		"-Duser.timezone=UTC",
		"-Duser.language=en",
		"-Duser.country=US",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=off",
		"-cp",
		filepath.Join(*jars, "*"),
		"testdata/Cases.java",
	)
	var exceptions bytes.Buffer
	java.Stdin, java.Stderr = input, &exceptions
	output, err := java.Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, &exceptions)
	}
	t.Logf("Java's exceptions:\n%s", &exceptions)
	return output
}
