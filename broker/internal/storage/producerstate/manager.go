package producerstate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// DefaultExpiration is the default of producer.id.expiration.ms.
const DefaultExpiration = 24 * time.Hour

// Config is shared by all partitions of a broker and may change at any time. The
// zero value has Kafka's default expiration and does not verify transactions.
type Config struct {
	// ExpirationMs is producer.id.expiration.ms. Zero selects DefaultExpiration.
	ExpirationMs atomic.Int64
	// VerifyTransactions is transaction.partition.verification.enable. If it is set, the first batch of a transaction
	// needs a Guard (KIP-890).
	VerifyTransactions atomic.Bool
}

func (c *Config) expirationMs() int64 {
	if ms := c.ExpirationMs.Load(); ms > 0 {
		return ms
	}
	return DefaultExpiration.Milliseconds()
}

// Manager is the state of all producers of one partition. It is owned by the
// partition's log and guarded by the log's lock.
type Manager struct {
	partition kafka.TopicPartition
	config    *Config

	producers     map[kafka.ProducerID]*producer
	verifications map[kafka.ProducerID]*verification
	lastGuard     Guard
	// senders tracks the connection that each producer currently uses, in order to detect delayed requests. It is not
	// stored in snapshots, because connections do not survive a restart.
	senders map[kafka.ProducerID]*epochSender
	// ongoing holds the open transactions. unreplicated holds the completed transactions whose marker may not be below
	// the high watermark yet.
	ongoing, unreplicated txnList
	// unstable caches the list of all transactions that are open or whose marker is not yet replicated. It is reset to
	// nil when that set changes.
	unstable *Unstable

	// snapshots are the offsets of the snapshot files, sorted.
	snapshots []kafka.Offset
	// mapEnd is the offset of the first record that has not been applied to the producer state.
	mapEnd kafka.Offset
	// snapEnd is the offset of the newest snapshot.
	snapEnd kafka.Offset
}

// New returns the state of an empty partition that starts at offset 0. Call Load to restore the state of an existing
// partition.
func New(partition kafka.TopicPartition, config *Config) *Manager {
	if config == nil {
		config = new(Config)
	}
	return &Manager{partition: partition, config: config}
}

// Len returns the number of known producers.
func (m *Manager) Len() int { return len(m.producers) }

// IsEmpty reports whether there are no known producers and no unstable transactions.
func (m *Manager) IsEmpty() bool { return len(m.producers) == 0 && len(m.unreplicated) == 0 }

// MapEndOffset returns the offset of the next record to replay. The state reflects exactly the records below it.
func (m *Manager) MapEndOffset() kafka.Offset { return m.mapEnd }

// SetMapEndOffset declares that the state reflects all records below offset. It is used at a segment roll, and to skip
// records without a producer ID.
func (m *Manager) SetMapEndOffset(offset kafka.Offset) { m.mapEnd = offset }

// Update applies a batch that Check has accepted and the leader has written, with its final offsets and timestamp. It
// returns the transaction that the batch completes, or nil. It does not allocate for a data batch of a known producer.
func (m *Manager) Update(b record.Batch) *CompletedTxn {
	completed, err := m.Replay(b)
	if err != nil { // Test the condition outside Assert, because evaluating its arguments would allocate.
		invariant.Assert(false, "update of %v with a batch that was not checked: %v", m.partition, err)
	}
	return completed
}

// Replay applies a batch that was accepted earlier, either by the leader or before a restart. It fails only for a
// malformed transaction marker, and then leaves the state unchanged.
func (m *Manager) Replay(b record.Batch) (*CompletedTxn, error) {
	var completed *CompletedTxn
	if b.HasProducerID() {
		if b.IsControl() {
			mk, found, err := readMarker(b)
			if err != nil {
				return nil, fmt.Errorf("transaction marker at offset %d of %v: %w", b.BaseOffset(), m.partition, err)
			}
			if found {
				completed = m.endTxn(b, mk)
			}
		} else {
			m.addBatch(b)
		}
		if b.IsTransactional() {
			m.clearVerification(b)
		}
	}
	m.mapEnd = b.NextOffset()
	return completed, nil
}

// getOrCreateProducer returns the state of a producer, and creates it if necessary.
func (m *Manager) getOrCreateProducer(id kafka.ProducerID) *producer {
	p := m.producers[id]
	if p == nil {
		p = newProducer()
		if m.producers == nil {
			m.producers = make(map[kafka.ProducerID]*producer)
		}
		m.producers[id] = p
	}
	return p
}

