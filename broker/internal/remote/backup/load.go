package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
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

// These methods are idempotent, and are accepted only in the last stage of a restore.
var (
	// FindShort returns the partitions that a broker leads and that lack records of the point.
	FindShort = rpc.Method[LoadArgs, []ShortPartition]{Name: "restore-find-short"}
	// Load makes a broker import the schemas and the group offsets of the partitions that it leads.
	Load = rpc.Method[LoadArgs, struct{}]{Name: "restore-load"}
)

// LoadArgs are the arguments of FindShort and Load.
type LoadArgs struct {
	// MetadataOffset is the offset up to which the broker must have applied the metadata.
	MetadataOffset kafka.Offset `json:"metadataOffset"`
	// Short holds the results of FindShort from all brokers. Only Load uses it.
	Short []ShortPartition `json:"short,omitempty"`
}

// ShortPartition is a restored partition whose log ends before the offset in the restore point.
type ShortPartition struct {
	kafka.TopicPartition
	End kafka.Offset `json:"end"`
}

var errNotRestoring = kafka.Errorf(kerr.InvalidRequest, "The cluster is not importing offsets and schemas.")

// prepareLoad returns the metadata and the point for FindShort and Load.
func (s *Service) prepareLoad(ctx context.Context, args LoadArgs) (*metadata.Image, *content, error) {
	if err := s.opts.Metadata.WaitOffset(ctx, args.MetadataOffset); err != nil {
		return nil, nil, err
	}
	image := s.opts.Replicas.Image()
	if image.Restore().Stage != metadata.RestoreHasTopics {
		return nil, nil, errNotRestoring
	}
	if err := s.checkAgreement(image); err != nil {
		return nil, nil, err
	}
	c, err := s.read(ctx, image.Restore().Point)
	return image, c, err
}

func (s *Service) leads(image *metadata.Image, tp kafka.TopicPartition) bool {
	p := image.Partition(tp)
	return p != nil && p.Leader == s.opts.NodeID
}

// FindShort implements the method FindShort.
func (s *Service) FindShort(ctx context.Context, args LoadArgs) (short []ShortPartition, _ error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	image, c, err := s.prepareLoad(ctx, args)
	if err != nil {
		return nil, err
	}
	for _, p := range c.partitions {
		tp := kafka.TopicPartition{Topic: p.Topic, Partition: p.Partition.Partition}
		if !s.leads(image, tp) {
			continue
		}
		r, err := s.opts.Replicas.Replica(tp)
		if err != nil {
			return nil, fmt.Errorf("partition %v: %w", tp, err)
		}
		// The restored records end where the first new leader epoch begins. Abort markers may follow them.
		end, epochs := r.Log().LogEndOffset(), r.Log().Epochs()
		if i := slices.IndexFunc(epochs, func(e leaderepoch.Entry) bool { return e.Epoch > p.LeaderEpoch }); i >= 0 {
			end = epochs[i].StartOffset
		}
		if end < p.End {
			short = append(short, ShortPartition{tp, end})
		}
	}
	return short, nil
}

// Load implements the method Load.
func (s *Service) Load(ctx context.Context, args LoadArgs) (struct{}, error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	if err := s.restoring.loading.Acquire(ctx, 1); err != nil {
		return struct{}{}, err
	}
	defer s.restoring.loading.Release(1)
	return struct{}{}, s.load(ctx, args)
}

func (s *Service) load(ctx context.Context, args LoadArgs) error {
	image, c, err := s.prepareLoad(ctx, args)
	if err != nil {
		return err
	}
	// The store has been taken over. This call only makes this broker notice that at once.
	if err := s.opts.Tier.TakeOver(ctx, s.checkOldClusterStopped); err != nil {
		return err
	}
	schemas, err := s.schemasWithTail(ctx, c, image)
	if err != nil {
		return err
	}
	for partition, records := range c.schemasToLoad(schemas, s.opts.Tier.FormerOwners()) {
		if tp := (kafka.TopicPartition{Topic: kafka.SchemasTopic, Partition: partition}); s.leads(image, tp) {
			if err := s.loadRecords(ctx, tp, image.Partition(tp).LeaderEpoch, records); err != nil {
				return fmt.Errorf("import %v: %w", tp, err)
			}
		}
	}
	plan, err := s.planJournal(ctx, c, image.Restore())
	if err != nil {
		return err
	}
	limits := c.offsetLimits(plan, args.Short)
	loads, loadCtx := errgroup.WithContext(ctx)
	loads.SetLimit(concurrentGroups)
	for _, g := range c.groups {
		if s.leads(image, s.opts.Groups.PartitionOf(g.Group)) {
			loads.Go(func() error { return s.loadGroup(loadCtx, clampOffsets(g, limits)) })
		}
	}
	if err := loads.Wait(); err != nil {
		return err
	}
	return s.flush(ctx)
}

// offsetRange holds the lowest and the highest offset that a restored group can have in a partition.
type offsetRange struct{ lowest, highest kafka.Offset }

// offsetLimits returns the range of each partition, from its log start offset in the journal to its end in the point.
func (c *content) offsetLimits(plan *journalPlan, short []ShortPartition) map[partitionID]offsetRange {
	limits := make(map[partitionID]offsetRange, len(c.partitions))
	for _, p := range c.partitions {
		id := partitionID{p.TopicID, p.Partition.Partition}
		start := plan.tails[id].LogStart
		limits[id] = offsetRange{start, max(start, p.End)}
	}
	for _, p := range short {
		if t := c.image.Topic(p.Topic); t != nil {
			limits[partitionID{t.ID, p.Partition}] = offsetRange{highest: p.End}
		}
	}
	return limits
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
	log, end := replica.CoordinatorLog{Replicas: s.opts.Replicas}, kafka.Offset(len(records))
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
// such offsets occur although they were saved before the cut. It also raises the offsets that the journal has put
// below the log start, because auto.offset.reset=latest would skip all remaining records.
func clampOffsets(g group.Saved, limits map[partitionID]offsetRange) group.Saved {
	clamped := group.Saved{Group: g.Group, IsShare: g.IsShare}
	for _, o := range g.Offsets {
		limit, isCovered := limits[partitionID{o.TopicID, o.Partition}]
		if nearest := min(max(o.Offset, limit.lowest), limit.highest); o.Offset >= 0 && o.Offset != nearest {
			o.Offset = nearest
			o.LeaderEpoch = kafka.NoLeaderEpoch
		}
		if o.ShareState != nil {
			o.ShareState = new(o.ShareState.Below(limit.highest))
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
