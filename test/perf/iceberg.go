package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client/loadgen"
)

// These constants name the benchmarks of the group "tables", which the flag -tables selects.
const (
	tablesConvert = "convert"
	tablesLatency = "latency"
	tablesMemory  = "memory"
)

const (
	backlogTopic      = "orders"
	backlogPartitions = 8
	// conversionTimeout limits the wait until a table has all records of its topic.
	conversionTimeout = 45 * time.Minute
	activePartitions  = 3
	// activeRecords is the number of records that each active topic receives per activeInterval.
	activeRecords  = 10
	activeInterval = 100 * time.Millisecond
)

// tableOptions holds the flags of the group "tables".
type tableOptions struct {
	selected    []string
	convertSize human.Size
	active      time.Duration
	count       int
}

func (o *tableOptions) addFlags(flags *flag.FlagSet) {
	const labels = "; the table's labels assume the default"
	o.convertSize = 1e9
	addSelectionFlag(flags, groupTables, &o.selected, []string{tablesConvert, tablesLatency, tablesMemory})
	flags.Var(&o.convertSize, "tables-convert-size", "`size` of the keys and values whose conversion rate is measured")
	flags.IntVar(&o.count, "tables-count", 100, "number of active tables"+labels)
	flags.DurationVar(&o.active, "tables-duration", 70*time.Second, "how long to produce to the active tables")
}

func (o *tableOptions) isSelected(name string) bool { return slices.Contains(o.selected, name) }

