//go:build synctests

package nodes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/backup"
	objects "moldau.dev/moldau/broker/internal/remote/tiering/layout"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

// objectLayout names the objects of a segment. The first one holds the batches unchanged.
var objectLayout = objects.NewAiven(nil)

// catalog is the simulation's own copy of __remote_log_metadata, which it reads from the logs of the leaders.
type catalog struct {
	mu    sync.Mutex // mu guards the fields below.
	index remotemeta.Index
	next  map[int32]kafka.Offset
	// starts holds the highest log start offset that any replica of each partition has had.
	starts map[remotemeta.Partition]kafka.Offset
}

func newCatalog() *catalog {
	return &catalog{next: map[int32]kafka.Offset{}, starts: map[remotemeta.Partition]kafka.Offset{}}
}

// forgetStarts allows the log start offsets to decrease.
func (x *catalog) forgetStarts() {
	x.mu.Lock()
	defer x.mu.Unlock()
	clear(x.starts)
}

// readCatalog calls read with all committed metadata. It returns false and the reason if that is unavailable.
func (c *cluster) readCatalog(read func(*catalog) error) (available bool, err error) {
	c.catalog.mu.Lock()
	defer c.catalog.mu.Unlock()
	topic := c.image().Topic(kafka.RemoteLogMetadataTopic)
	if topic == nil {
		return false, fmt.Errorf("%s does not exist", kafka.RemoteLogMetadataTopic)
	}
	for id, p := range topic.Partitions() {
		if err := c.followCatalog(id, p); err != nil {
			return false, fmt.Errorf("read %s-%d: %w", topic.Name, id, err)
		}
	}
	return true, read(c.catalog)
}

func (c *cluster) followCatalog(partition int32, p *metadata.Partition) error {
	if p.Leader == kafka.NoNode {
		return errors.New("there is no leader")
	}
	r, err := c.machines[p.Leader-1].replica(
		kafka.TopicPartition{Topic: kafka.RemoteLogMetadataTopic, Partition: partition})
	if err != nil {
		return err
	}
	end, err := r.CommittedEnd(p.LeaderEpoch)
	for err == nil && c.catalog.next[partition] < end {
		err = c.catalog.replay(partition, r.Log(), end)
	}
	return err
}

func (x *catalog) replay(partition int32, log *storage.Log, end kafka.Offset) error {
	slice, err := log.Read(x.next[partition], math.MaxInt32, end, true)
	if err != nil {
		return err
	}
	defer slice.Release()
	data := make([]byte, slice.Size)
	if _, err := slice.ReadAt(data, 0); err != nil || len(data) == 0 {
		return errors.Join(errors.New("cannot read the committed records"), err)
	}
	for b, err := range record.Batches(data) {
		if err != nil {
			return err
		}
		for r, err := range b.Records(record.DefaultMaxDecompressed) {
			if err != nil {
				return err
			}
			decoded, _, err := remotemeta.Decode(r.Value)
			if err != nil {
				return err
			}
			x.index.Apply(decoded)
		}
		x.next[partition] = b.NextOffset()
	}
	return nil
}

func remoteID(r *replica.Replica) remotemeta.Partition {
	tp := r.TopicPartition()
	return remotemeta.Partition{Topic: tp.Topic, TopicID: r.TopicID(), Partition: tp.Partition}
}

func (x *catalog) view(r *replica.Replica) *remotemeta.View {
	return remotemeta.NewView(x.index.Segments(remoteID(r)), r.Log().Epochs())
}

// checkTier checks the invariants of tiered storage, unless its metadata is unavailable. All other goroutines must be
// blocked.
func (c *cluster) checkTier() error {
	available, err := c.readCatalog(func(x *catalog) error {
		return errors.Join(c.checkObjects(x), c.checkCovered(x), c.checkReferences(x))
	})
	if !available {
		return nil
	}
	return err
}

