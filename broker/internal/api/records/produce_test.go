package records

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
)

// These are the newest supported versions of Produce and Fetch.
const (
	newestProduce = 13
	newestFetch   = 18
)

func TestProduceAndFetchInEveryVersion(t *testing.T) {
	w := newFixture(t)
	w.create("events", []kafka.NodeID{1}, []kafka.NodeID{1})
	c := w.dial()
	offset := int64(0)
	for version := int16(3); version <= newestProduce; version++ {
		for _, acks := range []int16{-1, 1} {
			resp := call[*kmsg.ProduceResponse](c, w.produce(version, acks, "events", batchOf(2, 100), 0, 1))
			for i, p := range resp.Topics[0].Partitions {
				if p.Partition != int32(i) || p.ErrorCode != 0 || p.BaseOffset != offset || p.LogAppendTime != -1 ||
					version >= 5 && p.LogStartOffset != 0 {
					t.Fatalf("version %d, acks %d: %+v", version, acks, p)
				}
			}
			offset += 2
		}
	}
	for version := int16(4); version <= newestFetch; version++ {
		resp := call[*kmsg.FetchResponse](c, w.fetch(version, "events", 0, 1))
		for i, p := range resp.Topics[0].Partitions {
			n := 0
			for rest := p.RecordBatches; len(rest) > 0; n++ {
				batch, after, err := record.Read(rest)
				if err != nil || batch.Check() != nil || batch.BaseOffset() != kafka.Offset(2*n) {
					t.Fatalf("version %d: batch %d: %v", version, n, err)
				}
				rest = after
			}
			if p.Partition != int32(i) || p.ErrorCode != 0 || p.HighWatermark != offset ||
				p.LastStableOffset != offset || int64(2*n) != offset {
				t.Fatalf("version %d: %d batches, %+v", version, n, p.HighWatermark)
			}
		}
	}
}

// The client sends many Produce requests before it reads a response. Requests with acks=all wait for the follower, but
// later requests must still be appended, and the responses must keep the request order.
func TestPipelinedProduceResponsesAreOrdered(t *testing.T) {
	w := newFixture(t)
	w.create("alone", []kafka.NodeID{1})
	w.create("shared", []kafka.NodeID{1, 2})
	c := w.dial()
	// Keep the total number of pipelined requests below the broker's limit on in-flight requests per connection.
	const rounds = 10
	var sending sync.WaitGroup
	sending.Go(func() {
		for range rounds {
			c.send(w.produce(9, -1, "shared", batchOf(1, 10), 0))
			c.send(w.produce(9, -1, "alone", batchOf(1, 10), 0))
			c.send(w.produce(9, 0, "alone", batchOf(1, 10), 0)) // A request with acks=0 has no response.
			c.send(w.produce(9, 1, "shared", batchOf(1, 10), 0))
		}
	})
	sending.Wait()
	follower := w.dial()
	for offset := int64(0); offset < 2*rounds; {
		resp := call[*kmsg.FetchResponse](follower, w.followerFetch("shared", offset))
		offset = resp.Topics[0].Partitions[0].HighWatermark
		if offset < 0 {
			t.Fatalf("%+v", resp)
		}
		// Advance the follower's fetch offset past the batches that it received.
		for rest := resp.Topics[0].Partitions[0].RecordBatches; len(rest) > 0; {
			batch, after, err := record.Read(rest)
			if err != nil {
				t.Fatal(err)
			}
			rest, offset = after, int64(batch.NextOffset())
		}
	}
	call[*kmsg.FetchResponse](follower, w.followerFetch("shared", 2*rounds))
	for i := range rounds {
		for j, want := range []int64{int64(2 * i), int64(2 * i), int64(2*i + 1)} {
			resp := readResponse[*kmsg.ProduceResponse](c, w.produce(9, -1, "", nil))
			if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || p.BaseOffset != want {
				t.Fatalf("round %d, response %d: got %s %+v, want offset %d", i, j, resp.Topics[0].Topic, p, want)
			}
		}
	}
}

// followerFetch returns a follower Fetch request from broker 2.
func (w *fixture) followerFetch(topic string, offset int64) *kmsg.FetchRequest {
	req := w.fetch(newestFetch, topic, 0)
	req.ReplicaState.ID, req.ReplicaState.Epoch = 2, 102
	req.Topics[0].Partitions[0].FetchOffset = offset
	req.Topics[0].Partitions[0].LogStartOffset = 0
	return req
}

func transactionalBatch(id kafka.ProducerID) record.Batch {
	options := record.NewOptions(0)
	options.Transactional = true
	options.ProducerID = id
	options.ProducerEpoch = 0
	options.BaseSequence = 0
	b := record.NewBuilder(options)
	b.Append(1, nil, []byte("v"))
	return b.Build()
}

