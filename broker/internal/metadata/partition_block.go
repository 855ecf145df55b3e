package metadata

import (
	"fmt"
	"math"
	"slices"

	"moldau.dev/moldau/internal/kafka"
)

// A block holds the partitions whose IDs differ only in their lowest blockBits bits.
const (
	blockBits = 3
	blockSize = 1 << blockBits
)

// block stores up to blockSize consecutive partitions of a topic in three arrays without pointers.
//
// Every node holds all partitions of the cluster, so the memory per partition limits the size of the cluster. A
// partition with three replicas takes about 130 bytes in a block, and has no pointers for the garbage collector to
// scan. As a separate Partition it takes 320 bytes in five objects.
//
// A block that is part of an Image never changes. A Delta changes its own copy (see topicDraft).
type block struct {
	// slots is indexed by the lowest bits of the partition ID. It ends with the last partition that exists.
	slots []slot
	// nodes holds the node lists of all slots, and directories their log directories, both in the order of the slots.
	nodes       []kafka.NodeID
	directories []kafka.UUID
}

// slot holds the fields of a Partition that have a fixed size, and the positions of the others in the block.
type slot struct {
	leader         kafka.NodeID
	leaderEpoch    kafka.LeaderEpoch
	partitionEpoch kafka.PartitionEpoch
	// firstNode and firstDirectory are indexes into block.nodes and block.directories.
	firstNode, firstDirectory int32
	// lengths holds the length of each list in Partition.nodeLists. There are as many directories as replicas.
	lengths       [numNodeLists]uint16
	recoveryState LeaderRecoveryState
	moveReason    MoveReason
	exists        bool
}

const numNodeLists = 7

// nodeLists returns the fields of p that list nodes. Replicas is the first.
func (p *Partition) nodeLists() [numNodeLists]*[]kafka.NodeID {
	return [...]*[]kafka.NodeID{
		&p.Replicas, &p.ISR, &p.RemovingReplicas, &p.AddingReplicas, &p.ELR, &p.LastKnownELR, &p.FormerISR,
	}
}

// has reports whether the partition in slot i exists. b may be nil.
func (b *block) has(i int) bool { return b != nil && i < len(b.slots) && b.slots[i].exists }

// load sets p to the partition in slot i, which must exist. The slices of p share the memory of the block.
func (b *block) load(i int, p *Partition) {
	s := &b.slots[i]
	p.Leader = s.leader
	p.LeaderEpoch = s.leaderEpoch
	p.PartitionEpoch = s.partitionEpoch
	p.LeaderRecoveryState = s.recoveryState
	p.MoveReason = s.moveReason
	p.Directories = slices.Clip(b.directories[s.firstDirectory:][:s.lengths[0]])
	nodes := b.nodes[s.firstNode:]
	next := func(n uint16) (list []kafka.NodeID) {
		list = nodes[:n:n]
		nodes = nodes[n:]
		return list
	}
	// This repeats the order of nodeLists, because a loop over its pointers makes a scan of all partitions much slower.
	p.Replicas = next(s.lengths[0])
	p.ISR = next(s.lengths[1])
	p.RemovingReplicas = next(s.lengths[2])
	p.AddingReplicas = next(s.lengths[3])
	p.ELR = next(s.lengths[4])
	p.LastKnownELR = next(s.lengths[5])
	p.FormerISR = next(s.lengths[6])
}

// clone returns a copy that store may change. b may be nil. The directories rarely change, so the copy shares them, and
// store never overwrites them.
func (b *block) clone() *block {
	if b == nil {
		return &block{nodes: []kafka.NodeID{}}
	}
	return &block{slots: slices.Clone(b.slots), nodes: slices.Clone(b.nodes), directories: slices.Clip(b.directories)}
}

// store puts p into slot i. p must have one directory for each replica, and may be the result of load.
func (b *block) store(i int, p *Partition) error {
	next := slot{
		leader: p.Leader, leaderEpoch: p.LeaderEpoch, partitionEpoch: p.PartitionEpoch,
		recoveryState: p.LeaderRecoveryState, moveReason: p.MoveReason, exists: true,
	}
	nodes := make([]kafka.NodeID, 0, 32)
	for j, list := range p.nodeLists() {
		if len(*list) > math.MaxUint16 {
			return fmt.Errorf("a list of %d replicas is too long", len(*list))
		}
		next.lengths[j] = uint16(len(*list))
		nodes = append(nodes, *list...)
	}
	for len(b.slots) <= i {
		b.slots = append(b.slots, slot{firstNode: int32(len(b.nodes)), firstDirectory: int32(len(b.directories))})
	}
	old := b.slots[i]
	next.firstNode = old.firstNode
	next.firstDirectory = old.firstDirectory
	b.slots[i] = next

	oldNodes := 0
	for _, n := range old.lengths {
		oldNodes += int(n)
	}
	b.nodes = slices.Replace(b.nodes, int(old.firstNode), int(old.firstNode)+oldNodes, nodes...)
	from, to := int(old.firstDirectory), int(old.firstDirectory)+int(old.lengths[0])
	if from == len(b.directories) {
		b.directories = append(b.directories, p.Directories...)
	} else if !slices.Equal(b.directories[from:to], p.Directories) {
		b.directories = slices.Concat(b.directories[:from], p.Directories, b.directories[to:])
	}
	for j := i + 1; j < len(b.slots); j++ {
		b.slots[j].firstNode += int32(len(nodes) - oldNodes)
		b.slots[j].firstDirectory += int32(len(p.Directories) - (to - from))
	}
	return nil
}

// topicDraft is a topic that a Delta has copied and that is not part of an Image yet. The Delta changes it in place,
// so that many records for one topic copy the topic and each of its blocks only once.
type topicDraft struct {
	// topic is the copy. It still shares the blocks with base that have not changed.
	topic, base *Topic
}

// store sets the state of a partition, and adds the partition if it is new.
func (d topicDraft) store(id int32, p *Partition) error {
	t, number := d.topic, id>>blockBits
	at, exists := t.findBlock(number)
	if !exists {
		t.blocks = slices.Insert(t.blocks, at, numberedBlock{number: number})
	}
	shared, i := d.base.block(id)
	if t.blocks[at].block == shared {
		t.blocks[at].block = shared.clone()
	}
	b := t.blocks[at].block
	if !b.has(i) {
		t.numPartitions++
	}
	return b.store(i, p)
}
