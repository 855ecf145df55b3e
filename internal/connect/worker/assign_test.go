package worker

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/connect/api"
)

// groupModel is a group of workers that follow their assignments.
type groupModel struct {
	tasks   []api.TaskID
	workers []claim
	// revocations counts the existing tasks that workers have had to stop.
	revocations int
}

func (m *groupModel) rebalance(t *rapid.T) {
	exists, runsOn := setOf(m.tasks), map[api.TaskID]int{}
	for i, share := range assign(m.tasks, m.workers) {
		w, assigned := &m.workers[i], setOf(share)
		for _, id := range w.Owned {
			if !assigned[id] {
				w.Stopping = append(w.Stopping, id)
				if exists[id] {
					m.revocations++
				}
			}
		}
		w.Generation, w.Owned = 1, share
		for _, id := range slices.Concat(w.Owned, w.Stopping) {
			if other, ok := runsOn[id]; ok {
				t.Fatalf("%s runs on the workers %d and %d", id, other, i)
			}
			runsOn[id] = i
		}
	}
}

// settle lets the revoked tasks stop in any order, with a rebalance after each of them.
func (m *groupModel) settle(t *rapid.T) {
	for m.rebalance(t); m.stopOne(t); {
		m.rebalance(t)
	}
	var assigned []api.TaskID
	for _, w := range m.workers {
		assigned = append(assigned, w.Owned...)
	}
	slices.SortFunc(assigned, compareIDs)
	if want := slices.SortedFunc(slices.Values(m.tasks), compareIDs); !slices.Equal(assigned, want) {
		t.Fatalf("the workers run %v, want %v", assigned, want)
	}
}

func (m *groupModel) stopOne(t *rapid.T) bool {
	first := rapid.IntRange(0, len(m.workers)-1).Draw(t, "first")
	for i := range m.workers {
		if w := &m.workers[(first+i)%len(m.workers)]; len(w.Stopping) > 0 {
			w.Stopping = w.Stopping[1:]
			return true
		}
	}
	return false
}

func (m *groupModel) resize(t *rapid.T) {
	name := rapid.SampledFrom([]string{"a", "b", "c", "d"}).Draw(t, "connector")
	m.tasks = slices.DeleteFunc(m.tasks, func(id api.TaskID) bool { return id.Connector == name })
	for index := range rapid.IntRange(0, 8).Draw(t, "tasks") {
		m.tasks = append(m.tasks, api.TaskID{Connector: name, Task: index})
	}
}

func (m *groupModel) join(*rapid.T) { m.workers = append(m.workers, claim{Generation: noGeneration}) }

func (m *groupModel) leave(t *rapid.T) {
	if len(m.workers) > 1 {
		i := rapid.IntRange(0, len(m.workers)-1).Draw(t, "worker")
		m.workers = slices.Delete(m.workers, i, i+1)
	}
}

func TestAssignMovesTasksOnlyToFillAddedWorker(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		m := &groupModel{workers: []claim{{}}}
		withoutMoves := func(change func(*rapid.T)) func(*rapid.T) {
			return func(t *rapid.T) {
				m.revocations = 0
				change(t)
				m.settle(t)
				if m.revocations > 0 {
					t.Fatalf("%d tasks were restarted", m.revocations)
				}
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"resize": withoutMoves(m.resize),
			"leave":  withoutMoves(m.leave),
			"join": func(t *rapid.T) {
				m.revocations = 0
				m.join(t)
				m.settle(t)
				// Other workers that have less than the quota may receive some of the tasks.
				quota := len(m.tasks) / len(m.workers)
				least := slices.MinFunc(m.workers, func(a, b claim) int { return len(a.Owned) - len(b.Owned) })
				if own := len(m.workers[len(m.workers)-1].Owned); m.revocations != quota || own > len(least.Owned)+1 {
					t.Fatalf("%d tasks have moved for a quota of %d: %v", m.revocations, quota, m.workers)
				}
			},
		})
	})
}

func TestAssignNeverRunsATaskTwice(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		m := &groupModel{workers: []claim{{}}}
		t.Repeat(map[string]func(*rapid.T){
			"resize": m.resize, "join": m.join, "leave": m.leave, "rebalance": m.rebalance,
			"stop": func(t *rapid.T) { m.stopOne(t) },
		})
		m.settle(t)
	})
}

func TestAssignSpreadsEachConnector(t *testing.T) {
	tasks := []api.TaskID{{Connector: "a"}, {Connector: "a", Task: 1}, {Connector: "b"}, {Connector: "b", Task: 1}}
	if got := fmt.Sprint(assign(tasks, make([]claim, 2))); got != "[[a-0 b-0] [a-1 b-1]]" {
		t.Errorf("the assignment is %s", got)
	}
}
