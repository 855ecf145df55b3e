package group

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/coordinatortest"
	"moldau.dev/moldau/broker/internal/coordinator/group/offset"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// BenchmarkLoad measures the time to load a partition with a million offset commits. Its groups have no coordinator
// during that time.
func BenchmarkLoad(b *testing.B) {
	const groups, topics, partitions = 1000, 10, 100
	for _, rounds := range []int{1, 10} {
		// Commit the same partitions repeatedly, so that the log contains superseded records like an uncompacted log.
		b.Run(fmt.Sprintf("commits=%d", rounds), func(b *testing.B) {
			log := coordinatortest.NewLog()
			tp := kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic}
			for n := range rounds * groups / 10 {
				builder := record.NewBuilder(record.NewOptions(log.HighWatermark(tp)))
				for g := range 10 {
					for t := range topics {
						for p := range int32(partitions / rounds) {
							k := offset.Key{
								Group:     fmt.Sprint("consumer-group-", (n*10+g)%groups),
								Topic:     fmt.Sprint("topic-number-", t),
								Partition: p,
							}
							key, value := codec{}.Encode(OffsetCommit{Key: k, Value: &offset.Committed{
								Offset:          kafka.Offset(n),
								LeaderEpoch:     3,
								CommitTimestamp: time.Now().UnixMilli(),
								ExpireTimestamp: offset.NoExpiry,
								TopicID:         kafka.UUID{byte(t), 1},
							}})
							builder.Append(time.Now().UnixMilli(), key, value)
						}
					}
				}
				if _, err := log.Append(tp, 1, builder.Build()); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportAllocs()
			for b.Loop() {
				load(b, log, tp)
			}
			records := float64(log.HighWatermark(tp)) * float64(b.N)
			b.ReportMetric(records/b.Elapsed().Seconds(), "records/s")
		})
	}
}

// BenchmarkHeartbeatDuringLargeRequests measures how much very large requests delay the heartbeats of another group on
// the same event loop.
func BenchmarkHeartbeatDuringLargeRequests(b *testing.B) {
	const many = 900_000 // Stay just below the network layer's limit of a million array elements per request.
	partitions := make([]int32, many)
	ids := make([]string, many)
	commit := kmsg.NewOffsetCommitRequestTopic()
	commit.Topic = "t"
	for i := range many {
		partitions[i], ids[i] = int32(i), fmt.Sprint(i)
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition = int32(i)
		commit.Partitions = append(commit.Partitions, p)
	}
	commits := func(n int) func(*Service) {
		return func(s *Service) {
			t := commit
			t.Partitions = t.Partitions[:n]
			s.OffsetCommit(b.Context(), &kmsg.OffsetCommitRequest{
				Version:             9,
				Group:               "g",
				Generation:          -1,
				RetentionTimeMillis: -1,
				Topics:              []kmsg.OffsetCommitRequestTopic{t},
			})
		}
	}
	for _, large := range []struct {
		name string
		send func(*Service)
	}{
		{"nothing", func(*Service) {}},
		{"OffsetCommit", commits(many)},
		{"OffsetCommit that fits", commits(10_000)},
		{"OffsetFetch", func(s *Service) {
			s.OffsetFetch(b.Context(), []kmsg.OffsetFetchRequestGroup{{
				Group:  "g",
				Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", Partitions: partitions}},
			}}, false)
		}},
		{"DescribeGroups", func(s *Service) { s.DescribeGroups(b.Context(), ids, 6) }},
		{"DeleteGroups", func(s *Service) { s.DeleteGroups(b.Context(), ids) }},
	} {
		b.Run(large.name, func(b *testing.B) {
			service, stop := startLoadedService(b, coordinatortest.NewLog(), kafka.ConsumerOffsetsTopic)
			defer stop()
			done := make(chan struct{})
			var background sync.WaitGroup
			background.Go(func() {
				for {
					select {
					case <-done:
						return
					default:
						large.send(service)
					}
				}
			})
			var longest time.Duration
			for b.Loop() {
				for range 1000 {
					sent := time.Now()
					service.Heartbeat(b.Context(), &kmsg.HeartbeatRequest{Version: 4, Group: "other", MemberID: "m"})
					longest = max(longest, time.Since(sent))
					time.Sleep(time.Millisecond)
				}
			}
			close(done)
			background.Wait()
			b.ReportMetric(float64(longest.Microseconds())/1000, "ms-longest")
		})
	}
}

// load starts a coordinator and stops it once it has loaded the partition.
func load(b *testing.B, log *coordinatortest.Log, tp kafka.TopicPartition) {
	_, stop := startLoadedService(b, log, tp.Topic)
	stop()
}

// startLoadedService returns a coordinator that has loaded its only partition.
func startLoadedService(b *testing.B, log *coordinatortest.Log, topic string) (service *Service, stop func()) {
	loaded := make(chan struct{})
	service = NewService(Options{
		NodeID: 1, Log: log, Logger: slog.New(&loadedHandler{loaded: loaded}),
		Config: func() Config { return Config{Partitions: 1, OffsetsRetentionCheckInterval: time.Hour} },
	})
	ctx, cancel := context.WithCancel(b.Context())
	ended := make(chan error, 1)
	go func() { ended <- service.Run(ctx) }()
	service.Follow(coordinatortest.MetadataWithLeader(topic, 1, 1, 1))
	<-loaded
	return service, func() {
		cancel()
		<-ended
	}
}

// loadedHandler is a log handler that signals when a partition has been loaded.
type loadedHandler struct {
	slog.Handler
	loaded chan struct{}
}

func (h *loadedHandler) Enabled(context.Context, slog.Level) bool { return true }

func (h *loadedHandler) WithAttrs([]slog.Attr) slog.Handler { return h }

func (h *loadedHandler) Handle(_ context.Context, r slog.Record) error {
	if r.Message == "Loaded the coordinator's state" {
		close(h.loaded)
	}
	return nil
}
