//go:build e2e

package worker

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
)

// step is a request. SIDE stands for a name that differs between the two workers, and DIR for a directory.
type step struct {
	request string
	// until is a regular expression. The request is repeated until the body matches it.
	until string
	// ignored lists the fields that differ on purpose, separated by spaces. Both responses must still have them.
	ignored string
}

const (
	sourceClass = `"connector.class":"org.apache.kafka.connect.file.FileStreamSourceConnector"`
	source      = `{` + sourceClass + `,"file":"DIR/in","topic":"SIDE-lines","tasks.max":3}`
	sink        = `{"connector.class":"FileStreamSink","file":"DIR/out","topics":"SIDE-lines","tasks.max":"2"}`
	filePart    = `"partition":{"filename":"DIR/in"}`
	kafkaPart   = `"partition":{"kafka_topic":"SIDE-lines","kafka_partition":0}`
	// layout lists the fields of a setting's definition that have Moldau's own texts, or that describe forms.
	layout = "documentation importance group groups width display_name order_in_group"
)

func script() []step {
	const in, out = "/connectors/in", "/connectors/SIDE-out"
	running := func(path string, tasks int) step {
		return step{request: "GET " + path + "/status", until: fmt.Sprintf(`(RUNNING.*){%d}`, 1+tasks)}
	}
	steps := []step{
		{request: "GET /", ignored: "commit"},
		{request: "GET /health"},
		{request: "GET /connectors"},
		{request: "GET /connectors?expand=status"},
		{request: "GET /unknown"},
		{request: "DELETE /connectors"},
	}
	for _, request := range []string{
		"GET %s", "GET %s/config", "GET %s/status", "GET %s/tasks", "GET %s/tasks/0/status", "GET %s/topics",
		"GET %s/offsets", "DELETE %s", "PUT %s/pause", "PUT %s/resume", "PUT %s/stop", "POST %s/restart",
		"POST %s/restart?includeTasks=true", "POST %s/tasks/0/restart", "PUT %s/topics/reset", "DELETE %s/offsets",
		"PATCH %s/config {}",
	} {
		steps = append(steps, step{request: fmt.Sprintf(request, "/connectors/missing")})
	}
	return append(steps, []step{
		{request: `POST /connectors {"name":"in","config":{"name":"other"}}`},
		{request: `POST /connectors {"name":"in","config":{` + sourceClass + `}}`, ignored: "message"},
		{request: `POST /connectors/ {"name":" in ","config":` + source + `}`},
		running(in, 1),
		{request: `POST /connectors {"name":"in","config":` + source + `}`},
		{request: "GET " + in},
		{request: "GET " + in + "/config"},
		{request: "GET " + in + "/tasks"},
		{request: "GET " + in + "/tasks/0/status"},
		{request: "GET " + in + "/tasks/1/status"},
		{request: "GET " + in + "/offsets", until: `"position":6`},
		{request: "GET " + in + "/topics", until: "lines"},
		{request: "PUT " + in + "/topics/reset"},
		{request: "GET " + in + "/topics", until: `\[\]`},

		{request: "PUT " + out + "/config " + sink},
		running(out, 2),
		{request: "GET " + out + "/tasks"},
		{request: "GET " + out + "/offsets", until: `"kafka_offset"`, ignored: "kafka_offset"},
		{request: "GET /connectors?expand=status&expand=info"},
		{request: "POST " + out + "/restart?onlyFailed=true&includeTasks=true"},
		{request: "POST " + out + "/restart?includeTasks=true"},
		running(out, 2),
		{request: "POST " + out + "/restart"},
		{request: "POST " + out + "/tasks/1/restart"},
		{request: "POST " + out + "/tasks/2/restart"},
		running(out, 2),
		{request: "PUT " + out + "/pause"},
		{request: "GET " + out + "/status", until: `(PAUSED.*){3}`},
		{request: "PUT " + out + "/resume"},
		running(out, 2),
		{request: "DELETE " + out + "/offsets"},
		{request: "PUT " + out + "/stop"},
		{request: "GET " + out + "/status", until: `STOPPED.*"tasks":\[\]`},
		{request: "GET " + out},
		{request: "PATCH " + out + `/offsets {"offsets":[]}`},
		{request: "PATCH " + out + `/offsets {"offsets":[{` + kafkaPart + `,"offset":{"kafka_offset":1}}]}`},
		{request: "GET " + out + "/offsets"},
		{request: "PATCH " + out + `/offsets {"offsets":[{"partition":{},"offset":{}}]}`, ignored: "message"},
		{request: "DELETE " + out + "/offsets"},
		{request: "GET " + out + "/offsets"},
		{request: "DELETE " + out},

		{request: "PATCH " + in + `/config {"batch.size":"10","tasks.max":null}`},
		{request: "GET " + in + "/tasks", until: "batch.size"},
		{request: "PUT " + in + "/config " + source},
		{request: "GET " + in + "/tasks", until: "tasks.max"},
		running(in, 1),
		{request: "PUT " + in + "/stop"},
		{request: "GET " + in + "/status", until: `STOPPED.*"tasks":\[\]`},
		{request: "PATCH " + in + `/offsets {"offsets":[{` + filePart + `,"offset":{"position":2}}]}`},
		{request: "GET " + in + "/offsets"},
		{request: "DELETE " + in + "/offsets"},
		{request: "GET " + in + "/offsets"},
		{request: "DELETE " + in},

		{request: `POST /connectors {"name":"a b","initial_state":"paused","config":` + source + `}`},
		{request: "GET /connectors/a%20b/status", until: "PAUSED"},
		{request: `POST /connectors {"name":"s","initial_state":"STOPPED","config":` + source + `}`},
		{request: "GET /connectors/s/status", until: "STOPPED"},
		{request: "PUT /connectors/s/resume"},
		running("/connectors/s", 1),

		{request: "GET /connector-plugins"},
		{request: "GET /connector-plugins/FileStreamSource/config", ignored: layout},
		{request: "GET /connector-plugins/Unknown/config", ignored: "message"},
		{request: "PUT /connector-plugins/FileStreamSource/config/validate " + source, ignored: layout + " errors"},
		{request: "PUT /connector-plugins/FileStreamSinkConnector/config/validate " + source},
		{request: "GET /admin/loggers/unknown"},
		{request: `PUT /admin/loggers/root {}`},
		{request: `PUT /admin/loggers/root {"level":"LOUD"}`},
		{request: `PUT /admin/loggers/root?scope=cluster {"level":"ERROR"}`},
	}...)
}

