package diskless

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore"
)

// An unused object is deleted in the third round of the cleanup after its upload:
//
//  1. A listing shows the object. Its references have until the next round to reach their leaders.
//  2. Every registered broker promises to append no further reference to it, and then reports that it has none.
//  3. Every broker does so again.
//
// The brokers do not report at the same instant, so replication could carry a reference from a broker that reports
// later to one that has reported already. Both reports then miss the reference only if the sender drops it before its
// own report. The sender does so only if the tier has the records, if they have been deleted, or if it has lost its
// replica. A round does not count if a replica has moved, and the repetition covers a lost disk. It also lets reads in
// progress finish.
//
// An unused object stays unused, unless a partition that has lost all its replicas recovers its references from the
// journal. Options.Kept keeps the object until then. It is therefore safe if two brokers run the cleanup, or if one of
// them is paused.

// deletionBatch is the number of objects that are deleted after each check of the store's owner.
const deletionBatch = 1000

// fence holds a leader's promises to the cleanup.
type fence struct {
	// mu is held in shared mode during each append.
	mu sync.RWMutex
	// last holds the highest refused sequence number of each writer.
	last map[record.WriterID]int64
}

func (f *fence) refusesLocked(id record.ObjectID) bool { return id.Sequence <= f.last[id.Writer] }

func (f *fence) raise(candidates segment.ObjectSet) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.last == nil {
		f.last = map[record.WriterID]int64{}
	}
	for _, r := range candidates {
		f.last[r.Writer] = max(f.last[r.Writer], r.Last)
	}
}

// handleFence makes this broker refuse new references to the candidates, and returns the objects that its logs refer
// to. It fails if it cannot read a log that the metadata at the given offset, or a later one, assigns to it.
func (s *Service) handleFence(
	ctx context.Context, candidates segment.ObjectSet, metadataOffset kafka.Offset,
) (segment.ObjectSet, error) {
	if err := s.opts.WaitOffset(ctx, metadataOffset); err != nil {
		return nil, err
	}
	s.fence.raise(candidates)
	var sets []segment.ObjectSet
	for topic := range s.opts.Replicas.Image().Topics() {
		for index, p := range topic.Partitions() {
			if !p.HasReplica(s.opts.NodeID) {
				continue
			}
			tp := kafka.TopicPartition{Topic: topic.Name, Partition: index}
			r, err := s.opts.Replicas.Replica(tp)
			var held segment.References
			if err == nil {
				held, err = r.Log().References()
			}
			if err != nil {
				// The status shows the error to users who may not be allowed to know the topic.
				s.opts.Logger.Warn("A log that cannot be read delays the deletion of unused objects",
					"partition", tp.String(), "error", err)
				return nil, errors.New("one of its logs is offline or damaged")
			}
			sets = append(sets, held.Objects)
		}
	}
	return segment.Union(sets...), nil
}

// collector is the state of the cleanup between its rounds.
type collector struct {
	service *Service
	listed  map[record.ObjectID]objstore.Object
	// unused holds the objects that the last complete round has found unused.
	unused  map[record.ObjectID]bool
	deleted atomic.Int64
}

func (s *Service) runCleanup() {
	c := &collector{service: s}
	for pause.For(s.ctx, s.settings().CleanupInterval) == nil {
		s.requestRolls(s.ctx)
		if !s.opts.Tier.IsLowestBroker() || s.opts.Tier.CheckWritable() != nil || s.opts.Restoring() {
			c.listed, c.unused = nil, nil
			s.cleanup.Store(nil)
			continue
		}
		c.report(c.round(s.ctx))
	}
}

func (c *collector) round(ctx context.Context) error {
	listed := map[record.ObjectID]objstore.Object{}
	var candidates []record.ObjectID
	for o, err := range c.service.opts.Tier.Store().List(ctx, objects.Prefix) {
		if err != nil {
			return err
		}
		if id, ok := objects.ParseKey(o.Key); ok {
			listed[id] = o
			if _, isOld := c.listed[id]; isOld {
				candidates = append(candidates, id)
			}
		}
	}
	c.listed = listed
	unused, err := c.findUnused(ctx, candidates)
	if err != nil {
		return err
	}
	before := c.unused
	c.unused = map[record.ObjectID]bool{}
	for _, id := range unused {
		c.unused[id] = true
	}
	return c.delete(ctx, slices.DeleteFunc(unused, func(id record.ObjectID) bool { return !before[id] }))
}