// measureTables measures the writer of Iceberg tables, which Apache Kafka does not have. Every measurement uses a new,
// unpinned node, whose data is deleted afterwards.
func (s *suite) measureTables(ctx context.Context) error {
	o := &s.options.tables
	for round := range s.options.rounds {
		record := func(metric string, value float64) {
			s.record(measurement{Metric: "tables-" + metric, Broker: moldau, Round: round, Value: value})
		}
		var err error
		if o.isSelected(tablesConvert) {
			err = s.measureConversion(ctx, record)
		}
		if o.isSelected(tablesLatency) || o.isSelected(tablesMemory) {
			err = errors.Join(err, s.measureActiveTables(ctx, record))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// measureConversion measures how many megabytes of keys and values the node converts per second of CPU time. It counts
// the CPU time of the whole process, including fetching, garbage collection and commits.
func (s *suite) measureConversion(ctx context.Context, record func(string, float64)) error {
	return s.withTableNode(ctx, nil, func(n *tableNode) error {
		records, size, err := n.fillBacklog(ctx, int64(s.options.tables.convertSize))
		if err != nil {
			return err
		}
		before, err := loadgen.ReadProcess(n.pid())
		if err != nil {
			return err
		}
		began := time.Now()
		if err := n.enableTable(ctx, backlogTopic); err != nil {
			return err
		}
		if err := n.awaitRecords(ctx, backlogTopic, records); err != nil {
			return err
		}
		after, err := loadgen.ReadProcess(n.pid())
		if err != nil {
			return err
		}
		record("convert", float64(size)/1e6/(after.CPUSeconds-before.CPUSeconds))
		record("convert-rate", float64(size)/1e6/time.Since(began).Seconds())
		record("convert-record-size", float64(size)/float64(records))
		return nil
	})
}

// measureActiveTables measures the time until records are visible in many tables. It also compares the memory of that
// node with the memory of a node whose topics receive the same load, but have no tables.
func (s *suite) measureActiveTables(ctx context.Context, record func(string, float64)) error {
	o := &s.options.tables
	with, err := s.runActiveTopics(ctx, true)
	if err != nil {
		return err
	}
	if o.isSelected(tablesLatency) {
		record("visible-max", slices.Max(with.delays))
		record("visible-median", median(with.delays))
	}
	if !o.isSelected(tablesMemory) {
		return nil
	}
	without, err := s.runActiveTopics(ctx, false)
	if err != nil {
		return err
	}
	record("rss-peak", with.peakMiB-without.peakMiB)
	record("rss-typical", with.typicalMiB-without.typicalMiB)
	record("rss-peak-without", without.peakMiB)
	record("rss-typical-without", without.typicalMiB)
	return nil
}

// activeResult is the result of producing to many topics.
type activeResult struct {
	// delays holds, for each batch, the seconds from its acknowledgment until it was seen in the table.
	delays []float64
	// peakMiB is the highest resident memory of the process. typicalMiB is the median during the second half of the
	// load, because the first commit interval has almost nothing to convert.
	peakMiB, typicalMiB float64
}

// progress records that all offsets of a partition below end were acknowledged, or visible, at some time.
type progress struct {
	end int64
	at  time.Time
}

// timelines holds the progress of each partition of a topic, in ascending order.
type timelines [activePartitions][]progress

// runActiveTopics produces to many topics of a new node. If they have tables, it waits until these have all records.
func (s *suite) runActiveTopics(ctx context.Context, hasTables bool) (result activeResult, err error) {
	o := &s.options.tables
	ctx, cancel := context.WithTimeout(ctx, o.active+conversionTimeout)
	defer cancel()
	err = s.withTableNode(ctx, nil, func(n *tableNode) error {
		topics := make([]string, o.count)
		for i := range topics {
			topics[i] = fmt.Sprint("orders-", i)
		}
		if err := n.createTopics(ctx, activePartitions, hasTables, topics...); err != nil {
			return err
		}
		ticks := int(o.active/activeInterval) + 1
		acked, visible := make([]timelines, len(topics)), make([]timelines, len(topics))
		group, ctx := errgroup.WithContext(ctx)
		group.Go(func() (err error) {
			result.typicalMiB, err = n.produceToAll(ctx, topics, ticks, acked)
			return err
		})
		for i := 0; hasTables && i < len(topics); i++ {
			group.Go(func() error {
				// Spread the requests to the catalog over the polling interval.
				if err := pause.For(ctx, time.Second*time.Duration(i)/time.Duration(len(topics))); err != nil {
					return err
				}
				return n.watchTable(ctx, topics[i], int64(ticks*activeRecords), &visible[i])
			})
		}
		if err := group.Wait(); err != nil {
			return fmt.Errorf("%w\n%s", err, n.logTail())
		}
		for i := 0; hasTables && i < len(topics); i++ {
			for p := range activePartitions {
				result.delays = append(result.delays, visibilityDelays(acked[i][p], visible[i][p])...)
			}
		}
		var err error
		result.peakMiB, err = peakResidentMiB(n.pid())
		return err
	})
	return result, err
}

// produceToAll sends one batch to each topic at each tick, and stores the acknowledgments in acked. It returns the
// median resident memory in MiB during the second half of the ticks.
func (n *tableNode) produceToAll(ctx context.Context, topics []string, ticks int, acked []timelines) (float64, error) {
	var resident []float64
	began := time.Now()
	for tick := range ticks {
		if err := pause.For(ctx, time.Until(began.Add(time.Duration(tick)*activeInterval))); err != nil {
			return 0, err
		}
		p := tick % activePartitions
		if _, err := n.produce(topics, int32(p), activeRecords); err != nil {
			return 0, err
		}
		now := progress{end: int64((tick/activePartitions + 1) * activeRecords), at: time.Now()}
		for i := range acked {
			acked[i][p] = append(acked[i][p], now)
		}
		process, err := loadgen.ReadProcess(n.pid())
		if err != nil {
			return 0, err
		}
		resident = append(resident, float64(process.RSS)/(1<<20))
	}
	return median(resident[ticks/2:]), nil
}

// watchTable stores the offsets of a table in visible once per second, until the table has the given number of records.
func (n *tableNode) watchTable(ctx context.Context, topic string, records int64, visible *timelines) error {
	for {
		offsets, err := n.tableOffsets(ctx, topic)
		if err != nil {
			return err
		}
		for p, end := range offsets {
			visible[p] = append(visible[p], progress{end: end, at: time.Now()})
		}
		if offsets.total() >= records {
			return nil
		}
		if err := pause.For(ctx, time.Second); err != nil {
			return fmt.Errorf("wait for the table of %s: %w", topic, err)
		}
	}
}

// visibilityDelays returns, for each acknowledged batch, the seconds until the table first had all its records. The
// last element of visible must include all batches.
func visibilityDelays(acked, visible []progress) []float64 {
	delays := make([]float64, 0, len(acked))
	for _, batch := range acked {
		for visible[0].end < batch.end {
			visible = visible[1:]
		}
		delays = append(delays, max(visible[0].at.Sub(batch.at).Seconds(), 0))
	}
	return delays
}

var highWaterMark = regexp.MustCompile(`VmHWM:\s*(\d+) kB`)

// peakResidentMiB returns the highest resident memory that a process has had, including peaks between two samples.
func peakResidentMiB(pid int) (float64, error) {
	kib, err := readKiB(fmt.Sprintf("/proc/%d/status", pid), highWaterMark)
	return kib / 1024, err
}

// readKiB returns the number that a pattern captures in a file.
func readKiB(path string, pattern *regexp.Regexp) (float64, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	match := pattern.FindSubmatch(text)
	if match == nil {
		return 0, fmt.Errorf("%s does not match %s", path, pattern)
	}
	return strconv.ParseFloat(string(match[1]), 64)
}
