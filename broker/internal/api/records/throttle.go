package records

import (
	"math"
	"time"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/quota"
	"moldau.dev/moldau/broker/internal/replica"
)

// busySince returns the start time for measuring how long a handler runs (see busyFor). To avoid reading the clock, it
// returns the zero time if no request_percentage quota is configured.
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

// throttle counts the Produce request against the client's quotas and returns the throttle time in milliseconds. If the
// client is throttled, the broker stops reading from the connection immediately. Otherwise it would append further
// requests while the response is pending.
func (p *produceRequest) throttle(busy time.Duration) int32 {
	quotas, client := p.rc.Node.Quotas, p.rc.QuotaClient()
	wait := quotas.RecordProduce(client, p.request.Size+p.extraBytes)
	if p.req.Acks != int16(replica.AcksNone) {
		wait = quotas.RecordRequest(client, busy, p.request.Size, wait)
	} else {
		quotas.RecordExempt(busy, p.request.Size)
	}
	wait = max(wait, p.extraWait)
	if wait > 0 {
		p.request.Mute(wait)
	}
	return int32(wait.Milliseconds())
}

// quotaMaxBytes returns the maximum number of bytes that the client's quota allows in one fetch.
func (f *fetchRequest) quotaMaxBytes() int {
	if f.isFromReplica() {
		return math.MaxInt32
	}
	return f.rc.Node.Quotas.FetchMaxBytes(f.rc.QuotaClient())
}

// These constants estimate the overhead of a Fetch response per response and per partition, in bytes. The exact size is
// unknown, because the quota is checked before the response is built. The response cannot be built first: building it
// updates the fetch session, which would be wrong if throttling then omits the records.
const (
	bytesPerResponse  = 32
	bytesPerPartition = 40
)

// throttle counts the fetched bytes against the consumer's quotas. It reports whether the response must omit the
// records because the consumer has exceeded its byte rate.
func (f *fetchRequest) throttle() (withheld bool) {
	quotas := f.rc.Node.Quotas
	if !quotas.Has(quota.Fetch) && !quotas.Has(quota.Request) {
		return false
	}
	records, overhead := 0, bytesPerResponse
	for i := range f.fetch.Results {
		if got := &f.fetch.Results[i]; got.Records.Size > 0 || got.Err != nil || !f.session.IsIncremental() {
			records += got.Records.Size
			overhead += bytesPerPartition
		}
	}
	if f.isFromReplica() && !f.forbidden {
		quotas.RecordExempt(f.busy, records)
		return false
	}
	client := f.rc.QuotaClient()
	f.throttleTime, withheld = quotas.RecordFetch(client, records, overhead)
	if withheld {
		records = 0
	}
	// Differs from Kafka: a client that exceeds its request_percentage quota is throttled, but the Fetch response still
	// contains the records. The broker has already spent the time to read them.
	f.throttleTime = quotas.RecordRequest(client, f.busy, records, f.throttleTime)
	return withheld
}
