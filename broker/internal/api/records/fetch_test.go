package records

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// partitionsOf returns the partitions in a Fetch response, in order.
func partitionsOf(resp *kmsg.FetchResponse) (partitions []int32) {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			partitions = append(partitions, p.Partition)
		}
	}
	return partitions
}

func TestFetchSessionReturnsOnlyChangedPartitions(t *testing.T) {
	withFixture(t, "", func(t *testing.T, w *fixture) {
		w.create("events", []kafka.NodeID{1}, []kafka.NodeID{1}, []kafka.NodeID{2})
		c := w.dial()
		open := w.fetch(newestFetch, "events", 0, 1, 2)
		open.SessionEpoch = 0
		resp := call[*kmsg.FetchResponse](c, open)
		if resp.SessionID == 0 || len(partitionsOf(resp)) != 3 ||
			resp.Topics[0].Partitions[2].ErrorCode != kerr.NotLeaderForPartition.Code {
			t.Fatalf("%+v", resp)
		}
		id, epoch := resp.SessionID, int32(0)
		next := func(change func(*kmsg.FetchRequest)) *kmsg.FetchResponse {
			req := w.fetch(newestFetch, "events")
			req.Topics = nil
			epoch++
			req.SessionID, req.SessionEpoch = id, epoch
			change(req)
			return call[*kmsg.FetchResponse](c, req)
		}
		forget := func(req *kmsg.FetchRequest) {
			f := kmsg.NewFetchRequestForgottenTopic()
			f.TopicID, f.Partitions = w.ids["events"], []int32{2}
			req.ForgottenTopics = append(req.ForgottenTopics, f)
		}
		if got := partitionsOf(next(func(*kmsg.FetchRequest) {})); len(got) != 1 || got[0] != 2 {
			t.Fatalf("got partitions %v, want only the failing partition", got)
		}
		if got := partitionsOf(next(forget)); len(got) != 0 {
			t.Fatalf("got partitions %v, want none", got)
		}
		call[*kmsg.ProduceResponse](w.dial(), w.produce(newestProduce, -1, "events", batchOf(1, 10), 1))
		resp = next(func(*kmsg.FetchRequest) {})
		got := partitionsOf(resp)
		if len(got) != 1 || got[0] != 1 || len(resp.Topics[0].Partitions[0].RecordBatches) == 0 {
			t.Fatalf("got partitions %v, want partition 1 with records", got)
		}
		if resp := next(func(req *kmsg.FetchRequest) { req.SessionEpoch += 5 }); resp.ErrorCode !=
			kerr.InvalidFetchSessionEpoch.Code || resp.SessionID != 0 {
			t.Fatalf("%+v", resp)
		}
		if resp := next(func(req *kmsg.FetchRequest) {
			req.SessionID++
		}); resp.ErrorCode != kerr.FetchSessionIDNotFound.Code {
			t.Fatalf("%+v", resp)
		}
	})
}

// Two connections use the same fetch session concurrently. The fetch that completes after the session epoch has
// advanced gets INVALID_FETCH_SESSION_EPOCH and no records.
func TestFetchWithStaleSessionEpochIsRejected(t *testing.T) {
	withFixture(t, "", func(t *testing.T, w *fixture) {
		w.create("events", []kafka.NodeID{1})
		slow, fast := w.dial(), w.dial()
		open := w.fetch(newestFetch, "events", 0)
		open.SessionEpoch = 0
		id := call[*kmsg.FetchResponse](slow, open).SessionID
		wait := w.fetch(newestFetch, "events")
		wait.Topics = nil
		wait.SessionID = id
		wait.SessionEpoch = 1
		wait.MaxWaitMillis = 60_000
		slow.send(wait)
		synctest.Wait()
		again := w.fetch(newestFetch, "events")
		again.Topics = nil
		again.SessionID = id
		again.SessionEpoch = 2
		if resp := call[*kmsg.FetchResponse](fast, again); resp.ErrorCode != 0 {
			t.Fatalf("%+v", resp)
		}
		call[*kmsg.ProduceResponse](fast, w.produce(newestProduce, -1, "events", batchOf(1, 10), 0))
		resp := readResponse[*kmsg.FetchResponse](slow, wait)
		if resp.ErrorCode != kerr.InvalidFetchSessionEpoch.Code || len(resp.Topics) != 0 {
			t.Fatalf("%+v", resp)
		}
	})
}

