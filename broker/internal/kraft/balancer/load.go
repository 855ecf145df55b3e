package balancer

import (
	"math"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/loadreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// idleReportInterval is the time between two load reports of a broker while nothing moves. During moves, it is
	// busyReportInterval plus a gap of reportGapPerPartition for each partition of the cluster, but never more than
	// idleReportInterval. When brokers join or fail, the next reports are requested after that gap and not at once.
	// Otherwise the failure of a rack would cause a round of reports for each of its brokers.
	idleReportInterval    = time.Minute
	busyReportInterval    = 2 * time.Second
	reportGapPerPartition = 200 * time.Microsecond

	// trafficWindow is the time constant of the moving average of a partition's traffic. Leaders are balanced by
	// traffic only after the controller has received reports for that long.
	trafficWindow = 10 * time.Minute

	// The relief of a full disk ends reliefMargin percentage points below moldau.balancer.disk.max.percent. Moves that
	// are not urgent fill a disk only to optionalMargin points below it, so they never cause or undo a relief.
	reliefMargin   = 5
	optionalMargin = 10
	// deletionTime is how long the files of a removed replica may still use disk space. It is twice the default of
	// file.delete.delay.ms.
	deletionTime = 2 * time.Minute
)

// loads holds the load of each topic's partitions, indexed by partition ID.
type loads map[kafka.UUID][]partitionLoad

// partitionLoad holds what the brokers have reported about a partition.
type partitionLoad struct {
	// known is false if no leader has reported the partition.
	known bool
	size  int64
	// copied is the size of the replica that the balancer's move is adding.
	copied int64
	// traffic is the moving average of the bytes per second that clients produce and consume. The controller computes
	// it, so that it survives a change of the leader.
	traffic float64
}

func (l loads) of(key partitionKey) partitionLoad {
	if partitions := l[key.topicID]; int(key.id) < len(partitions) {
		return partitions[key.id]
	}
	return partitionLoad{}
}

// bytesLeft returns how much the partition's move in progress still has to copy.
func (l partitionLoad) bytesLeft() int64 { return max(l.size-l.copied, 0) }

// disk describes the space in one log directory.
type disk struct {
	loadreport.Directory
	// capacity is the size of the logs plus the free space. Space that other programs or other brokers use on the same
	// file system does not count, because moving replicas would not free it.
	capacity int64
	// full is set when the usage exceeds the limit, and is cleared when it is reliefMargin below the limit.
	full bool
}

// excess returns by how many bytes the logs exceed a percentage of the capacity. It is negative if they are smaller.
func (d *disk) excess(percent int) int64 {
	return d.LogBytes - int64(float64(d.capacity)*float64(percent)/100)
}

func (d *disk) updateFull(maxPercent int) {
	awaitsRelief := d.full && d.excess(maxPercent-reliefMargin) > 0
	d.full = d.excess(maxPercent) > 0 || awaitsRelief
}

// Heartbeat records a heartbeat of a registered broker. supported and report are the results of loadreport.Extract. It
// returns true if the response should request a load report.
func (b *Balancer) Heartbeat(
	now time.Time, image *metadata.Image, id kafka.NodeID, supported bool, report *loadreport.Report,
) (requestReport bool) {
	state := b.brokerState(id)
	state.heardFrom = true
	state.supportsReports = supported
	if b.index == nil || !supported {
		return false
	}
	if report != nil {
		state.storeDisks(now, report.Directories)
		b.storeLoads(image, id, report)
		if state.firstReportAt.IsZero() {
			state.firstReportAt = now
		}
		// A plan that was made without current sizes may overfill a disk, or may have stalled for no reason.
		b.outdated = b.outdated || state.reportedAt.Before(b.brokersChangedAt)
		state.reportedAt = now
	}
	gap := time.Duration(image.NumPartitions()) * reportGapPerPartition
	switch age := now.Sub(state.reportedAt); {
	case age >= idleReportInterval:
		return true
	case state.reportedAt.Before(b.brokersChangedAt):
		return age >= gap
	default:
		return len(b.index.moving) > 0 && age >= busyReportInterval+gap
	}
}

