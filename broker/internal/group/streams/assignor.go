package streams

import (
	"cmp"
	"slices"

	"moldau.dev/moldau/broker/internal/group/modern"
)

// worker is a member as the assignor sees it.
type worker struct {
	process *process
	// zones are its values of the tags over which the copies of a task are spread.
	zones []string
	// had is its last target, runs what it has now.
	had, runs, gets tasks
	// report is nil if it was not heard of since the group was loaded.
	report *report
}

// process is an instance of the application; its members are its threads.
type process struct{ members, tasks int }

// byLoad puts first whose process has the fewest tasks for each member, and in it who has.
func byLoad(a, b *worker) int {
	return cmp.Or(cmp.Compare(a.process.tasks*b.process.members, b.process.tasks*a.process.members), cmp.Compare(len(a.gets), len(b.gets)))
}

// assignor is the one called "sticky". Members get equally many active tasks, and within that
// a task goes where its state is.
type assignor struct {
	workers []*worker
	quota   modern.Quota
	// holders are who gets a task, the active one first; familiar who has had it, or has its state on disk.
	holders, familiar map[task][]*worker
}

// assign sets what each of the workers, at least one, gets.
func assign(workers []*worker, l *layout, standbys int) *assignor {
	a := &assignor{workers: workers, holders: map[task][]*worker{}, familiar: map[task][]*worker{}}
	processes := map[*process]bool{}
	for _, w := range workers {
		processes[w.process] = true
		for t := range w.had {
			a.familiar[t] = append(a.familiar[t], w)
		}
		for t := range cmp.Or(w.report, &report{}).offsets {
			a.familiar[t] = append(a.familiar[t], w)
		}
	}
	all := l.all()
	a.assignActive(all)
	stateful := slices.DeleteFunc(slices.Clone(all), func(t task) bool { return !l.stateful[t.subtopology] })
	standbys = min(standbys, len(processes)-1)
	a.assignStandby(stateful, standbys, (len(all)+standbys*len(stateful)+len(workers)-1)/len(workers))
	return a
}

func (a *assignor) assignActive(all []task) {
	a.quota = modern.NewQuota(len(all), len(a.workers))
	// Who has too many keeps some of each subtopology.
	mixed := slices.SortedStableFunc(slices.Values(all), func(t, u task) int { return cmp.Compare(t.partition, u.partition) })
	for _, was := range []role{warmup, active, standby, ""} {
		for _, t := range mixed {
			a.offer(t, a.familiar[t], func(w *worker) bool { return w.had[t] == was })
		}
	}
	for _, t := range all {
		a.offer(t, a.workers, func(*worker) bool { return true })
	}
}

// offer makes a task active, unless it is, on the least loaded of those who fit and have room.
func (a *assignor) offer(t task, to []*worker, fits func(*worker) bool) {
	if len(a.holders[t]) > 0 {
		return
	}
	if w := first(to, func(w *worker) bool { return a.quota.Allows(len(w.gets)) && fits(w) }, byLoad); w != nil {
		a.quota.Give(len(w.gets))
		a.give(t, w, active)
	}
}

// assignStandby prefers who has the state, while it has fewer tasks than is fair.
//
// Differs from Kafka: the copies of a task are spread over the values of streams.rack.aware.assignment.tags.
// Kafka 4.4 asks members for these tags, but its assignor does not look at them.
func (a *assignor) assignStandby(stateful []task, standbys, fair int) {
	for _, strangers := range []bool{false, true} {
		for _, t := range stateful {
			free := func(w *worker) bool { return a.holderIn(w.process, t) == nil }
			order := func(v, w *worker) int { return cmp.Or(cmp.Compare(a.crowding(t, v), a.crowding(t, w)), byLoad(v, w)) }
			for len(a.holders[t]) <= standbys {
				best := first(a.workers, free, order)
				if !strangers {
					least := a.crowding(t, best)
					best = first(a.familiar[t], func(w *worker) bool { return free(w) && len(w.gets) < fair && a.crowding(t, w) == least }, byLoad)
				}
				if best == nil {
					break
				}
				a.give(t, best, standby)
			}
		}
	}
}

// crowding counts how often a worker is in a zone with one who gets the task.
func (a *assignor) crowding(t task, w *worker) (n int) {
	for i, zone := range w.zones {
		for _, holder := range a.holders[t] {
			if holder.zones[i] == zone {
				n++
			}
		}
	}
	return n
}

func (a *assignor) holderIn(p *process, t task) *worker {
	return first(a.holders[t], func(w *worker) bool { return w.process == p }, byLoad)
}

func (a *assignor) give(t task, w *worker, r role) {
	w.gets[t], a.holders[t] = r, append(a.holders[t], w)
	w.process.tasks++
}

// first gives the first in that order of those who fit, or nil.
func first(workers []*worker, fits func(*worker) bool, order func(a, b *worker) int) (best *worker) {
	for _, w := range workers {
		if (best == nil || order(w, best) < 0) && fits(w) {
			best = w
		}
	}
	return best
}
