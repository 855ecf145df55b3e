package streams

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
)

type task struct {
	subtopology string
	partition   int32
}

func (t task) compare(u task) int {
	return cmp.Or(strings.Compare(t.subtopology, u.subtopology), cmp.Compare(t.partition, u.partition))
}

// String returns the task ID in the format of Kafka Streams.
func (t task) String() string { return fmt.Sprintf("%s_%d", t.subtopology, t.partition) }

// MarshalText lets records be printed as JSON.
func (t task) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// role is the role in which a member runs a task. The empty string means that the task is not assigned.
type role string

const (
	active  role = "active"
	standby role = "standby"
	warmup  role = "warmup"
)

// roles lists the task roles in the order in which messages and records store their task lists.
var roles = [...]role{active, standby, warmup}

// tasks maps the tasks of one member to their roles.
type tasks map[task]role

// reportedTasks returns the tasks that a member reports in a heartbeat, or nil if the heartbeat omits them.
func reportedTasks(req *kmsg.StreamsGroupHeartbeatRequest) tasks {
	if req.ActiveTasks == nil {
		return nil
	}
	has := tasks{}
	for i, list := range slices.Backward([][]kmsg.TaskIDs{req.ActiveTasks, req.StandbyTasks, req.WarmupTasks}) {
		for _, ids := range list {
			for _, partition := range ids.Partitions {
				has[task{ids.SubtopologyID, partition}] = roles[i]
			}
		}
	}
	return has
}

// ids returns the sorted tasks that have any of the given roles. The result is never nil.
func (ts tasks) ids(of ...role) []kmsg.TaskIDs {
	list := []kmsg.TaskIDs{}
	for _, t := range sorts.SortedKeysFunc(ts, task.compare) {
		if !slices.Contains(of, ts[t]) {
			continue
		}
		if len(list) == 0 || list[len(list)-1].SubtopologyID != t.subtopology {
			list = append(list, kmsg.TaskIDs{SubtopologyID: t.subtopology})
		}
		last := &list[len(list)-1]
		last.Partitions = append(last.Partitions, t.partition)
	}
	return list
}

// isSubsetOf reports whether every task in ts has the same role in others.
func (ts tasks) isSubsetOf(others tasks) bool {
	for t, r := range ts {
		if others[t] != r {
			return false
		}
	}
	return true
}
