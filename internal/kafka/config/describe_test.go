package config

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/internal/kafka"
)

// The golden file holds DescribeConfigs responses recorded from an Apache Kafka 4.4.0 broker that was started with
// testdata/describe.properties. The first set was recorded after altering a topic, a group and a client metrics
// subscription. The second was recorded after also setting dynamic broker configurations. It includes
// min.insync.replicas, which Kafka sets automatically when eligible leader replicas (KIP-966) are enabled.
func TestDescribeConfigsMatchesKafka(t *testing.T) {
	static, _, err := Load(Sources{File: "testdata/describe.properties"})
	if err != nil {
		t.Fatal(err)
	}
	custom := map[string]string{
		"retention.ms":                          "1000",
		"cleanup.policy":                        "compact,delete",
		"segment.ms":                            "5000",
		"min.cleanable.dirty.ratio":             "0.75",
		"compression.type":                      "zstd",
		"leader.replication.throttled.replicas": "*",
		"internal.segment.bytes":                "1000000",
	}
	group := map[string]string{
		"consumer.session.timeout.ms":  "50000",
		"share.auto.offset.reset":      "by_duration:PT1H",
		"streams.num.standby.replicas": "1",
	}
	metrics := map[string]string{"metrics": "org.apache.kafka.,x", "interval.ms": "1000"}
	elr := map[string]string{"min.insync.replicas": "1"}
	dynDefault := map[string]string{
		"min.insync.replicas":                   "1",
		"log.retention.ms":                      "7200000",
		"message.max.bytes":                     "2000000",
		"num.io.threads":                        "5",
		"max.connections":                       "77",
		"group.consumer.assignment.interval.ms": "2000",
		"unclean.leader.election.enable":        "true",
		"leader.replication.throttled.rate":     "1000",
		"dynamic.plugin.secret":                 "x",
	}
	dynBroker := map[string]string{
		"log.retention.ms":                        "3600000",
		"log.roll.ms":                             "999999",
		"follower.replication.throttled.rate":     "5000",
		"listener.name.plaintext.max.connections": "50",
		"log.cleaner.io.max.bytes.per.second":     "1.0E7",
		"log.cleanup.policy":                      "compact",
	}
	got := map[string][]Entry{
		"static broker":       DescribeBroker(static, elr, nil),
		"static plain":        DescribeTopic(static, "t", elr, nil, nil),
		"static custom":       DescribeTopic(static, "t", elr, nil, custom),
		"static group":        DescribeGroup(static, elr, nil, group),
		"static groupPlain":   DescribeGroup(static, elr, nil, nil),
		"static metrics":      DescribeClientMetrics(metrics),
		"static metricsPlain": DescribeClientMetrics(nil),
		"static default":      DescribeBrokerDefaults(static, elr),
		"dynamic broker":      DescribeBroker(static, dynDefault, dynBroker),
		"dynamic plain":       DescribeTopic(static, "t", dynDefault, dynBroker, nil),
		"dynamic custom":      DescribeTopic(static, "t", dynDefault, dynBroker, custom),
		"dynamic group":       DescribeGroup(static, dynDefault, dynBroker, group),
		"dynamic default":     DescribeBrokerDefaults(static, dynDefault),
	}
	want := readGolden(t)
	if len(want) != len(got) {
		t.Errorf("the golden file has %d parts, want %d", len(want), len(got))
	}
	for part, lines := range want {
		if diff := cmp.Diff(lines, render(got[part])); diff != "" {
			t.Errorf("%s (-Kafka +Moldau):\n%s", part, diff)
		}
	}
}

func readGolden(t *testing.T) map[string][]string {
	t.Helper()
	b, err := os.ReadFile("testdata/describe.txt")
	if err != nil {
		t.Fatal(err)
	}
	parts := map[string][]string{}
	part := ""
	for line := range strings.Lines(string(b)) {
		line = strings.TrimSuffix(line, "\n")
		if name, ok := strings.CutPrefix(line, "== "); ok {
			part = name
		} else if !strings.HasPrefix(line, "#") {
			parts[part] = append(parts[part], line)
		}
	}
	return parts
}

// render formats entries like the golden file: sorted by name and without the moldau.* keys.
func render(entries []Entry) []string {
	slices.SortFunc(entries, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	sources := map[int8]string{
		1: "topic",
		2: "broker",
		3: "default-broker",
		4: "static",
		5: "default",
		7: "client-metrics",
		8: "group",
	}
	value := func(v *string) string {
		b, _ := json.Marshal(v)
		return string(b)
	}
	var lines []string
	for _, e := range entries {
		if _, own := moldauDef.Lookup(e.Name); own {
			continue
		}
		flags := ""
		if e.ReadOnly {
			flags += " read-only"
		}
		if e.Sensitive {
			flags += " sensitive"
		}
		typeName := e.Type.String()
		if e.Type == 0 {
			typeName = "unknown"
		}
		lines = append(lines,
			fmt.Sprintf("%s = %s %s from %s%s", e.Name, value(e.Value), typeName, sources[int8(e.Source)], flags))
		for _, s := range e.Synonyms {
			lines = append(lines, fmt.Sprintf("\t%s = %s from %s", s.Name, value(s.Value), sources[int8(s.Source)]))
		}
	}
	return lines
}

func TestRemoteLogMetadataTopicKeepsAllRecords(t *testing.T) {
	static, _, err := Load(Sources{Overrides: []string{"moldau.store.url=/store"}})
	if err != nil {
		t.Fatal(err)
	}
	limit := func(key string) map[string]string { return map[string]string{key: "1000"} }
	for name, test := range map[string]struct {
		dynDefault, own map[string]string
		overridden      bool
	}{
		"no limit":             {},
		"limit on the topic":   {own: limit("retention.bytes"), overridden: true},
		"limit on the cluster": {dynDefault: limit("log.retention.bytes"), overridden: true},
	} {
		entries := DescribeTopic(static, kafka.RemoteLogMetadataTopic, test.dynDefault, nil, test.own)
		e := entries[slices.IndexFunc(entries, func(e Entry) bool { return e.Name == "retention.bytes" })]
		if *e.Value != "-1" || (e.Source == sourceTopic) != test.overridden {
			t.Errorf("%s: retention.bytes is %s, from %v", name, *e.Value, e.Source)
		}
	}
}