// findUnused returns the candidates that neither a log nor a restore needs.
func (c *collector) findUnused(ctx context.Context, candidates []record.ObjectID) ([]record.ObjectID, error) {
	if len(candidates) == 0 {
		return nil, nil
	}
	before := c.service.opts.Replicas.Image()
	call := &message{method: methodFence, metadataOffset: before.Offset()}
	for _, id := range candidates {
		call.candidates.Add(id)
	}
	for b := range before.Brokers() {
		referenced, err := c.callFence(ctx, b.ID, call)
		if err != nil {
			return nil, fmt.Errorf("broker %d cannot report which objects it needs: %w; if it will not return, "+
				"decommission it", b.ID, err)
		}
		candidates = slices.DeleteFunc(candidates, referenced.Contains)
	}
	if len(candidates) > 0 && c.service.opts.Kept != nil {
		isKept, err := c.service.opts.Kept(ctx)
		if err != nil {
			return nil, err
		}
		candidates = slices.DeleteFunc(candidates, func(id record.ObjectID) bool { return isKept(c.listed[id], id) })
	}
	if len(candidates) == 0 {
		return nil, nil
	}
	after, err := c.service.opts.CurrentImage(ctx)
	if err == nil && !hasSamePlacement(before, after) {
		err = errors.New("replicas have moved during the search; the next one will try again")
	}
	return candidates, err
}

// callFence runs handleFence on a broker. It calls this broker directly, whose listeners close first in a shutdown.
func (c *collector) callFence(ctx context.Context, broker kafka.NodeID, call *message) (segment.ObjectSet, error) {
	if broker == c.service.opts.NodeID {
		return c.service.handleFence(ctx, call.candidates, call.metadataOffset)
	}
	r, err := replyOf(c.service.peers[cleanupPeer].Do(ctx, broker, call.request()))
	if err != nil {
		return nil, err
	}
	return r.referenced, nil
}

// hasSamePlacement reports whether no broker has been added, and no replica has been moved, between two images.
func hasSamePlacement(before, after *metadata.Image) bool {
	for b := range after.Brokers() {
		if before.Broker(b.ID) == nil {
			return false
		}
	}
	for old := range before.Topics() {
		topic := after.TopicByID(old.ID)
		if topic == nil || topic == old {
			continue
		}
		for index, p := range old.Partitions() {
			if !slices.Equal(p.Replicas, topic.Partition(index).Replicas) {
				return false
			}
		}
	}
	return true
}

func (c *collector) delete(ctx context.Context, ids []record.ObjectID) error {
	for batch := range slices.Chunk(ids, deletionBatch) {
		// Another cluster may have been restored from these objects since the last check.
		if err := c.service.opts.Tier.ConfirmOwner(ctx); err != nil {
			return err
		}
		deletions, ctx := errgroup.WithContext(ctx)
		deletions.SetLimit(c.service.opts.Config().Store.Deleters)
		for _, id := range batch {
			deletions.Go(func() error {
				err := c.service.opts.Tier.Store().Delete(ctx, objects.Key(id))
				if err == nil {
					c.deleted.Add(1)
				}
				return err
			})
		}
		if err := deletions.Wait(); err != nil {
			return err
		}
		for _, id := range batch {
			delete(c.listed, id)
		}
	}
	return nil
}

// report publishes the result of a round.
func (c *collector) report(err error) {
	status := &storetag.DisklessCleanup{Objects: len(c.listed), Deleted: c.deleted.Load()}
	for o := range maps.Values(c.listed) {
		status.Bytes += o.Size
		if status.Oldest.IsZero() || o.Modified.Before(status.Oldest) {
			status.Oldest = o.Modified
		}
	}
	if err != nil && c.service.ctx.Err() == nil {
		status.Error = err.Error()
	}
	if last := c.service.cleanup.Swap(status); status.Error != "" && (last == nil || last.Error == "") {
		c.service.opts.Logger.Warn("Cannot delete the unused objects of diskless topics, retrying", "error", err)
	}
}
