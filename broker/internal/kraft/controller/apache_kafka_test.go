package controller

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/internal/kafka/protocol"
)

// testdata/apache_kafka.jsonl is a recorded session with a single-node Apache Kafka 4.4.0. Each line has an operation,
// its request and its response, without the fields that vary between runs. The Core must return the same responses,
// including error codes and messages.
func TestResponsesMatchApacheKafka(t *testing.T) {
	b := newHarness(t)
	b.start(1)
	operations := b.operations()
	file, err := os.Open("testdata/apache_kafka.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, 1<<20)
	for n := 1; lines.Scan(); n++ {
		var line struct {
			Op   string          `json:"op"`
			Req  json.RawMessage `json:"req"`
			Resp any             `json:"resp"`
		}
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil {
			t.Fatal(err)
		}
		result := operations[line.Op](string(line.Req))
		if result.Err != nil {
			compareRejection(t, n, string(line.Req), line.Resp, result)
			continue
		}
		encoded, err := json.Marshal(result.Response)
		if err != nil {
			t.Fatal(err)
		}
		var got any
		if err := json.Unmarshal(encoded, &got); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(normalize(line.Resp), normalize(got)); diff != "" {
			t.Errorf("line %d: %s %s (-Apache Kafka +Moldau):\n%s", n, line.Op, line.Req, diff)
		}
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
}

// compareRejection checks that result.Err, which rejects a whole request, has the error code and message found in the
// response recorded from Apache Kafka. It searches the whole response, because the API layer copies such an error into
// each entry.
func compareRejection(t *testing.T, n int, req string, resp any, result Result) {
	encoded, err := json.Marshal(resp)
	if err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf(`"ErrorCode":%d`, protocol.Code(result.Err)); !strings.Contains(string(encoded), want) {
		t.Errorf("line %d: %s: rejected with %v, want %s", n, req, result.Err, encoded)
	}
	message := protocol.Message(result.Err)
	if message != nil && strings.Contains(string(encoded), `"ErrorMessage":"`) &&
		!strings.Contains(string(encoded), *message) {
		t.Errorf("line %d: %s: rejected with %v, want %s", n, req, result.Err, encoded)
	}
}

// normalize removes the fields that vary between runs, and sorts lists because their order is not significant.
func normalize(v any) any {
	switch v := v.(type) {
	case map[string]any:
		return normalizeObject(v)
	case []any:
		if len(v) == 0 {
			return nil
		}
		list := make([]any, len(v))
		for i := range v {
			list[i] = normalize(v[i])
		}
		slices.SortFunc(list, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
		return list
	default:
		return v
	}
}

func normalizeObject(object map[string]any) any {
	normalized := map[string]any{}
	for key, value := range object {
		switch key {
		case "UnknownTags", "ThrottleMillis", "Version", "TopicID":
			continue
		case "Configs":
			value = normalizeConfigs(object["Topic"], value)
		default:
			value = normalize(value)
		}
		normalized[key] = value
	}
	return normalized
}

// normalizeConfigs shortens a topic's config list for comparison with the responses recorded from Apache Kafka. It
// keeps the full list for the test topic "bar", and returns only the number of configs for other topics.
func normalizeConfigs(topic, value any) any {
	list, _ := value.([]any)
	if len(list) == 0 {
		if _, ok := value.(float64); ok {
			return value
		}
		return nil
	}
	if topic != "bar" {
		return float64(len(list))
	}
	var configs []string
	for _, entry := range list {
		switch entry := entry.(type) {
		case string:
			configs = append(configs, entry)
		case map[string]any:
			configs = append(configs, fmt.Sprintf("%v=%v source %v", entry["Name"], entry["Value"], entry["Source"]))
		}
	}
	slices.Sort(configs)
	return configs
}
