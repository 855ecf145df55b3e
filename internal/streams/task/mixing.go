package task

import (
	"maps"
	"slices"
	"time"
)

// mixing says whether the order in a partition of a topic depends on the speed of the tasks that write to it. Only the
// records of such a topic are sorted. In any other topic, the offsets are a better order than the timestamps.
type mixing int64

const (
	notMixed mixing = iota
	// mixedWithoutKey means that only records with a null key are mixed. Each task writes the others to one partition.
	mixedWithoutKey
	mixed
)

// flowOrder says whether the output of a Flow can be mixed.
type flowOrder int64

const (
	// keepsOrder means that the output is mixed if the input is.
	keepsOrder flowOrder = iota
	// definesOrder means that the records of each key come from a sorter or from a table, whatever the input is like.
	definesOrder
	// mixesOrder means that each task writes to all partitions.
	mixesOrder
)

// orderAt returns the order of the flow from a source to a sink.
func (s *Subtopology) orderAt(source, sink *Node) flowOrder {
	isWrittenElsewhere := slices.ContainsFunc(sink.builder.nodes, func(n *Node) bool {
		return n.source == nil && n.Topic != nil && n.Topic.Name == sink.Topic.Name && !slices.Contains(s.nodes, n)
	})
	switch {
	case sink.keyChanged, isWrittenElsewhere, sink.reader != nil && !sink.reader.isRelocation:
		return mixesOrder
	case source.sortStore != nil || slices.ContainsFunc(sink.senders(), func(n *Node) bool { return n.isTable }):
		return definesOrder
	}
	return keepsOrder
}

// findMixed returns the mixing of the topics that the flows write. It takes linear time.
func findMixed(flows []Flow, ends map[string][]int64) map[nameHash]mixing {
	counts, found := map[nameHash]int{}, map[nameHash]mixing{}
	for topic, partitions := range ends {
		counts[hashOf(topic)] = len(partitions)
	}
	readers, writers := map[nameHash][]nameHash{}, map[nameHash]string{}
	var raise func(topic nameHash, m mixing)
	raise = func(topic nameHash, m mixing) {
		if m > found[topic] {
			found[topic] = m
			for _, output := range readers[topic] {
				raise(output, m)
			}
		}
	}
	for _, f := range flows {
		writers[f.output] = f.Application
		if f.order == keepsOrder {
			readers[hashOf(f.Input)] = append(readers[hashOf(f.Input)], f.output)
		}
	}
	for _, f := range flows {
		tasks, partitions := len(ends[f.Input]), counts[f.output]
		switch {
		case writers[f.output] != f.Application:
			raise(f.output, mixed)
		case tasks == 1:
		case f.order == mixesOrder, tasks > 0 && partitions > 0 && tasks != partitions:
			raise(f.output, mixed)
		default:
			raise(f.output, mixedWithoutKey)
		}
	}
	return found
}

// mixingCheck finds out whether the topic of an input with a sortBuffer is mixed, before the task processes a record.
//
// An application announces its flows before it writes a record. The first record of each transactional producer
// therefore waits for a Progress that is newer than that record.
type mixingCheck struct {
	// mixing never goes back, because the topic keeps the records of an application that no longer exists.
	mixing mixing
	// checked holds the IDs of the producers that need not wait. It is nil before the first Progress.
	checked map[int64]bool
	// pending holds the producers that wait for a Progress from pendingSince or later. It is nil if there are none.
	pending      map[int64]bool
	pendingSince time.Time
}

// maxCheckedProducers limits the memory for producer IDs. Forgetting one only costs a check.
const maxCheckedProducers = 1024

// awaitsCheck reports whether the next record of the input must wait for checkMixing.
func (in *Input) awaitsCheck() bool {
	if in.buffer == nil || in.mixing == mixed {
		return false
	}
	if in.checked == nil {
		return true
	}
	return len(in.queue) > 0 && isTransactional(in.queue[0]) && !in.checked[in.queue[0].ProducerID]
}

func (in *Input) checkMixing(now time.Time, p *Progress) {
	in.mixing = max(in.mixing, p.mixing[hashOf(in.Topic)])
	if in.mixing != notMixed {
		in.markUnordered()
	}
	if in.checked == nil || len(in.checked) > maxCheckedProducers {
		in.checked = map[int64]bool{}
	}
	if in.pending == nil && in.awaitsCheck() {
		in.pending = map[int64]bool{}
		in.pendingSince = now
		for _, r := range in.queue {
			in.pending[r.ProducerID] = true
		}
	}
	if !p.time.Before(in.pendingSince) {
		maps.Copy(in.checked, in.pending)
		in.pending = nil
	}
}
