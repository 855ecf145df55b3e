// Package admissiontest provides an admission control that makes background work pause.
package admissiontest

import (
	"time"

	"moldau.dev/moldau/internal/base/admission"
)

// NewBusy returns the Controller of a node that always has producers. Background work may use three quarters of the
// given number of CPUs, which may be tiny. NewBusy sleeps for 100 ms, after which that limit applies.
func NewBusy(cpus float64) (c *admission.Controller) {
	c = admission.New(func() admission.Limits {
		new(admission.Probe).Record(c, time.Now(), 0)
		return admission.Limits{CPUs: cpus, MinShare: 0.1}
	})
	c.Delay(admission.Scrub)
	time.Sleep(100 * time.Millisecond)
	c.Delay(admission.Scrub)
	return c
}
