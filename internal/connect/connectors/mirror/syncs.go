package mirror

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/pause"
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
	// has not been queued. written holds the upstream offset of each partition's newest sync that has been queued.
	queued  []*kgo.Record
	latest  map[connect.TopicPartition]offsetSync
	written map[connect.TopicPartition]int64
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
		latest: map[connect.TopicPartition]offsetSync{}, written: map[connect.TopicPartition]int64{},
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
			unsent[i] = &kgo.Record{Key: r.Key, Value: r.Value} // A record can be produced only once.
		}
		if err := producer.ProduceSync(ctx, unsent...).FirstErr(); err != nil {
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
func (w *syncWriter) add(origins, positions []connect.Position) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, origin := range origins {
		if positions[i].Offset < 0 {
			continue
		}
		partition := origin.TopicPartition
		w.latest[partition] = offsetSync{origin.Offset, positions[i].Offset}
		previous, ok := w.written[partition]
		isDue := !ok || origin.Offset < previous || origin.Offset-previous >= w.maxLag
		if isDue && len(w.queued) < maxQueuedSyncs {
			w.queue(partition)
		}
	}
}

func (w *syncWriter) queue(partition connect.TopicPartition) {
	key, value := w.latest[partition].encode(partition)
	w.queued, w.written[partition] = append(w.queued, &kgo.Record{Key: key, Value: value}), w.latest[partition].upstream
	delete(w.latest, partition)
}

// take returns all syncs that have not been returned yet.
func (w *syncWriter) take() (records []*kgo.Record) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for partition := range w.latest {
		w.queue(partition)
	}
	records, w.queued = w.queued, nil
	return records
}

// maxHistory limits the offset syncs that are kept for one partition.
const maxHistory = 1024

// history holds offset syncs of one partition, in the order of their upstream offsets.
//
// In Apache Kafka: OffsetSyncStore.
type history []offsetSync

// search returns the position of the first sync whose upstream offset is at least offset.
func (h history) search(offset int64) (int, bool) {
	return slices.BinarySearchFunc(h, offset, func(s offsetSync, offset int64) int {
		return cmp.Compare(s.upstream, offset)
	})
}

// add returns the history with a newer sync. If the mirror has gone back, the syncs after it are obsolete. If the
// history is full, every second sync of its older half is dropped, so precision decreases with the distance from the
// end.
func (h history) add(s offsetSync) history {
	i, _ := h.search(s.upstream)
	h = h[:i]
	if len(h) == maxHistory {
		for i := range maxHistory / 4 {
			h[i] = h[2*i]
		}
		h = slices.Delete(h, maxHistory/4, maxHistory/2)
	}
	return append(h, s)
}

// translate returns the highest offset of the target that is known to precede the copies of all records from the
// upstream offset on. It returns false if the offset is older than all syncs.
func (h history) translate(upstream int64) (int64, bool) {
	switch i, isExact := h.search(upstream); {
	case isExact:
		return h[i].downstream, true
	case i == 0:
		return 0, false
	default:
		// Either topic may have gaps, so nothing is known about the distance to the sync.
		return h[i-1].downstream + 1, true
	}
}
