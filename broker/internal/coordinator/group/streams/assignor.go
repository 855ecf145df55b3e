package streams

import (
	"cmp"
	"slices"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
)

// worker holds the data that the task assignor needs about one group member.
type worker struct {
	process *process
	// stale is set if the member runs an older topology. It keeps its previous tasks and receives no others.
	stale bool
	// rank is the value of the client tag moldau.rank. limit is the number of active tasks that the rank allows.
	rank  string
	limit int
	// zones holds the member's values for the rack-aware assignment tags.
	zones []string
	// previous holds the member's tasks in the previous target assignment, running holds its current tasks, and
	// assigned holds its tasks in the new target assignment.
	previous, running, assigned tasks
	// report is nil if the member has sent no heartbeat since the group was loaded.
	report *offsetReport
}

// process is an instance of the application. Each of its threads is a member.
type process struct{ members, tasks int }

// byLoad orders workers by the average number of tasks per member in their process, and then by their own task count.
func byLoad(a, b *worker) int {
	return cmp.Or(cmp.Compare(a.process.tasks*b.process.members, b.process.tasks*a.process.members),
		cmp.Compare(len(a.assigned), len(b.assigned)))
}

// assignor implements the "sticky" assignor. It balances active tasks evenly. As far as the balance allows, it places
// each task on a member that already has the task's state.
type assignor struct {
	// workers lists the workers that can receive tasks, which are those that are not stale.
	workers []*worker
	quota   common.Quota
	// owners lists the workers that are assigned each task, with the active one first. withState lists the workers that
	// previously had the task or have its state on disk.
	owners, withState map[task][]*worker
}

// assign computes a new target assignment and stores each member's tasks in its worker.
func assign(workers []*worker, l *layout, standbys int) *assignor {
	a := &assignor{owners: map[task][]*worker{}, withState: map[task][]*worker{}}
	processes := map[*process]bool{}
	for _, w := range workers {
		processes[w.process] = true
		if w.stale {
			a.keepPrevious(w, l)
			continue
		}
		a.workers = append(a.workers, w)
		for t := range w.previous {
			a.withState[t] = append(a.withState[t], w)
		}
		for t := range cmp.Or(w.report, &offsetReport{}).offsets {
			a.withState[t] = append(a.withState[t], w)
		}
	}
	if len(a.workers) == 0 {
		return a
	}
	all := l.all()
	free := slices.DeleteFunc(slices.Clone(all), func(t task) bool { return len(a.owners[t]) > 0 })
	a.assignActive(free)
	stateful := slices.DeleteFunc(slices.Clone(all), func(t task) bool { return !l.stateful[t.subtopology] })
	standbys = min(standbys, len(processes)-1)
	a.assignStandby(stateful, standbys, (len(free)+standbys*len(stateful)+len(a.workers)-1)/len(a.workers))
	return a
}

// keepPrevious assigns a stale worker its previous tasks, unless they no longer exist. The worker also keeps them while
// the new topology is not ready, for example until its internal topics are created.
func (a *assignor) keepPrevious(w *worker, l *layout) {
	for t, r := range w.previous {
		if r == active && (l.notReady != nil || l.has(t)) {
			a.assignTask(t, w, active)
		}
	}
}

func (a *assignor) assignActive(all []task) {
	a.quota = common.NewQuota(len(all), len(a.workers))
	a.limitByRank(len(all))
	// Interleave the tasks of the subtopologies, so that a member that must give up tasks keeps some from each
	// subtopology.
	mixed := slices.SortedStableFunc(slices.Values(all), func(t, u task) int {
		return cmp.Compare(t.partition, u.partition)
	})
	for _, was := range []role{warmup, active, standby, ""} {
		for _, t := range mixed {
			a.tryAssignActive(t, a.withState[t], func(w *worker) bool { return w.previous[t] == was })
		}
	}
	for _, t := range all {
		a.tryAssignActive(t, a.workers, func(*worker) bool { return true })
	}
}

// limitByRank sets the limit of each worker for n active tasks.
//
// Differs from Kafka: if all members of a streams group have the client tag moldau.rank, the tasks that remain after
// an even division go to the members with the lowest values. SQL queries use this to spread over the nodes. Kafka
// leaves these tasks where they are, so the first node to start would keep all queries that have one partition.
func (a *assignor) limitByRank(n int) {
	ranked := slices.SortedStableFunc(slices.Values(a.workers), func(v, w *worker) int {
		return cmp.Compare(v.rank, w.rank)
	})
	for i, w := range ranked {
		w.limit = n / len(ranked)
		if i < n%len(ranked) || ranked[0].rank == "" {
			w.limit++
		}
	}
}

