package doctor

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client/admin"
)

// The forecast of a disk's usage applies the retention of each replica to its current size and its write rate. A disk
// that is 80% full and in a steady state is therefore no finding, but an empty one is if retention would come too late.
//
// The write rate follows from the timestamps of the records, so it is available at once, also after a restart and from
// Apache Kafka. As with multiwindow alerts, there are two forecasts. The rate of the last hour detects a surge, but is
// extended for only a few hours, so that a daily peak is no finding. The rate of the last day detects slow growth.
const (
	day = 24 * time.Hour
	// surgeHorizon and trendHorizon are how far the rates of the last hour and of the last day are extended.
	surgeHorizon, trendHorizon = 6 * time.Hour, 14 * day
	// forecastSteps is the number of times within a horizon for which the usage is computed.
	forecastSteps = 84
	// minFreeShare is the share of a disk below which its free space is a finding even without growth.
	minFreeShare = 0.1
)

// replicaTrend describes how the size of a replica develops. Sizes are in bytes and times in seconds.
type replicaTrend struct {
	topic string
	size  float64
	// rate is the number of bytes written per second, and age is the age of the oldest record.
	rate, age float64
	// maxAge and maxSize are the limits that retention imposes. They may be infinite.
	maxAge, maxSize float64
}

// newTrend returns the trend of a replica, with the write rate of the last hour or of the last day.
func newTrend(
	now time.Time, size int64, s *admin.TopicSettings, r *admin.RecordAges, window time.Duration,
) replicaTrend {
	t := replicaTrend{size: float64(size), maxAge: math.Inf(1), maxSize: math.Inf(1)}
	if r.Total == 0 {
		return t
	}
	t.age = max(now.Sub(r.Oldest), time.Second).Seconds()
	recent := r.LastDay
	if window < day {
		recent = r.LastHour
	}
	// A log that is younger than the window has its records from a shorter period. Count at least an hour, so that a
	// short burst into a new topic is not taken for a lasting rate.
	period := min(max(t.age, time.Hour.Seconds()), window.Seconds())
	t.rate = t.size * float64(recent) / float64(r.Total) / period
	// Retention deletes whole segments, so a log exceeds its limits by half a segment on average.
	if s.RetentionMs >= 0 {
		segmentAge := float64(s.SegmentMs) / 1000
		if t.rate > 0 {
			segmentAge = min(segmentAge, float64(s.SegmentBytes)/t.rate)
		}
		t.maxAge = float64(s.RetentionMs)/1000 + segmentAge/2
	}
	if s.RetentionBytes >= 0 {
		t.maxSize = float64(s.RetentionBytes) + float64(s.SegmentBytes)/2
	}
	return t
}

// growth returns the change of the replica's size after the given time. It assumes that the existing records are spread
// evenly over the age of the log.
func (t *replicaTrend) growth(after time.Duration) float64 {
	if t.age == 0 {
		return 0
	}
	kept := min(max((t.maxAge-after.Seconds())/t.age, 0), 1)
	return min(t.size*kept+t.rate*min(after.Seconds(), t.maxAge), t.maxSize) - t.size
}

// timeUntilFull returns when the replicas will have grown by more than the usable bytes. It returns false if that does
// not happen within the horizon.
func timeUntilFull(trends []replicaTrend, usable int64, horizon time.Duration) (time.Duration, bool) {
	written := 0.0
	for i := range trends {
		written += trends[i].rate * horizon.Seconds()
	}
	if written <= float64(usable) {
		return 0, false // The disk would not fill even without retention.
	}
	for step := range time.Duration(forecastSteps) {
		after, growth := horizon*(step+1)/forecastSteps, 0.0
		for i := range trends {
			growth += trends[i].growth(after)
		}
		if growth > float64(usable) {
			return after, true
		}
	}
	return 0, false
}

func checkDiskSpace(e *examination) {
	e.omitUnknownControllers()
	for _, t := range e.topicsWithSettings() {
		isUnknown := func(p admin.PartitionInventory) bool { return p.Records == nil }
		if t.Settings.GrowsWithOffsets() && slices.ContainsFunc(t.Partitions, isUnknown) {
			e.omit("topic", t.Name, "the growth is unknown, because a leader has not returned its offsets")
		}
	}
	for i := range e.nodes {
		n := &e.nodes[i]
		if n.Broker && n.DirsErr != nil {
			e.omitNode(n.NodeID, explain(n.DirsErr, describeCluster))
		} else if !n.Broker && n.Report == nil {
			e.omitUnreported(n)
		}
		for _, dir := range n.Dirs {
			checkLogDir(e, dir)
		}
		if n.Report == nil {
			continue
		}
		for _, d := range n.Report.Dirs { // Only the report lists a directory that has nothing but the metadata log.
			isLogDir := slices.ContainsFunc(n.Dirs, func(dir kadm.DescribedLogDir) bool { return dir.Dir == d.Path })
			if !isLogDir && d.TotalBytes > 0 {
				checkFreeSpace(e, n.NodeID, d.Path, d.TotalBytes, d.UsableBytes)
			}
		}
	}
}