func testResponses(t *testing.T, b *broker) {
	java := play(t, b.startJava(t, "javaside"), "javaside")
	ours := play(t, b.startMoldau(t, "moldauside", "a"), "moldauside")
	for i, s := range script() {
		fields := maps.Clone(java[i])
		maps.Copy(fields, ours[i])
		for _, field := range slices.Sorted(maps.Keys(fields)) {
			if java[i][field] != ours[i][field] {
				t.Errorf("%.70s: %s\n  Java:   %s\n  Moldau: %s", s.request, field, java[i][field], ours[i][field])
			}
		}
	}
}

// play runs the script and stops the worker. For each step, it returns the fields of the response by their paths.
func play(t *testing.T, s *server, side string) (results []map[string]string) {
	defer s.stop()
	dir := t.TempDir()
	must.OK(t, os.WriteFile(filepath.Join(dir, "in"), []byte("a\nb\nc\n"), 0o600))
	expand, restore := strings.NewReplacer("SIDE", side, "DIR", dir), strings.NewReplacer(side, "SIDE", dir, "DIR")
	for _, step := range script() {
		r := s.await(t, expand.Replace(step.request), step.until)
		fields := map[string]string{"status": fmt.Sprint(r.status), "location": restore.Replace(r.location)}
		if r.body != "" {
			var body any
			must.OK(t, json.Unmarshal([]byte(restore.Replace(r.body)), &body))
			flatten(fields, "body", body, strings.Fields("version worker_id "+step.ignored))
		}
		results = append(results, fields)
	}
	return results
}

func flatten(fields map[string]string, path string, value any, ignored []string) {
	switch value := value.(type) {
	case map[string]any:
		fields[path] = "object"
		for key, child := range value {
			if slices.Contains(ignored, key) {
				child = "ignored"
			}
			flatten(fields, path+"."+key, child, ignored)
		}
	case []any:
		fields[path] = "array"
		for i, child := range value {
			if label := labelOf(child, i); label != "" {
				flatten(fields, path+"["+label+"]", child, ignored)
			}
		}
	default:
		fields[path] = fmt.Sprintf("%#v", value)
	}
}

// labelOf identifies an element of an array. The workers have different plug-ins and settings in different orders, so
// these are identified by name. It returns "" for those that are not compared.
func labelOf(element any, index int) string {
	object, _ := element.(map[string]any)
	if definition, ok := object["definition"].(map[string]any); ok {
		object = definition
	}
	if class, ok := object["class"].(string); ok {
		if !strings.Contains(class, "FileStream") {
			return ""
		}
		return class
	}
	if name, ok := object["name"].(string); ok {
		if !slices.Contains([]string{"name", "tasks.max", "topic", "errors.retry.timeout", "errors.log.enable"}, name) {
			return ""
		}
		return name
	}
	if id, ok := object["id"].(float64); ok {
		return fmt.Sprint(id) // Java lists the tasks of a restart in any order.
	}
	return fmt.Sprint(index)
}
