package records

import (
	"math"
	"time"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/quota"
	"moldau.dev/moldau/broker/internal/replica"
)

// busySince and busyFor measure a handler's time, and read the clock only if a quota asks for it.
func busySince(rc *request.Context) (began time.Time) {
	if rc.Node.Quotas.Has(quota.Request) {
		began = time.Now()
	}
	return began
}

func busyFor(began time.Time) time.Duration {
	if began.IsZero() {
		return 0
	}
	return time.Since(began)
}

// throttle counts the request to its client's quotas, and gives the milliseconds that the client
// has to wait. They begin before the answer: else its next requests would be appended meanwhile.
func (p *production) throttle(busy time.Duration) int32 {
	quotas, client := p.rc.Node.Quotas, p.rc.Client()
	wait := quotas.Produce(client, p.request.Size)
	if p.req.Acks != int16(replica.AcksNone) {
		wait = max(wait, quotas.Request(client, busy, p.request.Size))
	}
	if wait > 0 {
		p.request.Mute(wait)
	}
	return int32(wait.Milliseconds())
}

// allowance is the most that the client's quota lets it fetch at once.
func (f *fetching) allowance() int {
	if f.fromReplica() {
		return math.MaxInt32
	}
	return f.rc.Node.Quotas.FetchMaxBytes(f.rc.Client())
}

// About what a response has around its records. It is counted before it is written, since to write
// it changes the session.
const (
	bytesPerResponse  = 32
	bytesPerPartition = 40
)

// throttle counts what was read to a consumer's quotas. It returns true if that is to be withheld.
func (f *fetching) throttle() (withheld bool) {
	quotas := f.rc.Node.Quotas
	if !quotas.Has(quota.Fetch) && !quotas.Has(quota.Request) || f.fromReplica() && !f.forbidden {
		return false
	}
	records, around := 0, bytesPerResponse
	for i := range f.fetch.Results {
		if got := &f.fetch.Results[i]; got.Records.Size > 0 || got.Err != nil || !f.session.Incremental() {
			records, around = records+got.Records.Size, around+bytesPerPartition
		}
	}
	client := f.rc.Client()
	if f.wait, withheld = quotas.Fetch(client, records, around); withheld {
		records = 0
	}
	// Differs from Kafka: records are not withheld for request_percentage, since the time for them is
	// spent; the client waits all the same.
	f.wait = max(f.wait, quotas.Request(client, f.busy, records))
	return withheld
}
