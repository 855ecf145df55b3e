package worker

import (
	"cmp"
	"slices"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/api"
)

// noGeneration is the generation of a worker that has not received an assignment since it entered the group.
const noGeneration = -1

// claim is what a worker tells the leader when it joins the group.
type claim struct {
	// Generation is that of the worker's latest assignment. Because of it, the claim differs from the previous one, so
	// that the coordinator starts a rebalance.
	Generation int32 `json:"generation"`
	// Owned lists the tasks of the latest assignment. Stopping lists the other tasks that still run on the worker.
	Owned    []api.TaskID `json:"owned"`
	Stopping []api.TaskID `json:"stopping"`
}

// except returns the claimed tasks that are not in a set.
func (c claim) except(set map[api.TaskID]bool) []api.TaskID {
	return slices.DeleteFunc(slices.Concat(c.Owned, c.Stopping), func(id api.TaskID) bool { return set[id] })
}

// assign returns the tasks of each worker, in the order of claims. It has these properties:
//
//   - A worker receives a task only if it owns the task already, or if no worker claims it. A task therefore moves in
//     two rebalances: the first takes it away, and the second follows when it has stopped.
//   - A worker keeps its tasks, unless a worker has just entered the group and has less than its share. Only the number
//     of tasks that such workers lack is then taken from the workers that have the most.
//   - An unclaimed task goes to a worker with the fewest tasks, preferably one with few tasks of the same connector.
//
// In Apache Kafka: IncrementalCooperativeAssignor.
func assign(tasks []api.TaskID, claims []claim) [][]api.TaskID {
	unowned := setOf(tasks)
	stopping := map[api.TaskID]bool{}
	shares := make([]*share, len(claims))
	for i, c := range claims {
		shares[i] = &share{isNew: c.Generation == noGeneration, perConnector: map[string]int{}}
		for _, id := range c.Owned {
			if unowned[id] {
				delete(unowned, id)
				shares[i].add(id)
			}
		}
		for _, id := range c.Stopping {
			stopping[id] = true
		}
	}
	var withheld int
	for _, id := range sorts.SortedFunc(slices.Values(tasks), compareIDs) {
		if unowned[id] && stopping[id] {
			withheld++
		} else if unowned[id] {
			slices.MinFunc(shares, func(a, b *share) int {
				return cmp.Or(compareSizes(a, b), a.perConnector[id.Connector]-b.perConnector[id.Connector])
			}).add(id)
		}
	}
	makeRoom(shares, len(tasks)/len(shares), withheld)
	result := make([][]api.TaskID, len(shares))
	for i, s := range shares {
		result[i] = s.tasks
	}
	return result
}

// makeRoom takes tasks away, so that each new worker can reach the quota in the next rebalance. withheld is the number
// of tasks that are already on their way.
func makeRoom(shares []*share, quota, withheld int) {
	missing := -withheld
	for _, s := range shares {
		if s.isNew {
			missing += max(0, quota-len(s.tasks))
		}
	}
	for range missing {
		slices.MaxFunc(shares, compareSizes).removeOne()
	}
}

// share holds the tasks of one worker during assign.
type share struct {
	isNew        bool
	tasks        []api.TaskID
	perConnector map[string]int
}

func compareSizes(a, b *share) int { return len(a.tasks) - len(b.tasks) }

func (s *share) add(id api.TaskID) {
	s.tasks = append(s.tasks, id)
	s.perConnector[id.Connector]++
}

// removeOne removes a task of the connector that has the most tasks in the share.
func (s *share) removeOne() {
	id := slices.MaxFunc(s.tasks, func(a, b api.TaskID) int {
		return cmp.Or(s.perConnector[a.Connector]-s.perConnector[b.Connector], compareIDs(a, b))
	})
	s.tasks = slices.DeleteFunc(s.tasks, func(other api.TaskID) bool { return other == id })
	s.perConnector[id.Connector]--
}

func setOf(ids []api.TaskID) map[api.TaskID]bool {
	set := make(map[api.TaskID]bool, len(ids))
	for _, id := range ids {
		set[id] = true
	}
	return set
}
