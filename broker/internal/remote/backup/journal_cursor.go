package backup

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/remote/backup/journal"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

// journalReadBytes is the size of each read from a log.
const journalReadBytes = 256 << 10

// schemasPartition is the partition that the registry uses.
var schemasPartition = kafka.TopicPartition{Topic: kafka.SchemasTopic}

// schemasID stands for schemasPartition in the journal. It has no topic ID, because a restore may create the topic.
var schemasID partitionID

// idOf returns the ID of a replica's partition in the journal.
func idOf(r *replica.Replica) partitionID {
	if r.TopicPartition() == schemasPartition {
		return schemasID
	}
	return partitionID{r.TopicID(), r.TopicPartition().Partition}
}

// cursor is the position of the journal in the log of a replica.
//
// A round is one pass in which the broker reads all its cursors and writes their new batches to the journal. A gap is a
// range of committed offsets that the journal lacks.
//
// A leader uploads a segment only when the journal has its batches (see FlushJournal). A new leader therefore leaves no
// gap if it begins at the end of the tier.
type cursor struct {
	replica     *replica.Replica
	unsubscribe func()
	// leaderEpoch and logStart are those of the last entry, and next is its end. Before the first entry, leaderEpoch is
	// kafka.NoLeaderEpoch.
	leaderEpoch    kafka.LeaderEpoch
	logStart, next kafka.Offset
	// retention is that of the last entry.
	retention restorepoint.Retention
	// gapEnd is the end of the last batches that the journal may lack, and referencesEnd that of its last reference.
	gapEnd, referencesEnd kafka.Offset
	// inheritedEnd is the offset at which this broker took over the journal, at the time inheritedAt. Only the former
	// leader knew whether there is a gap below it.
	inheritedEnd kafka.Offset
	inheritedAt  time.Time
	// isUnreadable is true if the last read has failed.
	isUnreadable bool
}

// isDue reports whether this broker must copy the replica's new batches to the journal. Normally only the leader does.
//
// isFinal is true in the last round, which runs while the broker shuts down. A controlled shutdown has moved the
// leadership away by then, so a former leader also writes the changes that its journal still lacks.
func (c *cursor) isDue(isFinal bool) bool {
	leader, _, isLeader := c.replica.Leadership()
	if isLeader {
		return !c.replica.AwaitsRecovery()
	}
	mayHaveLed := c.leaderEpoch != kafka.NoLeaderEpoch || leader == kafka.NoNode
	log := c.replica.Log()
	return isFinal && mayHaveLed && (c.next < log.HighWatermark() || c.logStart < log.LogStartOffset())
}

// read returns the next entry below end, and advances the cursor. base belongs to the newest restore point.
// If there is nothing to write, read returns nil, and the caller must discard the cursor.
func (c *cursor) read(tierEnd, end kafka.Offset, base journal.Base) (*journal.Entry, error) {
	log, id, topic := c.replica.Log(), idOf(c.replica), c.replica.TopicPartition().Topic
	generation := log.Generation()
	e := &journal.Entry{
		Partition: remotemeta.Partition{Topic: topic, TopicID: id.topicID, Partition: id.partition},
		Epochs:    base.Trim(log.Epochs()),
		LogStart:  log.LogStartOffset(), HighWatermark: min(end, log.HighWatermark()),
		Retention: new(retentionOf(log.Config())),
	}
	if len(e.Epochs) == 0 {
		return nil, nil
	}
	isSameTerm := e.LeaderEpoch() == c.leaderEpoch
	if isSameTerm && c.next >= e.HighWatermark && c.logStart == e.LogStart && c.retention == *e.Retention {
		return nil, nil
	}
	if epoch, epochEnd := log.EndOffsetForEpoch(c.leaderEpoch); epoch != c.leaderEpoch || epochEnd < c.next {
		c.next = 0 // The log may have other batches than those in the journal.
	} else if isSameTerm && tierEnd > max(c.next, e.LogStart) {
		c.gapEnd = tierEnd // The topic was not diskless for a moment.
	}
	if !isSameTerm && tierEnd > c.next {
		c.inheritedEnd = tierEnd
		c.inheritedAt = time.Now()
	}
	e.From = max(c.next, tierEnd, e.LogStart)
	e.To = e.From
	err := c.fill(log, e)
	if generation != log.Generation() || errors.Is(err, kerr.OffsetOutOfRange) || errors.Is(err, storage.ErrOffloaded) {
		return nil, nil // The log has changed. The next round tries again.
	} else if err != nil {
		return nil, err
	}
	c.leaderEpoch = e.LeaderEpoch()
	c.logStart = e.LogStart
	c.next = e.To
	c.isUnreadable = false
	c.retention = *e.Retention
	return e, nil
}

// fill adds the batches from e.From on to an entry.
func (c *cursor) fill(log *storage.Log, e *journal.Entry) error {
	if e.From >= e.HighWatermark {
		return nil
	}
	slice, err := log.ReadVerified(e.From, journalReadBytes, e.HighWatermark, true)
	if err != nil {
		return err
	}
	defer slice.Release()
	data, err := slice.ReadAll(nil)
	if err != nil {
		return err
	}
	from, size := e.From, 0
	e.To = e.HighWatermark // Compaction may have removed all remaining batches.
	for b := range journal.Batches(data) {
		e.From = min(e.From, b.BaseOffset())
		e.To = b.NextOffset()
		size += len(b)
		if b.IsReference() {
			c.referencesEnd = e.To
		}
	}
	e.Batches = data[:size]
	if size > journalReadBytes/2 && c.referencesEnd <= from && idOf(c.replica) != schemasID {
		// The journal is no place for many ordinary batches, such as those from before a switch. A restore point has to
		// close the gap.
		c.gapEnd = e.HighWatermark
		if next, ok := log.NextReferenced(e.To); ok {
			c.gapEnd = min(c.gapEnd, next)
		}
		e.From = c.gapEnd
		e.To = c.gapEnd
		e.Batches = nil
	}
	return nil
}

// continues reports whether a restore could get from base to the references in the journal.
func (c *cursor) continues(base journal.Base) bool {
	hasGap := c.gapEnd > max(base.End, c.logStart) && c.referencesEnd > c.gapEnd
	// An inherited gap is rare. The delay lets the elections of a rolling restart share their points.
	mayHaveGap := c.inheritedEnd > max(base.End, c.logStart) && time.Since(c.inheritedAt) > settleTime
	return !hasGap && !mayHaveGap && !base.ConflictsWith(c.replica.Log().Epochs())
}
