package scrub

import (
	"context"
	"log/slog"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// A fixture has two logs of numSegments segments each. The scrub reads about one segment per minute.
const (
	numSegments = 5
	segmentSize = 600 << 10
	day         = 24 * time.Hour
)

type fixture struct {
	t        *testing.T
	fs       *faultfs.FS
	logs     *storage.Manager
	size     int64
	settings config.ScrubSettings
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	fx := &fixture{t: t, fs: faultfs.New(memfs.New())}
	fx.settings = config.ScrubSettings{ScrubEnable: true, ScrubInterval: day, ScrubBytesPerSecond: segmentSize / 60}
	topic := &config.Topic{
		SegmentBytes: 1 << 20, SegmentMs: math.MaxInt64 / 2, SegmentIndexBytes: 1 << 20, IndexIntervalBytes: 4096,
		FlushMessages: math.MaxInt64, FlushMs: math.MaxInt64,
	}
	var err error
	fx.logs, err = storage.Open(t.Context(), storage.Options{
		FS: fx.fs, Dirs: []string{"/data"}, ConfigFor: func(string) *config.Topic { return topic },
	})
	must.OK(fx.t, err)
	t.Cleanup(func() { must.OK(fx.t, fx.logs.Close(context.Background(), 1)) })
	for _, name := range []string{"a", "b"} {
		l, err := fx.logs.Create(kafka.TopicPartition{Topic: name}, kafka.NewUUID(), kafka.UUID{})
		must.OK(fx.t, err)
		for offset := range kafka.Offset(numSegments) {
			b := record.NewBuilder(record.NewOptions(offset))
			b.Append(1, nil, make([]byte, segmentSize))
			_, err := l.AppendAsFollower(b.Build(), kafka.NoLeaderEpoch)
			must.OK(fx.t, err)
		}
		fx.size += l.Size()
	}
	synctest.Wait()
	return fx
}

// start runs a new Scrubber, as after a restart of the broker.
func (fx *fixture) start() (s *Scrubber, stop func()) {
	s = New(Options{
		Logs:   fx.logs,
		FS:     fx.fs,
		Config: func() *config.ScrubSettings { return &fx.settings },
		Logger: slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(fx.t.Context())
	done := make(chan error)
	go func() { done <- s.Run(ctx) }()
	return s, func() {
		cancel()
		must.OK(fx.t, <-done)
	}
}

func TestScrubDoesNotTouchTheDiskAfterAStart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		before := fx.fs.Count()
		_, stop := fx.start()
		time.Sleep(startDelay - time.Second)
		stop()
		if n := fx.fs.Count() - before; n != 1 {
			t.Errorf("the scrub made %d file operations, want only the attempt to open its checkpoint", n)
		}
	})
}

func TestScrubIsThrottledAndResumesAfterARestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		s, stop := fx.start()
		time.Sleep(startDelay + 7*time.Minute)
		stop()
		first := s.Stats().BytesRead
		if first < 6*segmentSize || first > 8*segmentSize {
			t.Errorf("the scrub read %d bytes in seven minutes, want about seven segments", first)
		}

		s, stop = fx.start()
		time.Sleep(time.Hour)
		stop()
		if stats := s.Stats(); stats.Completed.IsZero() || first+stats.BytesRead < fx.size ||
			first+stats.BytesRead > fx.size+2*segmentSize {
			t.Errorf("the scrub read %d bytes before and %d after the restart, want about %d in total",
				first, stats.BytesRead, fx.size)
		}

		s, stop = fx.start()
		defer stop()
		time.Sleep(day - 2*time.Hour)
		if read := s.Stats().BytesRead; read > 0 {
			t.Errorf("the scrub read %d bytes before its interval had passed", read)
		}
		time.Sleep(2 * time.Hour)
		if read := s.Stats().BytesRead; read != fx.size {
			t.Errorf("the next scrub read %d bytes, want %d", read, fx.size)
		}
	})
}

func TestRequestedScrubRunsAtOnceEvenIfThePeriodicOneIsDisabled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.settings.ScrubEnable = false
		s, stop := fx.start()
		defer stop()
		s.Start([]string{"b"})
		time.Sleep(3 * time.Minute)
		if p := s.Status().Requested; !p.Running || p.Bytes != fx.size/2 || p.BytesDone == 0 || p.BytesDone >= p.Bytes {
			t.Errorf("the progress after three minutes is %+v", p)
		}
		time.Sleep(2 * day)
		if p := s.Status().Requested; p.Running || p.ReplicasDone != 1 || s.Stats().BytesRead != fx.size/2 {
			t.Errorf("the progress at the end is %+v, and the scrub read %d bytes", p, s.Stats().BytesRead)
		}
	})
}
