package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/tiering"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	// loadTimeout limits the duration of Load.
	loadTimeout = 2 * time.Minute
	// loadPollInterval is the delay while Load waits for a coordinator or for replication.
	loadPollInterval = 10 * time.Millisecond
	// concurrentGroups is the number of groups that a broker restores at the same time.
	concurrentGroups = 64
)

// Load makes a broker import the schemas and the group offsets of the partitions that it leads. It is idempotent, and
// is accepted only in the last stage of a restore.
var Load = storetag.Method[LoadArgs, struct{}]{Name: "restore-load", Permission: kmsg.ACLOperationClusterAction}

// LoadArgs are the arguments of Load.
type LoadArgs struct {
	// MetadataOffset is the offset up to which the broker must have applied the metadata.
	MetadataOffset kafka.Offset `json:"metadataOffset"`
}

var errNotRestoring = kafka.Errorf(kerr.InvalidRequest, "The cluster is not importing offsets and schemas.")

// Load implements the method Load.
func (s *Service) Load(ctx context.Context, args LoadArgs) (struct{}, error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	if err := s.opts.Metadata.WaitOffset(ctx, args.MetadataOffset); err != nil {
		return struct{}{}, err
	}
	if err := s.restoring.loading.Acquire(ctx, 1); err != nil {
		return struct{}{}, err
	}
	defer s.restoring.loading.Release(1)
	return struct{}{}, s.load(ctx, s.opts.Replicas.Image())
}

func (s *Service) load(ctx context.Context, image *metadata.Image) error {
	state := image.Restore()
	if state.Stage != metadata.RestoreHasTopics {
		return errNotRestoring
	}
	if err := s.checkAgreement(image); err != nil {
		return err
	}
	c, err := s.read(ctx, state.Point)
	if err != nil {
		return err
	}
	// The store has been taken over. This call only makes this broker notice that at once.
	if err := s.opts.Tier.TakeOver(ctx); err != nil {
		return err
	}
	leads := func(tp kafka.TopicPartition) bool {
		p := image.Partition(tp)
		return p != nil && p.Leader == s.opts.NodeID
	}
	if err := s.checkLogEnds(c.partitions, leads); err != nil {
		return err
	}
	for _, copied := range c.schemas {
		if tp := (kafka.TopicPartition{Topic: kafka.SchemasTopic, Partition: copied.partition}); leads(tp) {
			if err := s.loadRecords(ctx, tp, image.Partition(tp).LeaderEpoch, copied.records); err != nil {
				return fmt.Errorf("import %v: %w", tp, err)
			}
		}
	}
	cuts := indexPartitions(c.partitions)
	loads, loadCtx := errgroup.WithContext(ctx)
	loads.SetLimit(concurrentGroups)
	for _, g := range c.groups {
		if leads(s.opts.Groups.PartitionOf(g.Group)) {
			loads.Go(func() error { return s.loadGroup(loadCtx, clampOffsets(g, cuts)) })
		}
	}
	if err := loads.Wait(); err != nil {
		return err
	}
	return s.flush(ctx)
}

// checkLogEnds returns an error if a partition that this broker leads lacks records of the point.
func (s *Service) checkLogEnds(partitions []tiering.CutPartition, leads func(kafka.TopicPartition) bool) error {
	var short []kafka.TopicPartition
	for _, p := range partitions {
		if tp := (kafka.TopicPartition{Topic: p.Topic, Partition: p.Partition.Partition}); leads(tp) {
			if r, err := s.opts.Replicas.Replica(tp); err != nil || r.Log().LogEndOffset() < p.End {
				short = append(short, tp)
			}
		}
	}
	return partitionsError("these partitions do not have all records of the restore point", short)
}

// loadRecords appends the records that a partition lacks, and waits until they are committed. Nothing else writes to
// the partition, so its log end offset is the number of records that an earlier call has appended.
func (s *Service) loadRecords(
	ctx context.Context, tp kafka.TopicPartition, epoch kafka.LeaderEpoch, records []copiedRecord,
) error {
	r, err := s.opts.Replicas.Replica(tp)
	if err != nil {
		return err
	}
	log, end := replica.CoordinatorLog{Manager: s.opts.Replicas}, kafka.Offset(len(records))
	for _, copied := range records[min(r.Log().LogEndOffset(), end):] {
		batch := record.NewBuilder(record.NewOptions(0))
		batch.Append(copied.timestampMs, copied.key, copied.value, copied.headers...)
		if _, err := log.Append(tp, epoch, batch.Build()); err != nil {
			return err
		}
	}
	for log.HighWatermark(tp) < end {
		if err := errors.Join(log.CheckAppend(tp, epoch), pause.For(ctx, loadPollInterval)); err != nil {
			return err
		}
	}
	return nil
}

// clampOffsets returns the offsets of a group with none beyond the restored records. A client can commit any offset, so
// such offsets occur although they were saved before the cut.
func clampOffsets(g group.Saved, cuts map[partitionID]tiering.CutPartition) group.Saved {
	clamped := group.Saved{Group: g.Group, IsShare: g.IsShare}
	for _, o := range g.Offsets {
		cut, isCovered := cuts[partitionID{o.TopicID, o.Partition}]
		if o.Offset > cut.End {
			o.Offset, o.LeaderEpoch = cut.End, kafka.NoLeaderEpoch
		}
		if isCovered {
			clamped.Offsets = append(clamped.Offsets, o)
		}
	}
	return clamped
}

func (s *Service) loadGroup(ctx context.Context, g group.Saved) error {
	for {
		// Another broker may have completed the restore, and clients may be using the group.
		if s.opts.Metadata.Image().Restore().Stage != metadata.RestoreHasTopics {
			return errNotRestoring
		}
		err := s.opts.Groups.Restore(ctx, g)
		if err == nil {
			return nil
		}
		if !errors.Is(err, kerr.CoordinatorLoadInProgress) || pause.For(ctx, loadPollInterval) != nil {
			return fmt.Errorf("import the offsets of the group %q: %w", g.Group, err)
		}
	}
}

// flush syncs this broker's replicas of the imported state to disk. The controller syncs each stage of the restore, so
// after a power failure a single node could otherwise be in a stage whose preconditions it has lost.
func (s *Service) flush(ctx context.Context) error {
	for _, r := range s.opts.Replicas.Replicas() {
		if topic := r.TopicPartition().Topic; isRebuilt(topic) || topic == kafka.SchemasTopic {
			if err := r.Log().Flush(ctx, r.Log().LogEndOffset()); err != nil {
				return fmt.Errorf("sync %v: %w", r.TopicPartition(), err)
			}
		}
	}
	return nil
}
