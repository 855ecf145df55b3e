package clientmetrics

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/compress"
)

// Report is what a client has last pushed.
type Report struct {
	Client Client
	// Series are never changed.
	Series []Series
	// Omitted counts the series for which there was no room.
	Omitted int
}

// instance is a client, as long as it is heard of.
type instance struct {
	Report
	pace
	expires time.Time
}

// shortestLife lets a scrape see the last push of a client that has ended.
const shortestLife = time.Minute

// pace decides which requests of a client are in their turn, under one subscription.
type pace struct {
	subscriptionID int32
	interval       time.Duration
	// last is when the latest request in its turn came, and asked whether that was for the
	// subscription: the first push after it comes at a time of the client's choice.
	last  time.Time
	asked bool
	// mustAsk says that the client was told to ask for its subscription again.
	mustAsk    bool
	terminated bool
}

func (p *pace) ask(now time.Time) error {
	if now.Sub(p.last) < p.interval && !p.mustAsk {
		return kerr.ThrottlingQuotaExceeded
	}
	p.last, p.asked, p.mustAsk = now, true, false
	return nil
}

func (p *pace) push(now time.Time, req *kmsg.PushTelemetryRequest) error {
	p.mustAsk = false
	if p.terminated {
		return kerr.InvalidRequest
	}
	if now.Sub(p.last) < p.interval && !p.asked && !req.Terminating {
		return kerr.ThrottlingQuotaExceeded
	}
	p.last, p.asked, p.terminated = now, false, req.Terminating
	switch {
	case req.SubscriptionID != p.subscriptionID:
		p.mustAsk = true
		return kerr.UnknownSubscriptionID
	case !compress.Codec(req.CompressionType).Valid():
		p.mustAsk = true
		return kerr.UnsupportedCompressionType
	}
	return nil
}
