package metalog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// respond returns a leader's response for a log that has one new segment at each offset. epochs holds their epochs.
func respond(req kmsg.FetchRequestTopicPartition, epochs []int32) *kmsg.FetchResponse {
	p, end := kmsg.NewFetchResponseTopicPartition(), 0
	for end < len(epochs) && epochs[end] <= req.LastFetchedEpoch {
		end++
	}
	if req.LastFetchedEpoch >= 0 && (epochs[end-1] < req.LastFetchedEpoch || int64(end) < req.FetchOffset) {
		p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = epochs[end-1], int64(end)
		epochs = nil
	}
	for offset := req.FetchOffset; offset < int64(len(epochs)); offset++ {
		id := kafka.UUID{1, byte(offset), byte(epochs[offset])}
		added := remotemeta.Record{Partition: events, Segment: remotemeta.Segment{ID: id, End: 1}}
		builder := record.NewBuilder(record.NewOptions(kafka.Offset(offset)))
		builder.Append(0, nil, added.AppendTo(nil))
		batch := builder.Build()
		binary.BigEndian.PutUint32(batch[12:], uint32(epochs[offset])) // The checksum does not cover the epoch.
		p.RecordBatches = append(p.RecordBatches, batch...)
	}
	return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{p}}}}
}

func TestRecordsThatReplaceLostOnesAreReplayed(t *testing.T) {
	l := &Log{
		opts:     Options{OnChange: func(remotemeta.Partition) {}, Logger: slog.New(slog.DiscardHandler)},
		advanced: make(chan struct{}), next: []position{{epoch: kafka.NoLeaderEpoch}},
	}
	for _, step := range []struct {
		epochs   []int32
		segments int
	}{
		{[]int32{0, 0, 0}, 3},
		{[]int32{0, 0}, 3},
		{[]int32{0, 2, 2, 2}, 6},
		{[]int32{0, 3, 3, 3, 3}, 10},
		{[]int32{0, 2, 2, 2, 2, 2, 4}, 13}, // An earlier leader returns with records that were not read.
	} {
		for range 2 {
			must.OK(t, l.handle(t.Context(), respond(l.next[0].request(0), step.epochs), []int32{0}))
		}
		if got := l.index.Len(); got != step.segments {
			t.Fatalf("got %d segments after the log %v, want %d", got, step.epochs, step.segments)
		}
	}
}

func TestAppendAndSyncReturnWhenTheIndexHasTheRecords(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		first, second := storedIn(0), storedIn(1)
		writer := c.start()
		synctest.Wait()
		c.createTopic(leader, leader)
		must.OK(t, writer.Append(c.briefly(), added(first, 0, 0), added(first, 1, 0)))
		wantSegments(t, writer, first, "[0 1]")

		// A Log that does not fetch is in sync only with an empty partition.
		stopped := c.open(memfs.New())
		must.OK(t, stopped.Sync(c.briefly(), second))
		if err := stopped.Sync(c.briefly(), first); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}

		must.OK(t, writer.Append(c.briefly(), added(second, 2, 0)))
		reader := c.start()
		must.OK(t, reader.SyncAll(c.briefly()))
		wantSegments(t, reader, first, "[0 1]")
		wantSegments(t, reader, second, "[2]")

		c.createTopic(leader, leader)
		synctest.Wait()
		must.OK(t, writer.Append(c.briefly(), added(first, 3, 0)))
		wantSegments(t, writer, first, "[3]")
		c.logged.Want(c.t, "level=WARN", 0)
	})
}

func TestAppendAndSyncReportWhyTheyFail(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		l := c.start()
		p := storedIn(0)
		check := func(wantAppend, wantSync string) {
			t.Helper()
			appendErr := fmt.Sprint(l.Append(c.briefly(), added(p, 0, 0)))
			syncErr := fmt.Sprint(l.Sync(c.briefly(), p))
			if !strings.Contains(appendErr, wantAppend) || !strings.Contains(syncErr, wantSync) {
				t.Errorf("got %v and %v, want %s and %s", appendErr, syncErr, wantAppend, wantSync)
			}
		}
		// The deadline can end the last attempt of Sync before its lookup, so the cause is checked separately.
		check("does not exist yet", "read __remote_log_metadata")
		for node, want := range map[kafka.NodeID]error{kafka.NoNode: kerr.LeaderNotAvailable, 2: peer.ErrNotDelivered} {
			c.createTopic(node, leader)
			check("write to __remote_log_metadata", "read __remote_log_metadata")
			ends := must.Get(l.listOffsets(c.briefly(), latestTimestamp))(t)
			if !errors.Is(ends[0].err, want) || ends[1].err != nil {
				t.Errorf("leader %d: got %v", node, ends)
			}
		}
		c.createTopic(leader, leader)
		c.fail(kmsg.Produce, kerr.NotEnoughReplicas.Code)
		check("write to __remote_log_metadata", "<nil>")
		c.fail(kmsg.Produce, 0)
		c.fail(kmsg.Fetch, kerr.KafkaStorageError.Code)
		check("has not read partition 0 up to offset 1", "has not read partition 0 up to offset 1")
	})
}

