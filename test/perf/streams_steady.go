package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/pause"
)

// steadyLoad is the input of a count that arrives at a constant rate, with uniformly random keys.
type steadyLoad struct {
	keys, perSecond int
	// initialCount is the count of every key before the first record.
	initialCount uint64
	// duration is how long the load runs after every task has committed, and before the measurement ends or the
	// application is killed.
	duration time.Duration
}

// measureMemory measures the peak memory of a count with 200 tasks.
func (r *streamsRun) measureMemory(ctx context.Context) error {
	load := steadyLoad{keys: 100_000, perSecond: 1000, duration: scaled(r, 10*time.Second)}
	return r.forEachKind(func(kind string) error {
		c := appConfig{kind: kind, workload: countWorkload, input: "input-" + kind, partitions: 200, savesMemory: true}
		return r.withApp(ctx, c, func(app *streamsApp) error {
			var peak float64
			err := app.runUnderLoad(ctx, c.partitions, load, func(ctx context.Context) (err error) {
				peak, err = peakMiBDuring(ctx, []int{app.pid()}, func() error { return pause.For(ctx, load.duration) })
				return err
			})
			if err == nil {
				r.report(kind, "memory", peak)
			}
			return err
		})
	})
}

// restartLimit is how long measureRestart waits for the first result.
const restartLimit = time.Minute

var errNoResult = errors.New("the application has committed no result within the time limit")

// measureRestart kills a count with a large store under load, and measures the time from the start of a new process
// until a consumer has a new result. The store is first restored from a prepared changelog, which is several times as
// fast as counting. The check of the output shows that the application has these counts.
func (r *streamsRun) measureRestart(ctx context.Context) error {
	load := steadyLoad{
		keys: scaled(r, 10_000_000), perSecond: scaled(r, 10_000), duration: scaled(r, 15*time.Second),
		initialCount: 1,
	}
	compacted, initial := map[string]*string{"cleanup.policy": new("compact")}, encodeCount(load.initialCount)
	return r.forEachKind(func(kind string) error {
		c := appConfig{kind: kind, workload: countWorkload, input: "input-" + kind, partitions: streamsPartitions}
		return r.withApp(ctx, c, func(app *streamsApp) error {
			if err := r.fillTopic(ctx, app.id+"-counts-changelog", compacted, load.keys, func(key int) (int, []byte) {
				return key, initial
			}); err != nil {
				return err
			}
			m := measurement{Metric: "streams-restart", Broker: kind, Round: r.round}
			err := app.runUnderLoad(ctx, c.partitions, load, func(ctx context.Context) (err error) {
				if err = pause.For(ctx, load.duration); err == nil {
					m.Value, err = app.killAndRestart(ctx)
				}
				return err
			})
			// A lower bound would be no evidence that the Go application works.
			if kind == kafka && errors.Is(err, errNoResult) {
				m.Value, m.AtLeast, err = restartLimit.Seconds(), true, nil
			}
			if err == nil {
				r.record(m)
			}
			return err
		})
	})
}

// killAndRestart returns the seconds from the start of the new process until its first committed output arrives.
func (a *streamsApp) killAndRestart(ctx context.Context) (float64, error) {
	if err := a.kill(); err != nil {
		return 0, err
	}
	// A later record of the killed process belongs to a transaction that will be aborted.
	ends, err := a.run.endOffsets(ctx, a.output)
	if err != nil {
		return 0, err
	}
	starts := map[int32]kgo.Offset{}
	ends.Each(func(end kadm.ListedOffset) { starts[end.Partition] = kgo.NewOffset().At(end.Offset) })
	client, err := kgo.NewClient(kgo.SeedBrokers(a.run.node.addr), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{a.output: starts}),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	if err != nil {
		return 0, err
	}
	defer client.Close()
	began := time.Now()
	if err := a.start(anyCPU); err != nil {
		return 0, err
	}
	limited, cancel := context.WithTimeoutCause(ctx, restartLimit, errNoResult)
	defer cancel()
	for {
		fetches := client.PollFetches(limited)
		switch {
		case fetches.NumRecords() > 0:
			return time.Since(began).Seconds(), nil
		case !a.isRunning():
			return 0, fmt.Errorf("the application exited (%v)\n%s", a.cmd.ProcessState, a.logTail())
		case fetches.Err() != nil:
			return 0, fmt.Errorf("%w\n%s", errors.Join(fetches.Err(), context.Cause(limited)), a.logTail())
		}
	}
}

// runUnderLoad creates the input topic, and starts the application and the load. It calls measure when every task has
// committed and the application has caught up. It then ends the load, stops the application, and verifies the counts.
func (a *streamsApp) runUnderLoad(
	ctx context.Context, partitions int32, load steadyLoad, measure func(context.Context) error,
) error {
	if _, err := a.run.node.admin.CreateTopic(ctx, partitions, 1, nil, a.input); err != nil {
		return err
	}
	// An application refuses to start with a prepared changelog unless it has committed offsets.
	start := kadm.Offsets{}
	for partition := range partitions {
		start.AddOffset(a.input, partition, 0, -1)
	}
	if err := a.run.node.admin.CommitAllOffsets(ctx, a.id, start); err != nil {
		return err
	}
	if err := a.start(anyCPU); err != nil {
		return err
	}
	want, done, began := newOutputDigest(countWorkload), make(chan struct{}), time.Now()
	group, running := errgroup.WithContext(ctx)
	group.Go(func() error { return a.produce(running, load, want, done) })
	group.Go(func() error {
		defer close(done)
		if err := a.awaitCommits(running, func(records, active int) (bool, error) {
			const maxLag = 2 * time.Second
			return active == int(partitions) && records >= load.recordsIn(time.Since(began)-maxLag), nil
		}); err != nil {
			return err
		}
		if err := a.restartProfile(); err != nil {
			return err
		}
		return measure(running)
	})
	if err := group.Wait(); err != nil {
		return err
	}
	err := a.awaitCommits(ctx, func(records, _ int) (bool, error) { return records >= want.records, nil })
	if err == nil {
		_, err = a.stopAndVerify(ctx, want)
	}
	return err
}

func (l steadyLoad) recordsIn(d time.Duration) int { return int(d.Seconds() * float64(l.perSecond)) }

// produce writes the load to the input topic until done is closed, and adds the expected output to want.
func (a *streamsApp) produce(ctx context.Context, load steadyLoad, want *outputDigest, done <-chan struct{}) error {
	client, err := a.run.newProducer(a.input)
	if err != nil {
		return err
	}
	defer client.Close()
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	began, random, counts := time.Now(), newStreamsRandom(), map[int]uint64{}
	promise := kgo.AbortingFirstErrPromise(client)
	for {
		select {
		case <-done:
			return errors.Join(client.Flush(ctx), promise.Err())
		case <-ticker.C:
		}
		for range load.recordsIn(time.Since(began)) - want.records {
			key := random.IntN(load.keys)
			counts[key]++
			want.add(streamsKey(key), encodeCount(load.initialCount+counts[key]))
			client.Produce(ctx, &kgo.Record{Key: streamsKey(key), Value: streamsValue(key)}, promise.Promise())
		}
	}
}
