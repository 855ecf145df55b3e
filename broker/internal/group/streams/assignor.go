package streams

import (
	"cmp"
	"slices"

	"moldau.dev/moldau/broker/internal/group/common"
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
	quota   common.Quota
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
	a.quota = common.NewQuota(len(all), len(a.workers))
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

// assignStandby prefers who has kept up with the state, then who has an old one on disk and fewer tasks than is fair.
//
// Differs from Kafka: the copies of a task are spread over the values of streams.rack.aware.assignment.tags.
// Kafka 4.4 asks members for these tags, but its assignor does not look at them.
func (a *assignor) assignStandby(stateful []task, standbys, fair int) {
	familiar, anybody := func(t task) []*worker { return a.familiar[t] }, func(task) []*worker { return a.workers }
	fill := func(among func(task) []*worker, fits func(*worker, task) bool) {
		for _, t := range stateful {
			for len(a.holders[t]) <= standbys {
				w := a.standbyFor(t, among(t), func(w *worker) bool { return fits(w, t) })
				if w == nil {
					break
				}
				a.give(t, w, standby)
			}
		}
	}
	fill(familiar, func(w *worker, t task) bool { return w.had[t] != "" })
	fill(familiar, func(w *worker, _ task) bool { return len(w.gets) < fair })
	fill(anybody, func(*worker, task) bool { return true })
	a.level(stateful, familiar)
	a.level(stateful, anybody)
}

// level moves standbys as long as one is better off elsewhere. Each move lessens the crowding, or else
// the sum of the squares of the members' loads: so it ends, and the next assignment finds nothing to move.
func (a *assignor) level(stateful []task, among func(task) []*worker) {
	for moved := true; moved; {
		moved = false
		for _, t := range stateful {
			for _, from := range slices.Clone(a.holders[t][1:]) {
				a.takeBack(t, from)
				to := a.standbyFor(t, among(t), func(w *worker) bool { return a.byCost(t, w, from) < 0 })
				a.give(t, cmp.Or(to, from), standby)
				moved = moved || to != nil
			}
		}
	}
}

// standbyFor returns the best of those who fit and whose process does not get the task, or nil.
func (a *assignor) standbyFor(t task, among []*worker, fits func(*worker) bool) *worker {
	return first(among, func(w *worker) bool { return fits(w) && a.holderIn(w.process, t) == nil },
		func(v, w *worker) int { return cmp.Or(a.byCost(t, v, w), byLoad(v, w)) })
}

func (a *assignor) byCost(t task, v, w *worker) int {
	return cmp.Or(cmp.Compare(a.crowding(t, v), a.crowding(t, w)), cmp.Compare(len(v.gets), len(w.gets)))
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

func (a *assignor) takeBack(t task, w *worker) {
	delete(w.gets, t)
	a.holders[t] = slices.DeleteFunc(a.holders[t], func(holder *worker) bool { return holder == w })
	w.process.tasks--
}

// first returns the first in that order of those who fit, or nil.
func first(workers []*worker, fits func(*worker) bool, order func(a, b *worker) int) (best *worker) {
	for _, w := range workers {
		if (best == nil || order(w, best) < 0) && fits(w) {
			best = w
		}
	}
	return best
}
