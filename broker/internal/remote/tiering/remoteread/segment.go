package remoteread

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"sort"

	"moldau.dev/moldau/broker/internal/remote/tiering/layout"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// IsDamage reports whether err means that an object is missing or corrupt, and not that the store is unavailable.
func IsDamage(err error) bool {
	_, corrupt := errors.AsType[*segment.CorruptError](err)
	return corrupt || errors.Is(err, layout.ErrDamaged) || errors.Is(err, fs.ErrNotExist)
}

func damaged(what string, err error) error {
	return fmt.Errorf("%w: %s: %w", layout.ErrDamaged, what, err)
}

// Checksum returns the checksum of an index for remotemeta.Segment.
func Checksum(index []byte) uint32 { return crc32.Checksum(index, crc32.MakeTable(crc32.Castagnoli)) }

// IndexInterval replaces index.interval.bytes for remote segments. Their indexes are held in memory, and reads depend
// on them to stay small, so a topic must not be able to make them very dense or very sparse. The value is part
// of the format, because Verify rebuilds the indexes.
const IndexInterval = 4 << 10

// Segment reads one remote segment without caching it. Its methods block, and report damage to Options.OnDamage.
type Segment struct {
	*remotemeta.Segment
	cache     *Cache
	partition remotemeta.Partition
	reader    layout.Reader
}

// Open prepares reads of a segment.
func (c *Cache) Open(ctx context.Context, p remotemeta.Partition, meta *remotemeta.Segment) (*Segment, error) {
	s := &Segment{Segment: meta, cache: c, partition: p}
	var err error
	s.reader, err = c.opts.Layout.Open(ctx, p, meta)
	return s, s.report(err)
}

func (s *Segment) report(err error) error {
	if IsDamage(err) {
		s.cache.opts.OnDamage(s.partition, s.Segment, err)
	}
	return err
}

// index downloads an index. It verifies the checksum, if there is one, and calls parse, if that is not nil.
func (s *Segment) index(ctx context.Context, kind layout.Index, parse func([]byte) error) ([]byte, error) {
	var data []byte
	err := s.cache.indexDownloads.Do(ctx, func() (err error) {
		s.cache.indexRequests.Add(1)
		data, err = s.reader.Index(ctx, kind)
		return err
	})
	if err != nil {
		return nil, s.report(err)
	}
	sums := map[layout.Index]uint32{layout.TxnIndex: s.TxnIndexCRC, layout.LeaderEpochs: s.EpochsCRC}
	if sum, ok := sums[kind]; ok && s.ByMoldau() && Checksum(data) != sum {
		err = errors.New("the checksum is wrong")
	} else if parse != nil {
		err = parse(data)
	}
	if err != nil {
		return nil, s.report(damaged(indexNames[kind], err))
	}
	return data, nil
}

var indexNames = map[layout.Index]string{
	layout.OffsetIndex:      "offset index",
	layout.TimeIndex:        "time index",
	layout.TxnIndex:         "transaction index",
	layout.LeaderEpochs:     "leader epoch checkpoint",
	layout.ProducerSnapshot: "producer snapshot",
}

// Aborted returns the transactions whose abort markers are in the segment.
func (s *Segment) Aborted(ctx context.Context) (all []segment.AbortedTxn, err error) {
	if s.NoTxnIndex {
		return nil, nil
	}
	_, err = s.index(ctx, layout.TxnIndex, func(data []byte) (err error) {
		all, err = segment.ParseTxnIndex(data, s.Start)
		return err
	})
	return all, err
}

// History returns the leader epochs of the log up to the end of the segment.
func (s *Segment) History(ctx context.Context) (all []leaderepoch.Entry, err error) {
	_, err = s.index(ctx, layout.LeaderEpochs, func(data []byte) (err error) {
		all, err = leaderepoch.Parse("leader-epoch-checkpoint", data)
		return err
	})
	return all, err
}

// Producers returns the producer snapshot at the end of the segment.
func (s *Segment) Producers(ctx context.Context) ([]byte, error) {
	return s.index(ctx, layout.ProducerSnapshot, func(data []byte) error {
		_, err := producerstate.FromSnapshot(kafka.TopicPartition{}, nil, data, 0)
		return err
	})
}

// Purpose says how the admission control paces a download. See admission.Work.
type Purpose struct {
	Kind     admission.Kind
	IsUrgent bool
}

