package tiering

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

// deletions returns the segments whose deletion this leader must start.
func (t *term) deletions(s *logState) []*remotemeta.Segment {
	p := t.m.opts.Replicas.Image().Partition(t.replica.TopicPartition())
	return t.deletionsIf(s, p != nil && p.LeaderEpoch == t.epoch && len(p.ISR) == len(p.Replicas))
}

// deletionsIf is like deletions for a given value of replicaState.allInSync.
func (t *term) deletionsIf(s *logState, allInSync bool) []*remotemeta.Segment {
	others := replicaState{lowWatermark: t.replica.LowWatermark(), allInSync: allInSync}
	t.mu.Lock()
	defer t.mu.Unlock()
	return s.planDeletions(t.epoch, others, func(s *remotemeta.Segment) bool { return t.uploading[s.ID] })
}

// purge starts the deletion of the segments that are no longer needed, and finishes those that are due.
func (t *term) purge(ctx context.Context) error {
	s, err := t.state()
	if err != nil {
		return err
	}
	if unneeded := t.deletions(s); len(unneeded) > 0 {
		if err := errors.Join(t.replica.Log().SyncLogStart(), t.checkLeader()); err != nil {
			return err
		}
		if err := t.m.transition(ctx, t.id, remotemeta.DeleteStarted, unneeded...); err != nil {
			return err
		}
	}
	kept, err := t.m.finishDeletions(ctx, t.id, t.view().Deleting, s.config.FileDeleteDelayMs)
	atomicptr.Store(&t.kept, &kept)
	return err
}

// deletionBatch is the number of segments whose deletion is recorded together.
const deletionBatch = 100

// finishDeletions deletes the objects of segments that have been in the state DeleteStarted for delayMs, which lets
// reads in progress finish. It returns the segments that a restore point keeps.
//
// Differs from Kafka: the objects of an expired remote segment are deleted after file.delete.delay.ms, as local files
// are. Kafka deletes them at once, which fails the reads that are in progress.
func (m *Manager) finishDeletions(
	ctx context.Context, id remotemeta.Partition, segments []*remotemeta.Segment, delayMs int64,
) (kept map[kafka.UUID]bool, err error) {
	due := slices.DeleteFunc(slices.Clone(segments), func(s *remotemeta.Segment) bool {
		return s.State != remotemeta.DeleteStarted || time.Now().UnixMilli()-s.UpdatedMs < delayMs
	})
	if len(due) > 0 && m.opts.Kept != nil {
		isKept, err := m.opts.Kept(ctx)
		if err != nil {
			return nil, err
		}
		kept = map[kafka.UUID]bool{}
		due = slices.DeleteFunc(due, func(s *remotemeta.Segment) bool {
			if isKept(id, s) {
				kept[s.ID] = true
			}
			return kept[s.ID]
		})
	}
	for batch := range slices.Chunk(due, deletionBatch) {
		// Check the owner again, because another cluster may have been restored from these objects since the last
		// check.
		if err := m.purgers.Do(ctx, func() error { return m.ConfirmOwner(ctx) }); err != nil {
			return kept, err
		}
		group, groupCtx := errgroup.WithContext(ctx)
		for _, s := range batch {
			group.Go(func() error {
				return m.purgers.Do(groupCtx, func() error {
					err := m.deleteObjects(groupCtx, id, s)
					m.opts.Replicas.StatsFor(id.Topic).RemoteDelete.Record(int64(s.Size), err)
					return err
				})
			})
		}
		if err := group.Wait(); err != nil {
			return kept, err
		}
		if err := m.transition(ctx, id, remotemeta.DeleteFinished, batch...); err != nil {
			return kept, err
		}
	}
	return kept, nil
}

func (m *Manager) deleteObjects(ctx context.Context, id remotemeta.Partition, s *remotemeta.Segment) error {
	for _, key := range m.opts.Layout.Keys(id, s) {
		if err := m.opts.Store.Delete(ctx, key.Name); err != nil {
			return err
		}
	}
	return nil
}

// runDeletedTopics deletes the remote segments of deleted topics. Each broker handles the partitions whose records are
// in the partitions of the metadata topic that it leads, so the work is done even if all replicas were offline.
//
// Differs from Kafka: any broker may delete the remote segments of a deleted topic. In Kafka only the last leader of a
// partition does, so the objects stay in the store if that broker is down or fails during the deletion.
func (m *Manager) runDeletedTopics() {
	for pause.For(m.ctx, m.settings().TaskInterval) == nil {
		if err := m.purgeDeletedTopics(m.ctx); err != nil && m.ctx.Err() == nil {
			m.opts.Logger.Warn("Cannot delete the remote segments of a deleted topic, retrying", "error", err)
		}
	}
}

func (m *Manager) purgeDeletedTopics(ctx context.Context) error {
	var unknown []remotemeta.Partition
	hasLive := false
	m.meta.Read(func(x *remotemeta.Index) {
		for id, segments := range x.All() {
			if m.isDeleted(id) {
				unknown = append(unknown, id)
				hasLive = hasLive || slices.ContainsFunc(segments, isUndeleted)
			}
		}
	})
	if len(unknown) == 0 || m.CheckWritable() != nil {
		return nil
	}
	if hasLive {
		// A topic may also be unknown because it is newer than this broker's cluster metadata.
		if _, err := m.opts.CurrentImage(ctx); err != nil {
			return err
		}
	}
	var all error
	for _, id := range slices.DeleteFunc(unknown, func(id remotemeta.Partition) bool { return !m.isDeleted(id) }) {
		live := slices.DeleteFunc(m.segments(id), func(s *remotemeta.Segment) bool {
			return !hasLive || !isUndeleted(s)
		})
		err := m.transition(ctx, id, remotemeta.DeleteStarted, live...)
		if err == nil {
			_, err = m.finishDeletions(ctx, id, m.segments(id), m.opts.Config().TopicDefaults.FileDeleteDelayMs)
		}
		if all == nil {
			all = err
		}
	}
	return all
}

func isUndeleted(s *remotemeta.Segment) bool { return s.State != remotemeta.DeleteStarted }

// isDeleted reports whether a partition's topic is unknown, and this broker is responsible for its remote segments.
func (m *Manager) isDeleted(id remotemeta.Partition) bool {
	image := m.opts.Replicas.Image()
	topic, metadata := image.Topic(id.Topic), image.Topic(kafka.RemoteLogMetadataTopic)
	return (topic == nil || topic.ID != id.TopicID) && metadata != nil && !m.isRestoring() &&
		metadata.Partition(id.MetadataPartition(metadata.NumPartitions())).Leader == m.opts.NodeID
}

func (m *Manager) isRestoring() bool { return m.opts.Restoring != nil && m.opts.Restoring() }
