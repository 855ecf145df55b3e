package runner

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/streams/instance"
	"moldau.dev/moldau/internal/streams/task"
)

// State summarizes a job.
type State string

const (
	// Running means that all assigned tasks process records. A node may have none of the job's tasks.
	Running State = "RUNNING"
	// Starting means that the job is joining its group, or that a task is waiting or restoring its state.
	Starting State = "STARTING"
	// Failing means that the job has failed and is being retried.
	Failing State = "FAILING"
)

// Status describes a job on one node, or on all nodes together.
type Status struct {
	State State `json:"state"`
	// Error and Hint say why the job is Failing, and what to do. Hint may be empty.
	Error string `json:"error,omitempty"`
	Hint  string `json:"hint,omitempty"`
	// Restarts counts the failures that have stopped the job.
	Restarts int `json:"restarts"`
	// Tasks is the number of active tasks.
	Tasks int `json:"tasks"`
	// Lag is the number of input and changelog offsets that the active tasks have yet to read.
	Lag int64 `json:"lag"`
	// WaitingFor is what holds the windows or joins of the job back. It may be zero.
	WaitingFor task.Obstacle `json:"waitingFor,omitzero"`
	// Counts begins at Start.
	instance.Counts
	// Nodes has the status on each node that has responded, by Config.Self. Only ClusterStatuses sets it.
	Nodes map[string]Status `json:"nodes,omitempty"`
}

// Status returns the status of a job on this node, and reports whether the job is started. It does not block.
func (r *Runner) Status(id string) (Status, bool) {
	j, err := r.find(id)
	if err != nil {
		return Status{}, false
	}
	return j.status(), true
}

func (r *Runner) localStatuses() map[string]Status {
	statuses := map[string]Status{}
	for _, j := range r.list() {
		statuses[j.id] = j.status()
	}
	return statuses
}

// statusTimeout is how long ClusterStatuses waits for a node.
const statusTimeout = time.Second

// ClusterStatuses returns the status of each job by ID, summed over the nodes. It sends one request to each node, and
// leaves out a node that does not respond within a second.
func (r *Runner) ClusterStatuses(ctx context.Context) map[string]Status {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	nodes := r.nodes()
	responses := make([]peerResponse, len(nodes))
	var calls sync.WaitGroup
	for i, node := range nodes {
		if node == r.config.Self {
			responses[i].Statuses = r.localStatuses()
		} else {
			calls.Go(func() { responses[i], _ = r.call(ctx, node, peerRequest{Statuses: true}) })
		}
	}
	calls.Wait()
	totals := map[string]Status{}
	for i, response := range responses {
		for id, status := range response.Statuses {
			total := totals[id]
			total.add(nodes[i], status)
			totals[id] = total
		}
	}
	for id, total := range totals {
		if total.State == Running && total.Tasks == 0 {
			total.State = Starting // The tasks are moving, or their node has failed.
			totals[id] = total
		}
	}
	return totals
}

// nodes returns the sorted names of this node and of the members of all groups.
func (r *Runner) nodes() []string {
	names := map[string]bool{r.config.Self: true}
	for _, j := range r.list() {
		if in, _ := j.current(); in != nil {
			for _, name := range in.Peers() {
				names[name] = true
			}
		}
	}
	return sorts.SortedKeys(names)
}

// add adds the status of a node to a total. The worst state wins.
func (s *Status) add(node string, other Status) {
	if s.Nodes == nil {
		s.Nodes, s.Skipped = map[string]Status{}, map[string]int64{}
	}
	s.Nodes[node] = other
	if order := []State{Running, Starting, Failing}; slices.Index(order, other.State) > slices.Index(order, s.State) {
		s.State, s.Error, s.Hint = other.State, other.Error, other.Hint
	}
	s.Restarts += other.Restarts
	s.Tasks += other.Tasks
	s.Lag += other.Lag
	s.Processed += other.Processed
	s.Produced += other.Produced
	s.Late += other.Late
	s.Failed += other.Failed
	s.Dropped += other.Dropped
	s.LastRowError = cmp.Or(s.LastRowError, other.LastRowError)
	s.WaitingFor = cmp.Or(s.WaitingFor, other.WaitingFor)
	if other.LastSkipped.After(s.LastSkipped) {
		s.LastSkipped = other.LastSkipped
	}
	for code, n := range other.Skipped {
		s.Skipped[code] += n
	}
}
