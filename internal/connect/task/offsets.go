package task

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/kafka"
)

// storedOffsets is the offsets of a connector, wherever they are stored.
type storedOffsets interface {
	load(ctx context.Context) ([]connect.Offset, error)
	// resetList returns the partitions whose offsets a reset deletes, with nil offsets.
	resetList(ctx context.Context) ([]connect.Offset, error)
	// edit checks offsets, calls approve, and then stores them.
	edit(ctx context.Context, offsets []connect.Offset, approve func() error) error
}

// withOffsets calls use with the offsets of a connector.
func (l *Local) withOffsets(spec Spec, use func(*job, storedOffsets) error) (err error) {
	defer spec.redactError(&err)
	j, err := l.newJob(spec, true)
	if err != nil {
		return fmt.Errorf("the configuration is invalid: %w", err)
	}
	if j.Kind == catalog.Sink {
		cl, err := j.newClient("consumer")
		if err != nil {
			return err
		}
		defer cl.Close()
		return use(j, &groupOffsets{j, cl})
	}
	p, err := j.newProducer()
	if err != nil {
		return err
	}
	defer p.client.Close()
	store, err := j.newOffsetStore(p)
	if err != nil {
		return err
	}
	defer store.close()
	return use(j, store)
}

// Offsets implements Runner.
func (l *Local) Offsets(ctx context.Context, spec Spec) (offsets []connect.Offset, _ error) {
	err := l.withOffsets(spec, func(_ *job, stored storedOffsets) (err error) {
		offsets, err = stored.load(ctx)
		return err
	})
	return offsets, err
}

// EditOffsets implements Runner.
func (l *Local) EditOffsets(ctx context.Context, spec Spec, offsets []connect.Offset) error {
	return l.withOffsets(spec, func(j *job, stored storedOffsets) (err error) {
		if offsets == nil {
			if offsets, err = stored.resetList(ctx); err != nil {
				return err
			}
		}
		return stored.edit(ctx, offsets, func() error {
			if editor, ok := j.Connector().(connect.OffsetEditor); ok {
				if err := editor.EditOffsets(ctx, spec.Connector, offsets); err != nil {
					return fmt.Errorf("%w: %w", ErrInvalidOffsets, err)
				}
			}
			return nil
		})
	})
}

func (s *offsetStore) resetList(ctx context.Context) ([]connect.Offset, error) {
	offsets, err := s.load(ctx)
	for i := range offsets {
		offsets[i].Offset = nil
	}
	return offsets, err
}

func (s *offsetStore) edit(ctx context.Context, offsets []connect.Offset, approve func() error) error {
	if _, err := s.load(ctx); err != nil { // This finds the stored keys.
		return err
	}
	records, err := s.records(offsets)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidOffsets, err)
	}
	if err := approve(); err != nil {
		return err
	}
	if err := s.prepare(ctx); err != nil {
		return err
	}
	// Change the copy first. A deleted offset that remained in it would return after compaction.
	if s.backup != nil {
		if err := s.backup.write(ctx, records); err != nil {
			return err
		}
	}
	return s.primary.write(ctx, records)
}

// DivergedField is true in the offset of a sink's partition while the sink waits for an operator to set that offset.
const DivergedField = "diverged"

// groupOffsets is the offsets of a sink, which its consumer group stores.
type groupOffsets struct {
	job    *job
	client *kgo.Client
}

func sinkOffset(topic string, partition int32) connect.Offset {
	return connect.Offset{Partition: map[string]any{"kafka_topic": topic, "kafka_partition": int64(partition)}}
}

func (g *groupOffsets) load(ctx context.Context) ([]connect.Offset, error) {
	if err := g.job.authorizeGroup(ctx); err != nil {
		return nil, err
	}
	committed, err := kadm.NewClient(g.client).FetchOffsets(ctx, g.job.group())
	if err = cmp.Or(err, committed.Error()); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, explainKafka(err, "cannot read the offsets of the group %s", g.job.group())
	}
	offsets := []connect.Offset{}
	for _, c := range committed.Sorted() {
		offset := sinkOffset(c.Topic, c.Partition)
		offset.Offset = map[string]any{"kafka_offset": c.At}
		if parseCommit(c.At, c.LeaderEpoch, c.Metadata).Stopped != "" {
			offset.Offset[DivergedField] = true
		}
		offsets = append(offsets, offset)
	}
	return offsets, nil
}