func checkLogDir(e *examination, dir kadm.DescribedLogDir) {
	if dir.Err != nil || dir.TotalBytes <= 0 {
		e.omitNode(dir.Broker, "the size of "+dir.Dir+" is unknown")
		return
	}
	if dir.UsableBytes > 0 && (checkForecast(e, dir, time.Hour) || checkForecast(e, dir, day)) {
		return
	}
	checkFreeSpace(e, dir.Broker, dir.Dir, dir.TotalBytes, dir.UsableBytes)
}

// checkForecast reports whether a directory will fill at the write rate of the given window, and adds a finding if so.
func checkForecast(e *examination, dir kadm.DescribedLogDir, window time.Duration) bool {
	horizon, period := trendHorizon, "day"
	if window < day {
		horizon, period = surgeHorizon, "hour"
	}
	trends := e.trendsOf(dir, window)
	after, fills := timeUntilFull(trends, dir.UsableBytes, horizon)
	if !fills {
		return false
	}
	growth := map[string]float64{}
	for i := range trends {
		growth[trends[i].topic] += trends[i].growth(after)
	}
	topics := sorts.SortedKeysFunc(growth, func(a, b string) int {
		return cmp.Or(cmp.Compare(growth[b], growth[a]), cmp.Compare(a, b))
	})
	f := Finding{
		Severity: Warning,
		Summary: fmt.Sprintf("The disk of %s on node %d will be full within %s",
			dir.Dir, dir.Broker, human.Duration(after.Round(time.Minute))),
		Risk: fmt.Sprintf("At the write rate of the last %s, the free %s are used before retention deletes enough. "+
			"The broker then rejects writes.", period, human.Bytes(dir.UsableBytes)),
		Hint:    "Lower the retention of the topics that grow most, enlarge the disk, or add a broker.",
		Command: fmt.Sprintf("moldau configs describe topic %s retention.ms retention.bytes", arguments(topics[:1])),
	}
	if after <= day {
		f.Severity = Critical
	}
	for _, topic := range topics {
		if growth[topic] >= 1 {
			f.Affected = append(f.Affected, fmt.Sprintf("%s (+%s)", topic, human.Bytes(int64(growth[topic]))))
		}
	}
	e.report(f)
	return true
}

// trendsOf returns the trends of the replicas in a directory. It leaves out replicas whose growth is unknown, such as
// those of compacted topics, and so assumes that they keep their size.
func (c *cluster) trendsOf(dir kadm.DescribedLogDir, window time.Duration) (trends []replicaTrend) {
	for _, p := range dir.Topics.Sorted() {
		t := c.topics[p.Topic]
		if t == nil || t.Settings == nil || int(p.Partition) >= len(t.Partitions) || p.IsFuture {
			continue
		}
		if records := t.Partitions[p.Partition].Records; records != nil {
			trend := newTrend(c.Now, p.Size, t.Settings, records, window)
			trend.topic = p.Topic
			trends = append(trends, trend)
		}
	}
	return trends
}

func checkFreeSpace(e *examination, node int32, dir string, total, usable int64) {
	if float64(usable) >= minFreeShare*float64(total) {
		return
	}
	f := Finding{
		Severity: e.unlessLocal(Warning),
		Summary: fmt.Sprintf("The disk of %s on node %d has only %s of %s free",
			dir, node, human.Bytes(usable), human.Bytes(total)),
		Risk:    "A burst of writes, a compaction or a partition move can fill the disk. The node then rejects writes.",
		Hint:    "Enlarge the disk, lower the retention of large topics, or delete other files on the disk.",
		Command: "moldau cluster log-dirs",
	}
	if usable == 0 {
		f.Severity = Critical
		f.Summary = fmt.Sprintf("The disk of %s on node %d is full", dir, node)
		f.Risk = "The node rejects writes."
	}
	e.report(f)
}
