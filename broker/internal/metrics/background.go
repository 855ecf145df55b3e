package metrics

import "moldau.dev/moldau/internal/base/admission"

// writeBackground writes the metrics of the admission control for background work.
func writeBackground(e *exposition, s admission.Stats) {
	e.writeSingle(backgroundShare, s.Share)
	e.writeSingle(backgroundObserved, s.Observed.Seconds())
	e.writeSingle(backgroundLate, s.Late.Seconds())
	e.begin(backgroundCPU)
	for k := range admission.NumKinds {
		e.sample(s.Kinds[k].Used.Seconds(), k.String())
	}
	e.begin(backgroundPaused)
	for k := range admission.NumKinds {
		e.sample(s.Kinds[k].Held.Seconds(), k.String())
	}
}
