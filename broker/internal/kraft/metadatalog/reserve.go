package metadatalog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// The metadata log preallocates disk space beyond its end, called the reserve, so that the cluster can still be
// operated when partition logs have filled the disk. The reserve has one share for each Priority. A record may use the
// share of its own priority and the shares of lower priorities. Frequent low-priority records therefore cannot use up
// the space that a broker restart or a topic deletion needs.
const (
	// deletionBytes is the disk space that is reserved for topic deletions. It is enough for several hundred requests.
	deletionBytes = 64 << 10
	// outageBytesPerPartition is the size of the records that a crash and restart of all brokers causes. That changes
	// each partition six to nine times, and a record takes 50 to 60 bytes. The loss and return of a rack costs about a
	// third as much.
	outageBytesPerPartition = 512
	// The share of PriorityUpkeep is minUpkeepBytes plus the records of upkeepOutages outages, but at most
	// largeUpkeepBytes. See upkeepBytes for the exception.
	minUpkeepBytes   = 192 << 10
	upkeepOutages    = 4
	largeUpkeepBytes = 60 << 20
	growthBytes      = 512 << 10
	// idleBytes is the amount of preallocated disk space that NoOp records may use. The preallocated space also grows
	// in increments of this size.
	idleBytes = 512 << 10
	// minStepBytes is the smallest amount by which the log tries to extend its preallocated space. It is the usual size
	// of a disk block.
	minStepBytes = 4 << 10
)

// Priority determines how much of the log's preallocated disk space a record may use when the disk is full. The values
// are sent to other nodes and must not change.
type Priority uint8

// These are the priorities of metadata records, in the order in which the records are rejected as the disk fills.
const (
	// PriorityIdle is for NoOp records.
	PriorityIdle Priority = iota
	// PriorityGrowth is for records that make the metadata larger, such as new topics.
	PriorityGrowth
	// PriorityUpkeep is for records that keep the cluster running: registrations, fencing, and changes of
	// leaders and ISRs.
	PriorityUpkeep
	// PriorityCritical is for records that free disk space, records that an election writes, and all records that the
	// quorum leader has already accepted.
	PriorityCritical
)

// reserve describes the disk space that is preallocated for one segment file.
type reserve struct {
	path string
	end  int64 // The position in the file up to which space is allocated.
	// rejected is set when an append is rejected for lack of disk space, and cleared when the disk has space again. A
	// full disk cannot be detected from the remaining preallocated space alone, because a large append can be rejected
	// before any of that space is used.
	rejected bool
}

// EnsureSpace preallocates disk space for n more bytes of records with priority p. It returns KAFKA_STORAGE_ERROR if
// the disk is full and the records would use preallocated space that is kept for a higher priority.
func (l *Log) EnsureSpace(n int64, p Priority) error {
	left, err := l.extendReserve(n)
	if err == nil && left < l.reservedAbove(p) {
		l.reserve.rejected = true
		err = kafka.Errorf(kerr.KafkaStorageError, "The disk of the metadata log directory %s is full.", l.o.Dir)
	}
	return err
}

// MinPriority returns the lowest Priority of records that can still be appended with the available disk space. Unless
// the disk is full, that is PriorityIdle, which admits all records. MinPriority first tries to preallocate more space.
// Call it after each append, because the append may have rolled a new segment that has no preallocated space yet.
func (l *Log) MinPriority() Priority {
	left, err := l.extendReserve(0)
	p := PriorityIdle
	l.reserve.rejected = l.reserve.rejected && !l.hasSpace()
	if l.reserve.rejected {
		p = PriorityGrowth
	}
	for err == nil && p < PriorityCritical && left < l.reservedAbove(p) {
		// Ignore an error from preallocating disk space here, because EnsureSpace returns it on the next append.
		p++
	}
	return p
}

// reservedAbove returns how many bytes of the preallocated disk space are kept for records with a priority above p.
func (l *Log) reservedAbove(p Priority) int64 {
	upkeepBytes := l.upkeepBytes()
	return [...]int64{
		PriorityIdle:     deletionBytes + upkeepBytes + growthBytes,
		PriorityGrowth:   deletionBytes + upkeepBytes,
		PriorityUpkeep:   deletionBytes,
		PriorityCritical: 0,
	}[p]
}

// upkeepBytes returns the share of the reserve for leader, ISR and registration changes.
//
// An observer must store every record that the voters accept, so both have the same share until one outage costs more
// than largeUpkeepBytes. Beyond that, only a voter's share grows. If the voters run out of space, no partition can get
// a new leader. If an observer does, only that broker stops serving, and a large cluster has many of them.
func (l *Log) upkeepBytes() int64 {
	var outage int64
	if l.o.Partitions != nil {
		outage = int64(l.o.Partitions()) * outageBytesPerPartition
	}
	limit := int64(largeUpkeepBytes)
	if !l.o.IsObserver {
		limit = max(limit, outage)
	}
	return minUpkeepBytes + min(upkeepOutages*outage, limit)
}

// extendReserve tries to preallocate enough disk space for a write of n bytes plus the full reserve. It returns how
// many preallocated bytes would be left after the write. The result is negative if the write does not fit.
func (l *Log) extendReserve(n int64) (left int64, err error) {
	size, err := l.followActiveSegment()
	if err != nil {
		return 0, err
	}
	end, complete := size+n, l.reservedAbove(PriorityIdle)
	l.reserve.end = max(l.reserve.end, size)
	// Halve the preallocation size after each attempt. Even on a full disk, a smaller size can succeed, because the
	// segment file may still own blocks that were preallocated before a restart.
	step := end + complete + idleBytes - l.reserve.end
	for ; l.reserve.end-end < complete && step >= minStepBytes; step /= 2 {
		err := l.withReserveFile(os.O_CREATE, func(f vfs.File) error { return f.Preallocate(l.reserve.end, step) })
		if err == nil {
			l.reserve.end += step
		} else if vfs.Classify(err) != vfs.Full {
			return complete, nil // Preallocation failed although the disk is not full, so let the write proceed.
		}
	}
	return l.reserve.end - end, nil
}

// followActiveSegment releases the preallocated disk space of the previous segment after the log has rolled. It returns
// the size of the active segment.
func (l *Log) followActiveSegment() (size int64, err error) {
	segments := l.Segments()
	active := segments[len(segments)-1]
	if active.Path == l.reserve.path {
		return active.Size, nil
	}
	for _, s := range segments {
		if s.Path == l.reserve.path {
			// Do not create the file. A concurrent DeleteBefore may have deleted the segment since it was listed, and
			// Truncate would then fill a new file with zeros.
			err := l.withReserveFile(0, func(f vfs.File) error { return f.Truncate(s.Size) })
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return 0, fmt.Errorf("release the reserve of %s: %w", s.Path, err)
			}
		}
	}
	l.reserve = reserve{path: active.Path}
	return active.Size, nil
}

// hasSpace reports whether the disk has room to preallocate a new segment. If not, the metadata log keeps its active
// segment. It cannot free that segment's preallocated space to make room, because partition logs on the same disk would
// immediately use it up.
func (l *Log) hasSpace() bool {
	_, usable, err := l.o.FS.DiskUsage(l.o.Dir)
	return err != nil || usable >= l.reservedAbove(PriorityIdle)+idleBytes
}

// withReserveFile opens the segment file that holds the preallocated disk space, calls do with it, and closes it.
// flag is added to os.O_RDWR.
func (l *Log) withReserveFile(flag int, do func(vfs.File) error) error {
	f, err := l.o.FS.OpenFile(l.reserve.path, os.O_RDWR|flag, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(do(f), f.Close())
}
