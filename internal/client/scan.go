package client

import (
	"context"
	"errors"
	"math"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/kafka/fetch"
)

// scanFetchBytes is the size of one fetch of ScanTopic.
const scanFetchBytes = 4 << 20

// ScanTopic calls visit for every committed record that a topic has now, and returns the first error of visit. A topic
// that does not exist has no records. ScanTopic retries temporary errors until ctx ends. It fails if the topic is
// deleted or loses records during the scan; see package fetch.
//
// Unlike a consumer with the isolation level read_committed, ScanTopic does not stop at an open transaction. It skips
// the records of that transaction. It holds the records of each transaction in memory, and visits them when it reaches
// the commit marker, so the records of different producers may be visited out of offset order.
func ScanTopic(ctx context.Context, cl *kgo.Client, topic string, visit func(*kgo.Record) error) error {
	return ScanTopicTail(ctx, cl, topic, math.MaxInt64, math.MaxInt32, visit)
}

// ScanTopicTail is like ScanTopic, but reads only the last n offsets of each partition. If a batch decompresses to more
// than maxBatchSize bytes, the error wraps compress.ErrTooLarge.
func ScanTopicTail(
	ctx context.Context, cl *kgo.Client, topic string, n int64, maxBatchSize int, visit func(*kgo.Record) error,
) error {
	t, err := fetch.Lookup(ctx, cl, topic, fetch.Options{
		Uncommitted: true, KeepMarkers: true, FetchSize: scanFetchBytes, MaxBatchSize: maxBatchSize,
		Retries: math.MaxInt,
	})
	var ranges []fetch.Range
	if err == nil {
		ranges, err = t.Ranges(ctx)
	}
	// Even Ranges can miss the topic, if it is so new that some brokers do not know it yet.
	if errors.Is(err, fetch.ErrNoTopic) && !errors.Is(err, fetch.ErrRecreated) {
		return nil
	} else if err != nil {
		return err
	}
	for _, r := range ranges {
		r.Start = max(r.Start, r.End-n)
		s := partitionScan{visit: visit, open: map[int64][]*kgo.Record{}}
		if err := t.Read(ctx, []fetch.Range{r}, s.take); err != nil {
			return err
		}
	}
	return nil
}

// partitionScan passes the committed records of one partition to visit.
type partitionScan struct {
	visit func(*kgo.Record) error
	// open holds the records of the open transactions by producer ID.
	open map[int64][]*kgo.Record
}

func (s partitionScan) take(r *kgo.Record) error {
	// The key of a control record is a 16-bit version and a 16-bit type.
	const typeByte, commitType = 3, 1
	switch {
	case !r.Attrs.IsTransactional():
		return s.visit(r)
	case !r.Attrs.IsControl():
		s.open[r.ProducerID] = append(s.open[r.ProducerID], r)
		return nil
	}
	records := s.open[r.ProducerID]
	delete(s.open, r.ProducerID)
	if len(r.Key) > typeByte && r.Key[typeByte] == commitType {
		for _, committed := range records {
			if err := s.visit(committed); err != nil {
				return err
			}
		}
	}
	return nil
}