func TestOnlyChangesOfTheMetadataTopicRestartTheFetches(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		l := c.open(memfs.New())
		l.Follow(c.apply(&metadata.TopicRecord{Name: "other", TopicID: kafka.UUID{9}}))
		l.Follow(c.apply(&metadata.RemoveTopicRecord{TopicID: kafka.UUID{9}}))
		if len(l.leadersChanged) > 0 {
			t.Error("another topic restarts the fetches")
		}
	})
}

// batchOf returns a batch with the given values.
func batchOf(base kafka.Offset, values ...[]byte) record.Batch {
	b := record.NewBuilder(record.NewOptions(base))
	for _, value := range values {
		b.Append(0, nil, value)
	}
	return b.Build()
}

func TestReplaySkipsOldUnknownAndInvalidRecords(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		l := c.open(memfs.New())
		l.next = []position{{offset: 2}}
		value := func(start kafka.Offset) []byte { return added(events, start, 0).AppendTo(nil) }
		unknown, invalid := []byte{1, 2, 0}, []byte{1, 0, 0}
		must.OK(t, l.replay(0, batchOf(0, value(0), value(1))))
		if l.next[0] != (position{offset: 2}) {
			t.Errorf("an old batch has changed the position to %v", l.next[0])
		}
		advanced := l.advanced
		must.OK(t, l.replay(0, nil))
		if l.advanced != advanced {
			t.Error("an empty response has woken the waiting callers")
		}
		must.OK(t, l.replay(0, batchOf(1, value(1), value(2), invalid, unknown, invalid, value(6))))
		wantSegments(t, l, events, "[2 6]")
		c.logged.Want(c.t, "Skipping an invalid record", 2)
		if l.next[0].offset != 7 || l.unsaved != 5 {
			t.Errorf("the position is %v, with %d unsaved records", l.next[0], l.unsaved)
		}
	})
}

func TestFetchFailsOnlyIfNoPartitionMakesProgress(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		l := c.open(memfs.New())
		l.next = make([]position, partitions)
		intact := batchOf(0, added(events, 0, 0).AppendTo(nil))
		damaged := intact.Clone()
		damaged[len(damaged)-1]++
		for i, batches := range []record.Batch{nil, damaged, intact} {
			results := slices.Repeat([]kmsg.FetchResponseTopicPartition{kmsg.NewFetchResponseTopicPartition()}, 2)
			results[0].RecordBatches = batches
			results[1].Partition = 1
			results[1].ErrorCode = kerr.NotLeaderForPartition.Code
			resp := &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Partitions: results}}}
			if err := l.handle(t.Context(), resp, []int32{0, 1}); (err == nil) != (i == 2) {
				t.Errorf("response %d: got %v", i, err)
			}
		}
	})
}

func TestDivergenceNeedsARepairOnlyIfReadRecordsAreLost(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		for end, want := range map[int64]kafka.Offset{0: 0, 4: 4, 5: 5, 9: 5} {
			l := c.open(memfs.New())
			l.next = []position{{5, 3}}
			resp := respond(kmsg.NewFetchRequestTopicPartition(), nil)
			fork := &resp.Topics[0].Partitions[0].DivergingEpoch
			fork.Epoch = 3
			fork.EndOffset = end
			must.OK(t, l.handle(t.Context(), resp, []int32{0}))
			if l.next[0].offset != want || (len(l.lost) > 0) != (want < 5) {
				t.Errorf("the epoch ends at %d: the position is %v, and %v await a repair", end, l.next[0], l.lost)
			}
		}
	})
}