func TestLongPollFetchWaitsForRecordsOrTimeout(t *testing.T) {
	poll := func(w *fixture) *kmsg.FetchRequest {
		w.create("events", []kafka.NodeID{1}, []kafka.NodeID{1})
		req := w.fetch(newestFetch, "events", 0, 1)
		req.MaxWaitMillis = 60_000
		return req
	}
	withFixture(t, "a record arrives", func(t *testing.T, w *fixture) {
		c := w.dial()
		req := poll(w)
		began := time.Now()
		c.send(req)
		synctest.Wait()
		call[*kmsg.ProduceResponse](w.dial(), w.produce(newestProduce, -1, "events", batchOf(1, 10), 1))
		resp := readResponse[*kmsg.FetchResponse](c, req)
		p := resp.Topics[0].Partitions[1]
		if p.HighWatermark != 1 || len(p.RecordBatches) == 0 || time.Since(began) != 0 {
			t.Fatalf("%+v after %v", p, time.Since(began))
		}
	})
	withFixture(t, "records for all its partitions in one request", func(t *testing.T, w *fixture) {
		c, req := w.dial(), poll(w)
		c.send(req)
		synctest.Wait()
		call[*kmsg.ProduceResponse](w.dial(), w.produce(newestProduce, -1, "events", batchOf(1, 10), 0, 1))
		for _, p := range readResponse[*kmsg.FetchResponse](c, req).Topics[0].Partitions {
			if p.HighWatermark != 1 || len(p.RecordBatches) == 0 {
				t.Fatalf("%+v", p)
			}
		}
	})
	withFixture(t, "the topic is deleted", func(t *testing.T, w *fixture) {
		c, req := w.dial(), poll(w)
		c.send(req)
		synctest.Wait()
		w.apply(&metadata.RemoveTopicRecord{TopicID: w.ids["events"]})
		resp := readResponse[*kmsg.FetchResponse](c, req)
		for _, p := range resp.Topics[0].Partitions {
			if p.ErrorCode != kerr.UnknownTopicOrPartition.Code && p.ErrorCode != kerr.NotLeaderForPartition.Code &&
				p.ErrorCode != 0 {
				t.Fatalf("%+v", p)
			}
		}
	})
	withFixture(t, "the node stops", func(t *testing.T, w *fixture) {
		c := w.dial()
		req := poll(w)
		began := time.Now()
		c.send(req)
		synctest.Wait()
		stopped := make(chan error, 1)
		go func() { stopped <- w.server.Shutdown(t.Context()) }()
		if resp := readResponse[*kmsg.FetchResponse](c, req); resp.ErrorCode != 0 || time.Since(began) > time.Second {
			t.Fatalf("%+v after %v", resp, time.Since(began))
		}
		if err := c.receive(req.ResponseKind()); !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
		if err := <-stopped; err != nil {
			t.Fatal(err)
		}
	})
	withFixture(t, "the client disconnects", func(t *testing.T, w *fixture) {
		c, req := w.dial(), poll(w)
		c.send(req)
		synctest.Wait()
		_ = c.conn.Close()
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		if n := w.replicas.PurgatorySizes()["Fetch"]; n != 0 || w.server.Connections() != 0 {
			t.Fatalf("%d fetches wait, %d connections", n, w.server.Connections())
		}
	})
}

