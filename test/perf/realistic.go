package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime/debug"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client/loadgen"
)

// maxFirstWarmUp limits the warm-up after a broker's start. The flag -shrink divides it.
const maxFirstWarmUp = 2 * time.Minute

// saturatedCores is the CPU usage above which a broker counts as the bottleneck.
const saturatedCores = 0.9

// measureWorkloads runs the selected workloads of the groups realistic and openmessaging on one pair of brokers.
//
// The load generator runs inside this process, because a backlog consumer keeps its position from turn to turn.
func (s *suite) measureWorkloads(ctx context.Context) (err error) {
	unpin, err := pinThisProcess(s.options.loadCore, 1)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unpin()) }()
	// A garbage collection in the load generator would count as latency. Each turn starts with one.
	defer debug.SetGCPercent(debug.SetGCPercent(2000))
	pair, err := s.warmPair(ctx, s.newWorkloadBroker, func(ctx context.Context, b *broker) error {
		r := &workloadRun{workload: realisticWorkloads[0], suite: s, broker: b, topic: "warm-up"}
		return b.warmUp(ctx, s.shrunkTime(maxFirstWarmUp), func() error {
			_, err := r.apply(ctx, 5*s.options.turn)
			return err
		})
	})
	defer func() { err = errors.Join(err, remove(pair)) }()
	if err == nil {
		err = s.prefault()
	}
	if err != nil {
		return s.recordFailure(groupRealistic, err)
	}
	for _, g := range workloadGroups {
		for _, w := range g.workloads {
			if !s.isSelected(g.name) || !s.options.workloads.includes(w) || ctx.Err() != nil {
				continue
			}
			if failed := s.measureWorkload(ctx, pair, g.name, w); failed != nil {
				err = errors.Join(err, s.recordFailure(g.name, failed))
			}
		}
	}
	return err
}

// newWorkloadBroker creates a broker that applies retention several times in each turn.
func (s *suite) newWorkloadBroker(ctx context.Context, kind string) (*broker, error) {
	b, err := s.newRival(ctx, kind, map[string]string{
		"log.retention.check.interval.ms": "500",
		"log.initial.task.delay.ms":       "500",
		"log.segment.delete.delay.ms":     "100",
	})
	if err != nil || kind != kafka {
		return b, err
	}
	// The JVM touches its whole heap at the start. A growing heap would otherwise take memory from the page cache.
	command := b.command
	b.command = func() *exec.Cmd {
		cmd := command()
		cmd.Env = append(os.Environ(), "JDK_JAVA_OPTIONS=-XX:+AlwaysPreTouch")
		return cmd
	}
	return b, nil
}

// measureWorkload lets the brokers take turns with a workload of a group.
func (s *suite) measureWorkload(ctx context.Context, pair []*broker, group string, w workload) (err error) {
	name := group + "-" + w.name // This is the name of the topic and the prefix of the metrics.
	runs := map[*broker]*workloadRun{}
	for _, b := range pair {
		r := &workloadRun{workload: w, suite: s, broker: b, topic: name}
		runs[b] = r
		defer func() { err = errors.Join(err, r.cleanUp(ctx)) }()
		if err := b.whileRunning(func() error { return r.prepare(ctx) }); err != nil {
			return fmt.Errorf("prepare %s on %s: %w", name, b.kind, err)
		}
	}
	turns := s.options.turns
	err = s.takeTurns(ctx, name, pair, turns, func(ctx context.Context, b *broker, turn int) (metrics, error) {
		return runs[b].turn(ctx, turn)
	})
	if err != nil {
		return err
	}
	for _, b := range pair {
		runs[b].noteLimits()
		if w.hasRetention {
			err = errors.Join(err, b.whileRunning(func() error { return runs[b].checkRetention(ctx) }))
		}
	}
	return err
}

