package admin

import (
	"context"
	"slices"
	"sort"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/kafka/record"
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
	// Save receives the records of each partition in offset order. It never receives aborted records.
	Save(r *kgo.Record, kind DiscardKind) error
	// Commit makes the saved records durable.
	Commit() error
}

// DiscardKind tells what is known about a record that a failback discards.
type DiscardKind string

const (
	// DiscardCommitted is a committed record that the source does not have.
	DiscardCommitted DiscardKind = "committed"
	// DiscardOpen is a record whose transaction has no marker in the log.
	DiscardOpen DiscardKind = "uncommitted"
	// DiscardUnverified is a committed record that the source may have, or may have had and deleted.
	DiscardUnverified DiscardKind = "unverified"
)

// Discard describes the records that a partition loses in a failback.
type Discard struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// The offsets from Start up to End are truncated.
	Start int64 `json:"start"`
	End   int64 `json:"end"`
	// Committed counts the records of the kind DiscardCommitted. It includes those before Start whose commit marker is
	// truncated.
	Committed int64 `json:"committed"`
	// Open counts the records of the kind DiscardOpen.
	Open int64 `json:"open"`
	// Unverified counts the records of the kind DiscardUnverified. It includes the oldest local records if the source
	// has deleted them before they expired, because the mirror then deletes them too.
	Unverified int64 `json:"unverified"`
	// IsEstimate is true if a plan has not read all records. Committed and Unverified are then upper bounds.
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

func (d *Discard) add(r *kgo.Record, kind DiscardKind) {
	switch kind {
	case DiscardOpen:
		d.Open++
		return
	case DiscardUnverified:
		d.Unverified++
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
		partitions := cl.planReads(ctx, &d)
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
			if discard.Committed+discard.Open+discard.Unverified > 0 {
				discards = append(discards, discard)
			}
		}
	}
	return discards, nil
}

// discardRead is a partition that may lose records.
type discardRead struct {
	mirrortag.PartitionDifference
	// head holds the common offsets that the source has deleted although they have not expired. tail begins at the
	// lowest other offset that can have a discarded record. Either may be empty.
	head, tail fetch.Range
}

// planReads returns the partitions of a topic that may lose records.
func (cl *Client) planReads(ctx context.Context, d *mirrortag.Difference) (reads []discardRead) {
	var firstKept kadm.ListedOffsets
	for _, p := range d.Partitions {
		head := fetch.Range{Partition: p.Partition, Start: p.Start, End: max(min(p.SourceStart, p.Common), p.Start)}
		tail := fetch.Range{Partition: p.Partition, Start: max(p.Common-p.Undecided, head.End), End: p.End}
		for _, t := range p.Aborted {
			tail.Start = min(tail.Start, max(t.FirstOffset, head.End))
		}
		if head.Start < head.End && d.ExpiredBeforeMs > 0 {
			if firstKept == nil {
				// Without a response, the expired records are saved too.
				firstKept, _ = cl.kadm.ListOffsetsAfterMilli(ctx, d.ExpiredBeforeMs, d.Topic)
			}
			if o, ok := firstKept.Lookup(d.Topic, p.Partition); ok && o.Err == nil {
				head.Start = min(max(head.Start, o.Offset), head.End)
			}
		}
		if head.Start < head.End || tail.Start < tail.End {
			reads = append(reads, discardRead{p, head, tail})
		}
	}
	return reads
}

// readDiscard reads a partition twice, first for the transaction markers and then for the records. A read_committed
// consumer would stop at an open transaction. A single pass would have to hold transactions in memory, and would change
// the order of the records.
func readDiscard(ctx context.Context, topic *fetch.Topic, p discardRead, saver RecordSaver) (Discard, error) {
	d := Discard{Topic: topic.Name, Partition: p.Partition, Start: p.Common, End: p.End, Sample: []RecordSample{}}
	head, tail := p.head, p.tail
	if saver == nil {
		head.End, tail.End = min(head.End, head.Start+maxPlannedOffsets), min(tail.End, p.Common+maxPlannedOffsets)
	}
	markers := transactionMarkers{}
	if err := markers.read(ctx, topic, head, tail); err != nil {
		return d, err
	}
	err := topic.Read(ctx, []fetch.Range{head, tail}, func(r *kgo.Record) error {
		kind, isLost := markers.classify(r, &p)
		if !isLost {
			return nil
		}
		d.add(r, kind)
		if saver == nil {
			return nil
		}
		return saver.Save(r, kind)
	})
	if head != p.head || tail != p.tail {
		unverified := min(max(p.UnverifiedEnd, tail.End), p.End) - tail.End
		d.Unverified += p.head.End - head.End + unverified
		d.Committed += d.Open + p.End - tail.End - unverified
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

// read adds the markers of two ranges. A transaction in head can end between them, so read also looks at the next
// maxPlannedOffsets offsets.
func (m transactionMarkers) read(ctx context.Context, topic *fetch.Topic, head, tail fetch.Range) error {
	if head.Start < head.End {
		head.End = min(head.End+maxPlannedOffsets, tail.Start)
	}
	return topic.Read(ctx, []fetch.Range{head, tail}, func(r *kgo.Record) error {
		if !r.Attrs.IsControl() {
			return nil
		}
		marker, err := record.ParseEndTxnMarker(r.Key, r.Value)
		m[r.ProducerID] = append(m[r.ProducerID], transactionMarker{r.Offset, marker.Commit})
		return err
	})
}

// classify reports whether a failback removes a record that is not aborted, and returns its kind.
func (m transactionMarkers) classify(r *kgo.Record, p *discardRead) (_ DiscardKind, isLost bool) {
	isAbortedInSource := slices.ContainsFunc(p.Aborted, func(t mirrortag.Transaction) bool {
		return t.ProducerID == r.ProducerID && t.FirstOffset <= r.Offset
	})
	isRemoved, kind := r.Offset < p.head.End || r.Offset >= p.Common, DiscardCommitted
	if r.Offset < p.UnverifiedEnd {
		kind = DiscardUnverified
	}
	switch {
	case r.Attrs.IsControl():
		return kind, false
	case !r.Attrs.IsTransactional():
		return kind, isRemoved
	case !isRemoved && !isAbortedInSource && r.Offset < p.Common-p.Undecided:
		return kind, false
	}
	markers := m[r.ProducerID]
	i := sort.Search(len(markers), func(i int) bool { return markers[i].offset > r.Offset })
	switch {
	case i == len(markers) || r.Offset < p.head.End && markers[i].offset >= p.head.End+maxPlannedOffsets:
		return DiscardOpen, isRemoved || isAbortedInSource // The record's own marker may not have been read.
	case isAbortedInSource && markers[i].offset >= p.Common:
		return DiscardCommitted, markers[i].isCommit
	case !isRemoved && markers[i].offset >= p.Common:
		return DiscardUnverified, markers[i].isCommit // The source may still commit the record.
	}
	return kind, markers[i].isCommit && isRemoved
}
