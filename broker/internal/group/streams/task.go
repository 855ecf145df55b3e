package streams

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type task struct {
	subtopology string
	partition   int32
}

func (t task) compare(u task) int {
	return cmp.Or(strings.Compare(t.subtopology, u.subtopology), cmp.Compare(t.partition, u.partition))
}

// String is the name that Kafka Streams has for it.
func (t task) String() string { return fmt.Sprintf("%s_%d", t.subtopology, t.partition) }

// MarshalText lets records be printed as JSON.
func (t task) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// role is what a member does with a task; "" is nothing.
type role string

const (
	active  role = "active"
	standby role = "standby"
	warmup  role = "warmup"
)

// roles are in the order of their lists in messages and records.
var roles = [...]role{active, standby, warmup}

// tasks are those of one member.
type tasks map[task]role

// owned gives what a member says it has; nil if it does not say.
func owned(req *kmsg.StreamsGroupHeartbeatRequest) tasks {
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

// ids lists those in one of the roles, sorted; never nil.
func (ts tasks) ids(of ...role) []kmsg.TaskIDs {
	list := []kmsg.TaskIDs{}
	for _, t := range slices.SortedFunc(maps.Keys(ts), task.compare) {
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

// within reports whether all are among the others, in the same role.
func (ts tasks) within(others tasks) bool {
	for t, r := range ts {
		if others[t] != r {
			return false
		}
	}
	return true
}
