package config

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
)

// loadDifferences lists the test cases in which Moldau deliberately differs from Kafka. It maps a server.properties
// line to Moldau's expected result: "OK" or an error message.
var loadDifferences = map[string]string{
	// Unlike Kafka, Moldau accepts a listener on 0.0.0.0 even if advertised.listeners is not set (see fillAdvertised).
	"listeners=PLAINTEXT://0.0.0.0:9092,CONTROLLER://:9093": "OK",
	// Listener names are case-insensitive in Moldau.
	"controller.listener.names=controller": "OK",
	"listeners=nonsense":                   "Unable to parse nonsense to a broker endpoint",
	"listeners=PLAINTEXT://:9092": "controller.listener.names must only contain values appearing in the " +
		"'listeners' configuration",
}

func TestStartupValidationMatchesKafka(t *testing.T) {
	golden, err := os.ReadFile("testdata/load.txt")
	if err != nil {
		t.Fatal(err)
	}
	cases := 0
	for line := range strings.Lines(string(golden)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		var add, want string
		if err := json.Unmarshal([]byte(line), &[]any{&add, &want}); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		if other, ok := loadDifferences[add]; ok {
			want = other
		}
		_, _, err := Load(Sources{File: "f", ReadFile: files(map[string]string{"f": combined + add}), Hostname: host})
		// Ignore the final period of Kafka's message, because Moldau appends details.
		if want == "OK" && err != nil ||
			want != "OK" && (err == nil || !strings.Contains(err.Error(), strings.TrimSuffix(want, "."))) {
			t.Errorf("%q:\n got %v\nwant %s", add, err, want)
		}
		cases++
	}
	if cases < 50 {
		t.Errorf("only %d cases", cases)
	}
}
