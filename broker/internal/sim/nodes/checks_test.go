//go:build synctests

package nodes

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/test/harness/history"
)

// recoveryBound is the maximum time that a cluster and its clients may take to recover from faults. It is long enough
// for one controlled shutdown or inter-node request to time out after 30 s.
const recoveryBound = 45 * time.Second

// condition is a check that a test polls. It returns nil once the cluster is in the expected state.
type condition func(*cluster) error

var (
	recovered = []condition{(*cluster).allServing, (*cluster).endDemotions, (*cluster).allInSync}
	quiescent = append(slices.Clone(recovered), (*cluster).noStrays, (*cluster).replicasEqual)
)

// await waits until all conditions hold at the same time.
func (c *cluster) await(conditions ...condition) { c.awaitWithin(recoveryBound, conditions...) }

// awaitWithin waits until all conditions hold, and fails the test if that takes longer than bound. The failure message
// names the last condition in the list that was reached and failed. Earlier conditions may fail only briefly.
func (c *cluster) awaitWithin(bound time.Duration, conditions ...condition) {
	furthest, cause := 0, errors.New("the conditions held only after the deadline")
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		var err error
		for i := 0; i < len(conditions) && err == nil; i++ {
			if err = conditions[i](c); err != nil && i >= furthest {
				furthest, cause = i, err
			}
		}
		if time.Since(began) > bound || c.ctx.Err() != nil {
			c.must(fmt.Errorf("no progress within %v: %w", bound, cause))
		}
		if err == nil {
			return
		}
	}
}

// awaitRecovery waits until the cluster has recovered and each client has completed an operation.
func (c *cluster) awaitRecovery() { c.awaitRecoveryOf(func(string) bool { return true }) }

// awaitRecoveryOf is like awaitRecovery, but waits only for the clients whose names match.
func (c *cluster) awaitRecoveryOf(matches func(client string) bool) {
	faultsEnded := time.Now()
	c.await(append(slices.Clone(recovered), func(*cluster) error {
		for name, last := range c.successes.Range {
			if matches(name.(string)) && !last.(time.Time).After(faultsEnded) {
				return fmt.Errorf("%s has not completed an operation for %v", name, time.Since(last.(time.Time)))
			}
		}
		return nil
	})...)
	c.logEvent("recovered after %v", time.Since(faultsEnded))
}

// recordSuccess notes that a client has completed an operation. Once a client has succeeded at least once,
// awaitRecovery requires it to succeed again after the faults end.
func (c *cluster) recordSuccess(client string) { c.successes.Store(client, time.Now()) }

// watchInvariants periodically passes the state of all nodes to a sim.Checker, at moments when all goroutines are
// blocked.
func (c *cluster) watchInvariants() {
	checker, checked := sim.NewChecker(), map[*machine]*metadata.Image{}
	for round := 0; pause(c.ctx, 47*time.Millisecond); round++ {
		c.settle()
		if c.discarding.Load() {
			checker = sim.NewChecker()
			c.catalog.forgetStarts()
			continue
		}
		if c.tier.enabled && round%4 == 0 {
			c.check(c.checkTier())
		}
		if check := c.contentInvariant.Load(); check != nil && round%16 == 0 {
			c.check((*check)(c))
		}
		for _, m := range c.machines {
			parts, serves := m.components()
			if !serves {
				continue
			}
			if image := parts.Metadata.Image(); image != checked[m] {
				checked[m] = image
				c.check(checker.CheckImage(m.id, image))
			}
			for _, l := range m.leaderStates(&parts) {
				c.check(checker.CheckLeader(l))
			}
		}
	}
}

func (m *machine) leaderStates(parts *metrics.Sources) (all []sim.LeaderState) {
	if leader, epoch := parts.Raft.Leader(); leader == m.id && m.isController {
		all = append(all, sim.LeaderState{
			Partition:     sim.Partition{TopicPartition: kafka.TopicPartition{Topic: kafka.ClusterMetadataTopic}},
			Node:          m.id,
			LeaderEpoch:   epoch,
			HighWatermark: parts.Raft.HighWatermark(),
			LogEndOffset:  parts.Raft.LogEndOffset(),
		})
	}
	if !m.isBroker {
		return all
	}
	for _, r := range parts.Replicas.Replicas() {
		if _, epoch, leads := r.Leadership(); leads && r.Log().Offline() == nil {
			all = append(all, sim.LeaderState{
				Partition:     sim.Partition{TopicPartition: r.TopicPartition(), TopicID: r.TopicID()},
				Node:          m.id,
				LeaderEpoch:   epoch,
				HighWatermark: r.Log().HighWatermark(),
				LogEndOffset:  r.Log().LogEndOffset(),
				Unclean:       r.TopicPartition().Topic == uncleanTopic,
			})
		}
	}
	return all
}

