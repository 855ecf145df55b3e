package mirror

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestBatchesAreComparedOnlyIfCompactionHasChangedNeither(t *testing.T) {
	batch := batchAt(4, 1, "a", "b")
	reference := func(b record.Batch) record.Batch { return record.NewReference(b, record.ObjectID{Sequence: 1}, 0) }
	stamped := func(b record.Batch, atMs int64) record.Batch {
		b = b.Clone()
		b.SetMaxTimestamp(record.LogAppendTime, atMs)
		return b
	}
	options := record.NewOptions(5)
	options.HasDeleteHorizon = true
	rewritten := record.NewBuilder(options)
	rewritten.Append(1, []byte("key"), nil)
	ofProducer := batch.Clone()
	ofProducer.SetTransactional(1, 0, 0)
	stampedReference := stamped(reference(batch), 7)
	for name, test := range map[string]struct {
		local, source record.Batch
		want          content
	}{
		"the same batch":               {batch, batch, contentSame},
		"only the local header":        {batch[:record.HeaderSize], batch, contentSame},
		"another leader epoch":         {batch, batchAt(4, 2, "a", "b"), contentSame},
		"another value":                {batch, batchAt(4, 1, "a", "c"), contentDiffers},
		"another offset":               {batch, batchAt(5, 1, "a", "b"), contentDiffers},
		"a local hole":                 {batchAt(4, 1, "", "b"), batch, contentUnknown},
		"a hole in the source":         {batch, batchAt(4, 1, "", "b"), contentUnknown},
		"a removed batch":              {batch, batchAt(6, 1, "c"), contentUnknown},
		"a delete horizon":             {batch, rewritten.Build(), contentUnknown},
		"a reference":                  {reference(batch), batch, contentSame},
		"a reference to another batch": {reference(batch), batchAt(4, 1, "a", "c"), contentDiffers},
		"an append time":               {stampedReference, stamped(batch, 7), contentSame},
		"another append time":          {stampedReference, stamped(batch, 8), contentDiffers},
		"an append time, other size":   {stampedReference, stamped(batchAt(4, 1, "a", "bb"), 7), contentDiffers},
		"an append time, other writer": {stampedReference, stamped(ofProducer, 7), contentDiffers},
	} {
		if got := compareHeaders(test.local, test.source, 5); got != test.want {
			t.Errorf("%s: got %d, want %d", name, got, test.want)
		}
	}
}

// Two logs share a prefix, and then continue in epochs that the other one lacks. The source responds as in KIP-279.
func TestLeaderEpochsLeadToTheEndOfTheCommonPrefix(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		var local, source []kafka.LeaderEpoch // These hold the epoch of each offset.
		shared := kafka.LeaderEpoch(1 + random.IntN(3))
		for epoch := range kafka.LeaderEpoch(9) {
			records := slices.Repeat([]kafka.LeaderEpoch{epoch}, 1+random.IntN(3))
			switch {
			case epoch < shared:
				local = append(local, records...)
				source = append(source, records...)
			case epoch == shared: // One log may have lost the end of the last shared epoch.
				local = append(local, records[:random.IntN(len(records)+1)]...)
				source = append(source, records[:random.IntN(len(records)+1)]...)
			case random.IntN(2) == 0:
				local = append(local, records...)
			default:
				source = append(source, records...)
			}
		}
		want := 0
		for want < min(len(local), len(source)) && local[want] == source[want] {
			want++
		}
		p := newProbe(newTask(t, nil, local...).replica, route{}, kafka.Offset(len(local)))
		p.common = kafka.Offset(min(len(local), len(source)))
		for hasMoved := true; hasMoved; {
			end, _ := slices.BinarySearch(source, local[p.common-1]+1)
			hasMoved = p.limitToEpoch(&kmsg.OffsetForLeaderEpochResponseTopicPartition{
				LeaderEpoch: int32(source[end-1]), EndOffset: int64(end),
			})
		}
		if p.err != nil || p.common != kafka.Offset(want) {
			t.Fatalf("%v and %v agree up to %d, but got %d and the error %v", local, source, want, p.common, p.err)
		}
	}
}

func TestUnknownEpochProvesNoDivergence(t *testing.T) {
	r := newTask(t, nil, 1, 2).replica
	for _, got := range []kmsg.OffsetForLeaderEpochResponseTopicPartition{
		{LeaderEpoch: -1, EndOffset: 1}, {LeaderEpoch: 1, EndOffset: -1}, {ErrorCode: kerr.FencedLeaderEpoch.Code},
	} {
		p := newProbe(r, route{}, 2)
		p.common = 2
		if p.limitToEpoch(&got) || p.common != 2 || (p.err != nil) != (got.ErrorCode != 0) {
			t.Errorf("the response %+v leads to offset %d and the error %v", got, p.common, p.err)
		}
	}
}

