package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/backup/journal"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

func TestPointOmitsPartitionsAndOffsetsThatItDoesNotCover(t *testing.T) {
	withFixture(t, func(f *fixture) {
		formerLeader, added := cutOf("t", 0, 9), cutOf("t", 0, 9)
		formerLeader.LeaderEpoch--
		added.Partition.Partition = 1
		p := partOf(formerLeader, cutOf("t", 0, 2), added, cutOf("u", 0, 9), cutOf(kafka.SchemasTopic, 0, 9))
		p.groups = []group.Saved{savedGroup("g", "t", 1), savedGroup("h", "u", 1)}
		m := f.putPoint("own", p, newTopic("t", tiered), newTopic("u", plain), newTopic(kafka.SchemasTopic))
		m.Covered = append(m.Covered, "unknown")
		var c *content
		f.failEachOperation(func() (err error) {
			c, err = readContent(f.ctx, f.opts.Catalog, m)
			return err
		})
		equal(f.t, "partitions", fmt.Sprint(c.partitions), fmt.Sprint(p.partitions[1:2]))
		equal(f.t, "groups", c.groups, p.groups[:1])
	})
}

func TestRestoreImportsTopicsAboveTheirOldEpochs(t *testing.T) {
	c := &content{
		Manifest: &restorepoint.Manifest{},
		part:     partOf(cutOf("stored", 0, 1), cutOf("journaled", 0, 0), cutOf("empty", 0, 0)),
		image: newImage(t, newTopic(kafka.ConsumerOffsetsTopic, plain), newTopic(kafka.RemoteLogMetadataTopic),
			newTopic("stored", tiered, "leader.replication.throttled.replicas=*"), newTopic("journaled", diskless),
			newTopic("empty", plain), newTopic("local", plain), mirroring("local")),
	}
	plan := &journalPlan{
		nextProducerID: 7, settings: []metadata.Record{setting("journaled", "retention.ms=5")},
		tails: map[partitionID]journal.Tail{partitionIDOf("journaled"): {End: 1, LeaderEpoch: 8}},
	}
	image := newImage(t, c.topicRecords(defaultSettings(), 1, predecessors{}, plan))
	equal(t, "next producer ID", image.NextProducerID(), 7+producerIDGap)
	for name, want := range map[string]struct {
		epoch      kafka.LeaderEpoch
		hasRecords bool
		settings   string
	}{
		"stored":    {firstEpoch, true, "map[remote.storage.enable:true]"},
		"journaled": {8, true, "map[diskless.enable:true retention.ms:5]"},
		"empty":     {firstEpoch, false, "map[remote.storage.enable:true]"},
		"local":     {firstEpoch, false, "map[remote.storage.enable:false]"},
	} {
		p := image.Partition(kafka.TopicPartition{Topic: name})
		equal(t, name+": epoch", p.LeaderEpoch, want.epoch+leaderEpochGap)
		equal(t, name+": recovers", p.LeaderRecoveryState == metadata.LeaderRecovering, want.hasRecords)
		equal(t, name+": settings", fmt.Sprint(image.TopicConfig(name)), want.settings)
	}
	equal(t, "mirror", image.MirroredTopic("local").State, "")
	equal(t, "offsets topic", image.Topic(kafka.ConsumerOffsetsTopic), nil)
	equal(t, "its settings are imported", isImported(setting(kafka.ConsumerOffsetsTopic, plain)), false)
	equal(t, "remote metadata topic", image.Topic(kafka.RemoteLogMetadataTopic), nil)
	equal(t, "has schemas", image.Topic(kafka.SchemasTopic) != nil, true)
}

