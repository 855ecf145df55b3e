package tiering

import (
	"context"
	"fmt"
	"slices"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// A topic can be tiered by the default of remote.storage.enable, and that default can change when a broker restarts.
// A topic with remote segments must not leave the tier in that way. Its disk would be compacted without regard to the
// tier, so deleted keys would return when the default changes back. Later restore points would lack the topic too.
//
// A starting broker therefore sets remote.storage.enable=true on such topics. Only the setting of the topic itself,
// which the controller validates, takes a topic out of the tier.

// IsUntieredByDefault reports whether a topic is not tiered, but has no setting of its own that says so.
func IsUntieredByDefault(own map[string]string, resolved config.TopicTier) bool {
	_, isExplicit := own["remote.storage.enable"]
	return !isExplicit && !resolved.Enabled && !resolved.DeleteOnDisable
}

// HasKeptTopicsTiered reports whether all topics that had remote segments when this broker started are tiered. Until
// then, the cleaner must keep the tombstones of topics that are untiered by default.
func (m *Manager) HasKeptTopicsTiered() bool { return m.hasKeptTopics.Load() }

// runKeepTopicsTiered runs keepTopicsTiered until it succeeds.
func (m *Manager) runKeepTopicsTiered() {
	settings := m.settings()
	policy := backoff.Policy{Min: settings.RetryBackoff, Max: settings.RetryBackoffMax}
	err := policy.Retry(m.ctx, func() error { return m.keepTopicsTiered(m.ctx) }, func(err error, _ int) bool {
		if m.ctx.Err() == nil {
			m.opts.Logger.Warn("Cannot make sure that topics with remote segments stay tiered, retrying", "error", err,
				"hint", "if this persists, set remote.storage.enable on the topics that have used the store")
		}
		return true
	})
	m.hasKeptTopics.Store(err == nil)
}

// keepTopicsTiered sets remote.storage.enable=true on the topics that are untiered by default and have remote segments.
func (m *Manager) keepTopicsTiered(ctx context.Context) error {
	image, settings := m.opts.Image(), m.opts.Config()
	if settings.TopicDefaults.Tier.Enabled || image.Topic(kafka.RemoteLogMetadataTopic) == nil {
		return nil
	}
	if err := m.meta.SyncAll(ctx); err != nil {
		return err
	}
	for _, topic := range m.topicsWithRemoteSegments(image) {
		own := image.TopicConfig(topic)
		if !IsUntieredByDefault(own, settings.ResolveTopic(own).Tier) {
			continue
		}
		if err := m.opts.EnableTier(ctx, topic); err != nil {
			return fmt.Errorf("set remote.storage.enable=true on the topic %s: %w", topic, err)
		}
		m.opts.Logger.Info("A topic stays tiered although the default has changed, because it has remote segments",
			"topic", topic,
			"hint", "to delete them, set remote.storage.enable=false and remote.log.delete.on.disable=true")
	}
	return nil
}

// topicsWithRemoteSegments returns the sorted names of the topics in image that have finished remote segments.
func (m *Manager) topicsWithRemoteSegments(image *metadata.Image) (topics []string) {
	isFinished := func(s *remotemeta.Segment) bool { return s.State == remotemeta.CopyFinished }
	m.meta.Read(func(x *remotemeta.Index) {
		for id, segments := range x.All() {
			if image.TopicByID(id.TopicID) != nil && slices.ContainsFunc(segments, isFinished) {
				topics = append(topics, id.Topic)
			}
		}
	})
	slices.Sort(topics)
	return slices.Compact(topics)
}
