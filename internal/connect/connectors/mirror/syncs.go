package mirror

import (
	"cmp"
	"context"
	"math/bits"
	"slices"
	"sync"
	"time"
	"unique"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
)

const (
	// syncInterval is how long the latest offset sync of a partition is held back at most.
	syncInterval = time.Second
	// maxQueuedSyncs limits the offset syncs that wait for an unavailable cluster, apart from the latest one of each
	// partition.
	maxQueuedSyncs = 1 << 16
)

// syncWriter writes the offset syncs of a source task. A lost offset sync only makes a translation less precise.
type syncWriter struct {
	maxLag int64

	mu sync.Mutex
	// queued holds the syncs that offset.lag.max requires. latest holds the newest sync of each partition, if that one
	// has not been queued. written holds each partition's newest sync that offset.lag.max has required.
	queued  []*kgo.Record
	latest  map[connect.TopicPartition]offsetSync
	written map[connect.TopicPartition]offsetSync
}

func (s *source) newSyncWriter(ctx context.Context) (*syncWriter, error) {
	cluster, topic := s.offsetSyncs()
	producer, err := cluster.newClient("producer", kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	if err != nil {
		return nil, err
	}
	w := &syncWriter{
		maxLag: s.config.Long("offset.lag.max"),
		latest: map[connect.TopicPartition]offsetSync{}, written: map[connect.TopicPartition]offsetSync{},
	}
	var unsent []*kgo.Record
	exists := false
	write := func(ctx context.Context) (err error) {
		if !exists {
			err = cluster.ensureInternalTopic(ctx, topic, "offset-syncs.topic.replication.factor")
		}
		if err = cmp.Or(err, cluster.authorizeTopic(ctx, kmsg.ACLOperationWrite, topic)); err != nil {
			return err
		}
		exists = true
		if unsent == nil {
			unsent = w.take()
		}
		for i, r := range unsent {
			unsent[i] = &kgo.Record{Key: r.Key, Value: r.Value, Headers: r.Headers} // It can be produced only once.
		}
		if len(unsent) == 0 {
			return nil
		}
		if err := client.ProduceAll(ctx, producer, slices.Clone(unsent)); err != nil {
			return cluster.failed(err, "write to the topic %s", topic)
		}
		unsent = nil
		return nil
	}
	s.background.Go(func() {
		for due := (schedule{interval: syncInterval}); pause.For(ctx, due.wait(time.Now())) == nil; {
			s.periodically(ctx, &due, "offset_syncs_not_written", write)
		}
		// Without the last syncs, a group at the end of a quiet partition could not be translated exactly.
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = write(last)
	})
	return w, nil
}

// add notes where the records at origins were written.
func (w *syncWriter) add(origins []origin, positions []connect.Position) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, o := range origins {
		downstream := positions[i].Offset
		if downstream < 0 {
			continue
		}
		s := offsetSync{o.after.End - 1, downstream, basis{
			Source: o.after, Copy: mark{o.copyID, epochEnd{noEpoch, downstream + 1}},
		}}
		previous, ok := w.written[o.partition]
		isDue := !ok || s.upstream-previous.upstream >= w.maxLag || s.Source.Epoch != previous.Source.Epoch ||
			s.upstream <= previous.upstream || s.downstream <= previous.downstream
		if isDue && len(w.queued) < maxQueuedSyncs {
			w.queued = append(w.queued, s.record(o.partition, slotOf(s.upstream/max(w.maxLag, 1))))
			w.written[o.partition] = s
			delete(w.latest, o.partition)
		} else {
			w.latest[o.partition] = s
		}
	}
}

// slotOf returns the suffix of the key for the sync with a given number. If all syncs of a partition had the same key,
// compaction would leave only the latest one, and no group that is behind could be translated.
//
// Every second sync belongs to level 0, every fourth to level 1, and so on. Each level has 256 keys, which it uses in
// turn. Compaction therefore keeps the latest 512 syncs, every second one of the 512 before them, and so on.
func slotOf(number int64) []byte {
	level := bits.TrailingZeros64(uint64(number))
	return []byte{byte(level), byte(number >> (level + 1))}
}

// take returns all syncs that have not been returned yet.
func (w *syncWriter) take() (records []*kgo.Record) {
	w.mu.Lock()
	defer w.mu.Unlock()
	records, w.queued = w.queued, nil
	for partition, s := range w.latest {
		records = append(records, s.record(partition, nil))
	}
	clear(w.latest)
	return records
}

// maxHistory limits the offset syncs that are kept for one partition.
const maxHistory = 1024

// history holds offset syncs of one partition, in the order of their upstream offsets.
//
// In Apache Kafka: OffsetSyncStore.
type history []heldSync

// heldSync is an offsetSync in a history. A task can hold millions, so those of one leader epoch share their basis.
type heldSync struct {
	upstream, downstream int64
	// relative is the basis with ends that are relative to the offsets, or the zero basis.
	relative unique.Handle[basis]
}

func (s heldSync) basis() basis { return s.relative.Value().shift(s.upstream, s.downstream) }

// shift returns the basis with its ends moved. The zero value has no ends.
func (b basis) shift(upstream, downstream int64) basis {
	if b != (basis{}) {
		b.Source.End += upstream
		b.Copy.End += downstream
	}
	return b
}

// search returns the position of the first sync whose upstream offset is at least offset.
func (h history) search(offset int64) (int, bool) {
	return slices.BinarySearchFunc(h, offset, func(s heldSync, offset int64) int {
		return cmp.Compare(s.upstream, offset)
	})
}

// add returns the history with a newer sync. If the mirror has gone back in the source or in the copy, the syncs after
// it are obsolete. If the history is full, every second sync of its older half is dropped, so precision decreases with
// the distance from the end.
func (h history) add(s offsetSync) history {
	i, _ := h.search(s.upstream)
	for i > 0 && h[i-1].downstream >= s.downstream {
		i--
	}
	h = h[:i]
	if len(h) == maxHistory {
		for i := range maxHistory / 4 {
			h[i] = h[2*i]
		}
		h = slices.Delete(h, maxHistory/4, maxHistory/2)
	}
	return append(h, heldSync{s.upstream, s.downstream, unique.Make(s.shift(-s.upstream, -s.downstream))})
}

// prune returns the history without the syncs whose records the source or the copy has lost.
func (h history) prune(source, target lineage) history {
	return slices.DeleteFunc(h, func(s heldSync) bool {
		b := s.basis()
		return !source.has(b.Source) || !target.reaches(b.Copy) || s.downstream >= target.end
	})
}

// translate returns the highest offset of the target that is known to precede the copies of all records from the
// upstream offset on, and the position in the source that this relies on. It returns false if the offset is older than
// all syncs.
func (h history) translate(upstream int64) (downstream int64, source mark, ok bool) {
	switch i, isExact := h.search(upstream); {
	case isExact:
		return h[i].downstream, h[i].basis().Source, true
	case i == 0:
		return 0, mark{}, false
	default:
		// Either topic may have gaps, so nothing is known about the distance to the sync.
		return h[i-1].downstream + 1, h[i-1].basis().Source, true
	}
}
