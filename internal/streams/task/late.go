package task

import "slices"

const lateKind = "Late"

// Late adds a stream of the records that a windowed aggregation or a join of streams has received from in, and has
// found to be late. The operator has the given name, and must have been added already.
//
// The records pass through the operator, so later clocks wait for the results that it holds back.
func (b *Builder) Late(in *Node, operator string) *Node {
	i := slices.IndexFunc(b.nodes, func(n *Node) bool {
		return n.dropsLate && n.Name == operator && slices.Contains(n.inputs, in)
	})
	if i < 0 {
		b.Errorf("Late %[1]s finds no windowed aggregation or join of streams named %[1]q that reads %s; "+
			"call Late on the input of that operator, after you have added the operator", operator, in.Label())
		return b.add(lateKind, operator, in)
	}
	n := b.add(lateKind, operator, b.nodes[i])
	n.open = func(s *step) processor {
		dropping := s.inputs[0]
		for port, sender := range dropping.node.inputs {
			if sender == in {
				dropping.lateOutputs = append(dropping.lateOutputs, edge{s, port})
			}
		}
		return processFunc(func(Record) error { return nil }) // The input sends its results to all children.
	}
	return n
}

// dropLate is like drop for a late record from the input with the given port. It also passes the record to Late nodes.
func (s *step) dropLate(port int, r Record, reason DropReason) error {
	err := s.drop(reason)
	for _, late := range s.lateOutputs {
		if late.port == port {
			late.to.forward(r.withValue(r.Value))
		}
	}
	return err
}