func (m *Manager) addBatch(b record.Batch) {
	p := m.getOrCreateProducer(b.ProducerID())
	p.addBatch(b.ProducerEpoch(), BatchMeta{
		LastSequence: b.LastSequence(),
		OffsetDelta:  b.LastOffsetDelta(),
		LastOffset:   b.LastOffset(),
		Timestamp:    b.MaxTimestamp(),
	})
	if b.IsTransactional() && !p.inTxn() {
		p.txnFirstOffset = b.BaseOffset()
		m.ongoing.put(txn{producerID: b.ProducerID(), firstOffset: b.BaseOffset(), lastOffset: kafka.UnknownOffset})
		m.unstable = nil
	}
}

// endTxn applies a transaction marker and returns the completed transaction. If the producer has no open transaction in
// this partition, it only updates the epochs and returns nil.
func (m *Manager) endTxn(b record.Batch, mk marker) *CompletedTxn {
	p := m.getOrCreateProducer(b.ProducerID())
	firstOffset := p.txnFirstOffset
	p.setEpoch(b.ProducerEpoch())
	p.coordinatorEpoch = mk.CoordinatorEpoch
	p.lastTimestamp = mk.timestamp
	p.txnFirstOffset = kafka.UnknownOffset
	if mk.Commit {
		p.commitMs = mk.timestamp
		p.commitEpoch = p.epoch
	} else {
		m.resetSender(b).abortOffset = b.BaseOffset()
	}
	if firstOffset == kafka.UnknownOffset {
		return nil
	}
	t := txn{producerID: b.ProducerID(), firstOffset: firstOffset, lastOffset: b.BaseOffset()}
	m.ongoing.remove(firstOffset)
	m.unreplicated.put(t)
	m.unstable = nil
	completed := &CompletedTxn{
		ProducerID:       b.ProducerID(),
		FirstOffset:      firstOffset,
		LastOffset:       t.lastOffset,
		LastStableOffset: t.lastOffset + 1,
		Aborted:          !mk.Commit,
	}
	if len(m.ongoing) > 0 {
		completed.LastStableOffset = m.ongoing[0].firstOffset
	}
	return completed
}

// Unstable returns the transactions that are open or whose marker was not below the high watermark at the last call of
// OnHighWatermark. It returns nil if there are none. It allocates only after a transaction has begun or ended.
func (m *Manager) Unstable() *Unstable {
	if m.unstable == nil && len(m.ongoing)+len(m.unreplicated) > 0 {
		all := slices.Concat(Unstable(m.ongoing), Unstable(m.unreplicated))
		slices.SortFunc(all, func(a, b txn) int { return cmp.Compare(a.firstOffset, b.firstOffset) })
		m.unstable = &all
	}
	return m.unstable
}

