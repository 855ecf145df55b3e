package metalog

import (
	"encoding/binary"
	"log/slog"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/must"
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
