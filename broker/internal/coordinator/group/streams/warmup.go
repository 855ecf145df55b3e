package streams

import (
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/extension"
)

// offsetReport holds the task offsets that a member has reported. It is not stored, because members resend the offsets
// to a new coordinator.
type offsetReport struct {
	// offsets maps each task to the member's current offset, and ends maps it to the end offset. Both values are summed
	// over the task's changelog partitions. The maps are nil if the client does not report them.
	offsets, ends map[task]int64
	// warming holds the time at which each of the member's warm-up tasks started.
	warming map[task]time.Time
	// receiptEpoch is the new member epoch that was sent together with the latest assignment. A member that uses this
	// epoch has received the assignment. It is 0 if the assignment came without a new epoch.
	receiptEpoch int32
}

// update stores the offsets from a heartbeat, ignoring tasks that do not exist.
func (r *offsetReport) update(now time.Time, req *kmsg.StreamsGroupHeartbeatRequest, l *layout, assigned tasks) {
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

// maxWarmups returns the maximum number of concurrent warm-up tasks in the group.
//
// Differs from Kafka: a streams group gets warm-up tasks if it explicitly sets streams.num.warmup.replicas, or if all
// its members have the client tag moldau.warmup=true. A stateful task then moves only after its new member has caught
// up. Kafka 4.4 has the setting but never assigns warm-up tasks.
func (g *Group) maxWarmups() int {
	if _, set := g.Env.Image.GroupConfig(g.ID)["streams.num.warmup.replicas"]; !set {
		for _, m := range g.Members {
			if m.ClientTags[extension.WarmupClientTag] != "true" {
				return 0
			}
		}
	}
	return g.Config().StreamsNumWarmupReplicas
}

// isCaughtUp reports whether the member that sent report r needs no further warm-up for the task.
func (g *Group) isCaughtUp(now time.Time, r *offsetReport, t task) bool {
	if r == nil || r.offsets == nil {
		return r != nil
	}
	offset, read := r.offsets[t]
	if end, known := r.ends[t]; read && known && offset != math.MaxInt64 && end != math.MaxInt64 {
		return end-offset <= g.Config().StreamsAcceptableRecoveryLag
	}
	// Fall back to a timeout if the lag is unknown. Kafka Streams learns a changelog's end offset only by reading
	// records, so it never reports one for an empty changelog.
	since, warming := r.warming[t]
	return warming && now.Sub(since) >= 2*g.Config().StreamsTaskOffsetInterval
}

// hasFinishedWarmup reports whether any warm-up task in a member's target assignment has finished.
func (g *Group) hasFinishedWarmup(now time.Time, id string) bool {
	for t := range g.reports[id].warming {
		if g.Targets[id][t] == warmup && (g.maxWarmups() == 0 || g.isCaughtUp(now, g.reports[id], t)) {
			return true
		}
	}
	return false
}

// delayMovesForWarmup keeps a stateful task on its current member until the destination process has restored the task's
// state. It assigns up to budget of these tasks to their destination members as warm-up tasks.
//
// budget must be positive, so that a warm-up task is running whenever a move is delayed. The completion of a warm-up
// task triggers the next assignment.
func (a *assignor) delayMovesForWarmup(l *layout, budget int, warm func(*worker, task) bool) {
	for _, started := range []bool{true, false} {
		for _, t := range l.all() {
			to := a.owners[t][0]
			from := bestWorker(a.withState[t],
				func(w *worker) bool { return w.previous[t] == active && w.running[t] == active }, byLoad)
			if (to.previous[t] == warmup) != started || !l.stateful[t.subtopology] || from == nil ||
				from.process == to.process || warm(to, t) {
				continue
			}
			delete(to.assigned, t)
			if sibling := a.ownerIn(from.process, t); sibling != nil {
				delete(sibling.assigned, t)
				to.assigned[t] = standby
			}
			from.assigned[t] = active
			if budget > 0 {
				to.assigned[t] = warmup
				budget--
			}
		}
	}
}
