package streams

import (
	"maps"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
)

// claim is a resource that only one member may hold at a time. It is either the right to run a task as active, or a
// task's state directory in one process.
type claim struct {
	task
	running   bool
	processID string
}

// claimsOf returns the resources that a member holds exclusively, namely its active tasks and its tasks' state
// directories. It includes tasks that the member has yet to revoke.
func (g *Group) claimsOf(id string) map[claim]int {
	m, c := g.Members[id], g.Current[id]
	if m == nil || c == nil {
		return nil
	}
	claims := map[claim]int{}
	for _, held := range []tasks{c.Assigned, c.PendingRevocation} {
		for t, r := range held {
			claims[claim{task: t, processID: m.ProcessID}] = 1
			if r == active {
				claims[claim{task: t, running: true}] = 1
			}
		}
	}
	return claims
}

// reconcile moves a member one step towards its target assignment, if possible. has holds the tasks that the member's
// heartbeat reports as owned, or is nil if the heartbeat omits them.
func (g *Group) reconcile(now time.Time, id string, has tasks) {
	before := g.current(id)
	if before.isStableAt(g.AssignmentEpoch) || before.hasUnrevoked(has) {
		return
	}
	after := g.nextAssignment(id, before, has)
	if common.EqualValues(before, after) {
		return
	}
	g.Write(currentType, id, after)
	if after.State == unrevoked {
		g.awaitRevocation(now, id)
	}
	g.RecordStateChange(now, g.State(), "")
}

func (g *Group) awaitRevocation(now time.Time, id string) {
	g.SetTimer(common.RebalanceTimer, id, now, time.Duration(g.Members[id].RebalanceTimeoutMs)*time.Millisecond)
}

func (g *Group) nextAssignment(id string, before *current, has tasks) *current {
	target, after := g.Targets[id], newCurrent()
	after.PreviousMemberEpoch = before.MemberEpoch
	for t, was := range before.Assigned {
		// A task that only changes its role stays with the member, so that its state stores stay open.
		switch will := target[t]; will {
		case active:
			after.Assigned[t] = was
		case standby, warmup:
			after.Assigned[t] = will
		}
		isDemoted := was == active && target[t] != active
		if target[t] == "" || isDemoted {
			after.PendingRevocation[t] = was
		}
		if was == active {
			after.AssignmentEpochs[t] = before.AssignmentEpochs[t]
		}
	}
	if after.hasUnrevoked(has) {
		after.State = unrevoked
		after.MemberEpoch = before.MemberEpoch
		if before.State == unrevoked {
			// Advance the member epoch by one, because the member has revoked the requested tasks but a new target
			// assignment requires it to revoke more.
			after.MemberEpoch++
		}
		return after
	}

	after.MemberEpoch = g.AssignmentEpoch
	after.PendingRevocation = nil
	maps.DeleteFunc(after.AssignmentEpochs, func(t task, _ int32) bool { return after.Assigned[t] != active })
	own := g.claimsOf(id)
	taken := func(c claim) bool { return g.claims[c] > own[c] }
	upgrading := g.hasObsoleteTasks()
	for t, will := range target {
		switch {
		case after.Assigned[t] == will:
		case will == active && upgrading:
			after.State = unreleased
		case taken(claim{task: t, processID: g.Members[id].ProcessID}),
			will == active && taken(claim{task: t, running: true}):
			after.State = unreleased
		case will == active:
			after.Assigned[t] = active
			after.AssignmentEpochs[t] = g.AssignmentEpoch
		default:
			after.Assigned[t] = will
		}
	}
	return after
}

func (v *current) isStableAt(assignmentEpoch int32) bool {
	return v.State == stable && v.MemberEpoch == assignmentEpoch
}

// hasUnrevoked reports whether the member may still own a task that it must revoke.
func (v *current) hasUnrevoked(has tasks) bool {
	for t := range v.PendingRevocation {
		holdsUnassigned := has[t] != "" && v.Assigned[t] == ""
		if has == nil || has[t] == active || holdsUnassigned {
			return true
		}
	}
	return false
}
