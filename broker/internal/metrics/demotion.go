package metrics

import (
	"moldau.dev/moldau/broker/internal/kraft/liveness"
	"moldau.dev/moldau/broker/internal/metadata"
)

func writeDemotions(e *exposition, image *metadata.Image) {
	e.begin(nodeDemoted)
	for _, id := range image.DemotedNodes() {
		d, _ := image.Demotion(id)
		e.sample(1, itoa(int(id)), string(d.Cause))
	}
}

func writeSymptoms(e *exposition, symptoms []liveness.Symptom) {
	e.begin(nodeSymptomSeconds)
	for _, s := range symptoms {
		e.sample(s.Age.Seconds(), itoa(int(s.Node)), string(s.Cause), s.Subject)
	}
}
