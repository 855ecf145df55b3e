package metrics

import (
	"strconv"

	"moldau.dev/moldau/broker/internal/metadata"
)

// writeDecommissions writes the progress of the decommissions that are not complete.
func writeDecommissions(e *exposition, image *metadata.Image) {
	e.begin(decommissionReplicasLeft)
	for _, d := range image.Decommissions() {
		if d.IsComplete() {
			continue
		}
		left := 0
		for t := range image.Topics() {
			for _, p := range t.Partitions() {
				if p.HasReplica(d.NodeID) {
					left++
				}
			}
		}
		e.sample(float64(left), strconv.Itoa(int(d.NodeID)))
	}
}
