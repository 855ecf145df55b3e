package browse

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestScanSkipsOffsetsRemovedByCompaction(t *testing.T) {
	builder := record.NewBuilder(record.NewOptions(10))
	builder.AppendAt(12, 1, nil, nil)
	builder.SetLastOffset(19)
	p := &partition{next: 13, end: 20}
	s := scan{reader: &Reader{partitions: []*partition{p}}, yield: func() {}}
	err := s.scanPartition(p, fetch.Result{Data: &kmsg.FetchResponseTopicPartition{RecordBatches: builder.Build()}})
	if err != nil || p.next != 20 {
		t.Errorf("at %d: %v", p.next, err)
	}
}

func TestCanceledReadsDoNotConsumeRateLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := New(0)
		for range 10 * admissionsPerSecond {
			ctx, cancel := context.WithCancel(t.Context())
			go b.Admit(ctx)
			synctest.Wait()
			cancel()
			synctest.Wait()
		}
		began := time.Now()
		if err := b.Admit(t.Context()); err != nil || time.Since(began) > time.Second/admissionsPerSecond {
			t.Errorf("the next read waited %v: %v", time.Since(began), err)
		}
	})
}

func FuzzCursor(f *testing.F) {
	f.Add(string(newCursor([]*partition{{next: 300}})))
	f.Fuzz(func(t *testing.T, text string) {
		offsets, _ := Cursor(text).offsets([16]byte{})
		for partition, offset := range offsets {
			if partition < 0 || offset < 0 {
				t.Error(offsets)
			}
		}
	})
}