// noteLimits adds a note for each way in which the turns were not the load that the workload describes.
func (r *workloadRun) noteLimits() {
	typical := func(suffix string) float64 {
		values, _ := r.suite.results.values(r.topic+suffix, r.broker.kind)
		return median(values)
	}
	note := func(format string, args ...any) {
		r.suite.noteAbout(r.topic, fmt.Sprintf("in %s, %s %s.", r.topic, r.broker.kind, fmt.Sprintf(format, args...)))
	}
	switch cores := typical("-cores"); {
	case r.load.Rate > 0 && cores > saturatedCores:
		note("saturated its core, so its latency is that of an overload")
	case r.load.Rate == 0 && cores < saturatedCores:
		note("used only %.0f%% of its core, so the load generator limited its throughput", 100*cores)
	}
	if r.backlog == nil {
		return
	}
	// A broker that serves less of the backlog would otherwise look better.
	rate := typical("-backlog-rate")
	if rate < 0.95*r.backlogRate/1e6 {
		note("served the backlog at only %.0f of %.0f MB/s", rate, r.backlogRate/1e6)
	}
	if read := typical("-disk-read-mb") / (2 * r.suite.options.turn).Seconds(); r.isCold && read < rate/2 {
		note("read only %.0f MB/s from the disk, so most of the backlog was cached", read)
	}
}

// workloadRun is the state of a workload on one broker.
type workloadRun struct {
	workload
	suite   *suite
	broker  *broker
	topic   string
	backlog *loadgen.Backlog
	limit   *cacheLimit
}

// topicOptions returns the description of the workload's topic.
func (r *workloadRun) topicOptions() loadgen.Topic {
	t := loadgen.Topic{Name: r.topic, Partitions: r.load.Topic.Partitions, Keep: true, Configs: map[string]string{}}
	if r.hasRetention {
		t.Configs["segment.bytes"] = strconv.Itoa(retentionSegmentSize)
		t.Configs["retention.bytes"] = strconv.Itoa(2 * retentionSegmentSize)
		t.Configs["file.delete.delay.ms"] = "0"
	}
	return t
}

func (r *workloadRun) connect(ctx context.Context) (*loadgen.Cluster, error) {
	return loadgen.Open(ctx, loadgen.Config{
		Options: []kgo.Opt{kgo.SeedBrokers(r.broker.addr)},
		PIDs:    []int{r.broker.pid()},
	})
}

// prepare writes the records that must exist before the first turn, and limits the page cache.
func (r *workloadRun) prepare(ctx context.Context) error {
	var size int64
	switch {
	case r.backlogRate > 0:
		size = r.suite.shrunk(backlogSize)
		r.backlog = &loadgen.Backlog{BytesPerSecond: r.backlogRate}
	case r.hasRetention:
		size = 3 * retentionSegmentSize * int64(r.load.Topic.Partitions)
	default:
		return nil
	}
	c, err := r.connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Produce(ctx, loadgen.ScenarioProduce, loadgen.ProduceOptions{
		Topic: r.topicOptions(), Window: loadgen.Window{Bytes: size}, Connections: 2, InFlight: 2,
		RecordSize: r.load.RecordSize, BatchSize: 64 << 10, Acks: -1,
	})
	if err != nil || !r.isCold {
		return err
	}
	// The pages that the broker has written so far are not charged to the new cgroup, so they must go.
	if err := r.broker.evictTopic(r.topic); err != nil {
		return err
	}
	r.limit, err = newCacheLimit(r.broker.pid())
	return err
}

