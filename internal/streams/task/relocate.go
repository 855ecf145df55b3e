package task

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Relocate adds a stream in which each record is in the task that owns its key, whichever partitioner the producer
// used. A record that is already in that task, or that has a null key, is passed on directly. Any other record goes
// through a repartition topic. So the usual input costs only a hash, and stays in time order with the task's other
// inputs. The records of a key keep their order if the producer sends them all to one partition.
//
// The key codec should encode keys like the source topic, and must not be windowed. The result must lead to an operator
// with state or to a join, so that the repartition topic has the partition count of the source.
func (b *Builder) Relocate(in *Node, name string, codecs Codecs) *Node {
	if b.isSingleTask {
		return in
	}
	router := b.add("Relocate", name, in)
	moved := b.Repartition(router, name, 0, codecs)
	moved.isRelocation = true
	for _, source := range in.sources() {
		source.isRelocated = true
		moved.source.IsTable = source.source.IsTable
	}
	router.open = func(s *step) processor {
		inputs := s.task.inputs
		own := inputs[slices.IndexFunc(inputs, func(in *Input) bool { return in.Topic == moved.Topic.Name })]
		return &relocator{input: own, keys: codecs.Key, sink: s.children[0], merge: s.children[1]}
	}
	return b.Merge(router, moved)
}

// relocator sends each record either to the sink of the repartition topic or to the node that merges both paths.
type relocator struct {
	// input is the task's partition of the repartition topic.
	input       *Input
	keys        Codec
	sink, merge edge
	// hashed is reused to pass each key to the partitioner.
	hashed kgo.Record
}

func (l *relocator) process(_ int, r Record) (err error) {
	next := l.merge
	if r.Key != nil {
		if l.hashed.Key, err = encode(l.hashed.Key[:0], l.keys, Field{l.input.Topic, true}, r.Key); err != nil {
			return err
		}
		if partitionOfRecord(&l.hashed, l.input.partitions) != l.input.step.task.partition {
			next = l.sink
			l.input.hasRelocated = true
		}
	}
	next.to.receive(next.port, r)
	return nil
}
