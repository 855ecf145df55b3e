package mirror

import (
	"context"
	"sync"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// A halt must outlast its leader. The source can delete the records that show a divergence, and the next leader would
// then delete the only copy of the lost ones. A leader therefore stores its metadata.MirroredPartition when it changes,
// and loads it in each new leader epoch. A stored halt that has ended is harmless, because the next comparison with the
// source lifts it again.

// lazyDetails returns a function that decodes the details of a topic at most once.
func lazyDetails(image *metadata.Image, topic string) func() metadata.MirrorDetails {
	return sync.OnceValue(func() metadata.MirrorDetails { return image.MirrorDetails(topic) })
}

// load adopts what earlier leaders have stored, unless that has been done in the leader epoch.
func (p *partition) load(epoch kafka.LeaderEpoch, details func() metadata.MirrorDetails) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.loadedEpoch == epoch {
		return
	}
	stored := details().Partitions[p.tp.Partition]
	hasBegun := p.durable.HasBegun || stored.HasBegun
	if stored.Halt != "" && !p.durable.HasDiverged {
		p.durable = stored
	}
	p.durable.HasBegun = hasBegun
	p.loadedEpoch = epoch
	p.isStored = false
}

// unstored returns the partition's durable state, and reports whether the metadata lacks it.
func (p *partition) unstored(details func() metadata.MirrorDetails) (metadata.MirroredPartition, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// The log itself shows that it has begun once it has records. Most partitions therefore need no entry.
	p.durable.HasBegun = p.durable.HasBegun && p.replica.Log().HighWatermark() == 0
	if !p.isStored || p.stored != p.durable {
		p.stored = details().Partitions[p.tp.Partition]
		p.stored.Error = p.durable.Error // The text can change with each comparison.
		p.isStored = p.stored == p.durable
	}
	return p.durable, !p.isStored
}

// storeDurable stores the state of the partitions in which it differs from the metadata. led is sorted by topic. After
// a failure, the next call tries again.
func (l *link) storeDurable(ctx context.Context, led []ledPartition) {
	image, change := l.service.image(), metadata.MirrorChange{Mirror: l.name}
	var topic string
	var details func() metadata.MirrorDetails
	for _, p := range led {
		if p.tp.Topic != topic {
			topic = p.tp.Topic
			details = lazyDetails(image, p.tp.Topic)
		}
		next, isUnstored := p.unstored(details)
		if !isUnstored || image.MirroredTopic(topic).SinceMs != p.sinceMs {
			continue
		}
		if n := len(change.Topics); n == 0 || change.Topics[n-1].Name != topic {
			change.Topics = append(change.Topics, image.NewMirroredTopicChange(topic, mirrortag.Mirroring))
		}
		t := &change.Topics[len(change.Topics)-1]
		t.Partitions = append(t.Partitions, metadata.MirroredPartitionChange{
			MirroredPartition: next, Partition: p.tp.Partition, LeaderEpoch: p.epoch,
		})
	}
	if len(change.Topics) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if err := l.service.commitAll(ctx, change); err != nil {
		l.logger.Debug("Cannot store the state of mirrored partitions, retrying", "error", err)
	}
}