// TrackUnreplicated registers aborted transactions whose markers may not be replicated yet. The last stable offset
// stays below them until the high watermark passes their markers. Call it after loading a producer snapshot, because
// snapshots do not record such transactions.
//
// aborted must be sorted by marker offset. To bound memory use, the transactions are merged into one entry that spans
// all their offsets.
func (m *Manager) TrackUnreplicated(aborted []AbortedTxn) {
	if len(aborted) == 0 {
		return
	}
	first := slices.MinFunc(aborted, func(a, b AbortedTxn) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	m.unreplicated.put(txn{
		producerID:  first.ProducerID,
		firstOffset: first.FirstOffset,
		lastOffset:  aborted[len(aborted)-1].LastOffset,
	})
	m.unstable = nil
}

// Reopen marks an aborted transaction as open unless its producer has an open one. Replaying its marker then completes
// it, even if none of its records are replayed.
func (m *Manager) Reopen(t AbortedTxn) {
	if p := m.getOrCreateProducer(t.ProducerID); !p.inTxn() {
		p.txnFirstOffset = t.FirstOffset
		m.ongoing.put(txn{producerID: t.ProducerID, firstOffset: t.FirstOffset, lastOffset: kafka.UnknownOffset})
		m.unstable = nil
	}
}

// OnHighWatermark stops tracking the completed transactions whose marker is below the high watermark.
func (m *Manager) OnHighWatermark(highWatermark kafka.Offset) {
	n := len(m.unreplicated)
	m.unreplicated = slices.DeleteFunc(m.unreplicated, func(t txn) bool { return t.lastOffset < highWatermark })
	if len(m.unreplicated) < n {
		m.unstable = nil
	}
	if len(m.unreplicated) == 0 {
		m.unreplicated = nil
	}
}

// OnLogStartOffsetIncremented updates the state after the log start offset has advanced. Producers remain known even if
// their records are deleted.
func (m *Manager) OnLogStartOffsetIncremented(logStartOffset kafka.Offset) {
	m.OnHighWatermark(logStartOffset)
	m.mapEnd = max(m.mapEnd, logStartOffset)
	m.snapEnd = logStartOffset
	if n := len(m.snapshots); n > 0 {
		m.snapEnd = m.snapshots[n-1]
	}
}

// RemoveExpired removes the producers that have no open transaction and have not written for producer.id.expiration.ms.
// It also removes pending transaction verifications (KIP-890) of that age.
func (m *Manager) RemoveExpired(nowMs int64) {
	expirationMs := m.config.expirationMs()
	maps.DeleteFunc(m.producers, func(id kafka.ProducerID, p *producer) bool {
		return p.isExpired(id, nowMs, expirationMs)
	})
	maps.DeleteFunc(m.senders, func(id kafka.ProducerID, _ *epochSender) bool { return m.producers[id] == nil })
	if len(m.producers) == 0 {
		m.producers = nil
		m.senders = nil
	}
	maps.DeleteFunc(m.verifications, func(_ kafka.ProducerID, v *verification) bool {
		return nowMs-v.startedMs >= expirationMs
	})
	if len(m.verifications) == 0 {
		m.verifications = nil
	}
}

func (p *producer) isExpired(id kafka.ProducerID, nowMs, expirationMs int64) bool {
	return !p.inTxn() && nowMs-p.lastTimestamp >= expirationOf(id, expirationMs)
}

// NextSequence implements storage.Log.NextSequence.
func (m *Manager) NextSequence(id kafka.ProducerID, epoch kafka.ProducerEpoch) (int32, bool) {
	if p := m.producers[id]; p != nil && p.epoch == epoch && p.n > 0 {
		return record.AddSequence(p.lastSequence(), 1), true
	}
	return 0, false
}

// ActiveProducers returns the known producers, sorted by ID, for DescribeProducers.
func (m *Manager) ActiveProducers() []Entry {
	entries := make([]Entry, 0, len(m.producers))
	for id, p := range m.producers {
		entries = append(entries, p.entry(id))
	}
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
	return entries
}

// OpenTransactions returns the producers that have an open transaction, oldest transaction first.
func (m *Manager) OpenTransactions() []Entry {
	entries := make([]Entry, len(m.ongoing))
	for i, t := range m.ongoing {
		entries[i] = m.producers[t.producerID].entry(t.producerID)
	}
	return entries
}

// HasOngoingTransaction reports whether the producer has an open transaction in the given epoch.
func (m *Manager) HasOngoingTransaction(id kafka.ProducerID, epoch kafka.ProducerEpoch) bool {
	p := m.producers[id]
	return p != nil && p.inTxn() && p.epoch == epoch
}

// CopyFrom copies the producer state of another log that ends with the same record. Copying preserves state that
// replaying the log could not restore, such as pending transaction verifications (KIP-890) and producers whose records
// were deleted.
func (m *Manager) CopyFrom(other *Manager) {
	m.producers = cloneEach(other.producers)
	m.verifications = cloneEach(other.verifications)
	m.lastGuard = other.lastGuard
	m.ongoing = slices.Clone(other.ongoing)
	m.unreplicated = slices.Clone(other.unreplicated)
	m.unstable = nil
	m.senders = cloneEach(other.senders)
	// Reset the offset of the latest snapshot, so that the next TakeSnapshot writes a file. No existing snapshot
	// contains the copied state.
	m.snapEnd = 0
}

func cloneEach[T any](all map[kafka.ProducerID]*T) map[kafka.ProducerID]*T {
	all = maps.Clone(all)
	for id, v := range all {
		all[id] = new(*v)
	}
	return all
}

// clear forgets all producers and transactions.
func (m *Manager) clear() {
	m.producers = nil
	m.ongoing = nil
	m.unreplicated = nil
	m.unstable = nil
}
