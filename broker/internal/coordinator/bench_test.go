package coordinator_test

import (
	"context"
	"log/slog"
	"runtime"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/coordinatortest"
	"moldau.dev/moldau/internal/kafka"
)

// BenchmarkWrite measures concurrent single-record writes.
func BenchmarkWrite(b *testing.B) {
	log := coordinatortest.NewLog()
	rt := coordinator.New(coordinator.Options[*wordShard, string]{
		Name: "bench", Topic: tp.Topic, NodeID: self, Log: log, Codec: wordCodec{},
		Settings: func() coordinator.Settings { return coordinator.Settings{AppendLinger: coordinator.AdaptiveLinger} },
		Logger:   slog.New(slog.DiscardHandler),
		NewShard: func(_ kafka.TopicPartition, env coordinator.Env) *wordShard {
			return &wordShard{Env: env, list: make(map[int]string), onUnload: func(error) {}}
		},
	})
	ctx, cancel := context.WithCancel(b.Context())
	ended := make(chan error, 1)
	go func() { ended <- rt.Run(ctx) }()
	rt.Follow(coordinatortest.MetadataWithLeader(tp.Topic, 1, self, 1))
	write := func() error {
		return rt.Write(ctx, tp, func(s *wordShard, _ time.Time) (coordinator.Result[string], error) {
			clear(s.list)
			return coordinator.Result[string]{Records: []string{"a record of some length"}}, nil
		})
	}
	for write() != nil {
		runtime.Gosched() // Wait until the partition is loaded.
	}
	b.ReportAllocs()
	b.SetParallelism(32)
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if err := write(); err != nil {
				b.Error(err)
			}
		}
	})
	b.StopTimer()
	b.ReportMetric(float64(b.N)/float64(len(log.Batches(tp))), "writes/batch")
	cancel()
	<-ended
}