func TestSegmentIsKeptUnlessAFreshListingShowsThatNoPointNeedsIt(t *testing.T) {
	withFixture(t, func(f *fixture) {
		isKept := func(deleted time.Time) bool {
			return Kept(f.ctx, f.opts.Catalog)(partitionOf("t"), &remotemeta.Segment{UpdatedMs: deleted.UnixMilli()})
		}
		earlier := time.Now().Add(-time.Hour)
		equal(f.t, "no point", isKept(time.Now()), false)
		f.putPoint("own", part{})
		equal(f.t, "unlisted point", isKept(time.Now()), true)
		equal(f.t, "deleted before the point", isKept(earlier), false)
		listings := f.store.Stats().Requests[memstore.List]
		equal(f.t, "known point", isKept(time.Now()), true)
		equal(f.t, "listings", f.store.Stats().Requests[memstore.List], listings)
		f.failStore(memstore.List)
		equal(f.t, "failed listing", isKept(earlier), true)
	})
}

func TestReferencedSkipsOnlyIncompleteAndDeletedPoints(t *testing.T) {
	withFixture(t, func(f *fixture) {
		var newest *restorepoint.Manifest
		for end := range kafka.Offset(2) {
			cut := cutOf("t", 0, end+1)
			cut.Segments = []*remotemeta.Segment{{End: cut.End, State: remotemeta.CopyFinished}}
			newest = f.putPoint("own", partOf(cut), newTopic("t", tiered))
		}
		f.beginPoint()
		var ends []kafka.Offset
		list := func() error {
			ends = nil
			return Referenced(f.ctx, f.opts.Catalog, func(_ remotemeta.Partition, s *remotemeta.Segment) {
				ends = append(ends, s.End)
			})
		}
		f.failEachOperation(list)
		equal(f.t, "segments", ends, []kafka.Offset{2, 1})
		f.damage(newest, "part")
		checkError(f.t, "damaged part", list(), "wrong checksum")
		f.damage(newest, "manifest.json")
		checkError(f.t, "damaged manifest", list(), "cannot be used")
		equal(f.t, "damaged point counts as deleted", wasDeleted(f.ctx, f.opts.Catalog, newest.ID), false)
		must.OK(f.t, f.opts.Catalog.Delete(f.ctx, newest.ID))

		deleted := pointPrefix + f.putPoint("own", part{}).ID
		f.store.SetHook(func(_ context.Context, op memstore.Op, _ memstore.Phase) {
			if op.Key == deleted+"/metadata" {
				f.store.Remove(deleted + "/completed")
				f.store.Remove(deleted + "/manifest.json")
				f.store.Remove(op.Key)
			}
		})
		checkError(f.t, "concurrent deletion", list(), "")
		equal(f.t, "segments", ends, []kafka.Offset{1})
	})
}

func TestEachOwnerGetsItsOwnBandOfProducerIDs(t *testing.T) {
	former := predecessors{2, tiering.UsedNumbers{ProducerID: 5}}
	equal(t, "band", former.firstProducerID(7), 5+2*producerIDBand)
	equal(t, "gap", former.firstProducerID(3*producerIDBand), 3*producerIDBand+producerIDGap)
}

func TestSchemaGapIsAboveAllUsedIDs(t *testing.T) {
	const highest = math.MaxInt32 - 2*schemaIDBand
	for value, want := range map[string]schemaGap{
		`malformed`:                           {3 * schemaIDBand, 3},
		`{"id":7}`:                            {7 + 3*schemaIDBand, 3},
		`{"highestIds":{".a":8}}`:             {8 + 3*schemaIDBand, 3},
		`{"usedIds":9,"formerOwners":1}`:      {9 + 2*schemaIDBand, 3},
		gapWithThreeFormerOwners(highest):     {highest + schemaIDBand, 3},
		gapWithThreeFormerOwners(highest + 1): {},
	} {
		var got schemaGap
		for _, r := range withSchemaGap([]copiedRecord{{value: []byte(value)}}, 3, 0)[1:] {
			must.OK(t, json.Unmarshal(r.value, &got))
		}
		equal(t, value, got, want)
	}
}

func gapWithThreeFormerOwners(used int) string {
	return fmt.Sprintf(`{"usedIds":%d,"formerOwners":3}`, used)
}
