//go:build e2e

package debezium

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema/converters"
)

var (
	jars    = flag.String("jars", "", "the directory with the jars that pom.xml lists")
	javaLog = flag.String("java-log", "error", "the level of Debezium's log, which goes to standard error")
)

// event is a record whose key, value and header values have been serialized by JsonConverter, with schemas.
type event struct {
	Topic      string
	Partition  *int32
	Key, Value string
	Headers    [][2]string
	// Offset is set only in Debezium's events.
	Offset connect.Offset
}

// driver is the JVM that all tests share. It exits with the test process, which closes its input.
type driver struct {
	requests  *json.Encoder
	responses *json.Decoder
}

var sharedDriver = sync.OnceValues(func() (*driver, error) {
	if *jars == "" {
		return nil, errors.New("the flag -jars is required; 'make connect-test' sets it")
	}
	cmd := exec.Command("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
		"-Duser.timezone=UTC", "-Dfile.encoding=UTF-8", "-Dorg.slf4j.simpleLogger.defaultLogLevel="+*javaLog,
		"-cp", filepath.Join(*jars, "*"), "testdata/Driver.java")
	cmd.Stderr = os.Stderr
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	return &driver{json.NewEncoder(input), json.NewDecoder(output)}, errors.Join(inputErr, outputErr, cmd.Start())
})

// javaTask is a task of Debezium. Only one can run at a time.
type javaTask struct {
	t         *testing.T
	polled    []event
	isStopped bool
}

// startJava starts a connector from stored offsets. It stops at the end of the test at the latest.
func startJava(t *testing.T, class string, config map[string]string, offsets ...connect.Offset) *javaTask {
	t.Helper()
	full := map[string]string{"name": "test", "connector.class": class, "poll.interval.ms": "20"}
	maps.Copy(full, config)
	j := &javaTask{t: t}
	t.Cleanup(j.stop)
	j.call(map[string]any{"command": "start", "config": full, "offsets": offsets})
	return j
}

func (j *javaTask) call(request map[string]any) []event {
	j.t.Helper()
	var response struct {
		Error   string
		Records []event
	}
	d, err := sharedDriver()
	if err == nil {
		err = errors.Join(d.requests.Encode(request), d.responses.Decode(&response))
	}
	if err != nil || response.Error != "" {
		j.t.Fatalf("Debezium has failed: %v %s", err, response.Error)
	}
	return response.Records
}

// next returns exactly count events.
func (j *javaTask) next(count int) []event {
	j.t.Helper()
	return j.until(func(event) bool {
		count--
		return count == 0
	})
}

// until returns the events up to the first one for which isLast is true.
func (j *javaTask) until(isLast func(event) bool) (events []event) {
	j.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); time.Now().Before(deadline); {
		if len(j.polled) == 0 {
			j.polled = j.call(map[string]any{"command": "poll"})
			continue
		}
		events, j.polled = append(events, j.polled[0]), j.polled[1:]
		if isLast(events[len(events)-1]) {
			return events
		}
	}
	j.t.Fatalf("Debezium has returned only %d events", len(events))
	return nil
}

// stop ends the task. It has never been told that its records are committed.
func (j *javaTask) stop() {
	if !j.isStopped {
		j.isStopped = true
		j.call(map[string]any{"command": "stop"})
	}
}

// serialize converts Moldau's records to events.
func serialize(t *testing.T, records []connect.Record) (events []event) {
	t.Helper()
	converter := converters.NewJSON(converters.JSONFormat{}, true)
	text := func(data connect.Data) string {
		encoded, err := converter.Encode(t.Context(), "", data)
		if err != nil {
			t.Fatal(err)
		}
		return string(encoded)
	}
	for _, r := range records {
		e := event{Topic: r.Topic, Partition: r.Partition, Key: text(r.Key), Value: text(r.Value)}
		for _, header := range r.Headers {
			e.Headers = append(e.Headers, [2]string{header.Key, text(header.Data)})
		}
		events = append(events, e)
	}
	return events
}

// properties flattens an event to paths such as value.payload.after.id. It replaces the values that differ between
// two runs, and those for whose path isVolatile is true.
func (e event) properties(isVolatile func(e event, path string) bool) map[string]string {
	flat := map[string]string{"topic": e.Topic}
	if e.Partition != nil {
		flat["partition"] = fmt.Sprint(*e.Partition)
	}
	texts := map[string]string{"key": e.Key, "value": e.Value}
	for i, header := range e.Headers {
		texts[fmt.Sprintf("header %d %s", i, header[0])] = header[1]
	}
	for name, text := range texts {
		var value any
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.UseNumber()
		_ = decoder.Decode(&value) // The empty text of a tombstone remains nil.
		flatten(flat, name, value)
	}
	// Debezium leaves it to the converter to replace this null with the default. Moldau's converters keep null.
	if path := "value.payload.source.snapshot"; flat[path] == "<nil> <nil>" {
		flat[path] = "string false"
	}
	for path := range flat {
		isTime := strings.HasPrefix(strings.Replace(path, ".source.", ".", 1), "value.payload.ts_")
		if isTime || strings.HasSuffix(path, "runId.payload") || isVolatile != nil && isVolatile(e, path) {
			flat[path] = "volatile"
		}
	}
	return flat
}

func flatten(flat map[string]string, path string, value any) {
	switch value := value.(type) {
	case map[string]any:
		flat[path] = "object"
		for name, child := range value {
			flatten(flat, path+"."+name, child)
		}
	case []any:
		flat[path] = "array"
		var fields []string
		for i, child := range value {
			name := fmt.Sprint(i)
			// The fields of a schema are compared by name, and their order separately.
			if object, _ := child.(map[string]any); strings.HasSuffix(path, ".fields") && object != nil {
				name = fmt.Sprint(object["field"])
				fields = append(fields, name)
				flat[path] = strings.Join(fields, " ")
			}
			flatten(flat, path+"."+name, child)
		}
	default:
		flat[path] = fmt.Sprintf("%T %[1]v", value)
	}
}

// compareEvents fails the test unless Moldau's events equal Debezium's. It ignores the values of timestamps, of the ID
// of the run, and of the paths for which isVolatile is true. isVolatile may be nil.
func compareEvents(t *testing.T, java, moldau []event, isVolatile func(e event, path string) bool) {
	t.Helper()
	if len(java) != len(moldau) {
		t.Errorf("Debezium has %d events, and Moldau has %d", len(java), len(moldau))
	}
	const maxReports = 60
	reported := map[string]bool{}
	for i := range min(len(java), len(moldau)) {
		want, got := java[i].properties(isVolatile), moldau[i].properties(isVolatile)
		paths := slices.AppendSeq(slices.Collect(maps.Keys(want)), maps.Keys(got))
		slices.Sort(paths)
		parent := "none"
		for _, path := range paths {
			if want[path] == got[path] || strings.HasPrefix(path, parent) {
				continue
			}
			if want[path] == "" || got[path] == "" {
				parent = path + "."
			}
			difference := fmt.Sprintf("Debezium has %.200q, Moldau has %.200q", want[path], got[path])
			if id := strings.Replace(
				path,
				".before.",
				".after.",
				1,
			) + difference; !reported[id] &&
				len(reported) < maxReports {
				reported[id] = true
				t.Errorf("event %d in %s: %s: %s", i, java[i].Topic, path, difference)
			}
		}
	}
}
