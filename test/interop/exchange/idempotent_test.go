//go:build e2e

package exchange

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	mkafka "moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/test/harness/apachekafka"
)

// pinnedProducer is an idempotent producer that keeps its ID and sequence numbers when the test switches between Apache
// Kafka and Moldau. Each of them must therefore recover the producer state that the other wrote.
type pinnedProducer struct {
	id         mkafka.ProducerID
	sequence   int32
	last       record.Batch
	lastOffset int64
}

// send appends a batch and checks idempotence. A duplicate must return the original offset, and a batch with a sequence
// gap must be rejected.
func (p *pinnedProducer) send(ctx context.Context, t *testing.T, w *writer) {
	t.Helper()
	if p.last != nil {
		p.expectDuplicate(ctx, t, w)
		if code, _ := p.produce(ctx, t, w, p.batch(p.sequence+10)); code != kerr.OutOfOrderSequenceNumber.Code {
			t.Errorf("sequence gap: got %v, want OUT_OF_ORDER_SEQUENCE_NUMBER", kerr.ErrorForCode(code))
		}
	}
	b := p.batch(p.sequence)
	code, offset := p.produce(ctx, t, w, b)
	check(t, kerr.ErrorForCode(code), "idempotent produce")
	if offset <= p.lastOffset {
		t.Errorf("a new batch got offset %d after %d", offset, p.lastOffset)
	}
	p.last = b
	p.lastOffset = offset
	p.sequence = p.sequence + b.Count()
	p.expectDuplicate(ctx, t, w)
}

func (p *pinnedProducer) expectDuplicate(ctx context.Context, t *testing.T, w *writer) {
	t.Helper()
	code, offset := p.produce(ctx, t, w, p.last)
	if err := kerr.ErrorForCode(code); err != nil || offset != p.lastOffset {
		t.Errorf("duplicate batch: got error %v and offset %d, want offset %d", err, offset, p.lastOffset)
	}
}

func (p *pinnedProducer) batch(sequence int32) record.Batch {
	o := record.NewOptions(0)
	o.ProducerID = p.id
	o.ProducerEpoch = 0
	o.BaseSequence = sequence
	b := record.NewBuilder(o)
	for i := range 3 {
		b.Append(time.Now().UnixMilli(), nil, fmt.Appendf(nil, "sequence %d", sequence+int32(i)))
	}
	return b.Build()
}

func (p *pinnedProducer) produce(
	ctx context.Context, t *testing.T, w *writer, b record.Batch,
) (code int16, offset int64) {
	t.Helper()
	meta, err := w.adm.Metadata(ctx, pinnedTopic)
	check(t, err, "metadata")
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, 10_000
	rt := kmsg.NewProduceRequestTopic()
	rt.Topic, rt.TopicID = pinnedTopic, meta.Topics[pinnedTopic].ID
	rp := kmsg.NewProduceRequestTopicPartition()
	rp.Records = b
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	resp, err := req.RequestWith(ctx, w.cl.Broker(apachekafka.NodeID))
	check(t, err, "produce")
	result := resp.Topics[0].Partitions[0]
	return result.ErrorCode, result.BaseOffset
}