// resetList includes the partitions without a committed offset, because the target may have stored one.
func (g *groupOffsets) resetList(ctx context.Context) ([]connect.Offset, error) {
	offsets, err := g.load(ctx)
	if err != nil {
		return nil, err
	}
	topics, _, err := g.job.findTopics(ctx, g.client)
	if err != nil {
		return nil, err
	}
	listed := map[string]bool{}
	for i := range offsets {
		offsets[i].Offset, listed[offsets[i].Key()] = nil, true
	}
	topics.EachPartition(func(p kadm.PartitionDetail) {
		if offset := sinkOffset(p.Topic, p.Partition); !listed[offset.Key()] {
			offsets = append(offsets, offset)
		}
	})
	return offsets, nil
}

func (g *groupOffsets) edit(ctx context.Context, offsets []connect.Offset, approve func() error) error {
	changed, deleted := kadm.Offsets{}, kadm.TopicsSet{}
	for i, offset := range offsets {
		topic, _ := offset.Partition["kafka_topic"].(string)
		partition, hasPartition := asCount(offset.Partition["kafka_partition"], math.MaxInt32)
		at, hasOffset := asCount(offset.Offset["kafka_offset"], math.MaxInt64)
		if topic == "" || !hasPartition || !hasOffset && offset.Offset != nil {
			return fmt.Errorf(`%w: the offsets of a sink must have the form {"partition": {"kafka_topic": "orders", `+
				`"kafka_partition": 0}, "offset": {"kafka_offset": 100}}, or the offset null`, ErrInvalidOffsets)
		}
		// OffsetDelete has a 16-bit length for the name. After an overflow, the broker would read the rest of the name
		// as further topics, which have not been authorized.
		if err := kafka.ValidateTopicName(topic); err != nil {
			return fmt.Errorf("%w: %w", ErrInvalidOffsets, err)
		}
		if err := g.job.authorizeTopic(ctx, kmsg.ACLOperationRead, topic); err != nil {
			return fmt.Errorf("%w: %w", ErrInvalidOffsets, err)
		}
		offsets[i] = sinkOffset(topic, int32(partition))
		if hasOffset {
			offsets[i].Offset = map[string]any{"kafka_offset": at}
			changed.AddOffset(topic, int32(partition), at, -1)
		} else {
			deleted.Add(topic, int32(partition))
		}
	}
	if err := g.ensureEmpty(ctx); err != nil {
		return err
	}
	if err := approve(); err != nil {
		return err
	}
	if err := g.job.forgetOrigins(ctx, offsets); err != nil {
		return err
	}
	admin := kadm.NewClient(g.client)
	if len(changed) > 0 {
		if err := admin.CommitAllOffsets(ctx, g.job.group(), changed); err != nil {
			return fmt.Errorf("%w: %w", ErrInvalidOffsets, client.ExplainError(err, ""))
		}
	}
	if len(deleted) == 0 {
		return nil
	}
	results, err := admin.DeleteOffsets(ctx, g.job.group(), deleted)
	results.EachError(func(_ string, _ int32, partitionErr error) {
		if !errors.Is(partitionErr, kerr.UnknownTopicOrPartition) {
			err = cmp.Or(err, partitionErr)
		}
	})
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil
	}
	return explainKafka(err, "cannot delete the offsets of the group %s", g.job.group())
}

// ensureEmpty evicts the tasks that were killed before they could leave the group, and checks that no member is left.
func (g *groupOffsets) ensureEmpty(ctx context.Context) error {
	if err := g.job.authorizeGroup(ctx); err != nil {
		return err
	}
	var dead []string
	for _, member := range g.job.members(ctx, g.client) {
		if _, ok := g.job.taskIndex(member); ok {
			dead = append(dead, member.MemberID)
		}
	}
	if err := g.job.evict(ctx, g.client, dead...); err != nil {
		return explainKafka(err, "cannot remove the stopped tasks from the group %s", g.job.group())
	}
	if len(g.job.members(ctx, g.client)) > 0 {
		return fmt.Errorf("%w: the group %s still has members. Stop them, and try again",
			ErrInvalidOffsets, g.job.group())
	}
	return nil
}

// asCount converts an integer or its decimal text, and reports whether it is between 0 and limit.
func asCount(value any, limit int64) (int64, bool) {
	n, err := strconv.ParseInt(fmt.Sprint(value), 10, 64)
	return n, err == nil && n >= 0 && n <= limit
}
