package tiering

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// A topic can be tiered by the default of remote.storage.enable, and that default can change when a broker restarts.
// A topic with remote segments must not leave the tier in that way. Its disk would be compacted without regard to the
// tier, so deleted keys would return when the default changes back. Later restore points would lack the topic too.
//
// The broker therefore sets remote.storage.enable=true on such topics. Only the setting of the topic itself,
// which the controller validates, takes a topic out of the tier.

// IsUntieredByDefault reports whether a topic is not tiered, but has no setting of its own that says so.
func IsUntieredByDefault(own map[string]string, resolved config.TopicTier) bool {
	_, isExplicit := own["remote.storage.enable"]
	return !isExplicit && !resolved.Enabled && !resolved.DeleteOnDisable
}

// HasKeptTopicsTiered reports whether this broker has dealt with all its topics that have remote segments. Until
// then, the cleaner must keep the tombstones of topics that are untiered by default.
func (m *Manager) HasKeptTopicsTiered() bool { return m.hasKeptTopics.Load() }

// runKeepTopicsTiered runs keepTopicsTiered periodically, because a broker that still has the old default may upload
// the first segment of a topic at any time.
func (m *Manager) runKeepTopicsTiered() {
	stale := map[string]bool{}
	for {
		err := m.keepTopicsTiered(m.ctx, stale)
		m.hasKeptTopics.Store(err == nil)
		if err != nil && m.ctx.Err() == nil {
			m.opts.Logger.Warn("Cannot make sure that topics with remote segments stay tiered, retrying", "error", err,
				"hint", "if this persists, set remote.storage.enable on the topics that have used the store")
		}
		if pause.For(m.ctx, m.settings().TaskInterval) != nil {
			return
		}
	}
}

// keepTopicsTiered sets remote.storage.enable=true on the topics that are untiered by default and have remote segments.
// It leaves out the topics whose tier is stale, and adds them to stale.
func (m *Manager) keepTopicsTiered(ctx context.Context, stale map[string]bool) (err error) {
	image, settings := m.opts.Image(), m.opts.Config()
	if settings.TopicDefaults.Tier.Enabled || image.Topic(kafka.RemoteLogMetadataTopic) == nil {
		return nil
	}
	if !m.HasKeptTopicsTiered() {
		if err := m.meta.SyncAll(ctx); err != nil {
			return err
		}
	}
	isStale := m.localTopicsWithRemoteSegments(image)
	for _, topic := range slices.Sorted(maps.Keys(isStale)) {
		own := image.TopicConfig(topic)
		switch {
		case stale[topic] || !IsUntieredByDefault(own, settings.ResolveTopic(own).Tier):
		case isStale[topic]:
			stale[topic] = true
			m.opts.Logger.Error("A topic has left tiered storage, and its remote segments may hold deleted keys",
				"topic", topic, "hint", "delete them before you tier the topic again: "+deleteTierHint)
		default:
			err = errors.Join(err, m.enableTier(ctx, topic))
		}
	}
	return err
}

const deleteTierHint = "set remote.storage.enable=false and remote.log.delete.on.disable=true on the topic"

func (m *Manager) enableTier(ctx context.Context, topic string) error {
	if err := m.opts.EnableTier(ctx, topic); err != nil {
		return fmt.Errorf("set remote.storage.enable=true on the topic %s: %w", topic, err)
	}
	m.opts.Logger.Info("A topic stays tiered although the default has changed, because it has remote segments",
		"topic", topic, "hint", "to delete them, "+deleteTierHint)
	return nil
}

// localTopicsWithRemoteSegments returns the topics for which a replica of this broker has finished remote segments. The
// value is true if the tier is stale, because the replica has been compacted beyond its end. Moldau 0.2 allowed that.
func (m *Manager) localTopicsWithRemoteSegments(image *metadata.Image) map[string]bool {
	isStale := map[string]bool{}
	m.meta.Read(func(x *remotemeta.Index) {
		for id, segments := range x.All() {
			topic := image.TopicByID(id.TopicID)
			if topic == nil {
				continue
			}
			if p := topic.Partition(id.Partition); p == nil || !p.HasReplica(m.opts.NodeID) {
				continue
			}
			end := kafka.UnknownOffset
			for _, s := range segments {
				if s.State == remotemeta.CopyFinished {
					end = max(end, s.End)
				}
			}
			if end != kafka.UnknownOffset {
				cleanedEnd := m.opts.CleanedEnds[kafka.TopicPartition{Topic: id.Topic, Partition: id.Partition}]
				isStale[id.Topic] = isStale[id.Topic] || cleanedEnd > end
			}
		}
	})
	return isStale
}
