package metrics

import (
	"cmp"
	"context"
	"maps"
	"math"
	"sort"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/metrics/timeseries"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/backlog"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// lag is a group's lag in one partition.
type lag struct {
	group string
	tp    kafka.TopicPartition
	backlog.Position
	// share is the stored state of a share partition. It is nil for other types of groups.
	share *sharestate.Position
	// isKnown is true if the partition's leader has reported the offsets of its log.
	isKnown bool
	// age is the age of the oldest waiting record. It is valid if hasAge is true.
	hasAge bool
	age    time.Duration
}

// appendLags appends the partitions of a group for which the group's coordinator reports the lag. If the result would
// be longer than limit, it appends none of them and returns their number.
//
// The share coordinators report the partitions in which a share group has state. The group's coordinator reports the
// others, which have been added to a topic while the group had no members.
func appendLags(lags []lag, image *metadata.Image, g *group.Progress, limit int) (_ []lag, skipped int) {
	before := len(lags)
	for _, name := range sorts.SortedKeys(g.Offsets) {
		topic := image.Topic(name)
		if topic == nil {
			continue
		}
		for index := range int32(topic.NumPartitions()) {
			if g.Shared.Has(common.Partition{TopicID: topic.ID, Index: index}) {
				continue
			}
			if len(lags) >= limit {
				skipped++
				continue
			}
			l := lag{group: g.Group, tp: kafka.TopicPartition{Topic: name, Partition: index}}
			l.Offset = -1
			if offset, ok := g.Offsets[name][index]; ok {
				l.Offset = int64(offset)
			}
			if len(g.Shared) > 0 {
				l.share = new(sharestate.Position)
			}
			lags = append(lags, l)
		}
	}
	if skipped > 0 {
		return lags[:before], skipped + len(lags) - before
	}
	return lags, 0
}

// appendShared appends share partitions to lags, which must be sorted by group and partition. It skips those that lags
// has already, because a series must not be repeated. That happens while a partition is being initialized, and if a
// consumer group has the ID of a former share group.
func appendShared(lags []lag, positions []sharestate.Position) []lag {
	sorted := lags
	for i := range positions {
		p := &positions[i]
		_, isTaken := sort.Find(len(sorted), func(i int) int {
			return cmp.Or(cmp.Compare(p.Group, sorted[i].group), p.TopicPartition.Compare(sorted[i].tp))
		})
		if !isTaken {
			position := backlog.Position{Offset: int64(p.First), Complete: p.Complete}
			lags = append(lags, lag{group: p.Group, tp: p.TopicPartition, Position: position, share: p})
		}
	}
	return lags
}

// partitionEnd holds what is needed to compute consumer lag in a partition: the offsets of its log, and the timestamps
// of the records at the groups' offsets.
type partitionEnd struct {
	// from holds the offsets of the groups, and lowest is the lowest of them. from may be left empty if no timestamps
	// are needed.
	from          observed.Offsets
	lowest        int64
	known         bool
	highWatermark kafka.Offset
	timestamps    observed.Waiting
	// logStart is read only if a group is below the high watermark.
	logStart kafka.Offset
	// denied is true if this broker's principal may not describe the topic on the partition leader.
	denied bool
}

type partitionEnds map[kafka.TopicPartition]*partitionEnd

func newPartitionEnds(lags []lag) partitionEnds {
	ends := partitionEnds{}
	for i := range lags {
		l := &lags[i]
		if ends[l.tp] == nil {
			ends[l.tp] = &partitionEnd{lowest: math.MaxInt64}
		}
		ends[l.tp].lowest = min(ends[l.tp].lowest, l.Next())
	}
	return ends
}

func (l *lag) setEnd(t *partitionEnd) {
	l.isKnown = t.known
	l.LogStartOffset = int64(t.logStart)
	l.HighWatermark = int64(t.highWatermark)
}

// measureLags completes the lags by querying the partition leaders, which may be other brokers.
func (x *Exporter) measureLags(ctx context.Context, s *Sources, lags []lag) {
	ends := newPartitionEnds(lags)
	for i := range lags {
		t := ends[lags[i].tp]
		t.from = append(t.from, lags[i].Offset)
	}
	x.findPartitionEnds(ctx, s, ends)
	now := x.options.Now()
	for i := range lags {
		l := &lags[i]
		l.setEnd(ends[l.tp])
		if l.isKnown && l.Lag() > 0 {
			var scope observed.Scope
			if l.share != nil && s.Shares != nil {
				scope.ReadsAborted = s.Shares.Isolation(l.group) == replica.ReadUncommitted
			}
			l.age, l.hasAge = ends[l.tp].timestamps.For(scope, l.Offset).Age(l.Offset, now)
		} else {
			l.hasAge = l.isKnown
		}
	}
}

// maxSampledPartitions limits the partitions of all groups in one call of GroupLags.
const maxSampledPartitions = 1 << 18

// GroupLags returns the total lag of groups that this broker coordinates, without reading any log. It leaves out share
// groups, and groups whose lag is unknown. It implements timeseries.Sources.Lags, and must be called only after the
// groups and replicas have been attached.
func (x *Exporter) GroupLags(ctx context.Context, ids []string) (map[string]timeseries.Lag, error) {
	s := x.currentSources()
	groups, err := s.Groups.Progress(ctx, ids)
	if err != nil {
		return nil, err
	}
	var lags []lag
	for i := range groups {
		if len(groups[i].Shared) == 0 {
			lags, _ = appendLags(lags, s.Metadata.Image(), &groups[i], maxSampledPartitions)
		}
	}
	ends := newPartitionEnds(lags)
	x.findPartitionEnds(ctx, &s, ends)
	totals, unknown := map[string]timeseries.Lag{}, map[string]bool{}
	for i := range lags {
		l := &lags[i]
		l.setEnd(ends[l.tp])
		if ends[l.tp].denied {
			err = kerr.TopicAuthorizationFailed
		}
		if !l.isKnown {
			unknown[l.group] = true
		}
		total := totals[l.group]
		total.Records += l.Lag()
		// The partitions of a group are sorted by topic.
		if n := len(total.Topics); n == 0 || total.Topics[n-1] != l.tp.Topic {
			total.Topics = append(total.Topics, l.tp.Topic)
		}
		totals[l.group] = total
	}
	maps.DeleteFunc(totals, func(id string, _ timeseries.Lag) bool { return unknown[id] })
	return totals, err
}

// findPartitionEnds queries all partition leaders in parallel, until they respond or ctx is canceled.
func (x *Exporter) findPartitionEnds(ctx context.Context, s *Sources, ends partitionEnds) {
	image, byLeader := s.Metadata.Image(), map[kafka.NodeID]partitionEnds{}
	for tp, t := range ends {
		if p := image.Partition(tp); p != nil && p.Leader != kafka.NoNode {
			if byLeader[p.Leader] == nil {
				byLeader[p.Leader] = partitionEnds{}
			}
			byLeader[p.Leader][tp] = t
		}
	}
	var wg sync.WaitGroup
	for leader, led := range byLeader {
		if leader == x.options.NodeID {
			wg.Go(func() { led.readLocal(s.Replicas) })
		} else {
			wg.Go(func() { led.fetchRemote(ctx, s.Brokers, leader) })
		}
	}
	wg.Wait()
}

func (all partitionEnds) readLocal(replicas *replica.Manager) {
	for tp, t := range all {
		if r, err := replicas.Replica(tp); err == nil && r.Log().Offline() == nil {
			t.known = true
			t.highWatermark = r.Log().HighWatermark()
			t.logStart = r.Log().LogStartOffset()
			t.timestamps = replicas.Timestamps(tp, t.from)
		}
	}
}

// fetchRemote queries a remote leader. It asks for the start of a log only if a group lags in it. An Apache Kafka
// leader returns no timestamps.
func (all partitionEnds) fetchRemote(ctx context.Context, brokers *peer.Client, leader kafka.NodeID) {
	for t, p := range all.listOffsets(ctx, brokers, leader, replica.LatestTimestamp) {
		t.denied = p.ErrorCode == kerr.TopicAuthorizationFailed.Code
		if p.ErrorCode == 0 {
			t.known = true
			t.highWatermark = kafka.Offset(p.Offset)
			t.timestamps = observed.GetWaiting(&p.UnknownTags)
		}
	}
	lagging := partitionEnds{}
	for tp, t := range all {
		if t.known && t.lowest < int64(t.highWatermark) {
			t.known = false
			lagging[tp] = t
		}
	}
	for t, p := range lagging.listOffsets(ctx, brokers, leader, replica.EarliestTimestamp) {
		if p.ErrorCode == 0 {
			t.known = true
			t.logStart = kafka.Offset(p.Offset)
		}
	}
}

// listOffsets sends one ListOffsets request, unless there are no partitions. It returns nil if the request fails.
func (all partitionEnds) listOffsets(
	ctx context.Context, brokers *peer.Client, leader kafka.NodeID, timestamp int64,
) map[*partitionEnd]kmsg.ListOffsetsResponseTopicPartition {
	if len(all) == 0 {
		return nil
	}
	byTopic := map[string][]kmsg.ListOffsetsRequestTopicPartition{}
	for tp, t := range all {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition = tp.Partition
		p.Timestamp = timestamp
		if timestamp == replica.LatestTimestamp {
			observed.Put(&p.UnknownTags, t.from)
		}
		byTopic[tp.Topic] = append(byTopic[tp.Topic], p)
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version = 7 // ListOffsets version 7 supports the tagged fields set above and is available since Kafka 3.0.
	for topic, partitions := range byTopic {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic, Partitions: partitions})
	}
	resp, err := brokers.Do(ctx, leader, req)
	if err != nil {
		return nil
	}
	results := map[*partitionEnd]kmsg.ListOffsetsResponseTopicPartition{}
	for _, topic := range resp.(*kmsg.ListOffsetsResponse).Topics {
		for _, p := range topic.Partitions {
			if t := all[kafka.TopicPartition{Topic: topic.Topic, Partition: p.Partition}]; t != nil {
				results[t] = p
			}
		}
	}
	return results
}

func writeLags(e *exposition, all []lag) {
	each := func(which id, value func(l *lag) (float64, bool)) {
		e.begin(which)
		for i := range all {
			if v, ok := value(&all[i]); ok {
				e.sample(v, all[i].group, all[i].tp.Topic, itoa(int(all[i].tp.Partition)))
			}
		}
	}
	each(groupOffset, func(l *lag) (float64, bool) { return float64(l.Offset), l.Offset >= 0 })
	each(groupLag, func(l *lag) (float64, bool) { return float64(l.Lag()), l.isKnown })
	each(groupLagSeconds, func(l *lag) (float64, bool) { return l.age.Seconds(), l.hasAge })
	each(groupDeleted, func(l *lag) (float64, bool) { return float64(l.Deleted()), l.Deleted() > 0 })
}
