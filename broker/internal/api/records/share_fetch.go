package records

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator/share"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// ShareFetch acknowledges and acquires records. As in Fetch, the records are sent directly from their files to the
// socket.
func (h *Handlers) ShareFetch(ctx context.Context, rc request.Context, r *network.Request) {
	decoded, err := protocol.Decode(r.Header, r.Body)
	if err != nil {
		r.Close(err)
		return
	}
	r.Release()
	req := decoded.(*kmsg.ShareFetchRequest)
	quotas := rc.Node.Quotas
	decoding := time.Since(r.ReceivedAt)
	got, err := h.serveShareRequest(ctx, &rc, req.GroupID, req.MemberID,
		shareFetchOf(req, min(h.FetchMaxBytes, quotas.FetchMaxBytes(rc.QuotaClient()))))
	if err != nil {
		got = &share.Response{Waited: time.Since(r.ReceivedAt) - decoding}
	}
	size := bytesPerResponse
	for i := range got.Outcomes {
		size += bytesPerPartition + got.Outcomes[i].Records.Size
	}
	r.Waited = got.Waited
	wait := quotas.RecordShareFetch(rc.QuotaClient(), size)
	wait = quotas.RecordRequest(rc.QuotaClient(), time.Since(r.ReceivedAt)-got.Waited, size, wait)
	release := func() {
		for i := range got.Outcomes {
			got.Outcomes[i].Records.Release()
		}
	}
	parts, err := h.shareFetchResponse(&rc, wait, got, err)
	if err != nil {
		release()
		r.Close(err)
		return
	}
	r.Respond(network.Response{Parts: parts, Throttle: wait, Done: release})
}

// shareFetchOf converts a ShareFetch request to a share.Request. It caps the request's MaxBytes at maxBytes, which is
// the most that the broker's configuration and the client's quota allow.
func shareFetchOf(req *kmsg.ShareFetchRequest, maxBytes int) *share.Request {
	f := &share.Fetch{
		MaxRecords: int(req.MaxRecords), BatchSize: int(req.BatchSize), Mode: share.AcquireMode(req.ShareAcquireMode),
		MaxWait:  millis(req.MaxWaitMillis),
		MinBytes: int(req.MinBytes), MaxBytes: min(int(req.MaxBytes), maxBytes),
	}
	for _, t := range req.ForgottenTopicsData {
		for _, p := range t.Partitions {
			f.Forgotten = append(f.Forgotten, share.Partition{TopicID: t.TopicID, Partition: p})
		}
	}
	shareReq := &share.Request{Epoch: req.ShareSessionEpoch, Renews: req.IsRenewAck, Fetch: f}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			shareReq.Partitions = append(shareReq.Partitions,
				toRequestPartition(t.TopicID, p.Partition, p.AcknowledgementBatches))
		}
	}
	return shareReq
}

// shareFetchResponse encodes a response of version 1 or 2 and interleaves it with the records. In the following layout,
// each error consists of a code and a message:
//
//	throttle_ms int32 | error | lock timeout int32
//	topics: topic id | partitions: index int32 | error | acknowledge error | leader: id, epoch int32 |
//	  records bytes | acquired: first, last int64, delivery count int16
//	node endpoints
func (h *Handlers) shareFetchResponse(
	rc *request.Context, wait time.Duration, got *share.Response, requestErr error,
) (parts []network.Part, _ error) {
	const usualSize, noTags = 256, 0
	appendError := func(b []byte, err error) []byte {
		h.countError(kmsg.ShareFetch, false, protocol.Code(err), 1)
		return kbin.AppendCompactNullableString(kbin.AppendInt16(b, protocol.Code(err)), protocol.Message(err))
	}
	var hints []node
	topics := groupByTopic(got.Outcomes)
	b := appendError(kbin.AppendInt32(make([]byte, 0, usualSize), int32(wait.Milliseconds())), requestErr)
	b = kbin.AppendCompactArrayLen(kbin.AppendInt32(b, int32(got.LockDuration.Milliseconds())), len(topics))
	for _, outcomes := range topics {
		b = kbin.AppendCompactArrayLen(kbin.AppendUuid(b, outcomes[0].TopicID), len(outcomes))
		for i := range outcomes {
			o := &outcomes[i]
			leader, epoch := h.shareLeader(rc, o, &hints)
			b = appendError(appendError(kbin.AppendInt32(b, o.Partition.Partition), o.FetchErr), o.AcknowledgeErr)
			b = append(kbin.AppendInt32(kbin.AppendInt32(b, leader), epoch), noTags)
			b = kbin.AppendCompactArrayLen(b, o.Records.Size)
			if o.Records.Size > 0 {
				records, err := recordsPart(&o.Records)
				if err != nil {
					return nil, err
				}
				parts = append(parts, network.Part{Bytes: b[:len(b):len(b)]}, records)
				b = b[len(b):]
			}
			b = kbin.AppendCompactArrayLen(b, len(o.Acquired))
			for _, a := range o.Acquired {
				b = kbin.AppendInt64(kbin.AppendInt64(b, int64(a.FirstOffset)), int64(a.LastOffset))
				b = append(kbin.AppendInt16(b, a.DeliveryCount), noTags)
			}
			b = append(b, noTags)
		}
		b = append(b, noTags)
	}
	return append(parts, network.Part{Bytes: append(appendEndpoints(b, hints), noTags)}), nil
}
