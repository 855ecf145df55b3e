//go:build e2e

package platform

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/test/harness/growth"
)

var (
	soakDuration = flag.Duration("duration", 3*time.Minute, "the duration of the steady load")
	reportDir    = flag.String("report", "", "the `directory` for the report of the steady load, or empty for none")
)

const (
	// conclusiveDuration is the shortest run in which growth counts as a leak. Its first quarter covers the slowest
	// warm-up, which is the 15 minutes of history for the console's charts.
	conclusiveDuration = time.Hour
	// sampleInterval differs from the cycles, so that the samples cover all their phases.
	sampleInterval = 23 * time.Second
	// cycleMs is the age at which the run rolls segments and removes obsolete data, so that it has hundreds of cycles.
	cycleMs    = "30000"
	auditTopic = "audit"
)

// soakSettings shorten the cycles of the brokers' logs and shrink the caches. The long sessions keep a busy machine
// from moving tasks. The long log.roll.ms keeps the fast event time from rolling the segments of growing topics, each
// of which would stay open. The longer intervals save CPU time.
const soakSettings = `
moldau.audit.topic=` + auditTopic + `
metadata.log.segment.ms=` + cycleMs + `
metadata.log.max.snapshot.interval.ms=` + cycleMs + `
metadata.max.retention.ms=` + cycleMs + `
metadata.max.idle.interval.ms=5000
replica.fetch.wait.max.ms=5000
share.coordinator.state.topic.num.partitions=3
share.coordinator.snapshot.update.records.per.snapshot=20
share.coordinator.state.topic.prune.interval.ms=` + cycleMs + `
share.coordinator.cold.partition.snapshot.interval.ms=` + cycleMs + `
log.cleaner.delete.retention.ms=` + cycleMs + `
log.segment.delete.delay.ms=1000
log.roll.ms=3153600000000
moldau.store.cache.bytes=1048576
moldau.sql.memory.bytes=268435456
log.retention.check.interval.ms=10000
log.cleaner.backoff.ms=10000
remote.log.manager.task.interval.ms=10000
transaction.abort.timed.out.transaction.cleanup.interval.ms=10000
moldau.connect.offset.flush.interval.ms=5000
group.streams.heartbeat.interval.ms=5000
group.streams.session.timeout.ms=60000
moldau.connect.heartbeat.interval.ms=3000
moldau.connect.session.timeout.ms=120000
`

// TestResourcesStayBoundedUnderSteadyLoad runs all parts without faults. See docs/internals/reliability/platform.md.
func TestResourcesStayBoundedUnderSteadyLoad(t *testing.T) {
	if *usesS3 {
		t.Fatal("this test measures the store as a directory: remove -s3")
	}
	p := newPlatform(t, 1, nil)
	var stop func()
	p.ctx, stop = signal.NotifyContext(p.ctx, os.Interrupt, syscall.SIGTERM)
	// Garbage would hide a leak, so the processes use Go's default.
	p.settings, p.gcPercent = []string{soakSettings}, 100
	// A query with an idle timeout commits in every interval, even without input.
	p.commitInterval = 5 * time.Second
	// The outputs are large at the end.
	p.attemptTimeout, p.waitTimeout = 5*time.Minute, max(p.waitTimeout, 15*time.Minute)
	t.Cleanup(stop)

	s := newSoak(p)
	defer s.finish()
	p.setUp(append(allParts(),
		part{name: "queue", start: startQueue}, part{name: "short cycles", prepare: limitState, start: slowDownFiles}))
	s.run()
	p.check()
	s.isChecked = true
}

// limitState makes the windows expire, and the caches of the application fill sooner. It also lowers the load, so that
// the run needs little CPU time, and the check at the end can hold all orders in memory.
func limitState(p *platform) {
	p.windowRetentionDays, p.application.config.StateMemory, p.source.loadInterval = 2, 8<<20, 3*time.Second
}

// slowDownFiles keeps the number of small files in the store moderate, and makes Iceberg's snapshots expire.
func slowDownFiles(p *platform) {
	p.cluster.command("topics alter %s %s -c segment.ms=%s -c local.retention.ms=%[3]s "+
		"-c iceberg.commit.interval.ms=12000 -c iceberg.snapshot.retention.ms=120000",
		topicOf("orders"), topicOf("stock"), cycleMs)
	p.connectorNamed(s3Connector).alter(settings{"rotate.schedule.interval.ms": cycleMs})
}

