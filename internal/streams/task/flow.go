package task

import (
	"maps"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
)

// Flow says that the records of one topic cause an application to write records to another topic. The flows of all
// applications form the graph along which a task looks for records that are still on their way to it.
//
// Each task announces the flows of an input in the metadata of its committed offset.
type Flow struct {
	Application string
	Input       string
	// IsManaged indicates that a service has authorized the flow. Any other flow is only what a group has announced.
	IsManaged bool
	// output identifies the topic that the application writes.
	output nameHash
	// tables identifies the topics for which the records of Input may wait. See tableBarrier and sorter.
	tables []nameHash
	order  flowOrder
	// extractsTime indicates that the application does not use the timestamps of Input as its event time. changesTime
	// indicates that the timestamps of the output are not that event time.
	extractsTime, changesTime bool
}

// ChangesTime declares that the node replaces the timestamps of its records.
func (n *Node) ChangesTime() { n.changesTime = true }

// Flows returns the flows of the topology. A sink that chooses a topic for each record has none.
func (t *Topology) Flows() (flows []Flow) {
	for _, sub := range t.Subtopologies {
		for _, n := range sub.nodes {
			if n.source != nil {
				flows = append(flows, sub.flowsOf(n)...)
			}
		}
	}
	return flows
}

func (s *Subtopology) flowsOf(source *Node) []Flow {
	flow := Flow{
		Application: source.builder.application, Input: source.Topic.Name, extractsTime: source.source.Timestamp != nil,
	}
	// The rows of a table wait behind an older record of a stream, unless the barrier reads the tables first.
	tables := s.lookupSources()
	isStream := !source.source.IsTable && !slices.Contains(tables, source)
	for _, table := range tables {
		isOtherPlainTable := table != source && !table.Topic.Repartition && !source.builder.keepsHistory
		if isStream || isOtherPlainTable {
			flow.tables = append(flow.tables, hashOf(table.Topic.Name))
		}
	}
	for _, other := range s.sortedWith(source) {
		if other != source {
			flow.tables = append(flow.tables, hashOf(other.Topic.Name))
		}
	}
	orders := map[nameHash]flowOrder{}
	for _, sink := range s.sinks() {
		if senders := sink.senders(); slices.Contains(senders, source) {
			output := hashOf(sink.Topic.Name)
			orders[output] = max(orders[output], s.orderAt(source, sink))
			flow.changesTime = flow.changesTime || slices.ContainsFunc(senders, func(n *Node) bool {
				return n.changesTime
			})
		}
	}
	return flow.toEach(orders)
}

// toEach returns a copy of the flow for each output, with the order of that output.
func (f Flow) toEach(orders map[nameHash]flowOrder) (flows []Flow) {
	for _, f.output = range slices.Sorted(maps.Keys(orders)) {
		f.order = orders[f.output]
		flows = append(flows, f)
	}
	return flows
}

// sinks returns the nodes that write to a fixed topic.
func (s *Subtopology) sinks() []*Node {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n *Node) bool { return n.source != nil || n.Topic == nil })
}

// senders returns n and all nodes whose records can cause output of n.
func (n *Node) senders() []*Node {
	found := []*Node{n}
	for i := 0; i < len(found); i++ {
		inputs := found[i].inputs
		if found[i].onlyReadsLast {
			inputs = inputs[:len(inputs)-1]
		}
		for _, in := range inputs {
			if !slices.Contains(found, in) {
				found = append(found, in)
			}
		}
	}
	return found
}

// announcedFlow is a flow of one input of a task.
type announcedFlow struct {
	Flow
	// holders has the operators that can delay the output. A sortBuffer has facts of its own.
	holders []holder
}

// announceFlows must be called after the operators have been opened.
func (t *Task) announceFlows(sub *Subtopology) {
	holders := map[nameHash][]holder{}
	for _, sink := range sub.sinks() {
		if !slices.Contains(t.config.DivertedOutputs, sink.Topic.Name) {
			output := hashOf(sink.Topic.Name)
			holders[output] = append(holders[output], t.clocksOf(sink.senders())...)
		}
	}
	for _, in := range t.inputs {
		for _, flow := range sub.flowsOf(in.step.node) {
			if found, ok := holders[flow.output]; ok {
				in.flows = append(in.flows, announcedFlow{flow, found})
			}
		}
	}
}

// describeFlows adds the input's flows to the facts of its offset.
func (in *Input) describeFlows(facts map[string]int64) {
	for _, flow := range in.flows {
		facts[outputFacts[flow.order]+string(flow.output)] = oldestHeld(flow.holders)
		for _, table := range flow.tables {
			facts[tableFact+string(table)] = 1
		}
		setFlag(facts, extractsTimeFact, flow.extractsTime)
		setFlag(facts, changesTimeFact, flow.changesTime)
	}
}

// Flows returns the flows that a task of an application has announced with its offset in a topic.
func (o Offset) Flows(application, topic string) []Flow {
	facts := o.facts()
	flow := Flow{
		Application: application, Input: topic,
		extractsTime: facts[extractsTimeFact] != 0, changesTime: facts[changesTimeFact] != 0,
	}
	orders := map[nameHash]flowOrder{}
	for _, name := range sorts.SortedKeys(facts) {
		if order := slices.Index(outputFacts[:], name[:1]); order >= 0 {
			orders[nameHash(name[1:])] = flowOrder(order)
		} else if table, ok := strings.CutPrefix(name, tableFact); ok {
			flow.tables = append(flow.tables, nameHash(table))
		}
	}
	return flow.toEach(orders)
}

// FlowID is the same for flows that connect the same topics in the same application.
type FlowID struct {
	application, input string
	output             nameHash
}

// ID returns the identity of the flow.
func (f Flow) ID() FlowID { return FlowID{f.Application, f.Input, f.output} }

// Equal reports whether two flows have the same ID, and the same effect on the order of their records.
func (f Flow) Equal(other Flow) bool { return f.ID() == other.ID() && f.order == other.order }

// CountDependencies returns the number of topics for which the flow's output may wait.
func (f Flow) CountDependencies() int { return 1 + len(f.tables) }

// Writes reports whether the flow leads to a topic.
func (f Flow) Writes(topic string) bool { return f.output == hashOf(topic) }

// Upstream returns the flows that lead to the topics, directly or through other flows. It ignores each flow that
// accept rejects.
func Upstream(flows []Flow, topics []string, accept func(Flow) bool) (upstream []Flow) {
	writers := map[nameHash][]Flow{}
	for _, flow := range flows {
		writers[flow.output] = append(writers[flow.output], flow)
	}
	var pending []nameHash
	for _, topic := range topics {
		pending = append(pending, hashOf(topic))
	}
	for ; len(pending) > 0; pending = pending[1:] {
		for _, flow := range writers[pending[0]] {
			if accept(flow) {
				upstream = append(upstream, flow)
				pending = append(pending, flow.dependencies()...)
			}
		}
		delete(writers, pending[0])
	}
	return upstream
}

// input returns the topic that causes the flow's output.
func (f Flow) input() []nameHash { return []nameHash{hashOf(f.Input)} }

// dependencies returns all topics for which the flow's output may wait.
func (f Flow) dependencies() []nameHash { return append(f.input(), f.tables...) }