func TestTransactionsCanSpanOnlyACutBetweenSharedAndOwnRecords(t *testing.T) {
	for name, test := range map[string]struct {
		probe           probe
		overlaps, isCut bool
	}{
		"shared and own records":      {probe{start: 4, sourceStart: 4, common: 5, end: 6}, true, true},
		"no own records":              {probe{common: 5, end: 5}, true, false},
		"other records":               {probe{common: 5, end: 6, content: contentDiffers}, true, false},
		"deleted here":                {probe{start: 5, common: 5, end: 6}, false, false},
		"deleted in the source's log": {probe{sourceStart: 5, common: 5, end: 6}, false, false},
	} {
		if p := &test.probe; p.overlaps() != test.overlaps || p.isCut() != test.isCut {
			t.Errorf("%s: overlaps is %t, and isCut is %t", name, p.overlaps(), p.isCut())
		}
	}
}

func TestOnlyRecordsRightAfterAFailoverProveThatNoTransactionWasOpen(t *testing.T) {
	const failover = 3 + kafka.RestoreEpochGap
	p := newProbe(newTask(t, nil, 2, 3, 4).replica, route{}, 3)
	p.common = 2
	marker := record.NewEndTxnBatch(record.EndTxnMarker{}, 0, 7, 0)
	marker.SetBaseOffset(2)
	marker.SetLeaderEpoch(failover)
	emptied := batchAt(2, failover, "x")
	clear(emptied[record.HeaderSize-4:]) // The header ends with the number of records.
	for name, test := range map[string]struct {
		header record.Batch
		want   bool
	}{
		"records":              {batchAt(2, failover, "x"), true},
		"marker":               {marker, false},
		"records after a hole": {batchAt(3, failover, "x"), false},
		"empty batch":          {emptied, false},
		"ordinary election":    {batchAt(2, 5, "x"), false},
	} {
		if got := p.isFailoverWithoutAborts(test.header[:record.HeaderSize]); got != test.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestHeaderIsThatOfTheBatchWithTheOffset(t *testing.T) {
	r := newTask(t, nil, 1, 2, 3).replica
	must.OK(t, r.Log().IncrementLogStartOffset(1))
	for offset := range kafka.Offset(4) {
		header := must.Get(readHeader(r, offset))(t)
		exists := offset == 1 || offset == 2
		isRight := header == nil || header.BaseOffset() == offset
		if exists != (header != nil) || !isRight {
			t.Errorf("offset %d has the header %x", offset, []byte(header))
		}
	}
}

func TestFirstSharedOffsetDecidesWhetherTopicsAreRelated(t *testing.T) {
	local := []*kgo.Record{{Offset: 1}, {Offset: 3, Key: []byte("k"), Value: []byte("v")}, {Offset: 5}}
	for name, test := range map[string]struct {
		change func(*kgo.Record)
		want   content
	}{
		"the same record":   {func(*kgo.Record) {}, contentSame},
		"no shared offset":  {func(r *kgo.Record) { r.Offset = 4 }, contentUnknown},
		"another key":       {func(r *kgo.Record) { r.Key = nil }, contentDiffers},
		"another value":     {func(r *kgo.Record) { r.Value = nil }, contentDiffers},
		"another producer":  {func(r *kgo.Record) { r.ProducerID = 1 }, contentDiffers},
		"another timestamp": {func(r *kgo.Record) { r.Timestamp = time.Unix(1, 0) }, contentDiffers},
	} {
		theirs := *local[1]
		test.change(&theirs)
		source := []*kgo.Record{{Offset: 0}, {Offset: 2}, &theirs}
		if got := must.Get(compareFirstShared(cursorOf(local, 0), cursorOf(source, 0)))(t); got != test.want {
			t.Errorf("%s: got %d, want %d", name, got, test.want)
		}
	}
}

func TestOnlyPlausibleOffsetsOfTheSourceAreAccepted(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addPair("a", "", "")
		source := must.Get(c.east.source.describe(t.Context(), nil))(t)
		for offset, isAccepted := range map[int64]bool{-1: false, 0: true, maxOffset: true, maxOffset + 1: false} {
			onResponse(c.source, func(r *kmsg.ListOffsetsResponse) {
				r.Topics[0].Partitions = []kmsg.ListOffsetsResponseTopicPartition{{Partition: 9}, {Offset: offset}}
			})
			p := source.locate(&probe{tp: kafka.TopicPartition{Topic: "a"}}, kafka.UUID{}.String())
			leader{client: c.east.source.lookups}.listOffsets(t.Context(), []*probe{p}, replica.LatestTimestamp)
			expect(t, fmt.Sprint("offset ", offset), p.err == nil, isAccepted)
		}
	})
}

func TestLeaderEpochsAreComparedOnlyIfTheSourceHasThem(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		r, source := c.addPair("a", "@0 a @4 b", "@0 a b")
		must.Get(c.east.source.describe(t.Context(), nil))(t)
		for epoch, want := range map[kafka.LeaderEpoch]int{0: 1, kafka.NoLeaderEpoch: 2} {
			p := newProbe(r, route{topicID: source.id, epoch: epoch}, 2)
			leader{client: c.east.source.lookups}.compare(t.Context(), []*probe{p})
			must.OK(t, p.err)
			expect(t, fmt.Sprint("epoch ", epoch), p.common, want)
		}
	})
}
