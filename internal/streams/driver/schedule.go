package driver

import (
	"math/rand/v2"
	"slices"

	"moldau.dev/moldau/internal/streams/task"
)

// Shuffle makes the tasks run at uneven speeds from now on, and restarts one now and then. By default, the task with
// the oldest record runs next.
func (d *Driver) Shuffle(random *rand.Rand) { d.random = random }

// drain processes the queued records of all tasks, and the records that follow from them.
func (d *Driver) drain() error {
	// Each alignment without new records can move the time limits on by one subtopology.
	for idle := 0; idle <= len(d.topology.Subtopologies); idle++ {
		for {
			if err := d.flush(); err != nil {
				return err
			}
			if busy, err := d.step(); err != nil {
				return err
			} else if !busy {
				break
			}
			idle = 0
		}
		if !slices.ContainsFunc(d.tasks, func(h *host) bool { return h.task.NeedsProgress() }) {
			return nil
		}
		if err := d.align(); err != nil {
			return err
		}
	}
	return d.flush()
}

// flush appends the output of the tasks to its topics.
func (d *Driver) flush() error {
	output := d.output
	d.output = nil
	for _, r := range output {
		if err := d.append(r); err != nil {
			return err
		}
	}
	return nil
}

// step runs one task, and reports whether any had a record.
func (d *Driver) step() (busy bool, err error) {
	var next *host
	var lowest int64
	for _, h := range d.tasks {
		rank, ok := h.task.NextTimestamp()
		if ok && d.random != nil {
			rank = d.random.Int64()
		}
		if ok && (next == nil || rank < lowest) {
			next, lowest = h, rank
		}
	}
	switch {
	case next == nil:
		return false, nil
	case d.random == nil:
		_, err = next.task.Process(1)
	case d.random.IntN(10) == 0:
		err = next.restart()
	case d.random.IntN(3) == 0:
		err = d.align()
	default:
		_, err = next.task.Process(1 << d.random.IntN(5))
	}
	return true, err
}

// align tells the tasks about each other's progress. All output must be in its topics.
func (d *Driver) align() error {
	progress := task.Progress{}
	for _, h := range d.tasks { // The tasks of a subtopology are in the order of their partitions.
		for _, in := range h.task.Inputs() {
			end := d.topic(in.Topic).ends[h.partition]
			progress[in.Topic] = append(progress[in.Topic], task.NewPartitionProgress(in.Offset(), end))
		}
	}
	for _, h := range d.tasks {
		if !h.task.NeedsProgress() {
			continue
		}
		if err := h.task.Align(progress); err != nil {
			return err
		}
	}
	return nil
}
