package task

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"moldau.dev/moldau/internal/streams/plan"
)

// GroupTable assigns each row of a table to a group, and sends its changes through a repartition topic to the task that
// owns the group. Only AggregateTable can use the result.
//
// The mapper returns the key of the group and the value to aggregate, which codecs encode. A row for which either is
// nil belongs to no group. The mapper is called again for the old value when a row changes, so its results must depend
// only on the key and the value. If partitions is 0, the coordinator chooses the partition count.
//
// In Apache Kafka: KTableRepartitionMap.
func (b *Builder) GroupTable(
	in *Node, name string, mapper func(Record) (key, value any, err error), partitions int32, codecs Codecs,
) *Node {
	b.requireTables("GroupTable", in)
	in.requireOld()
	n := b.add("GroupTable", name, in)
	keyField := Field{plan.RepartitionTopic(b.application, name), true}
	n.open = func(s *step) processor { return &tableGrouper{s, mapper, codecs.Key, keyField} }
	grouped := b.Repartition(n, name, partitions, Codecs{codecs.Key, groupChangeCodec{codecs.Value}})
	grouped.isGroupedTable = true
	return grouped
}

type tableGrouper struct {
	step     *step
	mapper   func(Record) (key, value any, err error)
	keyCodec Codec
	keyField Field
}

// groupMember is a row in its group. If the row belongs to no group, only dropReason is set.
type groupMember struct {
	key, value any
	encodedKey []byte
	dropReason DropReason
}

func (g *tableGrouper) process(_ int, r Record) error {
	added, err := g.member(r.withValue(r.Value))
	if err != nil {
		return err
	}
	removed, err := g.member(r.withValue(r.Old))
	if err != nil {
		return err
	}
	if r.Value != nil && added.key == nil {
		_ = g.step.drop(added.dropReason)
	}
	send := func(key any, change groupChange) {
		if key != nil {
			g.step.forward(Record{Key: key, Value: change, Timestamp: r.Timestamp, Headers: r.Headers})
		}
	}
	if added.key != nil && removed.key != nil && bytes.Equal(added.encodedKey, removed.encodedKey) {
		// A single record keeps the aggregate without the row from becoming visible (KIP-904).
		send(removed.key, groupChange{added.value, removed.value})
		return nil
	}
	send(removed.key, groupChange{removed: removed.value})
	send(added.key, groupChange{added: added.value})
	return nil
}

func (g *tableGrouper) member(r Record) (groupMember, error) {
	if r.Value == nil {
		return groupMember{}, nil
	}
	key, value, err := g.mapper(r)
	switch {
	case err != nil:
		return groupMember{}, err
	case key == nil:
		return groupMember{dropReason: NullKey}, nil
	case value == nil:
		return groupMember{dropReason: NullValue}, nil
	}
	encodedKey, err := encode(nil, g.keyCodec, g.keyField, key)
	return groupMember{key: key, value: value, encodedKey: encodedKey}, err
}

// AggregateTable adds a table that holds the aggregate of each group of GroupTable. When a row changes, its old value
// is subtracted before its new value is added. A group whose last row has left keeps its aggregate, such as a count of
// 0, unless Subtract returns nil or IsEmpty is set.
//
// In Apache Kafka: KTableAggregate, KTableReduce.
func (b *Builder) AggregateTable(grouped *Node, a Aggregation) *Node {
	open := func(t storedTable) processor { return &tableAggregator{t, t.step.openElements(a)} }
	n := b.addStoredTable(a.Kind, a.Store, a.Codecs, open, grouped)
	b.addElements(n, a)
	if !grouped.isGroupedTable {
		b.Errorf("%s needs a grouped table, but its input is %s; pass the result of GroupTable",
			n.Label(), grouped.Label())
	}
	if a.Add == nil || a.Subtract == nil {
		b.Errorf("%s aggregates a table, whose rows can change; give it both an adder and a subtractor", n.Label())
	}
	return n
}

type tableAggregator struct {
	storedTable
	Aggregation
}

func (a *tableAggregator) process(_ int, r Record) error {
	switch {
	case r.Key == nil:
		return a.step.drop(NullKey)
	case r.Value == nil:
		return a.step.drop(NullValue)
	}
	current, err := a.get(r.Key)
	if err != nil {
		return err
	}
	change, aggregate := r.Value.(groupChange), current.value
	if change.removed != nil && aggregate != nil {
		if aggregate, err = a.Subtract(r.withValue(change.removed), aggregate); err != nil {
			return err
		}
	}
	if change.added != nil {
		if aggregate, err = a.Add(r.withValue(change.added), aggregate); err != nil {
			return err
		}
	}
	if aggregate != nil && a.IsEmpty != nil && a.IsEmpty(aggregate) {
		// A consumer that ignores deletions must not keep the last aggregate that was not empty.
		if err := a.update(r.withValue(aggregate), current.timestamp); err != nil {
			return err
		}
		aggregate = nil
	}
	return a.update(r.withValue(aggregate), current.timestamp)
}

// groupChange is the value of a record in the repartition topic of GroupTable. At least one field is not nil.
type groupChange struct{ added, removed any }

// groupChangeCodec encodes a groupChange in one of three forms. The length is a signed varint.
//
//	removed | 0
//	added | 1
//	length of added | added | removed | 2
//
// In Apache Kafka: ChangedSerializer, KIP-904.
type groupChangeCodec struct{ inner Codec }

const (
	onlyRemoved byte = iota
	onlyAdded
	addedAndRemoved
)

// Format implements Codec.
func (c groupChangeCodec) Format() string { return "change of " + c.inner.Format() }

// Encode implements Codec.
func (c groupChangeCodec) Encode(dst []byte, field Field, value any) ([]byte, error) {
	change := value.(groupChange)
	last, form := change.removed, onlyRemoved
	switch {
	case change.removed == nil:
		last = change.added
		form = onlyAdded
	case change.added != nil:
		added, err := c.inner.Encode(nil, field, change.added)
		if err != nil {
			return nil, err
		}
		dst = append(binary.AppendVarint(dst, int64(len(added))), added...)
		form = addedAndRemoved
	}
	dst, err := c.inner.Encode(dst, field, last)
	return append(dst, form), err
}

// Decode implements Codec.
func (c groupChangeCodec) Decode(field Field, data []byte) (any, error) {
	if len(data) == 0 {
		return nil, errors.New("the change is empty")
	}
	var added, removed []byte
	switch body, form := data[:len(data)-1], data[len(data)-1]; form {
	case onlyRemoved:
		removed = body
	case onlyAdded:
		added = body
	case addedAndRemoved:
		size, n := binary.Varint(body)
		if n <= 0 || size < 0 || size > int64(len(body)-n) {
			return nil, errors.New("the length of the new value is invalid")
		}
		added = body[n : n+int(size)]
		removed = body[n+int(size):]
	default:
		return nil, fmt.Errorf("the change has the unknown form %d", form)
	}
	var change groupChange
	var addedErr, removedErr error
	change.added, addedErr = decode(c.inner, field, added)
	change.removed, removedErr = decode(c.inner, field, removed)
	return change, errors.Join(addedErr, removedErr)
}