func TestFetchWithOldIDOfRecreatedTopicFails(t *testing.T) {
	withFixture(t, "", func(t *testing.T, w *fixture) {
		w.create("events", []kafka.NodeID{1})
		old := w.fetch(newestFetch, "events", 0)
		w.apply(&metadata.RemoveTopicRecord{TopicID: w.ids["events"]})
		w.create("events", []kafka.NodeID{1})
		resp := call[*kmsg.FetchResponse](w.dial(), old)
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode != kerr.UnknownTopicID.Code || p.HighWatermark != -1 {
			t.Fatalf("%+v", p)
		}
	})
}

func TestAbortedTransactionsAreNullUnlessReadCommitted(t *testing.T) {
	withFixture(t, "", func(t *testing.T, w *fixture) {
		w.create("events", []kafka.NodeID{1})
		c := w.dial()
		call[*kmsg.ProduceResponse](c, w.produce(newestProduce, -1, "events", batchOf(1, 10), 0))
		for version := int16(4); version <= newestFetch; version++ {
			req := w.fetch(version, "events", 0)
			if p := call[*kmsg.FetchResponse](c, req).Topics[0].Partitions[0]; p.AbortedTransactions != nil {
				t.Fatalf("version %d: got aborted transactions for a read_uncommitted fetch", version)
			}
			req.IsolationLevel = 1
			p := call[*kmsg.FetchResponse](c, req).Topics[0].Partitions[0]
			if p.AbortedTransactions == nil || len(p.RecordBatches) == 0 || p.LastStableOffset != 1 {
				t.Fatalf("version %d: %+v", version, p)
			}
		}
	})
}

// Records arrive in random partitions while a consumer sends incremental fetch requests. For such requests, the broker
// examines only the partitions that have changed. A fetch must wait only while fewer than MinBytes are available.
func TestIncrementalFetchSeesAllNewRecords(t *testing.T) {
	for seed := range uint64(testtier.Pick(4, 20)) {
		withFixture(t, fmt.Sprint(seed), func(t *testing.T, w *fixture) {
			const partitions = 30
			rng := rand.New(rand.NewPCG(seed, 0))
			w.create("events", manyReplicas(partitions)...)
			consumer, producer := w.dial(), w.dial()
			open := w.fetch(newestFetch, "events", ids(partitions)...)
			open.SessionEpoch = 0
			id := call[*kmsg.FetchResponse](consumer, open).SessionID
			var offsets [partitions]int64
			bytes := 0
			named := w.fetch(newestFetch, "events").Topics
			for epoch := int32(1); epoch < 100; epoch++ {
				req := w.fetch(newestFetch, "events")
				req.Topics = named
				req.SessionID = id
				req.SessionEpoch = epoch
				req.MaxWaitMillis = 600_000
				req.MinBytes = int32(1 + rng.IntN(2)*rng.IntN(1000))
				consumer.send(req)
				for bytes < int(req.MinBytes) {
					synctest.Wait()
					p, batch := rng.Int32N(partitions), batchOf(1, rng.IntN(300))
					call[*kmsg.ProduceResponse](producer, w.produce(newestProduce, -1, "events", batch, p))
					bytes += len(batch)
				}
				before := time.Now()
				resp := readResponse[*kmsg.FetchResponse](consumer, req)
				if waited := time.Since(before); waited > 0 || resp.ErrorCode != 0 {
					t.Fatalf("fetch %d waits for %v although there are %d bytes of %d: %+v",
						epoch, waited, bytes, req.MinBytes, resp)
				}
				named = nil
				for _, topic := range resp.Topics {
					next := w.fetch(newestFetch, "events", partitionsOf(resp)...).Topics[0]
					for i, p := range topic.Partitions {
						for rest := record.Batch(p.RecordBatches); len(rest) > 0; rest = rest[rest.Size():] {
							bytes -= rest.Size()
							offsets[p.Partition] = int64(rest.NextOffset())
						}
						next.Partitions[i].FetchOffset = offsets[p.Partition]
					}
					named = append(named, next)
				}
			}
		})
	}
}
