package loadgen

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// endTxnV2 is the first version of EndTxn that gives a new epoch (KIP-890).
const endTxnV2 = 5

// transactor is what makes a producer transactional, by the protocol of KIP-890.
type transactor struct {
	coordinator *Conn
	// end has the transactional id, and the producer's id and epoch.
	end    kmsg.EndTxnRequest
	length time.Duration
	// batches are the places of the batches within each frame, which belongs to this producer alone.
	batches map[*frame][]record.Batch

	// until is when the open transaction is to end, and sequences the next of each frame's partitions.
	until     time.Duration
	sequences map[*frame]int32
}

// newTransactor initializes a transactional id for frames that carry b. The caller closes its coordinator.
func (c *Cluster) newTransactor(ctx context.Context, id string, length time.Duration, frames []frame, b batch) (*transactor, error) {
	t := &transactor{length: length, batches: map[*frame][]record.Batch{}, sequences: map[*frame]int32{}}
	for i := range frames {
		for rest := frames[i].request; bytes.Contains(rest, b.bytes); rest = rest[len(b.bytes):] {
			rest = rest[bytes.Index(rest, b.bytes):]
			t.batches[&frames[i]] = append(t.batches[&frames[i]], rest[:len(b.bytes)])
		}
	}
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &id, int32((length + drainTimeout).Milliseconds())
	shard := c.client.RequestSharded(ctx, req)[0]
	if shard.Err != nil {
		return nil, shard.Err
	}
	resp := shard.Resp.(*kmsg.InitProducerIDResponse)
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	t.end = kmsg.EndTxnRequest{Version: endTxnV2, TransactionalID: id, ProducerID: resp.ProducerID, ProducerEpoch: resp.ProducerEpoch, Commit: true}
	var err error
	if t.coordinator, err = c.dial(ctx, net.JoinHostPort(shard.Meta.Host, strconv.Itoa(int(shard.Meta.Port))), readBuffer); err != nil {
		return nil, err
	}
	if t.coordinator.Version(&t.end) < endTxnV2 {
		return nil, errors.Join(errors.New("this load needs the transactions of Kafka 4.0 or later"), t.coordinator.Close())
	}
	return t, nil
}

// stamp makes a frame the next of the open transaction.
func (t *transactor) stamp(f *frame) {
	for _, b := range t.batches[f] {
		b.SetTransactional(kafka.ProducerID(t.end.ProducerID), kafka.ProducerEpoch(t.end.ProducerEpoch), t.sequences[f])
	}
	t.sequences[f] = (t.sequences[f] + t.batches[f][0].Count()) & math.MaxInt32
}

// transact sends one transaction after the other.
func (p *producer) transact() error {
	for t := p.transactor; ; {
		t.until = math.MaxInt64
		clear(t.sequences)
		first, due, err := p.take()
		if first == nil {
			return err
		}
		t.until = due + t.length
		// Alone, since it may be turned away while the markers of the last transaction are written.
		if err := whileConcurrent(func() error { return p.exchange(sent{first, due}) }); err != nil {
			return err
		}
		if t.length > 0 {
			if err := p.pipeline(); err != nil {
				return err
			}
		}
		if err := whileConcurrent(t.commit); err != nil {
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

// whileConcurrent tries again without the pause that clients make, which would be measured as the broker's.
func whileConcurrent(try func() error) error {
	for {
		if err := try(); !errors.Is(err, kerr.ConcurrentTransactions) {
			return err
		}
	}
}