func (c *cluster) allServing() error {
	image := c.image()
	for _, m := range c.machines {
		switch parts, serves := m.components(); {
		case !serves:
			return fmt.Errorf("%v is not serving", m)
		case parts.Metadata.PublishedOffset() < image.Offset():
			return fmt.Errorf("%v has the metadata up to offset %d, want %d",
				m, parts.Metadata.PublishedOffset(), image.Offset())
		case m.isController && len(parts.Raft.Voters()) != len(c.controllers):
			return fmt.Errorf("%v has the incomplete voter set %v", m, parts.Raft.Voters())
		case m.isBroker && (image.Broker(m.id) == nil || !image.Broker(m.id).IsActive()):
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
	return c.eachPartition(func(_ kafka.TopicPartition, p *metadata.Partition) error { return sim.CheckInSync(p) })
}

// replicasEqual compares each follower's segment files with the leader's, starting at the follower's log start offset.
func (c *cluster) replicasEqual() error {
	return c.eachPartition(func(tp kafka.TopicPartition, p *metadata.Partition) error {
		for _, id := range p.Replicas {
			if err := compareReplicas(tp, c.machines[p.Leader-1], c.machines[id-1]); err != nil {
				return fmt.Errorf("replicas differ: leader %d and follower %d: %w", p.Leader, id, err)
			}
		}
		return nil
	})
}

func compareReplicas(tp kafka.TopicPartition, leader, follower *machine) error {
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
		return fmt.Errorf("the leader has [%d, %d), but the follower has committed [%d, %d)",
			original.LogStartOffset(), original.LogEndOffset(), start, replica.HighWatermark())
	}
	want, err := leader.readBatches(tp, start)
	if err != nil {
		return err
	}
	got, err := follower.readBatches(tp, start)
	switch {
	case err != nil:
		return err
	case original.Config().Cleanup.Compact:
		return history.CompareCompacted(want, got)
	case !bytes.Equal(got, want):
		return fmt.Errorf("the leader's %d bytes and the follower's %d bytes from offset %d differ",
			len(want), len(got), start)
	case start == 0 && !leader.cluster.haveSameProducers(original, replica):
		return fmt.Errorf("the leader knows the producers %v, and the follower %v",
			original.LastRecords(), replica.LastRecords())
	}
	return nil
}

// haveSameProducers ignores the producer IDs that two clusters may share, because only leaders forget these (ADR 24).
func (c *cluster) haveSameProducers(a, b *storage.Log) bool {
	these, those := a.LastRecords(), b.LastRecords()
	end, hasMirrored := c.image().AmbiguousProducerIDs()
	for _, id := range slices.AppendSeq(slices.Collect(maps.Keys(these)), maps.Keys(those)) {
		if hasMirrored && id < end {
			delete(these, id)
			delete(those, id)
		}
	}
	return maps.Equal(these, those)
}

func (m *machine) replica(tp kafka.TopicPartition) (*replica.Replica, error) {
	parts, serves := m.components()
	if !serves {
		return nil, fmt.Errorf("%v is not serving", m)
	}
	return parts.Replicas.Replica(tp)
}

func (m *machine) log(tp kafka.TopicPartition) (*storage.Log, error) {
	r, err := m.replica(tp)
	if err != nil {
		return nil, err
	}
	return r.Log(), nil
}

// readBatches reads a log directly from the store and the disk, bypassing the node. Offsets must be contiguous unless
// the log is compacted.
func (m *machine) readBatches(tp kafka.TopicPartition, next kafka.Offset) (all []byte, err error) {
	r, err := m.replica(tp)
	if err != nil {
		return nil, err
	}
	log := r.Log()
	parts, err := m.readSegments(log)
	if local := log.LocalLogStartOffset(); err == nil && next < local && log.HasOffloaded() {
		parts = slices.Insert(parts, 0, nil)
		parts[0], err = m.cluster.readOffloaded(r, next, local)
	}
	if err != nil {
		return nil, err
	}
	for b, err := range record.Batches(slices.Concat(parts...)) {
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
	if next != log.LogEndOffset() {
		return nil, fmt.Errorf("on %v the files end at offset %d, and the log at %d", m, next, log.LogEndOffset())
	}
	return m.cluster.bucket.resolve(all)
}

// readSegments returns the contents of a log's segment files.
func (m *machine) readSegments(log *storage.Log) (all [][]byte, err error) {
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
		all = append(all, data)
	}
	return all, nil
}

// noStrays checks that every partition directory on a broker's disk either belongs to a replica assigned to that
// broker, or has the suffix -stray or -delete.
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
				partitionDir := path.Join(dir, e.Name())
				if e.IsDir() && !used[partitionDir] && e.Name() != ".remote-cache" && e.Name() != ".diskless-cache" &&
					!strings.HasSuffix(partitionDir, "-stray") && !strings.HasSuffix(partitionDir, "-delete") {
					return fmt.Errorf("stray directory: %v still has %s", m, partitionDir)
				}
			}
		}
	}
	return nil
}