// checkObjects checks that every finished segment has its objects.
func (c *cluster) checkObjects(x *catalog) error {
	keys := c.bucket.Keys()
	for id, segments := range x.index.All() {
		for _, s := range segments {
			for _, key := range objectLayout.Keys(id, s) {
				if _, exists := slices.BinarySearch(keys, key.Name); !exists && s.State == remotemeta.CopyFinished {
					return fmt.Errorf("an object is lost: %s of the finished segment %+v", key.Name, *s)
				}
			}
		}
	}
	return nil
}

// checkCovered checks that finished segments have all records that an in-sync replica has removed from disk.
func (c *cluster) checkCovered(x *catalog) error {
	var inSync []*replica.Replica
	var hosts []*machine
	image := c.image()
	for _, m := range c.brokers {
		parts, serves := m.components()
		if !serves {
			continue
		}
		for _, r := range parts.Replicas.Replicas() {
			id, log := remoteID(r), r.Log()
			x.starts[id] = max(x.starts[id], log.LogStartOffset())
			if t := image.Topic(id.Topic); t != nil && t.ID == id.TopicID && log.Offline() == nil &&
				log.HasOffloaded() && slices.Contains(t.Partition(id.Partition).ISR, m.id) {
				inSync, hosts = append(inSync, r), append(hosts, m)
			}
		}
	}
	for i, r := range inSync {
		id, local := remoteID(r), r.Log().LocalLogStartOffset()
		if end := x.view(r).End(x.starts[id]); end < local {
			return fmt.Errorf("offloaded records are lost: %v has %v on disk from offset %d, and the tier has [%d, %d)",
				hosts[i], id, local, x.starts[id], end)
		}
	}
	return nil
}

// readOffloaded returns the batches of a replica from an offset up to its local log start offset.
func (c *cluster) readOffloaded(r *replica.Replica, from, local kafka.Offset) (all []byte, err error) {
	_, err = c.readCatalog(func(x *catalog) error {
		view := x.view(r)
		if end := view.End(from); end < local {
			return fmt.Errorf("the tier has [%d, %d), and the disk begins at offset %d", from, end, local)
		}
		for _, piece := range view.Between(from, local) {
			data, _ := c.bucket.Get(objectLayout.Keys(remoteID(r), piece.Segment)[0].Name)
			for b, err := range record.Batches(data) {
				if err != nil {
					return err
				}
				if b.IsReference() {
					return fmt.Errorf("the tier has a reference at offset %d", b.BaseOffset())
				}
				if b.NextOffset() > piece.From && b.BaseOffset() < min(piece.To, local) {
					all = append(all, b...)
				}
			}
		}
		return nil
	})
	return all, err
}

// tierSettleBound is the time that the tier of an idle cluster may take to settle. A leader aborts the uploads of its
// predecessors only after a minute.
const tierSettleBound = time.Minute + recoveryBound

// verifyTier checks the store of an idle cluster.
func (c *cluster) verifyTier() {
	var orphans []string
	var referenced map[kafka.UUID]bool
	c.awaitWithin(tierSettleBound, (*cluster).allServing, func(*cluster) error {
		referenced = map[kafka.UUID]bool{}
		return backup.Referenced(c.ctx, restorepoint.NewCatalog(c.bucket.Store),
			func(_ remotemeta.Partition, s *remotemeta.Segment) { referenced[s.ID] = true })
	}, func(*cluster) error {
		_, err := c.readCatalog(func(x *catalog) error {
			orphans = c.orphans(x, referenced)
			return errors.Join(c.checkUploaded(x), c.checkPurged(x), c.checkOrphans(orphans))
		})
		return err
	})
	time.Sleep(c.tier.listDelay)
	c.await(func(*cluster) error { return c.runStoreCheck(len(orphans)) })
	totals.objects.Add(int64(c.bucket.Stats().Requests["create"]))
}

