package clientmetrics

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/compress"
)

// Report holds the metrics that a client pushed most recently.
type Report struct {
	Client Client
	// Series holds the client's time series. The caller must not modify the slice.
	Series []Series
	// Omitted counts the series that were dropped because of limits.
	Omitted int
}

// instance is the state of a client instance. It expires when the client stops sending requests.
type instance struct {
	Report
	pacer
	expires time.Time
}

// minInstanceTTL is the minimum time that an inactive client instance is kept. It lets Prometheus scrape the last
// metrics that a client pushed before it exited.
const minInstanceTTL = time.Minute

// pacer enforces the push interval of one client's subscription.
type pacer struct {
	subscriptionID int32
	interval       time.Duration
	// last is the time of the latest accepted telemetry request. subscribed is true if that request was
	// GetTelemetrySubscriptions. The client's first push after that does not have to wait for the push interval.
	last       time.Time
	subscribed bool
	// mustResubscribe indicates that the client received an error that requires it to fetch its subscription again.
	mustResubscribe bool
	terminated      bool
}

func (p *pacer) subscribe(now time.Time) error {
	if now.Sub(p.last) < p.interval && !p.mustResubscribe {
		return kerr.ThrottlingQuotaExceeded
	}
	p.last = now
	p.subscribed = true
	p.mustResubscribe = false
	return nil
}

func (p *pacer) push(now time.Time, req *kmsg.PushTelemetryRequest) error {
	p.mustResubscribe = false
	if p.terminated {
		return kerr.InvalidRequest
	}
	if now.Sub(p.last) < p.interval && !p.subscribed && !req.Terminating {
		return kerr.ThrottlingQuotaExceeded
	}
	p.last = now
	p.subscribed = false
	p.terminated = req.Terminating
	switch {
	case req.SubscriptionID != p.subscriptionID:
		p.mustResubscribe = true
		return kerr.UnknownSubscriptionID
	case !compress.Codec(req.CompressionType).Valid():
		p.mustResubscribe = true
		return kerr.UnsupportedCompressionType
	}
	return nil
}