func TestInvalidProduceRequestsAreRejected(t *testing.T) {
	w := newFixture(t)
	w.create("events", []kafka.NodeID{1}, []kafka.NodeID{2})
	w.create(kafka.ConsumerOffsetsTopic, []kafka.NodeID{1})
	corrupt := batchOf(1, 100)
	corrupt[len(corrupt)-1]++
	inTxn := transactionalBatch(9)
	two := append(bytes.Clone(batchOf(1, 10)), batchOf(1, 10)...)
	txnID := "txn"
	for name, test := range map[string]struct {
		change func(*kmsg.ProduceRequest)
		err    *kerr.Error
		closes bool
	}{
		"works": {change: func(*kmsg.ProduceRequest) {}},
		"other leader": {
			change: func(r *kmsg.ProduceRequest) { r.Topics[0].Partitions[0].Partition = 1 },
			err:    kerr.NotLeaderForPartition,
		},
		"unknown partition": {
			change: func(r *kmsg.ProduceRequest) { r.Topics[0].Partitions[0].Partition = 2 },
			err:    kerr.UnknownTopicOrPartition,
		},
		"unknown topic id": {
			change: func(r *kmsg.ProduceRequest) { r.Topics[0].TopicID = kafka.UUID{1} },
			err:    kerr.UnknownTopicID,
		},
		"unknown topic": {change: func(r *kmsg.ProduceRequest) {
			r.Version = 12
			r.Topics[0].Topic = "nope"
		}, err: kerr.UnknownTopicOrPartition},
		"acks 2": {change: func(r *kmsg.ProduceRequest) { r.Acks = 2 }, err: kerr.InvalidRequiredAcks},
		"internal topic": {
			change: func(r *kmsg.ProduceRequest) { r.Topics[0].TopicID = w.ids[kafka.ConsumerOffsetsTopic] },
			err:    kerr.InvalidTopicException,
		},
		"corrupt": {
			change: func(r *kmsg.ProduceRequest) { r.Topics[0].Partitions[0].Records = corrupt },
			err:    kerr.CorruptMessage,
		},
		"two batches": {
			change: func(r *kmsg.ProduceRequest) { r.Topics[0].Partitions[0].Records = two },
			err:    kerr.InvalidRecord,
		},
		"too large": {
			change: func(r *kmsg.ProduceRequest) { r.Topics[0].Partitions[0].Records = batchOf(1, 2<<20) },
			err:    kerr.MessageTooLarge,
		},
		"transaction without id": {
			change: func(r *kmsg.ProduceRequest) { r.Topics[0].Partitions[0].Records = inTxn },
			err:    kerr.TransactionalIDAuthorizationFailed,
		},
		"two producers in one transaction": {change: func(r *kmsg.ProduceRequest) {
			r.TransactionID, r.Topics[0].Partitions[0].Records = &txnID, inTxn
			r.Topics[0].Partitions = append(r.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{
				Partition: 1,
				Records:   transactionalBatch(10),
			})
		}, err: kerr.InvalidProducerIDMapping},
		"acks 0 works": {change: func(r *kmsg.ProduceRequest) { r.Acks = 0 }},
		"acks 0 on other leader": {change: func(r *kmsg.ProduceRequest) {
			r.Acks = 0
			r.Topics[0].Partitions[0].Partition = 1
		}, closes: true},
	} {
		t.Run(name, func(t *testing.T) {
			c := w.dial()
			req := w.produce(newestProduce, -1, "events", batchOf(1, 100), 0)
			test.change(req)
			c.send(req)
			if req.Acks == 0 && !test.closes {
				req = w.produce(newestProduce, -1, "events", batchOf(1, 100), 0)
				c.send(req)
			}
			resp := req.ResponseKind().(*kmsg.ProduceResponse)
			err := c.receive(resp)
			if test.closes {
				if !errors.Is(err, io.EOF) {
					t.Fatalf("%v, want the connection closed", err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			p := resp.Topics[0].Partitions[0]
			want := int16(0)
			if test.err != nil {
				want = test.err.Code
			}
			if p.ErrorCode != want || (want == 0) != (p.BaseOffset >= 0) {
				t.Fatalf("%v, want %v", kerr.ErrorForCode(p.ErrorCode), test.err)
			}
			if want == kerr.NotLeaderForPartition.Code {
				if p.CurrentLeader.LeaderID != 2 || p.CurrentLeader.LeaderEpoch != 5 || len(resp.Brokers) != 1 ||
					resp.Brokers[0].Port != 9093 {
					t.Fatalf("missing leader hint: %+v %+v", p.CurrentLeader, resp.Brokers)
				}
			}
		})
	}
}

// A Produce request that waits for transaction verification blocks later requests on its connection, because the
// producer's batches would otherwise be out of sequence. Other connections are not blocked.
func TestTransactionVerificationPreservesProduceOrder(t *testing.T) {
	for name, test := range map[string]struct {
		acks       int16
		unverified error
	}{
		"acks=all": {-1, nil},
		"acks=0":   {0, nil},
		"rejected": {-1, kerr.InvalidTxnState},
	} {
		withFixture(t, name, func(t *testing.T, w *fixture) {
			w.create("events", []kafka.NodeID{1}, []kafka.NodeID{1})
			var verified func(error)
			w.handlers.VerifyTransaction = func(_ context.Context, write *txn.Write, done func()) {
				if write.TransactionalID != "txn" || len(write.Batches) != 1 {
					t.Errorf("unexpected verification request %+v", write)
				}
				verified = func(err error) {
					write.Batches[kafka.TopicPartition{Topic: "events", Partition: 1}] = txn.Batch{Err: err}
					done()
				}
			}
			c, other := w.dial(), w.dial()
			req := w.produce(newestProduce, test.acks, "events", batchOf(1, 10), 0, 1)
			req.TransactionID = kmsg.StringPtr("txn")
			req.Topics[0].Partitions[1].Records = transactionalBatch(9)
			c.send(req)
			var sending sync.WaitGroup
			sending.Go(func() { c.send(w.produce(newestProduce, -1, "events", batchOf(1, 10), 0)) })
			synctest.Wait()
			p := call[*kmsg.ProduceResponse](other,
				w.produce(newestProduce, -1, "events", batchOf(1, 10), 0)).Topics[0].Partitions[0]
			if p.BaseOffset != 0 {
				t.Fatalf("another client's batch is at %d: something was appended before it was verified", p.BaseOffset)
			}
			verified(test.unverified)
			if test.acks != 0 {
				p := readResponse[*kmsg.ProduceResponse](c, req).Topics[0].Partitions
				if p[0].BaseOffset != 1 || p[1].ErrorCode != protocol.Code(test.unverified) {
					t.Errorf("the batches that were verified: %+v", p)
				}
			}
			if p := readResponse[*kmsg.ProduceResponse](c,
				w.produce(newestProduce, -1, "", nil)).Topics[0].Partitions[0]; p.BaseOffset != 2 {
				t.Errorf("the next batch is at %d", p.BaseOffset)
			}
			sending.Wait()
		})
	}
}

// A response includes a leader's endpoint only once, even if several partitions have that leader.
func TestLeaderEndpointsAreDeduplicated(t *testing.T) {
	w := newFixture(t)
	w.create("events", []kafka.NodeID{2}, []kafka.NodeID{2}, []kafka.NodeID{1})
	c := w.dial()
	produced := call[*kmsg.ProduceResponse](c, w.produce(newestProduce, -1, "events", batchOf(1, 10), 0, 1, 2))
	if len(produced.Brokers) != 1 || produced.Topics[0].Partitions[1].CurrentLeader.LeaderID != 2 {
		t.Fatalf("%+v", produced)
	}
	fetched := call[*kmsg.FetchResponse](c, w.fetch(newestFetch, "events", 0, 1, 2))
	if len(fetched.Brokers) != 1 || fetched.Topics[0].Partitions[1].CurrentLeader.LeaderID != 2 {
		t.Fatalf("%+v", fetched)
	}
}

func TestDelayedProduceFailsOnTimeoutOrLeaderChange(t *testing.T) {
	for name, test := range map[string]struct {
		timeout int32
		event   func(w *fixture)
		err     *kerr.Error
	}{
		"timeout": {timeout: 10, event: func(*fixture) {}, err: kerr.RequestTimedOut},
		"the leader moves": {timeout: 60_000, event: func(w *fixture) {
			w.apply(&metadata.PartitionChangeRecord{
				TopicID:             w.ids["events"],
				Leader:              2,
				LeaderRecoveryState: metadata.RecoveryUnchanged,
			})
		}, err: kerr.NotLeaderForPartition},
	} {
		withFixture(t, name, func(t *testing.T, w *fixture) {
			w.create("events", []kafka.NodeID{1, 2})
			c := w.dial()
			req := w.produce(newestProduce, -1, "events", batchOf(1, 10), 0)
			req.TimeoutMillis = test.timeout
			c.send(req)
			synctest.Wait()
			test.event(w)
			p := readResponse[*kmsg.ProduceResponse](c, req).Topics[0].Partitions[0]
			if p.ErrorCode != test.err.Code || p.BaseOffset != -1 {
				t.Fatalf("%+v, want %v", p, test.err)
			}
		})
	}
	withFixture(t, "the client disconnects", func(t *testing.T, w *fixture) {
		w.create("events", []kafka.NodeID{1, 2})
		c := w.dial()
		c.send(w.produce(newestProduce, -1, "events", batchOf(1, 10), 0))
		_ = c.conn.Close()
		synctest.Wait()
		if n := w.replicas.PurgatorySizes()["Produce"]; n != 1 {
			t.Fatalf("%d produces wait", n)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if n := w.replicas.PurgatorySizes()["Produce"]; n != 0 || w.server.Connections() != 0 {
			t.Fatalf("%d produces wait, %d connections", n, w.server.Connections())
		}
	})
}
