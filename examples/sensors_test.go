package examples

import (
	"encoding/json"
	"io"
	"os"
	"slices"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/examples/sensors/thermometers"
	"moldau.dev/moldau/internal/connect/connectors/listener/listenertest"
	"moldau.dev/moldau/internal/connect/connectors/mqtt"
)

func TestReadingsReachTheirTopics(t *testing.T) {
	var connector struct{ Config map[string]string }
	text, _ := os.ReadFile("sensors/connector.json")
	if err := json.Unmarshal(text, &connector); err != nil {
		t.Fatal(err)
	}
	plugins := mqtt.Plugins()
	i := slices.IndexFunc(
		plugins,
		func(p connect.Plugin) bool { return p.Class == connector.Config["connector.class"] },
	)
	source, addr := listenertest.Start(t, plugins[i], connecttest.OpenCluster{},
		map[string]string{"topic.mappings": connector.Config["topic.mappings"]})
	var err error
	listenertest.CommitDuring(t, source, func() { err = thermometers.Run(addr, io.Discard) })
	counts := map[string]int{}
	for _, record := range source.Records {
		counts[record.Topic]++
	}
	if err != nil || counts["temperatures"] != 3*thermometers.Readings || counts["sensor-status"] != 6 {
		t.Errorf("the topics have %v records; error: %v", counts, err)
	}
}