// soak is a run under steady load.
type soak struct {
	*platform
	// loadBegan is the time 0 of all series, and elapsed is the time of the latest sample.
	loadBegan time.Time
	elapsed   time.Duration
	measures  map[string]*measure
	// zeros has a point with the value 0 for each sample so far.
	zeros []growth.Point
	// pids has the latest process of each name, and restarts the times at which one has changed.
	pids     map[string]int
	restarts []time.Duration
	// cpuSeconds has the latest CPU time of each process ID. cpuUsed has its increase in this sample, by name.
	cpuSeconds map[int]float64
	cpuUsed    map[string]float64
	// shortened lists the topics that shortenCycles has changed, as "CLUSTER/TOPIC".
	shortened map[string]bool
	// problems lists the failures that concern resources.
	problems []string
	// isChecked indicates that the check of the outputs has run to its end, and isJudged that problems is complete.
	isChecked, isJudged bool
}

func newSoak(p *platform) *soak {
	return &soak{
		platform: p, measures: map[string]*measure{}, pids: map[string]int{}, cpuSeconds: map[int]float64{},
		shortened: map[string]bool{},
	}
}

// run takes samples until the duration has passed. Once a minute, it also logs its progress and writes the report.
func (s *soak) run() {
	s.loadBegan = time.Now()
	for next := time.Minute; s.elapsed < *soakDuration; {
		err := s.attempt(func(ctx context.Context) error {
			return errors.Join(s.shortenCycles(ctx, s.cluster), s.shortenCycles(ctx, s.standby), s.visit(ctx))
		})
		if err != nil {
			s.logf("a request has failed, and will be repeated: %v", err)
		}
		if pause.For(s.ctx, min(sampleInterval, *soakDuration/8)) != nil {
			s.t.Fatal("the run was interrupted")
		}
		s.checkProcesses()
		s.sample()
		if s.elapsed >= next {
			next += time.Minute
			s.logf("%s", s.progress())
			must.OK(s.t, s.writeReport("The run has not ended."))
		}
	}
}

// shortenCycles shortens the segments of each new internal topic. Most of these topics have no setting for that.
func (s *soak) shortenCycles(ctx context.Context, c *cluster) error {
	admin := kadm.NewClient(c.admin)
	topics, err := admin.ListTopicsWithInternal(ctx)
	for topic := range topics {
		if s.shortened[c.name+"/"+topic] || !s.isInternal(c, topic) || topic == kafka.RemoteLogMetadataTopic {
			continue
		}
		changes := []kadm.AlterConfig{{Name: "segment.ms", Value: new(cycleMs)}}
		if topic == auditTopic {
			changes = append(changes, kadm.AlterConfig{Name: "retention.bytes", Value: new("16384")})
		}
		responses, err := admin.AlterTopicConfigs(ctx, changes, topic)
		for _, response := range responses {
			err = response.Err
		}
		if err != nil {
			return fmt.Errorf("shorten the segments of %s: %w", topic, err)
		}
		s.shortened[c.name+"/"+topic] = true
	}
	return err
}

// visit sends the requests of a dashboard, each on a new connection.
func (s *soak) visit(ctx context.Context) error {
	_, queryErr := s.cluster.trySQL(ctx, "SHOW QUERIES; SELECT * FROM revenue WHERE region = 'region-1';"+
		"SELECT * FROM customers WHERE id = 1;")
	_, explainErr := s.connectorNamed(captureConnector).explain(ctx)
	return errors.Join(queryErr, explainErr, s.cluster.get(ctx, "/registry/subjects", nil))
}

// finish judges the samples and writes the report. It also runs after a failure or an interrupt.
func (s *soak) finish() {
	for _, name := range requiredMeasures {
		if s.isChecked && !s.hasMeasure(name) {
			s.problems = append(s.problems, "The run has no measurement of "+name)
		}
	}
	for _, m := range s.sortedMeasures() {
		switch trend := s.trendOf(m); {
		case !s.isConclusive() || !m.panel.isBounded():
		case !trend.IsMeasured:
			s.problems = append(s.problems, "Measurements are missing for "+m.Name)
		case trend.Grows():
			s.problems = append(s.problems, "A resource grows: "+trend.String())
		}
	}
	s.isJudged = true
	outcome := fmt.Sprintf("All %d outputs equal the batch results, and all %d statuses are right.",
		len(s.outputs), len(s.statuses))
	if s.ctx.Err() != nil && !s.isChecked {
		outcome = "**The run was interrupted**, so its outputs were not checked."
	} else if s.t.Failed() || !s.isChecked {
		outcome = "**The run has failed.** The log of the test has the reason."
	}
	if len(s.problems) > 0 {
		s.t.Error(strings.Join(s.problems, "\n"))
	}
	s.logf("the test itself uses %.0f MiB", growth.MeasureProcess(os.Getpid()).Private)
	must.OK(s.t, s.writeReport(outcome))
}

func (s *soak) isConclusive() bool { return s.elapsed >= conclusiveDuration }

func (s *soak) trendOf(m *measure) growth.Trend { return m.Trend(0, s.elapsed, m.panel.tolerance) }
