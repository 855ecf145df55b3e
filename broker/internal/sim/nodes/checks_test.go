//go:build synctests

package nodes

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/test/harness/history"
)

// recoveryBound is how long a cluster and its clients may take to get over faults. It has room for one
// time-out of 30 s: that of a controlled shutdown, or of a request between nodes.
const recoveryBound = 45 * time.Second

// condition says what is not as it should be yet.
type condition func(*cluster) error

var (
	recovered = []condition{(*cluster).allServe, (*cluster).allInSync}
	atRest    = append(slices.Clone(recovered), (*cluster).noStrays, (*cluster).replicasEqual)
)

// await waits until all conditions hold at once.
func (c *cluster) await(conditions ...condition) { c.within(recoveryBound, conditions...) }

// within blames the furthest condition that it has come to: those before may fail for a moment at any time.
func (c *cluster) within(bound time.Duration, conditions ...condition) {
	furthest, blamed := 0, errors.New("it came later")
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		var err error
		for i := 0; i < len(conditions) && err == nil; i++ {
			if err = conditions[i](c); err != nil && i >= furthest {
				furthest, blamed = i, err
			}
		}
		if time.Since(began) > bound || c.ctx.Err() != nil {
			c.must(fmt.Errorf("no progress within %v: %w", bound, blamed))
		}
		if err == nil {
			return
		}
	}
}

// awaitRecovery also waits until each client has got something done.
func (c *cluster) awaitRecovery() {
	healed := time.Now()
	c.await(append(slices.Clone(recovered), func(*cluster) error {
		for name, last := range c.successes.Range {
			if !last.(time.Time).After(healed) {
				return fmt.Errorf("%s has got nothing done for %v", name, time.Since(last.(time.Time)))
			}
		}
		return nil
	})...)
	c.note("recovered after %v", time.Since(healed))
}

// succeeded notes that a client has got something done: from then on it has to after all faults.
func (c *cluster) succeeded(client string) { c.successes.Store(client, time.Now()) }

// watch shows the nodes to a witness, at moments when none of them does anything.
func (c *cluster) watch() {
	witness, shown := sim.NewWitness(), map[*machine]*metadata.Image{}
	for pause(c.ctx, 47*time.Millisecond) {
		synctest.Wait()
		for _, m := range c.machines {
			parts, serves := m.parts()
			if !serves {
				continue
			}
			if image := parts.Metadata.Image(); image != shown[m] {
				shown[m] = image
				c.check(witness.Image(m.id, image))
			}
			for _, l := range m.leads(&parts) {
				c.check(witness.Leader(l))
			}
		}
	}
}

func (m *machine) leads(parts *metrics.Sources) (all []sim.Leader) {
	if leader, epoch := parts.Raft.Leader(); leader == m.id && m.isController {
		all = append(all, sim.Leader{
			Partition: sim.Partition{TopicPartition: kafka.TopicPartition{Topic: kafka.ClusterMetadataTopic}},
			Node:      m.id, LeaderEpoch: epoch, HighWatermark: parts.Raft.HighWatermark(), LogEndOffset: parts.Raft.LogEndOffset(),
		})
	}
	if !m.isBroker {
		return all
	}
	for _, r := range parts.Replicas.All() {
		if _, epoch, leads := r.Leadership(); leads && r.Log().Offline() == nil {
			all = append(all, sim.Leader{
				Partition: sim.Partition{TopicPartition: r.TopicPartition(), TopicID: r.TopicID()},
				Node:      m.id, LeaderEpoch: epoch, HighWatermark: r.Log().HighWatermark(), LogEndOffset: r.Log().LogEndOffset(),
				Unclean: r.TopicPartition().Topic == uncleanTopic,
			})
		}
	}
	return all
}

func (c *cluster) allServe() error {
	image := c.image()
	for _, m := range c.machines {
		switch parts, serves := m.parts(); {
		case !serves:
			return fmt.Errorf("%v does not serve", m)
		case parts.Metadata.PublishedOffset() < image.Offset():
			return fmt.Errorf("%v has the metadata up to %d of %d", m, parts.Metadata.PublishedOffset(), image.Offset())
		case m.isController && len(parts.Raft.Voters()) != len(c.controllers):
			return fmt.Errorf("%v knows the voters %v", m, parts.Raft.Voters())
		case m.isBroker && (image.Broker(m.id) == nil || !image.Broker(m.id).Active()):
			return fmt.Errorf("%v is fenced", m)
		}
	}
	return nil
}

