package tiering

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func TestObjectsAreDeletedAfterTheDelayUnlessARestorePointKeepsThem(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.upload("a1 | b1 | c1 |")
		f.alter(func(c *config.Topic) { c.FileDeleteDelayMs = 10 })
		f.ok(f.log.IncrementLogStartOffset(2))
		var keptErr error
		f.m.opts.Kept = func(context.Context) (func(remotemeta.Partition, *remotemeta.Segment) bool, error) {
			return func(_ remotemeta.Partition, s *remotemeta.Segment) bool { return s.Start == 0 }, keptErr
		}
		purge := f.term().purge
		f.wantError(f.whileRefused(kmsg.Produce, purge), "write to")
		keptErr = errInjected // The restore points are not read until a segment is due.
		f.ok(purge(f.t.Context()))
		sleep(9 * time.Millisecond)
		f.ok(purge(f.t.Context()))
		sleep(time.Millisecond)
		f.wantIs(purge(f.t.Context()), errInjected)
		keptErr = nil
		f.want("segments that await deletion", f.term().status().DeleteLagSegments, 2)
		f.want("bytes that await deletion", f.term().status().DeleteLagBytes, 2*batchSize)

		objects := f.store.Keys()
		f.without(ownerKey(1), func() { f.wantIs(purge(f.t.Context()), errWrongStore) })
		f.failStore(memstore.Delete, "")
		f.wantIs(purge(f.t.Context()), memstore.ErrInjected)
		f.want("objects after the failures", f.store.Keys(), objects)
		f.repairStore()
		f.wantError(f.whileRefused(kmsg.Produce, purge), "write to")
		f.wantTier("0-1:deleting 1-2:deleting 2-3")

		f.maintain()
		f.wantTier("0-1:deleting 2-3")
		f.want("segments that await deletion", f.term().status().DeleteLagSegments, 0)
	})
}

func TestFormerLeaderStartsNoDeletion(t *testing.T) {
	withTopic(t, func(f *fixture) {
		former := f.term()
		f.upload("a1 | b1 |")
		f.ok(f.log.IncrementLogStartOffset(1))
		f.produce("elect")
		f.disableTier()
		f.want("deletions", ranges(former.deletions(must.Get(former.state())(f.t))), "0-1")
		f.wantIs(former.purge(f.t.Context()), errSuperseded)
		f.wantTier("0-1 1-2")
	})
}

func TestDisabledTierWaitsForAReplicaOutsideTheISR(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.upload("a1 |")
		f.disableTier()
		change := metadata.NewPartitionChange(1, 0, f.r.TopicID())
		change.Replicas = []kafka.NodeID{1, 2}
		change.Directories = make([]kafka.UUID, 2)
		f.Apply(change)
		f.maintain()
		f.wantTier("0-1")
		f.want("segments that await deletion", f.term().status().DeleteLagSegments, 1)
	})
}

func TestSegmentsAreDeletedOnlyIfTheirTopicIsKnownToBeGone(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.configure(func(c *config.Broker) { c.TopicDefaults = &config.Topic{} })
		f.upload("a1 |")
		predecessor := remotemeta.Partition{Topic: topicName, TopicID: kafka.NewUUID()}
		created := remotemeta.Partition{Topic: "new", TopicID: replicatest.TopicID("new")}
		f.add(predecessor, remote(0, 1, 0, 0))
		f.add(created, remote(0, 1, 0, 0))
		purge := func(wantSegments int) error {
			f.t.Helper()
			err := f.m.purgeDeletedTopics(f.t.Context())
			f.want("segments", f.m.Load().Segments, wantSegments)
			return err
		}
		f.m.opts.CurrentImage = func(context.Context) (*metadata.Image, error) { return nil, errInjected }
		f.wantIs(purge(3), errInjected)
		f.m.opts.Restoring = func() bool { return true }
		f.ok(purge(3))
		f.m.opts.Restoring = func() bool { return false }
		f.configure(func(c *config.Broker) { c.Store.ReadOnly = true })
		f.ok(purge(3))
		f.configure(func(c *config.Broker) { c.Store.ReadOnly = false })
		f.Elect(kafka.RemoteLogMetadataTopic, kafka.NoNode)
		f.ok(purge(3))
		f.Elect(kafka.RemoteLogMetadataTopic, replicatest.NodeID)

		f.m.opts.CurrentImage = func(context.Context) (*metadata.Image, error) {
			f.Create("new", nil, 0)
			return f.Replicas.Image(), nil
		}
		f.failStore(memstore.Delete, "")
		f.wantIs(purge(3), memstore.ErrInjected)
		f.repairStore()
		f.m.opts.CurrentImage = nil // A deletion that has started needs no confirmation.
		f.ok(purge(2))
		f.want("segments of the new topic", ranges(f.m.segments(created)), "0-1")
		f.wantTier("0-1")
	})
}
