package replica

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/internal/kafka"
)

// skipEarlyPartitions makes a follower's fetch session skip its early partitions. A partition is early while the
// follower has applied its metadata and this node has not. The function reports whether it has skipped any. The caller
// must then refresh f.Partitions.
//
// Differs from Kafka: if a follower learns of a new partition or leader epoch before the leader does, its fetch waits
// for the leader. In Kafka, the follower gets an error and retries after replica.fetch.backoff.ms. In a large cluster,
// the retries of all followers make a leader that is behind fall further behind.
func (f *Fetch) skipEarlyPartitions() (skipped bool) {
	if f.Session == nil || !f.fromFollower() {
		return false
	}
	for i := range f.Partitions {
		w := &f.Partitions[i]
		// A partition cannot be early once it has been read successfully in its leader epoch.
		if w.LastSent.HighWatermark != kafka.UnknownOffset {
			continue
		}
		if awaited := f.manager.awaitedChange(w); awaited != nil {
			f.Session.Watch(i, awaited)
			// Check again, because the change may have come before Watch.
			if f.manager.awaitedChange(w) == awaited && f.Session.MarkIdle(i) {
				skipped = true
			}
		}
	}
	return skipped
}

// awaitedChange returns the watchers of the next change that a follower's fetch of the partition must wait for. That is
// the creation of the replica, or its next leader epoch. It returns nil if the partition can be read or must fail now.
func (m *Manager) awaitedChange(w *FetchPartition) *fetchsession.Watchers {
	isUnknown := errors.Is(w.Err, kerr.UnknownTopicID) || errors.Is(w.Err, kerr.UnknownTopicOrPartition)
	hasOtherError := w.Err != nil && !isUnknown
	if w.TopicID.IsZero() || hasOtherError {
		return nil
	}
	topic := m.Image().TopicByID(w.TopicID) // w.Err and the topic name may come from an older image.
	if topic == nil {
		return &m.creations
	}
	r, err := m.Replica(kafka.TopicPartition{Topic: topic.Name, Partition: w.TopicPartition.Partition})
	switch {
	case errors.Is(err, kerr.NotLeaderForPartition), errors.Is(err, kerr.UnknownTopicOrPartition):
		return &m.creations
	case err != nil:
		return nil
	case r.topicID != w.TopicID:
		return &m.creations
	}
	if _, epoch, _ := r.Leadership(); epoch < w.CurrentLeaderEpoch {
		return &r.sessions
	}
	return nil
}
