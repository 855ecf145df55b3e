package tiering

import (
	"context"
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

// A topic can be tiered by the default of remote.storage.enable, and that default can change when a broker restarts.
// A topic with remote segments must not leave the tier in that way. Its disk would be compacted without regard to the
// tier, so deleted keys would return when the default changes back. Later restore points would lack the topic too.
//
// The broker therefore sets remote.storage.enable=true on such topics. Only the setting of the topic itself,
// which the controller validates, takes a topic out of the tier. In either case, the cleaner keeps the tombstones of an
// untiered topic for as long as it has remote segments.

// tierChoice says whether a topic is tiered, and why not.
type tierChoice int

const (
	tiered tierChoice = iota
	// untieredByDefault is a topic that has no setting of its own that disables its tier.
	untieredByDefault
	untieredByTopic
)

// choiceOf returns the tierChoice in the latest metadata, which can be newer than the settings of the topic's logs.
func (m *Manager) choiceOf(topic string) tierChoice {
	own, settings := m.opts.Image().TopicConfig(topic), m.opts.Config()
	_, isExplicit := own["remote.storage.enable"]
	switch tier := settings.ResolveTopic(own).Tier; {
	case tier.Enabled:
		return tiered
	case isExplicit:
		return untieredByTopic
	case settings.Store.URL == "" && tier.DeleteOnDisable:
		// With Kafka's settings for a store, the default is always false, so deleting the topic's value disables it.
		return untieredByTopic
	}
	return untieredByDefault
}

// MayHaveSegments reports whether a topic has remote segments that do not await their deletion. It returns true for all
// topics until the broker has read __remote_log_metadata.
func (m *Manager) MayHaveSegments(topic *metadata.Topic) bool {
	found := !m.hasReadMetadata.Load()
	m.meta.Read(func(x *remotemeta.Index) {
		for index := range topic.Partitions() {
			id := remotemeta.Partition{Topic: topic.Name, TopicID: topic.ID, Partition: index}
			found = found || slices.ContainsFunc(x.Segments(id), isUndeleted)
		}
	})
	return found
}

// HasSegmentsOf reports whether this broker knows any remote segment of a topic, which may have been deleted.
func (m *Manager) HasSegmentsOf(topic string, id kafka.UUID, partitions int) (found bool) {
	m.meta.Read(func(x *remotemeta.Index) {
		for i := range int32(partitions) {
			found = found || len(x.Segments(remotemeta.Partition{Topic: topic, TopicID: id, Partition: i})) > 0
		}
	})
	return found
}

// awaitMetadata sets m.hasReadMetadata when the Index has all records that were written before the start.
func (m *Manager) awaitMetadata() {
	for m.meta.SyncAll(m.ctx) != nil {
		if pause.For(m.ctx, time.Second) != nil {
			return
		}
	}
	m.hasReadMetadata.Store(true)
}

const deleteTierHint = "set remote.storage.enable=false and remote.log.delete.on.disable=true on the topic"

// keepTiered sets remote.storage.enable=true on the topic, unless its tier is stale.
func (t *term) keepTiered(ctx context.Context) error {
	m := t.m
	return m.keepers.Do(ctx, func() error {
		// Another partition of the topic may have done the work meanwhile.
		if m.choiceOf(t.id.Topic) != untieredByDefault {
			return nil
		}
		if err := m.meta.SyncAll(ctx); err != nil {
			return err
		}
		if t.hasStaleTier() {
			return fmt.Errorf("the topic has left tiered storage, and its remote segments may hold deleted keys: "+
				"before you tier it again, %s", deleteTierHint)
		}
		if err := m.opts.EnableTier(ctx, t.id.Topic); err != nil {
			return fmt.Errorf("the topic has remote segments, but cannot get remote.storage.enable=true: %w", err)
		}
		m.opts.Logger.Info("A topic stays tiered although the default has changed, because it has remote segments",
			"topic", t.id.Topic, "hint", "to delete them, "+deleteTierHint)
		return nil
	})
}

// hasStaleTier reports whether this broker has compacted a partition of the topic beyond the end of its tier. Moldau
// 0.2 removed tombstones in that case. Later versions keep them, but the log does not show which version compacted it.
func (t *term) hasStaleTier() bool {
	for tp, cleanedEnd := range t.m.opts.CleanedEnds {
		if tp.Topic != t.id.Topic {
			continue
		}
		end := kafka.UnknownOffset
		id := remotemeta.Partition{Topic: tp.Topic, TopicID: t.id.TopicID, Partition: tp.Partition}
		for _, s := range t.m.segments(id) {
			if s.State == remotemeta.CopyFinished {
				end = max(end, s.End)
			}
		}
		if end != kafka.UnknownOffset && cleanedEnd > end {
			return true
		}
	}
	return false
}
