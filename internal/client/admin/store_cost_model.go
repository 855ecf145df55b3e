package admin

import (
	"cmp"
	"math"
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/record"
)

// These constants describe how the brokers use the store (ADR 15 and ADR 25).
const (
	disklessObjectBytes  = 4 << 20
	disklessSegmentBytes = 256 << 20
	uploadPartBytes      = 8 << 20
	// segmentSideObjects counts the objects of a remote segment besides its records: the indexes and the manifest.
	segmentSideObjects = 2
)

// Cloud providers bill in these units.
const (
	secondsPerMonth = 730 * 3600
	bytesPerGiB     = 1 << 30
)

// costModel estimates monthly costs from facts about a cluster. It sends no requests. All rates are per second.
type costModel struct {
	prices Prices
	// rackOf has the rack of each broker that has one, and racks is the number of different racks.
	rackOf map[int32]string
	racks  int
	// followerFetching is true if consumers of ordinary topics can read from a replica in their rack.
	followerFetching bool
	// backupInterval is 0 if there are no periodic backups.
	uploadInterval, journalInterval, disklessSegmentAge, backupInterval time.Duration
}

// topicLoad holds the facts about a topic that its cost depends on. It has at least one partition, and each partition
// has at least one replica. The first replica counts as the leader.
type topicLoad struct {
	TopicInventory
	sizeBytes                  float64
	bytesIn, bytesOut, batches float64
	// periodMs is the longest time for which a broker has counted the traffic.
	periodMs int64
}

// estimate returns the cost of each topic. In diskless mode, the topics share their uploads.
func (m *costModel) estimate(topics []*topicLoad) []TopicCost {
	added, alone := m.shareUploads(topics)
	costs := make([]TopicCost, len(topics))
	for i, t := range topics {
		costs[i] = TopicCost{
			Topic: t.Name, Mode: t.Settings.mode(), PeriodMs: t.periodMs,
			BytesInPerSecond: int64(t.bytesIn), BytesOutPerSecond: int64(t.bytesOut),
			StoredBytes: int64(t.storedBytes()),
			Ordinary:    m.ordinaryCost(t),
			Diskless:    m.disklessCost(t, added[t]), DisklessAlone: m.disklessCost(t, alone[t]),
		}
	}
	return costs
}

func (m *costModel) ordinaryCost(t *topicLoad) Cost {
	p := m.placementOf(t)
	remoteConsumers := p.awayFromLeader
	if m.followerFetching {
		remoteConsumers = p.awayFromReplicas
	}
	c := Cost{Network: m.networkCost(t.bytesIn*(p.awayFromLeader+p.remoteFollowers) + t.bytesOut*remoteConsumers)}
	local := t.storedBytes()
	if s := t.Settings; s.Tiered {
		segment := t.segmentSize(s.SegmentBytes, s.SegmentMs)
		c.Store, c.Requests = m.storeCost(t), m.segmentCost(t, segment)
		// Only whole segments leave the disk, so on average half a segment stays beyond the local retention.
		kept := t.retainedBytes(s.LocalRetentionMs, s.LocalRetentionBytes) + segment/2*t.partitionCount()
		local = min(local, kept)
	}
	c.Disk = local * p.replicas / bytesPerGiB * m.prices.Disk
	return c.withTotal()
}

// disklessCost returns the cost of a diskless topic. uploads is its part of the uploadCost.
func (m *costModel) disklessCost(t *topicLoad, uploads float64) Cost {
	p, s := m.placementOf(t), t.Settings
	segment := t.segmentSize(
		min(s.SegmentBytes, disklessSegmentBytes), min(s.SegmentMs, m.disklessSegmentAge.Milliseconds()))
	references := t.batches * record.ReferenceSize * (p.awayFromLeader + p.remoteFollowers)
	return Cost{
		Network: m.networkCost((t.bytesIn+t.bytesOut)*p.awayFromReplicas + references),
		// Each leader caches the records of its open segment.
		Disk:     segment * t.partitionCount() / bytesPerGiB * m.prices.Disk,
		Store:    m.storeCost(t),
		Requests: uploads + m.segmentCost(t, segment),
	}.withTotal()
}

func (m *costModel) networkCost(byteRate float64) float64 {
	return byteRate * secondsPerMonth / bytesPerGiB * m.prices.Network
}

func (m *costModel) storeCost(t *topicLoad) float64 {
	return t.storedBytes() / bytesPerGiB * m.prices.Store
}

func (m *costModel) requestCost(putRate, getRate float64) float64 {
	return (putRate*m.prices.Put + getRate*m.prices.Get) * secondsPerMonth / 1000
}

// segmentSize returns the size at which one of the limits closes the topic's segments.
func (t *topicLoad) segmentSize(maxBytes, maxMs int64) float64 {
	return min(float64(maxBytes), t.bytesIn/t.partitionCount()*float64(maxMs)/1000)
}