// checkUploaded checks that the tier has the closed segments of all leaders.
func (c *cluster) checkUploaded(x *catalog) error {
	return c.eachPartition(func(tp kafka.TopicPartition, p *metadata.Partition) error {
		if p.Leader == kafka.NoNode {
			return errors.New("there is no leader")
		}
		r, err := c.machines[p.Leader-1].replica(tp)
		if err != nil || !r.Log().IsTiered() {
			return err
		}
		if end, closed := x.view(r).End(r.Log().LogStartOffset()), r.Log().ActiveBaseOffset(); end < closed {
			return fmt.Errorf("the tier ends at offset %d, and the closed segments at %d", end, closed)
		}
		return nil
	})
}

// checkPurged checks that the metadata has only segments that a partition needs, or that a restore point may keep.
func (c *cluster) checkPurged(x *catalog) error {
	isLive := func(s *remotemeta.Segment) bool { return s.State != remotemeta.DeleteStarted }
	for id, segments := range x.index.All() {
		if c.tier.backups && !slices.ContainsFunc(segments, isLive) {
			continue
		}
		t, leader := c.image().Topic(id.Topic), c.leader(id.Topic, id.Partition)
		if t == nil || t.ID != id.TopicID || leader == nil {
			return fmt.Errorf("%v is deleted or has no leader, and has %d segments", id, len(segments))
		}
		r, err := leader.replica(kafka.TopicPartition{Topic: id.Topic, Partition: id.Partition})
		if err != nil {
			return err
		}
		view := x.view(r)
		unneeded := slices.Concat(view.Unfinished, view.Superseded)
		if !c.tier.backups {
			unneeded = append(unneeded, view.Deleting...)
		}
		for _, piece := range view.Pieces {
			if piece.End <= r.Log().LogStartOffset() {
				unneeded = append(unneeded, piece.Segment)
			}
		}
		if len(unneeded) > 0 {
			return fmt.Errorf("%v still has the segment %+v", id, *unneeded[0])
		}
	}
	return nil
}

// orphans returns the keys of the segment objects that neither the metadata nor a restore point refers to.
func (c *cluster) orphans(x *catalog, referenced map[kafka.UUID]bool) []string {
	known := maps.Clone(referenced)
	for _, segments := range x.index.All() {
		for _, s := range segments {
			known[s.ID] = true
		}
	}
	return slices.DeleteFunc(c.bucket.Keys(), func(key string) bool {
		id, ok := objectLayout.SegmentID(key)
		return !ok || known[id]
	})
}

// checkOrphans accepts an orphan only if its process has exited, and therefore could not delete it.
func (c *cluster) checkOrphans(keys []string) error {
	for _, key := range keys {
		creator, _ := c.bucket.creators.Load(key)
		for _, m := range c.brokers {
			if p, _ := m.current(); p == creator {
				return fmt.Errorf("%v has left the orphan %s", m, key)
			}
		}
	}
	return nil
}

// runStoreCheck does what 'moldau store check' does, which must find no damage and all orphans.
func (c *cluster) runStoreCheck(orphans int) error {
	broker := c.brokers[0]
	_, err := callBroker(c, broker, storetag.StartCheck, storetag.CheckArgs{Verify: true})
	for err == nil && pause(c.ctx, time.Second) {
		var status storetag.BrokerStatus
		switch status, err = callBroker(c, broker, storetag.Status, storetag.StatusArgs{}); {
		case err != nil || status.Check != nil && status.Check.Finished.IsZero():
		case status.Check == nil || status.Check.Error != "" || status.Check.Orphans != orphans ||
			len(status.Damaged) > 0:
			return fmt.Errorf("the check has found %+v and the damage %+v, want %d orphans",
				status.Check, status.Damaged, orphans)
		default:
			return nil
		}
	}
	return err
}

func callBroker[Args, Result any](
	c *cluster, m *machine, method rpc.Method[Args, Result], args Args,
) (result Result, err error) {
	ctx, cancel := context.WithTimeout(c.ctx, 2*sessionTimeout)
	defer cancel()
	resp, err := c.operator.SeedBrokers()[slices.Index(c.brokers, m)].Request(ctx, rpc.NewRequest(method, args))
	if err != nil {
		return result, err
	}
	return rpc.ResultOf(method, resp)
}
