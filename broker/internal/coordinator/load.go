package coordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// loadBackoff sets the delays between attempts to load a partition.
var loadBackoff = backoff.Policy{Min: time.Second, Max: 30 * time.Second}

// maxLoadedBatch is the maximum decompressed size, in bytes, of a batch during loading.
const maxLoadedBatch = 512 << 20

// startLoad starts a goroutine that builds a new shard from the log.
func (p *partition[S, R]) startLoad() {
	rt := p.rt
	ctx, cancel := context.WithCancel(context.Background())
	rt.mu.Lock()
	if rt.mu.closed {
		rt.mu.Unlock()
		cancel()
		return
	}
	rt.mu.loaders.Add(1)
	atomicptr.Store(&p.loadCancel, &cancel)
	rt.mu.Unlock()

	if p.state == idle {
		p.loop.partitions = append(p.loop.partitions, p)
	}
	p.state = loading
	p.retryAt = time.Time{}
	p.attempt++
	attempt := p.attempt
	start := time.Now()
	go func() {
		defer rt.mu.loaders.Done()
		defer cancel()
		l := loader[S, R]{
			p: p,
			env: Env{
				Journal:     &Journal{disabled: true},
				Timers:      &Timers{},
				LeaderEpoch: func() kafka.LeaderEpoch { return p.epoch },
			},
		}
		var err error
		if panicErr := p.recoverPanic(func() { err = l.run(ctx) }); panicErr != nil {
			err = panicErr
		}
		p.loop.post(func(now time.Time) {
			if p.attempt == attempt && !p.closed {
				p.finishLoad(now, &l, err, start)
			}
		})
	}()
}

// cancelLoad cancels the load in progress, if any. It may be called from any goroutine.
func (p *partition[S, R]) cancelLoad() {
	if cancel := atomicptr.Load(&p.loadCancel); cancel != nil {
		(*cancel)()
	}
}

// finishLoad activates the partition with the state that was loaded from the log. All loaded records are treated as
// committed, because any of them may have been acknowledged by the previous leader. A new leader cannot distinguish
// acknowledged from unacknowledged records until it knows the high watermark (KIP-207).
func (p *partition[S, R]) finishLoad(now time.Time, l *loader[S, R], err error, start time.Time) {
	if err != nil {
		p.handleLoadFailure(now, err)
		return
	}
	p.rt.recordLoadTime(max(now.Sub(start), 0))
	p.loadRetries = 0
	p.state = active
	p.shard = l.shard
	p.env = l.env
	p.env.Journal.disabled = false
	p.lastWritten = l.end
	p.resetBatch()
	p.highWatermark.Store(0)
	p.cancelListener = p.rt.opts.Log.OnHighWatermark(p.tp, p.onHighWatermark)
	p.raiseHighWatermark(p.rt.opts.Log.HighWatermark(p.tp))
	p.log.Log(context.Background(), p.lifecycleLogLevel(), "Loaded the coordinator's state",
		"epoch", int32(p.epoch), "records", l.records,
		"bytes", l.bytes, "skipped", l.unknown, "took", now.Sub(start))
	_ = p.recoverPanic(func() { p.shard.Loaded(now) })
	p.follow(now, nil, atomicptr.Load(&p.rt.image))
}

func (rt *runtime[S, R]) recordLoadTime(took time.Duration) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	rt.mu.loads++
	rt.mu.loadTime += took
	rt.mu.longestLoad = max(rt.mu.longestLoad, took)
}

func (rt *runtime[S, R]) LoadTimes() (longest, mean time.Duration) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	return rt.mu.longestLoad, rt.mu.loadTime / time.Duration(max(rt.mu.loads, 1))
}

// lifecycleLogLevel returns the log level for load and unload messages. Empty partitions log at debug level, so that a
// broker with 50 of them does not flood its log at every start and stop.
func (p *partition[S, R]) lifecycleLogLevel() slog.Level {
	if p.lastWritten == 0 {
		return slog.LevelDebug
	}
	return slog.LevelInfo
}

// handleLoadFailure handles a failed load, which leaves the partition without a coordinator.
//
// Differs from Kafka: if a coordinator fails to load its partition, it retries unless another broker has become the
// leader. In Kafka the groups stay unavailable until the next leader election, which never happens on a single broker.
func (p *partition[S, R]) handleLoadFailure(now time.Time, err error) {
	p.state = failed
	if isNotLeaderError(err) {
		p.log.Info("Could not load the coordinator's state: not the leader", "epoch", int32(p.epoch))
		return
	}
	level := slog.LevelError
	if loadBackoff.Delay(p.loadRetries-1) == loadBackoff.Max {
		// Log further load failures at debug level, because the error has been logged several times already.
		level = slog.LevelDebug
	}
	delay := loadBackoff.Delay(p.loadRetries)
	p.loadRetries++
	p.retryAt = now.Add(delay)
	p.log.Log(context.Background(), level, "Could not load the coordinator's state",
		"epoch", int32(p.epoch), "error", err, "retry_in", delay)
}

// loader replays a log into a new shard that no other goroutine can access yet.
type loader[S Shard[R], R any] struct {
	p     *partition[S, R]
	shard S
	env   Env
	end   kafka.Offset

	records, bytes, unknown int
}

func (l *loader[S, R]) run(ctx context.Context) (err error) {
	select {
	case l.p.rt.loading <- struct{}{}:
		defer func() { <-l.p.rt.loading }()
	case <-ctx.Done():
		return ctx.Err()
	}
	l.shard = l.p.rt.opts.NewShard(l.p.tp, l.env)
	l.end, err = l.p.rt.opts.Log.Read(ctx, l.p.tp, l.replay)
	return err
}

func (l *loader[S, R]) replay(b record.Batch) error {
	l.bytes += b.Size()
	producer := NoProducer
	if b.IsTransactional() {
		producer = Producer{ID: b.ProducerID(), Epoch: b.ProducerEpoch()}
	}
	for r, err := range b.Records(maxLoadedBatch) {
		if err != nil {
			return fmt.Errorf("batch at offset %d: %w", b.BaseOffset(), err)
		}
		l.records++
		if b.IsControl() {
			err = l.replayControl(producer, r)
		} else {
			err = l.replayRecord(b.Offset(&r), producer, r)
		}
		if err != nil {
			return fmt.Errorf("record at offset %d: %w", b.Offset(&r), err)
		}
	}
	return nil
}

func (l *loader[S, R]) replayControl(producer Producer, r record.Record) error {
	t, err := record.ParseControlKey(r.Key)
	if err != nil {
		return err
	}
	switch t {
	case record.ControlCommit:
		l.shard.ReplayEndTransaction(producer, true)
	case record.ControlAbort:
		l.shard.ReplayEndTransaction(producer, false)
	default: // Coordinators ignore control records other than commit and abort markers.
	}
	return nil
}

func (l *loader[S, R]) replayRecord(offset kafka.Offset, producer Producer, r record.Record) error {
	decoded, err := l.p.rt.opts.Codec.Decode(r.Key, r.Value)
	if errors.Is(err, ErrUnknownRecord) {
		l.unknown++
		if l.unknown == 1 {
			l.p.log.Warn("Skipped a record of an unknown type, which a newer version may have written",
				"offset", int64(offset), "error", err)
		}
		return nil
	}
	if err != nil {
		return err
	}
	l.shard.Replay(offset, producer, decoded)
	return nil
}
