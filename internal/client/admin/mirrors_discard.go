package admin

import (
	"context"
	"slices"
	"sort"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/fetch"
)

const (
	// maxPlannedOffsets is the number of offsets that PlanFailback reads in one partition.
	maxPlannedOffsets = 10_000
	// maxSampleBytes limits the key and the value of a RecordSample.
	maxSampleBytes = 60
	// discardRetries lets a read outlast a leader election of about half a minute.
	discardRetries = 40
)

// RecordSaver stores the records that a failback discards.
type RecordSaver interface {
	// Save receives the records of each partition in offset order. isOpen is true if the log has no marker for the
	// record's transaction. All other records are committed. Save never receives aborted records.
	Save(r *kgo.Record, isOpen bool) error
	// Commit makes the saved records durable.
	Commit() error
}

// Discard describes the records that a partition loses in a failback.
type Discard struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// The offsets from Start up to End are truncated.
	Start int64 `json:"start"`
	End   int64 `json:"end"`
	// Committed counts the committed records. It includes those before Start whose commit marker is truncated.
	Committed int64 `json:"committed"`
	// Open counts the records of transactions without a marker.
	Open int64 `json:"open"`
	// IsEstimate is true if a plan has not read all records. Committed is then an upper bound.
	IsEstimate bool `json:"estimate,omitempty"`
	// Sample has the first committed records.
	Sample []RecordSample `json:"sample"`
}

// RecordSample shows the start of a record's key and value, without the bytes that are not valid UTF-8.
type RecordSample struct {
	Offset    int64  `json:"offset"`
	Timestamp string `json:"timestamp"`
	Key       string `json:"key"`
	Value     string `json:"value"`
}

func (d *Discard) add(r *kgo.Record, isOpen bool) {
	if isOpen {
		d.Open++
		return
	}
	d.Committed++
	if len(d.Sample) < maxExamples {
		head := func(b []byte) string { return strings.Clone(human.Truncate(string(b), maxSampleBytes)) }
		d.Sample = append(d.Sample, RecordSample{r.Offset, human.Time(r.Timestamp), head(r.Key), head(r.Value)})
	}
}

// readDiscards reads the records that the topics must discard. Without a saver, it reads only enough for a plan.
func (cl *Client) readDiscards(
	ctx context.Context, differences []mirrortag.Difference, saver RecordSaver,
) ([]Discard, error) {
	discards := []Discard{}
	for _, d := range differences {
		partitions := slices.DeleteFunc(slices.Clone(d.Partitions), func(p mirrortag.PartitionDifference) bool {
			return firstDiscarded(p) >= p.End
		})
		if len(partitions) == 0 {
			continue
		}
		cl.progressf("reading the records that %s must discard", d.Topic)
		options := fetch.Options{Uncommitted: true, KeepMarkers: true, Retries: discardRetries}
		topic, err := fetch.Lookup(ctx, cl.kgo, d.Topic, options)
		if err != nil {
			return nil, err
		}
		if saver == nil {
			topic.OnDeleted = func(fetch.Range) {} // The topic is not frozen yet, so clients can still delete records.
		}
		for _, p := range partitions {
			discard, err := readDiscard(ctx, topic, p, saver)
			if err != nil {
				return nil, err
			}
			if discard.Committed+discard.Open > 0 {
				discards = append(discards, discard)
			}
		}
	}
	return discards, nil
}

// firstDiscarded returns the lowest offset that can have a discarded record.
func firstDiscarded(p mirrortag.PartitionDifference) int64 {
	first := p.Common
	for _, t := range p.Aborted {
		first = min(first, t.FirstOffset)
	}
	return max(first, p.Start)
}

// readDiscard reads a partition twice, first for the transaction markers and then for the records. A read_committed
// consumer would stop at an open transaction. A single pass would have to hold transactions in memory, and would change
// the order of the records.
func readDiscard(
	ctx context.Context, topic *fetch.Topic, p mirrortag.PartitionDifference, saver RecordSaver,
) (Discard, error) {
	d := Discard{Topic: topic.Name, Partition: p.Partition, Start: p.Common, End: p.End, Sample: []RecordSample{}}
	offsets := fetch.Range{Partition: p.Partition, Start: firstDiscarded(p), End: p.End}
	if saver == nil {
		offsets.End = min(p.End, p.Common+maxPlannedOffsets)
	}
	markers := transactionMarkers{}
	if err := topic.Read(ctx, []fetch.Range{offsets}, markers.add); err != nil {
		return d, err
	}
	err := topic.Read(ctx, []fetch.Range{offsets}, func(r *kgo.Record) error {
		isLost, isOpen := markers.classify(r, p)
		if !isLost {
			return nil
		}
		d.add(r, isOpen)
		if saver == nil {
			return nil
		}
		return saver.Save(r, isOpen)
	})
	if offsets.End < p.End {
		d.Committed += d.Open + p.End - offsets.End
		d.Open, d.IsEstimate = 0, true
	}
	return d, err
}

// transactionMarkers holds the markers of a partition by producer ID, in offset order.
type transactionMarkers map[int64][]transactionMarker

type transactionMarker struct {
	offset   int64
	isCommit bool
}

func (m transactionMarkers) add(r *kgo.Record) error {
	if !r.Attrs.IsControl() {
		return nil
	}
	// The key of a control record is a 16-bit version and a 16-bit type.
	const typeByte = 3
	isCommit := len(r.Key) > typeByte && r.Key[typeByte] == byte(kmsg.ControlRecordKeyTypeCommit)
	m[r.ProducerID] = append(m[r.ProducerID], transactionMarker{r.Offset, isCommit})
	return nil
}

// classify reports whether a failback loses a record that is not aborted, and whether its transaction is open.
func (m transactionMarkers) classify(r *kgo.Record, p mirrortag.PartitionDifference) (isLost, isOpen bool) {
	isAbortedInSource := func(t mirrortag.Transaction) bool {
		return t.ProducerID == r.ProducerID && t.FirstOffset <= r.Offset
	}
	switch {
	case r.Attrs.IsControl():
		return false, false
	case !r.Attrs.IsTransactional():
		return r.Offset >= p.Common, false
	case r.Offset < p.Common && !slices.ContainsFunc(p.Aborted, isAbortedInSource):
		return false, false
	}
	markers := m[r.ProducerID]
	i := sort.Search(len(markers), func(i int) bool { return markers[i].offset > r.Offset })
	if i == len(markers) {
		return true, true
	}
	return markers[i].isCommit && markers[i].offset >= p.Common, false
}