// tryAssignActive assigns a task that has no owner yet as an active task. It picks the least loaded eligible member
// that is below its task quota.
func (a *assignor) tryAssignActive(t task, to []*worker, fits func(*worker) bool) {
	if len(a.owners[t]) > 0 {
		return
	}
	w := bestWorker(to, func(w *worker) bool {
		return a.quota.Allows(len(w.assigned)) && len(w.assigned) < w.limit && fits(w)
	}, byLoad)
	if w != nil {
		a.quota.RecordAssigned(len(w.assigned))
		a.assignTask(t, w, active)
	}
}

// assignStandby places the standby tasks. It prefers workers that previously had the task, and then workers that have
// old state on disk and fewer than their fair share of tasks.
//
// Differs from Kafka: the copies of a task are spread over the values of streams.rack.aware.assignment.tags. Kafka 4.4
// requires members to send these tags, but its assignor ignores them.
func (a *assignor) assignStandby(stateful []task, standbys, fair int) {
	withState := func(t task) []*worker { return a.withState[t] }
	allWorkers := func(task) []*worker { return a.workers }
	fill := func(among func(task) []*worker, fits func(*worker, task) bool) {
		for _, t := range stateful {
			for len(a.owners[t]) <= standbys {
				w := a.standbyFor(t, among(t), func(w *worker) bool { return fits(w, t) })
				if w == nil {
					break
				}
				a.assignTask(t, w, standby)
			}
		}
	}
	fill(withState, func(w *worker, t task) bool { return w.previous[t] != "" })
	fill(withState, func(w *worker, _ task) bool { return len(w.assigned) < fair })
	fill(allWorkers, func(*worker, task) bool { return true })
	a.balanceStandbys(stateful, withState)
	a.balanceStandbys(stateful, allWorkers)
}

// balanceStandbys moves standby tasks until no move improves the placement. Each move either puts fewer copies of a
// task in the same zone, or reduces the sum of the squared task counts of the members. The loop therefore terminates,
// and running the assignor again moves nothing.
func (a *assignor) balanceStandbys(stateful []task, among func(task) []*worker) {
	for moved := true; moved; {
		moved = false
		for _, t := range stateful {
			for _, from := range slices.Clone(a.owners[t][1:]) {
				a.unassign(t, from)
				to := a.standbyFor(t, among(t), func(w *worker) bool { return a.byCost(t, w, from) < 0 })
				a.assignTask(t, cmp.Or(to, from), standby)
				moved = moved || to != nil
			}
		}
	}
}

// standbyFor returns the best member to run a standby of the task, among the eligible members whose process does not
// have the task yet. It returns nil if there is none.
func (a *assignor) standbyFor(t task, among []*worker, fits func(*worker) bool) *worker {
	return bestWorker(among, func(w *worker) bool { return fits(w) && a.ownerIn(w.process, t) == nil },
		func(v, w *worker) int { return cmp.Or(a.byCost(t, v, w), byLoad(v, w)) })
}

func (a *assignor) byCost(t task, v, w *worker) int {
	return cmp.Or(cmp.Compare(a.zoneOverlap(t, v), a.zoneOverlap(t, w)), cmp.Compare(len(v.assigned), len(w.assigned)))
}

// zoneOverlap returns how many rack-aware tag values, such as the zone, w shares with the members to which task t is
// already assigned.
func (a *assignor) zoneOverlap(t task, w *worker) (n int) {
	for i, zone := range w.zones {
		for _, holder := range a.owners[t] {
			if holder.zones[i] == zone {
				n++
			}
		}
	}
	return n
}

func (a *assignor) ownerIn(p *process, t task) *worker {
	return bestWorker(a.owners[t], func(w *worker) bool { return w.process == p }, byLoad)
}

func (a *assignor) assignTask(t task, w *worker, r role) {
	w.assigned[t] = r
	a.owners[t] = append(a.owners[t], w)
	w.process.tasks++
}

func (a *assignor) unassign(t task, w *worker) {
	delete(w.assigned, t)
	a.owners[t] = slices.DeleteFunc(a.owners[t], func(holder *worker) bool { return holder == w })
	w.process.tasks--
}

// bestWorker returns the first worker in the given sort order for which fits returns true, or nil if there is none.
func bestWorker(workers []*worker, fits func(*worker) bool, order func(a, b *worker) int) (best *worker) {
	for _, w := range workers {
		if (best == nil || order(w, best) < 0) && fits(w) {
			best = w
		}
	}
	return best
}
