package driver

import (
	"maps"
	"math/rand/v2"
	"slices"

	"moldau.dev/moldau/internal/streams/task"
)

// Shuffle makes the tasks run at uneven speeds from now on, and restarts one now and then. By default, the task with
// the oldest record runs next.
func (d *Driver) Shuffle(random *rand.Rand) { d.random = random }

// run processes the queued records of all tasks and the records that follow from them, and tells the tasks the time.
// It ends when that no longer changes anything.
func (d *Driver) run() error {
	var previous map[task.Subscription][]task.Offset
	for {
		for busy := true; busy; {
			err := d.flush()
			if err == nil {
				busy, err = d.step()
			}
			if err != nil {
				return err
			}
			if busy {
				previous = nil
			}
		}
		if !slices.ContainsFunc(d.tasks, (*host).needsAlignment) {
			return nil
		}
		snapshot := d.Snapshot()
		if maps.EqualFunc(snapshot.Committed, previous, slices.Equal) {
			return nil
		}
		previous = snapshot.Committed
		if err := d.align(snapshot); err != nil {
			return err
		}
	}
}

func (h *host) isPaused() bool { return h.driver.paused[h.plan.Application] }

func (h *host) needsAlignment() bool {
	return !h.isPaused() && (h.task.NeedsProgress() || h.task.NeedsTicks())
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
		ok = ok && !h.isPaused()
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
		err = d.align(d.Snapshot())
	default:
		_, err = next.task.Process(1 << d.random.IntN(5))
	}
	return true, err
}

// Snapshot returns the progress of all tasks.
func (d *Driver) Snapshot() task.Snapshot {
	s := task.Snapshot{
		Time: d.now, Flows: d.flows, Limit: d.limit, CutTopics: d.cutTopics,
		Committed: map[task.Subscription][]task.Offset{}, Ends: map[string][]int64{},
	}
	for _, h := range d.tasks { // The tasks of a subtopology are in the order of their partitions.
		for _, in := range h.task.Inputs() {
			subscription := task.Subscription{Application: h.plan.Application, Topic: in.Topic}
			s.Committed[subscription] = append(s.Committed[subscription], in.Offset())
			s.Ends[in.Topic] = slices.Clone(d.topic(in.Topic).ends)
		}
	}
	return s
}

// align tells the tasks about each other's progress.
func (d *Driver) align(snapshot task.Snapshot) error {
	progress := task.NewProgress(snapshot)
	for _, h := range d.tasks {
		if !h.needsAlignment() {
			continue
		}
		if err := h.task.Align(d.now, progress); err != nil {
			return err
		}
	}
	return nil
}
