package diskless

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/diskless/gc"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/record"
)

// This file is the shell of package gc, which decides which objects are deleted, and explains why that is safe.

// deletionBatch is the number of objects that are deleted after each check of the store's owner.
const deletionBatch = 1000

// fence holds a leader's promises to the cleanup.
type fence struct {
	// mu is held in shared mode during each append.
	mu       sync.RWMutex
	promises gc.Fence
}

func (f *fence) refusesLocked(id record.ObjectID) bool { return f.promises.Refuses(id) }

func (f *fence) raise(candidates segment.ObjectSet) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.promises.Raise(candidates)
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

// collector runs the rounds of the cleanup. One goroutine owns it.
type collector struct {
	service *Service
	core    gc.Collector
	deleted atomic.Int64
}

func (s *Service) runCleanup() {
	c := &collector{service: s}
	for pause.For(s.ctx, s.settings().CleanupInterval) == nil {
		s.requestRolls(s.ctx)
		if !s.opts.Tier.IsLowestBroker() || s.opts.Tier.CheckWritable() != nil || s.opts.Restoring() {
			c.core = gc.Collector{}
			s.cleanup.Store(nil)
			continue
		}
		c.report(c.round(s.ctx))
	}
}

func (c *collector) round(ctx context.Context) error {
	var listing []gc.Object
	for o, err := range c.service.opts.Tier.Store().List(ctx, objects.Prefix) {
		if err != nil {
			return err
		}
		if id, ok := objects.ParseKey(o.Key); ok {
			listing = append(listing, gc.Object{ID: id, Object: o})
		}
	}
	deletions, err := c.findDeletions(ctx, listing)
	if err != nil {
		return err
	}
	return c.delete(ctx, deletions)
}

// findDeletions passes the evidence of one round to the core. It skips the steps that have no candidates.
func (c *collector) findDeletions(ctx context.Context, listing []gc.Object) (_ []record.ObjectID, err error) {
	image := c.service.opts.Replicas.Image()
	round := c.core.Begin(listing, image)
	if round.HasCandidates() {
		call := &message{method: methodFence, candidates: round.Candidates(), metadataOffset: image.Offset()}
		for b := range image.Brokers() {
			referenced, err := c.callFence(ctx, b.ID, call)
			if err != nil {
				return nil, fmt.Errorf("broker %d cannot report which objects it needs: %w; if it will not return, "+
					"decommission it", b.ID, err)
			}
			round.Report(b.ID, referenced)
		}
	}
	if round.HasCandidates() && c.service.opts.Kept != nil {
		isKept, err := c.service.opts.Kept(ctx)
		if err != nil {
			return nil, err
		}
		round.Keep(isKept)
	}
	var current *metadata.Image
	if round.HasCandidates() {
		if current, err = c.service.opts.CurrentImage(ctx); err != nil {
			return nil, err
		}
	}
	return c.core.Finish(round, current)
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
		c.core.Forget(batch)
	}
	return nil
}

// report publishes the result of a round.
func (c *collector) report(err error) {
	status := &storetag.DisklessCleanup{Deleted: c.deleted.Load()}
	status.Objects, status.Bytes, status.Oldest = c.core.Usage()
	if err != nil && c.service.ctx.Err() == nil {
		status.Error = err.Error()
	}
	if last := c.service.cleanup.Swap(status); status.Error != "" && (last == nil || last.Error == "") {
		c.service.opts.Logger.Warn("Cannot delete the unused objects of diskless topics, retrying", "error", err)
	}
}
