package streams

import (
	"maps"
	"time"

	"moldau.dev/moldau/broker/internal/group/common"
)

// claim is what only one member may have at a time: to run a task, or its directory in one process.
type claim struct {
	task
	running   bool
	processID string
}

// claimsOf returns those of a member, also for what it has yet to give up.
func (g *Group) claimsOf(id string) map[claim]int {
	m, c := g.Members[id], g.Current[id]
	if m == nil || c == nil {
		return nil
	}
	claims := map[claim]int{}
	for _, held := range []tasks{c.Assigned, c.PendingRevocation} {
		for t, r := range held {
			if claims[claim{task: t, processID: m.ProcessID}] = 1; r == active {
				claims[claim{task: t, running: true}] = 1
			}
		}
	}
	return claims
}

// reconcile takes a member one step towards its target, if it can. has is what it says it has, or nil.
func (g *Group) reconcile(now time.Time, id string, has tasks) {
	before := g.current(id)
	if before.reached(g.AssignmentEpoch) || before.clings(has) {
		return
	}
	after := g.step(id, before, has)
	if common.Same(before, after) {
		return
	}
	if g.Write(currentType, id, after); after.State == unrevoked {
		g.awaitRevocation(now, id)
	}
	g.NoteState(now, g.State(), "")
}

func (g *Group) awaitRevocation(now time.Time, id string) {
	g.SetTimer(common.RebalanceTimer, id, now, time.Duration(g.Members[id].RebalanceTimeoutMs)*time.Millisecond)
}

func (g *Group) step(id string, before *current, has tasks) *current {
	target, after := g.Targets[id], newCurrent()
	after.PreviousMemberEpoch = before.MemberEpoch
	for t, was := range before.Assigned {
		// A task that changes its role stays with the member, so that its stores stay open.
		switch will := target[t]; will {
		case active:
			after.Assigned[t] = was
		case standby, warmup:
			after.Assigned[t] = will
		}
		if target[t] == "" || was == active && target[t] != active {
			after.PendingRevocation[t] = was
		}
		if was == active {
			after.AssignmentEpochs[t] = before.AssignmentEpochs[t]
		}
	}
	if after.clings(has) {
		if after.State, after.MemberEpoch = unrevoked, before.MemberEpoch; before.State == unrevoked {
			after.MemberEpoch++ // One round is done, and the target has moved on meanwhile.
		}
		return after
	}

	after.MemberEpoch, after.PendingRevocation = g.AssignmentEpoch, nil
	maps.DeleteFunc(after.AssignmentEpochs, func(t task, _ int32) bool { return after.Assigned[t] != active })
	own := g.claimsOf(id)
	taken := func(c claim) bool { return g.claims[c] > own[c] }
	for t, will := range target {
		switch {
		case after.Assigned[t] == will:
		case taken(claim{task: t, processID: g.Members[id].ProcessID}), will == active && taken(claim{task: t, running: true}):
			after.State = unreleased
		case will == active:
			after.Assigned[t], after.AssignmentEpochs[t] = active, g.AssignmentEpoch
		default:
			after.Assigned[t] = will
		}
	}
	return after
}

func (v *current) reached(assignmentEpoch int32) bool {
	return v.State == stable && v.MemberEpoch == assignmentEpoch
}

// clings reports whether the member may still have something that it must give up.
func (v *current) clings(has tasks) bool {
	for t := range v.PendingRevocation {
		if has == nil || has[t] == active || has[t] != "" && v.Assigned[t] == "" {
			return true
		}
	}
	return false
}