func (s *brokerState) storeDisks(now time.Time, directories []loadreport.Directory) {
	disks := make([]disk, len(directories))
	for i, dir := range directories {
		disks[i] = disk{Directory: dir, capacity: dir.LogBytes + dir.FreeBytes}
		old := slices.IndexFunc(s.disks, func(d disk) bool { return d.ID == dir.ID })
		if old < 0 {
			continue
		}
		disks[i].full = s.disks[old].full
		if now.Sub(s.sheddingAt) < deletionTime {
			// The files of a removed replica count neither as logs nor as free space until they are deleted. Ignore
			// that dip of the capacity, which would make the relief go too far.
			disks[i].capacity = max(disks[i].capacity, s.disks[old].capacity)
		}
	}
	s.disks = disks
}

func (b *Balancer) storeLoads(image *metadata.Image, from kafka.NodeID, report *loadreport.Report) {
	seconds := max(report.Interval.Seconds(), 0.001)
	weight := 1 - math.Exp(-seconds/trafficWindow.Seconds())
	for _, reported := range report.Topics {
		topic := image.TopicByID(reported.ID)
		if topic == nil {
			continue
		}
		stored := b.loads[topic.ID]
		stored = append(stored, make([]partitionLoad, max(topic.NumPartitions()-len(stored), 0))...)
		b.loads[topic.ID] = stored
		for _, r := range reported.Partitions {
			partition := topic.Partition(r.ID)
			if partition == nil || int(r.ID) >= len(stored) {
				continue
			}
			switch load := &stored[r.ID]; {
			case partition.Leader == from:
				load.known = true
				load.size = max(r.SizeBytes, 0)
				load.traffic += weight * (float64(max(r.TrafficBytes, 0))/seconds - load.traffic)
			case slices.Contains(partition.AddingReplicas, from):
				load.copied = max(r.SizeBytes, 0)
			}
		}
	}
}

// accountForMove updates the disk usage for a move that has just completed. Otherwise a plan that is made before the
// next load reports would relieve the source again, and would overfill the target.
func (b *Balancer) accountForMove(key partitionKey, moved *metadata.Partition) {
	add := func(id kafka.NodeID, size int64) {
		disks := b.brokerState(id).disks
		dir, _ := moved.Directory(id)
		for i := range disks {
			if disks[i].ID == dir || len(disks) == 1 {
				disks[i].LogBytes += size
			}
		}
	}
	for _, id := range moved.RemovingReplicas {
		add(id, -b.loads.of(key).size)
	}
	for _, id := range moved.AddingReplicas {
		add(id, b.loads.of(key).bytesLeft())
	}
}

// room returns how many more bytes a broker can take before a log directory exceeds a percentage of its capacity. The
// broker chooses the directory, so the fullest one decides. known is false if the broker has not reported its disks.
func (b *Balancer) room(id kafka.NodeID, percent int) (room int64, known bool) {
	room = math.MaxInt64
	for _, d := range b.brokerState(id).disks {
		switch {
		case d.full:
			return 0, true
		case !slices.Contains(b.index.brokers[id].CordonedDirectories, d.ID):
			room = min(room, -d.excess(percent))
			known = true
		}
	}
	for key, partition := range b.index.moving {
		if slices.Contains(partition.AddingReplicas, id) {
			room -= b.loads.of(key).bytesLeft()
		}
	}
	return room, known
}

// hasTrafficHistory reports whether the averages of the traffic are meaningful.
func (b *Balancer) hasTrafficHistory(now time.Time) bool {
	for _, state := range b.brokerStates {
		if hasLasted(state.firstReportAt, now, trafficWindow) {
			return true
		}
	}
	return false
}
