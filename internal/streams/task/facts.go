package task

import (
	"encoding/binary"
	"hash/fnv"

	"moldau.dev/moldau/internal/base/sorts"
)

// A fact is a named number that describes an input or its task at one commit. Unlike a counter, it may decrease. Other
// tasks and applications read some of the facts.

// These are the names of the facts about an input. A flag is absent if it is false.
const (
	unorderedFact    = "u" // Flag: alignment.isUnordered.
	limitFact        = "l" // The value is alignment.timeLimit.
	awaitsFact       = "a" // Flag: the time limit may rise without further input.
	extractsTimeFact = "x" // Flag: Flow.extractsTime.
	changesTimeFact  = "c" // Flag: Flow.changesTime.
	mixingFact       = "m" // The value is mixingCheck.mixing, unless that is notMixed.
	unsortedFact     = "f" // The value is Input.firstUnprocessed, if a record waits in a sortBuffer.
	bufferedFact     = "b" // The value is sortBuffer.oldestHeld, in the same case.
)

// These prefixes start the names of the other facts about an input.
const (
	tableFact   = "<" // A table of a Flow follows.
	skippedFact = "#" // A DropReason.Code follows. The value is the number of skipped records.
)

// outputFacts holds the prefixes of the facts about flows, indexed by Flow.order. The name of such a fact is the prefix
// followed by the flow's output. Its value is the oldest timestamp that the operators hold back from it.
var outputFacts = [...]string{keepsOrder: ">", definesOrder: "=", mixesOrder: "*"}

// These are the names of the facts about a task.
const (
	overdueFact   = "o" // Task.overdue
	skippedAtFact = "s" // Task.skippedAt
)

// The name of a fact about an operator is storeFact, the hash of a store's name, and one of the other constants.
const (
	storeFact = "."

	nowFact      = "n" // clock.now
	seenFact     = "s" // clock.seen
	idleFact     = "i" // clock.idle
	closedFact   = "c" // windowAggregator.closeTime
	emittedFact  = "e" // windowAggregator.emitted
	oldestFact   = "o" // windowAggregator.oldest
	sequenceFact = "q" // streamJoiner.sequence
	newestFact   = "w" // streamSide.newest, tableHistory.newest, sortBuffer.highest
	aloneFact    = "a" // streamSide.idleEmitted
	expiredFact  = "x" // tableHistory.expired
	fromFact     = "f" // sortBuffer.from
	writtenFact  = "h" // sortKeyWriter.highest
	raisedFact   = "r" // sortKeyWriter.raised
)

// oldCounters has the ends of the names under which release 0.2 has committed some of these facts as counters.
var oldCounters = map[string]string{seenFact: "/seen", sequenceFact: "/sequence", newestFact: "/newest"}

// nameHash stands for the name of a topic or a store, because brokers limit the size of the metadata.
type nameHash string

func hashOf(name string) nameHash {
	const size = 6
	h := fnv.New64a()
	h.Write([]byte(name))
	return nameHash(h.Sum(nil)[8-size:])
}

// fact returns a number that is committed with the offsets. Its default is noTime.
func (t *Task) fact(name string) *int64 {
	value, ok := t.loadedFacts[name]
	if !ok {
		value = noTime
	}
	t.facts[name] = &value
	return &value
}

// factOf is like fact for the operator that has a store.
func (t *Task) factOf(store, kind string) *int64 {
	value := t.fact(storeFact + string(hashOf(store)) + kind)
	if suffix, ok := oldCounters[kind]; ok {
		*value = max(*value, *t.counter(privateCounter + store + suffix))
		delete(t.counters, privateCounter+store+suffix)
	}
	return value
}

func setFlag(facts map[string]int64, name string, isSet bool) {
	if isSet {
		facts[name] = 1
	}
}

// describe returns the facts that every input of the task carries.
func (t *Task) describe() map[string]int64 {
	facts := map[string]int64{}
	for name, value := range t.facts {
		if *value != noTime {
			facts[name] = *value
		}
	}
	return facts
}

// describe returns the facts that only this input carries.
func (in *Input) describe() map[string]int64 {
	facts := map[string]int64{}
	in.describeFlows(facts)
	in.describeAlignment(facts)
	if in.buffer != nil {
		in.buffer.describe(facts)
	}
	if t := in.step.task; in == t.inputs[0] {
		for code, n := range t.skipped {
			facts[skippedFact+code] = n
		}
	}
	return facts
}

// encodeFacts returns a section with one of these forms for each fact, in the order of the names:
//
//	name length int8 | name      | value varint
//	0                | last byte | value varint    if the rest of the name is that of the previous fact
func encodeFacts(facts map[string]int64) []byte {
	section, previous := []byte{factsTag}, ""
	for _, name := range sorts.SortedKeys(facts) {
		if last := len(name) - 1; len(name) == len(previous) && name[:last] == previous[:last] {
			section = append(section, 0, name[last])
		} else {
			section = append(append(section, byte(len(name))), name...)
		}
		section = binary.AppendVarint(section, facts[name])
		previous = name
	}
	return section
}

// facts returns the facts of all sections, or nil if there is no such section. It ignores a malformed end of a section.
func (m metadata) facts() (facts map[string]int64) {
	for _, section := range m.sections {
		if section[0] != factsTag {
			continue
		}
		if facts == nil {
			facts = map[string]int64{}
		}
		for data, name := section[1:], ""; len(data) > 0; {
			size, shared := int(data[0]), ""
			if size == 0 {
				size = 1
				shared = name[:max(len(name)-1, 0)]
			}
			value, n := binary.Varint(data[min(1+size, len(data)):])
			if n <= 0 {
				break
			}
			name = shared + string(data[1:1+size])
			facts[name] = value
			data = data[1+size+n:]
		}
	}
	return facts
}

func (o Offset) facts() map[string]int64 {
	m, _ := parseMetadata(o) // The task that owns the partition reports malformed metadata.
	return m.facts()
}