// segmentCost returns the cost of the requests that upload a topic's records as segments of the given size.
func (m *costModel) segmentCost(t *topicLoad, size float64) float64 {
	if m.backupInterval > 0 { // A backup uploads the new records without waiting for the end of the segment.
		size = min(size, t.segmentSize(math.MaxInt64, m.backupInterval.Milliseconds()))
	}
	if size <= 0 {
		return 0
	}
	puts := math.Ceil(size / uploadPartBytes)
	if puts > 1 {
		puts += 2 // These requests start and complete a multipart upload.
	}
	segments := t.bytesIn / size
	if t.batches > 0 { // The batches that a mirror appends are not counted.
		segments = min(segments, t.batches)
	}
	return m.requestCost(segments*(puts+segmentSideObjects), 0)
}

func (t *topicLoad) partitionCount() float64 { return float64(len(t.Partitions)) }

// storedBytes returns the size that the topic reaches within a month. A compacted topic keeps its size, because the
// number of its keys is unknown.
func (t *topicLoad) storedBytes() float64 {
	if t.Settings.Compacted {
		return t.sizeBytes
	}
	retained := t.retainedBytes(t.Settings.RetentionMs, t.Settings.RetentionBytes)
	return max(t.sizeBytes, min(retained, t.sizeBytes+t.bytesIn*secondsPerMonth))
}

// retainedBytes returns the size at which retention holds the topic. A negative argument sets no limit.
func (t *topicLoad) retainedBytes(ms, bytesPerPartition int64) float64 {
	size := math.Inf(1)
	if ms >= 0 {
		size = t.bytesIn * float64(ms) / 1000
	}
	if bytesPerPartition >= 0 {
		size = min(size, float64(bytesPerPartition)*t.partitionCount())
	}
	return size
}

// rackPlacement holds averages over the partitions of a topic.
type rackPlacement struct {
	// remoteFollowers counts the replicas outside the leader's rack.
	replicas, remoteFollowers float64
	// awayFromLeader is the fraction of the clients whose rack lacks the leader. The rack of the fraction
	// awayFromReplicas has no replica at all.
	awayFromLeader, awayFromReplicas float64
}

func (m *costModel) placementOf(t *topicLoad) rackPlacement {
	var replicas, remote, uncovered float64
	racks := float64(max(m.racks, 1))
	for _, p := range t.Partitions {
		used := map[string]bool{}
		for _, id := range p.Replicas {
			used[m.rackOf[id]] = true
			if racks > 1 && m.rackOf[id] != m.rackOf[p.Replicas[0]] {
				remote++
			}
		}
		replicas += float64(len(p.Replicas))
		uncovered += max(racks-float64(len(used)), 0)
	}
	n := t.partitionCount()
	return rackPlacement{replicas / n, remote / n, 1 - 1/racks, uncovered / racks / n}
}

// uploadLoad holds the diskless traffic that a broker receives from producers, and the batches that it orders as a
// leader.
type uploadLoad struct{ bytes, batches, ledBatches float64 }

func (l uploadLoad) plus(other uploadLoad) uploadLoad {
	return uploadLoad{l.bytes + other.bytes, l.batches + other.batches, l.ledBatches + other.ledBatches}
}

// uploadLoads divides the traffic of a diskless topic among the brokers.
func (m *costModel) uploadLoads(t *topicLoad) map[int32]uploadLoad {
	loads := map[int32]uploadLoad{}
	for _, p := range t.Partitions {
		leader, writers := p.Replicas[0], p.Replicas
		if m.racks <= 1 {
			writers = writers[:1]
		}
		loads[leader] = loads[leader].plus(uploadLoad{ledBatches: t.batches / t.partitionCount()})
		parts := t.partitionCount() * float64(len(writers))
		for _, id := range writers {
			loads[id] = loads[id].plus(uploadLoad{bytes: t.bytesIn / parts, batches: t.batches / parts})
		}
	}
	return loads
}

// uploadCost returns the cost of one broker's objects and journal. A quiet broker uploads each batch by itself, a busy
// one uploads once per interval, and a full object does not wait. Each other rack downloads an object once.
func (m *costModel) uploadCost(l uploadLoad) float64 {
	objects := max(min(l.batches, 1/m.uploadInterval.Seconds()), l.bytes/disklessObjectBytes)
	journal := min(l.ledBatches, 1/m.journalInterval.Seconds())
	return m.requestCost(objects+journal, objects*float64(max(m.racks-1, 0)))
}

// shareUploads returns what each topic adds to the uploadCost of all brokers, and that cost if only this topic is
// diskless. It adds the topics in the order in which an operator would switch them: those that are already diskless,
// and then the others from the busiest one down. The parts therefore add up to the cost of all topics together.
func (m *costModel) shareUploads(topics []*topicLoad) (added, alone map[*topicLoad]float64) {
	added, alone = map[*topicLoad]float64{}, map[*topicLoad]float64{}
	combined := map[int32]uploadLoad{}
	for _, t := range sorts.SortedStableFunc(slices.Values(topics), compareSwitchOrder) {
		for id, load := range m.uploadLoads(t) {
			before := m.uploadCost(combined[id])
			combined[id] = combined[id].plus(load)
			added[t] += m.uploadCost(combined[id]) - before
			alone[t] += m.uploadCost(load)
		}
	}
	return added, alone
}

func compareSwitchOrder(a, b *topicLoad) int {
	switch {
	case a.Settings.Diskless == b.Settings.Diskless:
		return cmp.Compare(b.bytesIn, a.bytesIn)
	case a.Settings.Diskless:
		return -1
	default:
		return 1
	}
}
