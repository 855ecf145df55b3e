package network

import (
	"context"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/must"
)

func newMeasuringController() *admission.Controller {
	c := admission.New(func() admission.Limits { return admission.Limits{CPUs: 1, MinShare: 1} })
	c.Charge(admission.Scrub, 0, 0)
	return c
}

func TestOnlyProducersThatAreNotBackgroundWorkAreMeasured(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		connect := func(isBackground bool) (*admission.Controller, *client) {
			c := newMeasuringController()
			_, address := w.start(t, Options{Admission: c, Handler: handlerFunc(func(ctx context.Context, r *Request) {
				if isBackground {
					r.Conn.MarkBackground()
				}
				r.Conn.MarkProducer()
				echo(ctx, r)
			})})
			return c, w.dial(t, address)
		}
		observe := func(c *admission.Controller, client *client) time.Duration {
			c.Charge(admission.Scrub, 0, 0)
			client.send(1, "a")
			client.expect(1, "a")
			return c.Stats().Observed
		}
		measured, producer := connect(false)
		ignored, query := connect(true)
		must.Eventually(t, "the producer is measured", func() bool {
			if observe(ignored, query) > 0 {
				t.Fatal("background work is measured")
			}
			return observe(measured, producer) > 0
		})
	})
}