func (c *cluster) eachPartition(check func(kafka.TopicPartition, *metadata.Partition) error) error {
	for topic := range c.image().Topics() {
		for id, p := range topic.Partitions() {
			if err := check(kafka.TopicPartition{Topic: topic.Name, Partition: id}, p); err != nil {
				return fmt.Errorf("%s-%d: %w", topic.Name, id, err)
			}
		}
	}
	return nil
}

func (c *cluster) allInSync() error {
	return c.eachPartition(func(_ kafka.TopicPartition, p *metadata.Partition) error { return sim.InSync(p) })
}

// replicasEqual compares the files of the replicas, from where all of them have records.
func (c *cluster) replicasEqual() error {
	return c.eachPartition(func(tp kafka.TopicPartition, p *metadata.Partition) error {
		for _, id := range p.Replicas {
			if err := compare(tp, c.machines[p.Leader-1], c.machines[id-1]); err != nil {
				return fmt.Errorf("replicas differ: leader %d and follower %d: %w", p.Leader, id, err)
			}
		}
		return nil
	})
}

func compare(tp kafka.TopicPartition, leader, follower *machine) error {
	original, err := leader.log(tp)
	if err != nil {
		return err
	}
	replica, err := follower.log(tp)
	if err != nil {
		return err
	}
	start := replica.LogStartOffset()
	if start < original.LogStartOffset() || replica.HighWatermark() != original.LogEndOffset() {
		return fmt.Errorf("one has [%d, %d), the other has committed [%d, %d)", original.LogStartOffset(), original.LogEndOffset(), start, replica.HighWatermark())
	}
	want, err := leader.batches(original, start)
	if err != nil {
		return err
	}
	got, err := follower.batches(replica, start)
	if err == nil && original.Config().Cleanup.Compact {
		return history.SameCompacted(want, got)
	}
	if err == nil && !bytes.Equal(got, want) {
		return fmt.Errorf("their %d and %d bytes from offset %d on are not the same", len(want), len(got), start)
	}
	return err
}

func (m *machine) log(tp kafka.TopicPartition) (*storage.Log, error) {
	parts, serves := m.parts()
	if !serves {
		return nil, fmt.Errorf("%v does not serve", m)
	}
	r, err := parts.Replicas.Replica(tp)
	if err != nil {
		return nil, err
	}
	return r.Log(), nil
}

// batches reads a log from the disk, past the node. Its offsets have to be dense, unless it is compacted.
func (m *machine) batches(log *storage.Log, next kafka.Offset) (all []byte, err error) {
	_, disk := m.current()
	files, err := disk.ReadDir(log.Dir())
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		if !strings.HasSuffix(file.Name(), segment.LogSuffix) {
			continue
		}
		data, err := vfs.ReadFile(disk, path.Join(log.Dir(), file.Name()))
		if err != nil {
			return nil, err
		}
		for b, err := range record.Batches(data) {
			switch {
			case err != nil:
				return nil, err
			case all == nil && b.NextOffset() <= next:
			case b.BaseOffset() > next && !log.Config().Cleanup.Compact || all != nil && b.BaseOffset() < next:
				return nil, fmt.Errorf("on %v offset %d follows %d", m, b.BaseOffset(), next-1)
			default:
				all, next = append(all, b...), b.NextOffset()
			}
		}
	}
	if next != log.LogEndOffset() {
		return nil, fmt.Errorf("on %v the files end at offset %d, and the log at %d", m, next, log.LogEndOffset())
	}
	return all, nil
}

// noStrays looks for directories that are neither in use nor set aside.
func (c *cluster) noStrays() error {
	for _, m := range c.brokers {
		used := map[string]bool{path.Join(c.dirs()[0], kafka.ClusterMetadataTopic+"-0"): true}
		_ = c.eachPartition(func(tp kafka.TopicPartition, p *metadata.Partition) error {
			if log, err := m.log(tp); err == nil {
				used[log.Dir()] = p.HasReplica(m.id)
			}
			return nil
		})
		_, disk := m.current()
		for _, dir := range c.dirs() {
			entries, err := disk.ReadDir(dir)
			if err != nil {
				return err
			}
			for _, e := range entries {
				if folder := path.Join(dir, e.Name()); e.IsDir() && !used[folder] && !strings.HasSuffix(folder, "-stray") && !strings.HasSuffix(folder, "-delete") {
					return fmt.Errorf("stray directory: %v still has %s", m, folder)
				}
			}
		}
	}
	return nil
}
