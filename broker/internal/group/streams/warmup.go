package streams

import (
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// report is what a member has said of its state. It is not stored: members repeat it to a new coordinator.
type report struct {
	// offsets and ends are, for each task, the sums over its changelogs of how far the member
	// has read and of where they end; nil from a client that does not tell.
	offsets, ends map[task]int64
	// warming is since when it has each of its warm-ups.
	warming map[task]time.Time
}

// hear takes over what a heartbeat tells of tasks that there are.
func (r *report) hear(now time.Time, req *kmsg.StreamsGroupHeartbeatRequest, l *layout, assigned tasks) {
	take := func(list []kmsg.TaskOffset, into *map[task]int64) {
		if list != nil {
			*into = map[task]int64{}
		}
		for _, o := range list {
			if t := (task{o.SubtopologyID, o.Partition}); l.has(t) {
				(*into)[t] = o.Offset
			}
		}
	}
	take(req.TaskOffsets, &r.offsets)
	take(req.TaskEndOffsets, &r.ends)
	for t := range r.warming {
		if assigned[t] != warmup {
			delete(r.warming, t)
		}
	}
	for t, role := range assigned {
		if role == warmup && r.warming[t].IsZero() {
			r.warming[t] = now
		}
	}
}

// warmups is how many the group may have at a time.
//
// Differs from Kafka: a group that sets streams.num.warmup.replicas itself gets warm-up tasks: a task with state
// moves when its new member has caught up. Kafka 4.4 has the key and never gives any; nor does Moldau without it.
func (g *Group) warmups() int {
	if _, set := g.Env.Image.GroupConfig(g.ID)["streams.num.warmup.replicas"]; !set {
		return 0
	}
	return g.Config().StreamsNumWarmupReplicas
}

// warm reports whether there is no point in waiting for the member that has reported so.
func (g *Group) warm(now time.Time, r *report, t task) bool {
	if r == nil || r.offsets == nil {
		return r != nil
	}
	offset, read := r.offsets[t]
	if end, known := r.ends[t]; read && known && offset != math.MaxInt64 && end != math.MaxInt64 {
		return end-offset <= g.Config().StreamsAcceptableRecoveryLag
	}
	// Kafka Streams learns where a changelog ends from the records it reads. If there are none it never does.
	since, warming := r.warming[t]
	return warming && now.Sub(since) >= 2*g.Config().StreamsTaskOffsetInterval
}

// warmedUp reports whether a warm-up in a member's target is over.
func (g *Group) warmedUp(now time.Time, id string) bool {
	for t := range g.reports[id].warming {
		if g.Targets[id][t] == warmup && (g.warmups() == 0 || g.warm(now, g.reports[id], t)) {
			return true
		}
	}
	return false
}

// holdBack leaves tasks where they run if they would go to a process that has yet to restore
// their state. Up to budget of them, which must be positive, are warmed up there. So while any is held back
// there is a warm-up, whose end brings the next assignment.
func (a *assignor) holdBack(l *layout, budget int, warm func(*worker, task) bool) {
	for _, begun := range []bool{true, false} {
		for _, t := range l.all() {
			to := a.holders[t][0]
			from := first(a.familiar[t], func(w *worker) bool { return w.had[t] == active && w.runs[t] == active }, byLoad)
			if (to.had[t] == warmup) != begun || !l.stateful[t.subtopology] || from == nil || from.process == to.process || warm(to, t) {
				continue
			}
			delete(to.gets, t)
			if beside := a.holderIn(from.process, t); beside != nil {
				delete(beside.gets, t)
				to.gets[t] = standby
			}
			if from.gets[t] = active; budget > 0 {
				to.gets[t] = warmup
				budget--
			}
		}
	}
}
