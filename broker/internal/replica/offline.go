package replica

import (
	"context"
	"maps"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

// offlineRetryInterval is the interval between attempts to open the logs of offline partitions.
const offlineRetryInterval = time.Second

// offlinePartitions holds the partitions of this node whose log could not be opened or created, because it is damaged
// or the disk is full. Requests for them fail with KAFKA_STORAGE_ERROR until a retry succeeds.
//
// Differs from Kafka: a partition whose log cannot be opened or created is retried until it comes online. In Kafka, it
// stays offline until the broker restarts.
type offlinePartitions struct {
	mu sync.Mutex // mu guards partitions. No other lock is acquired while it is held.
	// partitions holds the offline partitions. The value is true if the partition was newly assigned to this node, so
	// that no earlier log is expected on disk.
	partitions map[kafka.TopicPartition]bool
	wake       wakeSignal
}

func newOfflinePartitions() *offlinePartitions {
	return &offlinePartitions{partitions: map[kafka.TopicPartition]bool{}, wake: newWakeSignal()}
}

// set records whether a partition is offline, and reports whether that state has changed.
func (o *offlinePartitions) set(tp kafka.TopicPartition, isNew, offline bool) (changed bool) {
	o.mu.Lock()
	_, was := o.partitions[tp]
	if offline {
		o.partitions[tp] = isNew
	} else {
		delete(o.partitions, tp)
	}
	o.mu.Unlock()
	if offline {
		o.wake.notify()
	}
	return was != offline
}

func (o *offlinePartitions) has(tp kafka.TopicPartition) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, ok := o.partitions[tp]
	return ok
}

// NumOffline returns the number of partitions of this node that have no usable log.
func (m *Manager) NumOffline() int {
	m.offline.mu.Lock()
	defer m.offline.mu.Unlock()
	return len(m.offline.partitions)
}

func (o *offlinePartitions) all() map[kafka.TopicPartition]bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.partitions)
}

// updateOfflineState marks a partition as offline if err is not nil, and as online otherwise. It logs only changes of
// that state.
func (m *Manager) updateOfflineState(tp kafka.TopicPartition, isNew bool, err error) {
	switch changed := m.offline.set(tp, isNew, err != nil); {
	case !changed:
	case err != nil:
		m.options.Logger.Error("Partition is offline because its log cannot be opened",
			"partition", tp.String(), "error", err)
	default:
		m.options.Logger.Info("Partition is online again", "partition", tp.String())
	}
}

// runOfflineRetries periodically retries the offline partitions until ctx is done.
func (m *Manager) runOfflineRetries(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.offline.wake:
		}
		if pause.For(ctx, offlineRetryInterval) != nil {
			return nil
		}
		m.retryOffline()
		m.reportOfflineAsLost(ctx)
	}
}

func (m *Manager) retryOffline() {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	image := m.Image()
	for tp, isNew := range m.offline.all() {
		if topic := image.Topic(tp.Topic); topic != nil && topic.Partition(tp.Partition) != nil {
			m.applyPartition(topic, tp.Partition, isNew, nil)
		}
	}
	m.fetchers.startFetches(image)
}
