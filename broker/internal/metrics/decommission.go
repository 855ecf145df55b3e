package metrics

import (
	"strconv"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// writeDecommissions writes the progress of the decommissions that are not complete.
func writeDecommissions(e *exposition, image *metadata.Image) {
	e.begin(decommissionReplicasLeft)
	var replicas map[kafka.NodeID]int
	for _, d := range image.Decommissions() {
		if d.IsComplete() {
			continue
		}
		if replicas == nil {
			replicas = countReplicas(image)
		}
		e.sample(float64(replicas[d.NodeID]), strconv.Itoa(int(d.NodeID)))
	}
}

func countReplicas(image *metadata.Image) map[kafka.NodeID]int {
	replicas := map[kafka.NodeID]int{}
	for t := range image.Topics() {
		for _, p := range t.Partitions() {
			for _, id := range p.Replicas {
				replicas[id]++
			}
		}
	}
	return replicas
}
