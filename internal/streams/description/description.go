// Package description converts between plans and the topology descriptions that a group coordinator stores (KIP-1331).
//
// A description has the names of the operators, their edges, topics and stores. It has no formats, windows or changelog
// topics.
//
// In Apache Kafka: TopologyDescriptionConverter.
package description

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/streams/plan"
)

// FromPlan returns the description of a plan.
func FromPlan(p *plan.Plan) (d kmsg.TopologyDescription) {
	for i, sub := range p.Subtopologies {
		nodes, indexOf := make([]kmsg.TopologyDescriptionNode, len(sub.Nodes)), map[int]int{}
		for j, n := range sub.Nodes {
			nodes[j], indexOf[n.ID] = describeNode(n), j
			for _, input := range n.Inputs {
				predecessor := &nodes[indexOf[input]]
				predecessor.Successors = append(predecessor.Successors, nodes[j].Name)
			}
		}
		d.Subtopologies = append(d.Subtopologies,
			kmsg.TopologyDescriptionSubtopology{SubtopologyID: p.SubtopologyID(i), Nodes: nodes})
	}
	for _, s := range p.Globals {
		processor := "GlobalTable-" + s.Name
		d.GlobalStores = append(d.GlobalStores, kmsg.TopologyDescriptionGlobalStore{
			Source: kmsg.TopologyDescriptionNode{
				Name: "GlobalSource-" + s.Name, NodeType: protocol.SourceNode,
				SourceTopics: []string{s.Changelog}, Successors: []string{processor},
			},
			Processor: kmsg.TopologyDescriptionNode{
				Name: processor, NodeType: protocol.ProcessorNode, Stores: []string{s.Name},
			},
		})
	}
	return d
}

// describeNode returns a node without its successors. The ID makes its name unique.
func describeNode(n plan.Node) kmsg.TopologyDescriptionNode {
	d := kmsg.TopologyDescriptionNode{Name: n.Kind + "-" + strconv.Itoa(n.ID)}
	if n.Name != "" {
		d.Name += "-" + n.Name
	}
	switch n.Kind {
	case plan.Source:
		d.NodeType, d.SourceTopics = protocol.SourceNode, []string{n.Topic.Name}
	case plan.Sink:
		d.NodeType = protocol.SinkNode
		if n.Topic != nil {
			d.SinkTopic = &n.Topic.Name
		}
	default:
		d.NodeType, d.Stores = protocol.ProcessorNode, n.Stores
	}
	return d
}

// ToPlan returns a copy of outline with the operators, output topics and global tables of a description. outline is the
// plan that follows from the group's topology. Stores without a changelog are omitted. Any member of the group can
// write the description, so ToPlan returns an error unless the result is a valid plan.
func ToPlan(d kmsg.TopologyDescription, outline *plan.Plan) (*plan.Plan, error) {
	p := &plan.Plan{Application: outline.Application}
	b := builder{repartition: map[string]bool{}, stores: map[string]bool{}}
	for _, s := range d.GlobalStores {
		// The coordinator omits the topic if the user may not describe it.
		if len(s.Source.SourceTopics) > 0 && len(s.Processor.Stores) > 0 {
			p.Globals = append(p.Globals, plan.Store{Name: s.Processor.Stores[0], Changelog: s.Source.SourceTopics[0]})
			b.stores[s.Processor.Stores[0]] = true
		}
	}
	for _, sub := range outline.Subtopologies {
		for _, t := range sub.Topics(plan.Source) {
			b.repartition[t.Name] = t.Repartition
		}
	}
	described := map[string][]kmsg.TopologyDescriptionNode{}
	for _, sub := range d.Subtopologies {
		described[sub.SubtopologyID] = sub.Nodes
	}
	for i, sub := range outline.Subtopologies {
		for _, s := range sub.Stores {
			b.stores[s.Name] = true
		}
		var err error
		if sub.Nodes, err = b.build(described[outline.SubtopologyID(i)]); err != nil {
			return nil, fmt.Errorf("subtopology %d: %w", i, err)
		}
		p.Subtopologies = append(p.Subtopologies, sub)
	}
	if err := p.Validate(); err != nil {
		return nil, err
	}
	return p, nil
}

// builder creates the nodes of a plan.
type builder struct {
	// repartition is the set of repartition topics, and stores is the set of stores that the plan has so far.
	repartition, stores map[string]bool
	nextID              int
	nodes               []plan.Node
}

// build returns the nodes of one subtopology in topological order. It uses Kahn's algorithm, and follows each path as
// far as possible so that related nodes stay together.
func (b *builder) build(described []kmsg.TopologyDescriptionNode) ([]plan.Node, error) {
	byName, waiting := map[string]kmsg.TopologyDescriptionNode{}, map[string]int{}
	for _, n := range described {
		byName[n.Name] = n
		for _, successor := range n.Successors {
			waiting[successor]++
		}
	}
	if len(byName) < len(described) {
		return nil, errors.New("the names of its nodes are not unique")
	}
	var ready []string
	for _, n := range slices.Backward(described) {
		if waiting[n.Name] == 0 {
			ready = append(ready, n.Name)
		}
	}
	b.nodes = nil
	inputs := map[string][]int{}
	for range described {
		if len(ready) == 0 {
			return nil, errors.New("it has a cycle")
		}
		n, exists := byName[ready[len(ready)-1]]
		if !exists {
			return nil, errors.New("a successor is not one of its nodes")
		}
		ready = ready[:len(ready)-1]
		id := b.convert(n, inputs[n.Name])
		for _, successor := range slices.Backward(n.Successors) {
			inputs[successor] = append(inputs[successor], id)
			waiting[successor]--
			if waiting[successor] == 0 {
				ready = append(ready, successor)
			}
		}
	}
	return b.nodes, nil
}

// convert adds the nodes for a described node, and returns the ID of the last one. A source of a plan has exactly one
// topic, so a source with several topics becomes several sources and a Merge.
func (b *builder) convert(d kmsg.TopologyDescriptionNode, inputs []int) int {
	n := plan.Node{Kind: "Processor", Name: d.Name, Inputs: inputs}
	switch d.NodeType {
	case protocol.SourceNode:
		n.Kind = "Merge"
		for _, topic := range d.SourceTopics {
			n.Inputs = append(n.Inputs, b.add(plan.Node{Kind: plan.Source, Topic: b.topic(topic)}))
		}
		if len(n.Inputs) == 1 {
			return n.Inputs[0]
		}
	case protocol.SinkNode:
		n.Kind = plan.Sink
		if d.SinkTopic != nil {
			n.Topic = b.topic(*d.SinkTopic)
		}
	default:
		n.Stores = slices.DeleteFunc(slices.Clone(d.Stores), func(name string) bool { return !b.stores[name] })
	}
	return b.add(n)
}

func (b *builder) topic(name string) *plan.Topic {
	return &plan.Topic{Name: name, Repartition: b.repartition[name]}
}

func (b *builder) add(n plan.Node) int {
	n.ID = b.nextID
	b.nextID++
	b.nodes = append(b.nodes, n)
	return n.ID
}
