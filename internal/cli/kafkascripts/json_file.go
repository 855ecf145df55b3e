package kafkascripts

import (
	"encoding/json"
	"fmt"
	"os"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka"
)

// jsonFile has the fields of all JSON files that Kafka's tools read. Each tool uses some of them.
type jsonFile struct {
	Version    int             `json:"version"`
	Partitions []jsonPartition `json:"partitions"`
	Topics     []struct {
		Topic string `json:"topic"`
	} `json:"topics,omitempty"`
}

// jsonPartition is an element of the list of partitions in a jsonFile. The pointers are nil if the field is missing,
// which must not be mistaken for partition 0 or offset 0.
type jsonPartition struct {
	Topic     string   `json:"topic"`
	Partition *int32   `json:"partition"`
	Offset    *int64   `json:"offset,omitempty"`
	Replicas  []int32  `json:"replicas"`
	LogDirs   []string `json:"log_dirs"`
}

func (p jsonPartition) id() kafka.TopicPartition {
	return kafka.TopicPartition{Topic: p.Topic, Partition: *p.Partition}
}

// partitions returns the listed partitions in the order of the file.
func (f *jsonFile) partitions() []kafka.TopicPartition {
	var all []kafka.TopicPartition
	for _, p := range f.Partitions {
		all = append(all, p.id())
	}
	return all
}

// readJSONFile reads a file, and checks that each of its partitions has a topic and a number.
func readJSONFile(name string) (*jsonFile, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	f := &jsonFile{Version: 1}
	if err := json.Unmarshal(text, f); err != nil {
		return nil, cmdline.WithHint(failf("The input string is not a valid JSON"), "%s: %v", name, err)
	}
	if f.Version != 1 {
		return nil, failf("Not supported version field value %d", f.Version)
	}
	for _, p := range f.Partitions {
		if p.Topic == "" {
			return nil, missingField("topic")
		}
		if p.Partition == nil {
			return nil, missingField("partition")
		}
	}
	return f, nil
}

func missingField(name string) error { return failf("No such field exists: `%s`", name) }

// printJSON prints a value on one line.
func (in *invocation) printJSON(value any) error {
	encoder := json.NewEncoder(in)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		return fmt.Errorf("print JSON: %w", err)
	}
	return nil
}
