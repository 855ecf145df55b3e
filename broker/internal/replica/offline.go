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
// or the disk is full or hangs. Requests for them fail with KAFKA_STORAGE_ERROR until a retry succeeds.
//
// Differs from Kafka: a partition whose log cannot be opened or created is retried until it comes online. In Kafka, it
// stays offline until the broker restarts.
type offlinePartitions struct {
	mu         sync.Mutex // mu guards partitions. No other lock is acquired while it is held.
	partitions map[kafka.TopicPartition]offlineState
	wake       wakeSignal
}

type offlineState struct {
	// isNew is true if the partition was newly assigned to this node, so that no earlier log is expected on disk.
	isNew bool
	// isPostponed is true if the partition only waits for a disk that hangs.
	isPostponed bool
}

func newOfflinePartitions() *offlinePartitions {
	return &offlinePartitions{partitions: map[kafka.TopicPartition]offlineState{}, wake: newWakeSignal()}
}

// add records that a partition is offline, and reports whether it was online before.
func (o *offlinePartitions) add(tp kafka.TopicPartition, state offlineState) (wasOnline bool) {
	o.mu.Lock()
	_, wasOffline := o.partitions[tp]
	o.partitions[tp] = state
	o.mu.Unlock()
	o.wake.notify()
	return !wasOffline
}

// remove forgets a partition, and returns its last state if it was offline.
func (o *offlinePartitions) remove(tp kafka.TopicPartition) (last offlineState, wasOffline bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	last, wasOffline = o.partitions[tp]
	delete(o.partitions, tp)
	return last, wasOffline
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

func (o *offlinePartitions) all() map[kafka.TopicPartition]offlineState {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.partitions)
}

// updateOfflineState marks a partition as offline if err is not nil, and as online otherwise. It logs only changes of
// that state.
func (m *Manager) updateOfflineState(tp kafka.TopicPartition, isNew bool, err error) {
	if err == nil {
		if _, wasOffline := m.offline.remove(tp); wasOffline {
			m.options.Logger.Info("Partition is online again", "partition", tp.String())
		}
	} else if m.offline.add(tp, offlineState{isNew: isNew, isPostponed: isDiskHang(err)}) {
		m.options.Logger.Error("Partition is offline because its log cannot be opened",
			"partition", tp.String(), "error", err)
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
	for tp := range m.postponed.allDeletions() {
		_ = m.finishDeletion(tp) // It is retried again.
	}
	for tp, state := range m.offline.all() {
		if topic := image.Topic(tp.Topic); topic != nil && topic.Partition(tp.Partition) != nil {
			m.applyPartition(topic, tp.Partition, state.isNew, nil)
		}
	}
	m.fetchers.startFetches(image)
}
