package loadgen

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// endTxnV2 is the first version of EndTxn whose response contains a new producer epoch (KIP-890).
const endTxnV2 = 5

// transactor holds the state of a transactional producer that uses the protocol of KIP-890.
type transactor struct {
	coordinator *Conn
	// end is the reusable EndTxn request. It also stores the transactional ID, the producer ID and the producer epoch.
	end    kmsg.EndTxnRequest
	length time.Duration
	// batches maps each pre-encoded Produce request to the record batches inside it. The batches alias the request's
	// bytes.
	batches map[*frame][]record.Batch

	// until is the time at which the open transaction must end. sequences holds the next producer sequence number for
	// each pre-encoded Produce request.
	until     time.Duration
	sequences map[*frame]int32
}

// newTransactor sets up a transactional producer. It sends InitProducerId for the transactional ID, and finds the
// record batches (copies of b) inside the pre-encoded Produce requests in frames. The caller must close the
// transactor's connection to the coordinator.
func (c *Cluster) newTransactor(
	ctx context.Context, id string, length time.Duration, frames []frame, b batch,
) (*transactor, error) {
	t := &transactor{length: length, batches: map[*frame][]record.Batch{}, sequences: map[*frame]int32{}}
	for i := range frames {
		for remaining := frames[i].request; bytes.Contains(remaining, b.bytes); remaining = remaining[len(b.bytes):] {
			remaining = remaining[bytes.Index(remaining, b.bytes):]
			t.batches[&frames[i]] = append(t.batches[&frames[i]], remaining[:len(b.bytes)])
		}
	}
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID = &id
	req.TransactionTimeoutMillis = int32((length + drainTimeout).Milliseconds())
	shard := c.client.RequestSharded(ctx, req)[0]
	if shard.Err != nil {
		return nil, shard.Err
	}
	resp := shard.Resp.(*kmsg.InitProducerIDResponse)
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	t.end = kmsg.EndTxnRequest{
		Version:         endTxnV2,
		TransactionalID: id,
		ProducerID:      resp.ProducerID,
		ProducerEpoch:   resp.ProducerEpoch,
		Commit:          true,
	}
	var err error
	t.coordinator, err = c.dial(ctx, kafka.HostPort(shard.Meta.Host, shard.Meta.Port), readBuffer)
	if err != nil {
		return nil, err
	}
	if t.coordinator.Version(&t.end) < endTxnV2 {
		return nil, errors.Join(errors.New("transactional loads require Kafka 4.0 or later (KIP-890)"),
			t.coordinator.Close())
	}
	return t, nil
}

// stamp writes the producer ID, the producer epoch and the next sequence number into the record batches of the Produce
// request f.
func (t *transactor) stamp(f *frame) {
	for _, b := range t.batches[f] {
		b.SetTransactional(kafka.ProducerID(t.end.ProducerID), kafka.ProducerEpoch(t.end.ProducerEpoch), t.sequences[f])
	}
	t.sequences[f] = (t.sequences[f] + t.batches[f][0].Count()) & math.MaxInt32
}

// transact runs consecutive transactions until the run ends.
func (p *producer) transact() error {
	for t := p.transactor; ; {
		t.until = math.MaxInt64
		clear(t.sequences)
		first, due, err := p.nextRequest()
		if first == nil {
			return err
		}
		t.until = due + t.length
		// Wait for the response to the transaction's first Produce request before sending more. The broker may reject
		// it with CONCURRENT_TRANSACTIONS while the previous transaction is being completed.
		if err := retryConcurrent(func() error { return p.exchange(pendingRequest{first, due}) }); err != nil {
			return err
		}
		if t.length > 0 {
			if err := p.pipeline(); err != nil {
				return err
			}
		}
		if err := retryConcurrent(t.commit); err != nil {
			return fmt.Errorf("commit: %w", err)
		}
		if p.run.phase.Load() == measuring {
			p.shard.count(counts{requests: 1, transactions: 1})
		}
	}
}

func (t *transactor) commit() error {
	var resp kmsg.EndTxnResponse
	if err := t.coordinator.Do(&t.end, &resp); err != nil {
		return err
	}
	if resp.ErrorCode == 0 {
		t.end.ProducerID, t.end.ProducerEpoch = resp.ProducerID, resp.ProducerEpoch
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

// retryConcurrent calls try until it no longer fails with CONCURRENT_TRANSACTIONS. Unlike real clients it does not back
// off, because the delay would be attributed to the broker.
func retryConcurrent(try func() error) error {
	for {
		if err := try(); !errors.Is(err, kerr.ConcurrentTransactions) {
			return err
		}
	}
}