// Batches calls each for the batches that have offsets in [from, to), until it returns false. A batch is valid only
// during the call. Batches downloads the segment from its beginning, and fails at a message older than Kafka 0.11.
func (s *Segment) Batches(
	ctx context.Context, purpose Purpose, from, to kafka.Offset, each func(record.Batch) (bool, error),
) error {
	errStop := errors.New("stop")
	err := s.stream(ctx, purpose, s.whole(), func(batches []byte) error {
		for len(batches) > 0 {
			b, rest, err := record.Read(batches)
			if err != nil {
				return err
			}
			more := b.BaseOffset() < to
			batches = rest
			if more && b.NextOffset() > from {
				more, err = each(b)
			}
			if err == nil && !more {
				err = errStop
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}

// Verify downloads the whole segment and verifies all its checksums and indexes.
func (s *Segment) Verify(ctx context.Context) error {
	_, abortedErr := s.Aborted(ctx)
	_, historyErr := s.History(ctx)
	_, producersErr := s.Producers(ctx)
	return errors.Join(s.verifyRecords(ctx), abortedErr, historyErr, producersErr)
}

// verifyRecords verifies the batches, and compares them with the offset index and the time index, which have no
// checksums. Indexes by Moldau must equal those that it builds again. The settings that Apache Kafka used are unknown,
// so its indexes may lack entries.
func (s *Segment) verifyRecords(ctx context.Context) error {
	offsets, offsetsErr := s.index(ctx, layout.OffsetIndex, nil)
	times, timesErr := s.index(ctx, layout.TimeIndex, nil)
	if err := errors.Join(offsetsErr, timesErr); err != nil {
		return err
	}
	builder := segment.IndexBuilder{Base: s.Start, Interval: IndexInterval}
	check := segment.NewIndexCheck(offsets, times, s.Start, s.End)
	add := func(batches []byte) error {
		builder.Add(batches)
		check.Add(batches)
		return nil
	}
	// Verify the chunks one by one, as consumers read them.
	table := chunkTable{segment: s, starts: segment.Boundaries(offsets, s.Start, int64(s.Size), s.cache.chunkSize)}
	for n := range s.cache.numChunks(s.Segment) {
		if err := s.stream(ctx, Purpose{Kind: admission.Scrub}, table.span(n), add); err != nil {
			return err
		}
	}
	errDiffers := errors.New("it does not match the records")
	switch wantOffsets, wantTimes := builder.Finish(); {
	case !s.ByMoldau():
		if err := check.Finish(); err != nil {
			return s.report(damaged("index", err))
		}
	case !bytes.Equal(offsets, wantOffsets):
		return s.report(damaged(indexNames[layout.OffsetIndex], errDiffers))
	case !bytes.Equal(times, wantTimes):
		return s.report(damaged(indexNames[layout.TimeIndex], errDiffers))
	}
	return nil
}

// span is a range of a segment that consists of whole batches.
type span struct {
	position, end int64
	// first is the offset that the offset index has for the first batch. It is not used if position is 0.
	first kafka.Offset
}

func (s *Segment) whole() span { return span{end: int64(s.Size)} }

// stream downloads a span, and passes its verified batches to each.
func (s *Segment) stream(ctx context.Context, purpose Purpose, part span, each func(batches []byte) error) (err error) {
	size := part.end - part.position
	if size == 0 {
		return nil
	}
	opts := &s.cache.opts
	defer func() { opts.OnDownload(s.partition, size, err) }()
	body, err := s.reader.Log(ctx, part.position, size)
	if err != nil {
		return s.report(err)
	}
	defer body.Close()
	work := opts.Admission.Begin(purpose.Kind)
	work.IsUrgent = purpose.IsUrgent
	defer work.End(ctx)
	stream := segment.Stream{
		Reader: work.Reader(ctx, body), Name: opts.Layout.Keys(s.partition, s.Segment)[0].Name,
		Position: part.position, Size: size, Start: s.Start, End: s.End, Dense: s.Dense,
		EpochAt: func(offset kafka.Offset) (kafka.LeaderEpoch, bool) { return s.EpochAt(offset), s.ByMoldau() },
	}
	for isFirst := true; ; isFirst = false {
		batches, err := stream.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && isFirst {
			err = s.checkFirstBatch(part, batches)
		}
		if err != nil {
			return s.report(err)
		}
		s.cache.throttle.Wait(ctx, len(batches), func() float64 { return float64(opts.Config().FetchBytesPerSecond) })
		if err := work.Pace(ctx); err != nil {
			return err
		}
		if err := each(batches); err != nil {
			return err
		}
	}
}

// checkFirstBatch compares the first batch of a span with the offset index, because checksums cover neither of them.
func (s *Segment) checkFirstBatch(part span, batches []byte) error {
	b, _, err := record.Read(batches)
	switch {
	case err != nil: // The message is older than Kafka 0.11, and has no base offset.
	case part.position == 0 && s.Dense && b.BaseOffset() != s.Start:
		return damaged("records", fmt.Errorf("they begin at offset %d and not at %d", b.BaseOffset(), s.Start))
	case part.position > 0 && b.LastOffset() > part.first,
		part.position > 0 && s.ByMoldau() && b.LastOffset() != part.first:
		return damaged("records or offset index", fmt.Errorf("the batch at position %d ends at offset %d and not at %d",
			part.position, b.LastOffset(), part.first))
	}
	return nil
}

// chunkTable holds the positions at which a segment's chunks begin, except for the first.
type chunkTable struct {
	segment *Segment
	starts  []segment.Boundary
	// ends has an element for each chunk. It is guarded by Cache.mu.
	ends []chunkEnds
}

func (s *Segment) chunkTable(ctx context.Context) (*chunkTable, error) {
	table := &chunkTable{segment: s, ends: make([]chunkEnds, s.cache.numChunks(s.Segment))}
	if len(table.ends) == 1 {
		return table, nil
	}
	index, err := s.index(ctx, layout.OffsetIndex, nil)
	table.starts = segment.Boundaries(index, s.Start, int64(s.Size), s.cache.chunkSize)
	return table, err
}

// span returns the range of chunk n. It is empty if the preceding chunk ends with a very large batch.
func (t *chunkTable) span(n int) span {
	start := func(n int) segment.Boundary {
		switch {
		case n == 0:
			return segment.Boundary{}
		case n > len(t.starts):
			return segment.Boundary{Position: int64(t.segment.Size), Offset: math.MaxInt64}
		}
		return t.starts[n-1]
	}
	return span{position: start(n).Position, end: start(n + 1).Position, first: start(n).Offset}
}

// find returns the number of a chunk that is not after the one with the given offset.
func (t *chunkTable) find(offset kafka.Offset) int {
	return sort.Search(len(t.starts), func(i int) bool { return t.starts[i].Offset > offset })
}
