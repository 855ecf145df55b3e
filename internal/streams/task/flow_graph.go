package task

import "slices"

// Any group can announce flows, so the functions in this file must take linear time.

// cycles holds the cycles that flows form through their inputs, and those through all their dependencies.
type cycles struct{ ofInputs, ofDependencies *cycleSet }

func findCycles(flows []Flow) cycles {
	return cycles{newCycleSet(flows, Flow.input), newCycleSet(flows, Flow.dependencies)}
}

// cycleSet holds the strongly connected components of the topics. It finds them with Tarjan's algorithm.
type cycleSet struct {
	topicsOf func(Flow) []nameHash
	earlier  map[nameHash][]nameHash
	// order numbers the visited topics from 1. component has the lowest such number in each topic's component.
	order, component map[nameHash]int
	// stack holds the visited topics that have no component yet.
	stack []nameHash
}

func newCycleSet(flows []Flow, topicsOf func(Flow) []nameHash) *cycleSet {
	c := &cycleSet{
		topicsOf: topicsOf, earlier: map[nameHash][]nameHash{},
		order: map[nameHash]int{}, component: map[nameHash]int{},
	}
	for _, flow := range flows {
		c.earlier[flow.output] = append(c.earlier[flow.output], topicsOf(flow)...)
	}
	for _, flow := range flows {
		if c.order[flow.output] == 0 {
			c.visit(flow.output)
		}
	}
	return c
}

// visit returns the lowest order of the topics on the stack that it has reached from a topic.
func (c *cycleSet) visit(topic nameHash) int {
	lowest, height := len(c.order)+1, len(c.stack)
	c.order[topic] = lowest
	c.stack = append(c.stack, topic)
	for _, earlier := range c.earlier[topic] {
		if c.order[earlier] == 0 {
			lowest = min(lowest, c.visit(earlier))
		} else if c.component[earlier] == 0 {
			lowest = min(lowest, c.order[earlier])
		}
	}
	if lowest == c.order[topic] {
		for _, member := range c.stack[height:] {
			c.component[member] = lowest
		}
		c.stack = c.stack[:height]
	}
	return lowest
}

// has reports whether a flow is in a cycle. It must be one of the flows from which the set was made.
func (c *cycleSet) has(flow Flow) bool {
	return slices.ContainsFunc(c.topicsOf(flow), func(topic nameHash) bool {
		return c.component[topic] == c.component[flow.output]
	})
}

// findRetimed returns a function that computes writer.isRetimed for one of the flows.
func findRetimed(flows []Flow) func(Flow) bool {
	readers, isWritten, retimed := map[nameHash][]nameHash{}, map[nameHash]bool{}, map[nameHash]bool{}
	for _, flow := range flows {
		input := hashOf(flow.Input)
		readers[input] = append(readers[input], flow.output)
		isWritten[flow.output] = true
	}
	isRetimed := func(f Flow) bool {
		input := hashOf(f.Input)
		replacesUpstreamTime := f.extractsTime && isWritten[input]
		return f.changesTime || replacesUpstreamTime || retimed[input]
	}
	var pending []nameHash
	for _, flow := range flows {
		if isRetimed(flow) {
			pending = append(pending, flow.output)
		}
	}
	for ; len(pending) > 0; pending = pending[1:] {
		if topic := pending[0]; !retimed[topic] {
			retimed[topic] = true
			pending = append(pending, readers[topic]...)
		}
	}
	return isRetimed
}