// turn runs one turn of the workload.
//
// Throughput per core is the data that the producers wrote and the consumers received, divided by the broker's CPU
// time. The backlog is not added, because reading a byte costs far less than writing it. Its rate is stored separately.
func (r *workloadRun) turn(ctx context.Context, turn int) (metrics, error) {
	duration := 2 * r.suite.options.turn
	if r.load.Rate == 0 {
		duration /= 4 // This limits the data on the disk.
	}
	if r.limit != nil {
		if err := r.limit.set(r.suite.shrunk(coldCacheSize)); err != nil {
			return nil, err
		}
	}
	ioFile := fmt.Sprintf("/proc/%d/io", r.broker.pid())
	readBefore, err := readCounter(ioFile, "read_bytes:")
	if err != nil {
		return nil, err
	}
	result, err := r.apply(ctx, duration)
	if err != nil {
		return nil, err
	}
	read, err := readCounter(ioFile, "read_bytes:")
	if err != nil {
		return nil, err
	}
	values := metrics{
		r.topic:            float64(result.Bytes) / 1e6 / result.Broker.CPUSeconds,
		r.topic + "-rate":  result.BytesPerSecond() / 1e6,
		r.topic + "-p50":   latencyOf(result).P50,
		r.topic + "-p99":   latencyOf(result).P99,
		r.topic + "-cores": result.Broker.Cores,
	}
	if r.backlog != nil {
		values[r.topic+"-backlog-rate"] = float64(result.BacklogBytes) / 1e6 / result.Seconds
		values[r.topic+"-disk-read-mb"] = float64(read-readBefore) / 1e6
	}
	if turn == 0 {
		text, err := json.Marshal(result)
		if err != nil {
			return nil, err
		}
		r.suite.results.Loads = append(r.suite.results.Loads, load{Name: r.topic, Broker: r.broker.kind, Result: text})
	}
	if r.backlog == nil && !r.hasRetention {
		return values, r.broker.evictTopic(r.topic)
	}
	return values, nil
}

// apply runs the workload for the given time.
func (r *workloadRun) apply(ctx context.Context, duration time.Duration) (*loadgen.Result, error) {
	c, err := r.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	o := r.load
	o.Topic, o.Append, o.Backlog = r.topicOptions(), true, r.backlog
	o.Window = loadgen.Window{Warmup: turnWarmup, Duration: duration}
	o.Acks, o.Idempotent, o.InFlight = -1, true, 5 // These are the defaults of the Java producer.
	result, err := c.EndToEnd(ctx, o)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w\n%s", err, r.broker.logTail())
	case result.Missing > 0:
		return nil, fmt.Errorf("%d acknowledged records were never received", result.Missing)
	}
	return result, ctx.Err()
}

// checkRetention returns an error unless retention has kept up with the producers.
func (r *workloadRun) checkRetention(ctx context.Context) error {
	return r.broker.withAdmin(func(admin *kadm.Client) error {
		starts, startErr := admin.ListStartOffsets(ctx, r.topic)
		ends, endErr := admin.ListEndOffsets(ctx, r.topic)
		if err := errors.Join(startErr, endErr, starts.Error(), ends.Error()); err != nil {
			return err
		}
		for partition, start := range starts[r.topic] {
			size := (ends[r.topic][partition].Offset - start.Offset) * int64(r.load.RecordSize)
			if size > 4*retentionSegmentSize {
				return fmt.Errorf("retention on %s has left %d bytes in partition %d", r.broker.kind, size, partition)
			}
		}
		return nil
	})
}

// cleanUp removes the workload's cgroup and topic. It lets the broker run until the files are gone, so that deleting
// them does not disturb the next workload.
func (r *workloadRun) cleanUp(ctx context.Context) error {
	var err error
	if r.limit != nil {
		err = r.limit.remove()
	}
	if ctx.Err() != nil {
		return err
	}
	return errors.Join(err, r.broker.whileRunning(func() error {
		if err := r.broker.deleteTopic(ctx, r.topic); err != nil {
			return err
		}
		return r.broker.retry(ctx, pollInterval, "the deletion of the files", func(context.Context) error {
			if files := r.broker.topicFiles(r.topic); len(files) > 0 {
				return fmt.Errorf("%s still exists", files[0])
			}
			return nil
		})
	}))
}
