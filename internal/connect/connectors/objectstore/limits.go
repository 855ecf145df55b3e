package objectstore

import (
	"context"
	"fmt"
)

const (
	// maxMemory and maxIndex are the limits in bytes of usage.memory and usage.index for all batches of a task.
	maxMemory, maxIndex = 32 << 20, 16 << 20
	// checksPerLimit is how often the limits are checked while the batches grow by the memory limit.
	checksPerLimit = 32

	spillAlert = "buffer_directory_unwritable"
)

// usage counts the bytes that batches occupy.
type usage struct {
	// memory and disk count encoded records.
	memory, disk int64
	// index counts the memory that spilling does not release: groups, routes and the positions of chunks.
	index int64
}

// limits holds the greatest allowed usage of a task.
type limits usage

func (s *sink) usage() (total usage) {
	for _, p := range s.partitions {
		if b := p.batch; b != nil {
			total = usage{memory: total.memory + b.memory, disk: total.disk + b.disk, index: total.index + b.index}
		}
	}
	return total
}

// enforceLimits moves batches to the disk. If that is not enough, it commits batches early.
//
// A replay cannot be committed early. It had to fit within the same limits when its plan was made.
func (s *sink) enforceLimits(ctx context.Context) error {
	if int64(s.growth) < s.limits.memory/checksPerLimit {
		return nil
	}
	s.growth = 0
	for {
		var victim *partition
		switch total := s.usage(); {
		case total.memory > s.limits.memory && s.spillLargest(total):
			continue
		case total.memory > s.limits.memory:
			victim = s.largest(func(b *batch) int64 { return b.unlessReplay(b.memory + b.disk) })
		case total.index > s.limits.index:
			victim = s.largest(func(b *batch) int64 { return b.unlessReplay(b.index) })
		}
		if victim == nil {
			return nil
		}
		if err := s.commit(ctx, victim); err != nil {
			return err
		}
	}
}

// spillLargest moves the batch with the most memory to the disk, and reports whether that was possible.
func (s *sink) spillLargest(total usage) bool {
	b := s.largest(func(b *batch) int64 { return b.memory }).batch
	if total.disk+b.memory > s.limits.disk {
		return false
	}
	if err := b.spill(); err != nil {
		s.task.Monitor.SetAlert(spillAlert, fmt.Sprintf("Objects are smaller than configured, because records cannot "+
			"be buffered on disk: %v. Set the worker's TMPDIR to a writable directory with free space.", err))
		return false
	}
	s.task.Monitor.SetAlert(spillAlert, "")
	return true
}

// largest returns the partition whose batch has the greatest positive size, or nil if there is none.
func (s *sink) largest(size func(*batch) int64) (largest *partition) {
	var most int64
	for _, p := range s.partitions {
		if p.batch != nil && size(p.batch) > most {
			largest, most = p, size(p.batch)
		}
	}
	return largest
}

func (b *batch) unlessReplay(size int64) int64 {
	if b.isReplay {
		return 0
	}
	return size
}
