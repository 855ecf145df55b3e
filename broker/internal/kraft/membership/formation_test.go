package membership

import (
	"testing"

	"moldau.dev/moldau/internal/kafka/config"
)

func TestDevelopmentNodesDoNotWaitForAnExistingCluster(t *testing.T) {
	const id = "CLUSTER_ID=MoldauTestCluster00001"
	for name, sources := range map[string]config.Sources{
		"no configuration":       {},
		"another port":           {Overrides: []string{"listeners=PLAINTEXT://127.0.0.1:19092"}},
		"the image's properties": {File: "../../../../deploy/docker/server.properties", Environ: []string{id}},
		"the official image's variables": {Environ: []string{
			id, "KAFKA_NODE_ID=1", "KAFKA_PROCESS_ROLES=broker,controller",
			"KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
			"KAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093",
			"KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092",
			"KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9093",
		}},
	} {
		static, _, err := config.Load(sources)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if !KnowsOnlyItself(static.Broker) || NeedsFormation(static) {
			t.Errorf("%s: the node does not found a cluster at once", name)
		}
	}
}
