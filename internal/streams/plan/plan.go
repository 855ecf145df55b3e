// Package plan describes a stream processing topology as plain data, without functions.
//
// A Plan can be printed, drawn, stored as JSON and compared with the plan of another version. The package has no
// dependency on the runtime, so the command line and the console can use it without linking a state store.
//
// In Apache Kafka: TopologyDescription.
package plan

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
)

// Plan describes what an application reads, computes, stores and writes.
type Plan struct {
	// Application is the application.id. It names the group, and it is the prefix of all internal topics.
	Application string `json:"application"`
	// Subtopologies are the parts that are connected only through topics. The index is the subtopology ID.
	Subtopologies []Subtopology `json:"subtopologies"`
	// Globals are the stores of global tables. The changelog of each is the topic that the table reads.
	Globals []Store `json:"globals,omitempty"`
	// DeadLetterTopics holds the topics that receive failed and late records. Release 0.2 does not store them.
	DeadLetterTopics []string `json:"deadLetterTopics,omitempty"`
	// Retired holds the internal topics of earlier versions that this one does not use. A reset deletes them too.
	Retired []string `json:"retired,omitempty"`
	// Starts holds the first offsets to read, by input topic. Any other partition is read from its beginning.
	Starts map[string]Start `json:"starts,omitempty"`
	// AwaitsInput indicates that the application has never had a task, because an input topic was missing.
	AwaitsInput bool `json:"awaitsInput,omitempty"`
}

// Start holds the end of each partition of a topic at the time at which an application first read that topic.
type Start struct {
	TopicID []byte  `json:"topicId"`
	Offsets []int64 `json:"offsets"`
}

// After returns a copy of the plan that remembers the internal topics of its predecessor, which may be nil.
func (p *Plan) After(previous *Plan) *Plan {
	next := *p
	if previous != nil {
		own, all := p.InternalTopics(), slices.Concat(previous.Retired, previous.InternalTopics())
		sorts.Sort(all)
		next.Retired = slices.DeleteFunc(slices.Compact(all), func(t string) bool { return slices.Contains(own, t) })
	}
	return &next
}

// Subtopology is a connected graph of operators. One task runs it for each partition of its source topics.
type Subtopology struct {
	// ID is empty unless the subtopology ID differs from the index, which happens in Java applications.
	ID string `json:"id,omitempty"`
	// Nodes are sorted by ID, so each node comes after its inputs.
	Nodes  []Node  `json:"nodes"`
	Stores []Store `json:"stores,omitempty"`
	// Copartitioned lists the sets of source topics that must have the same number of partitions.
	Copartitioned [][]string `json:"copartitioned,omitempty"`
}

// These kinds of nodes read or write a topic. Every other kind is the name of an operator, such as "Filter".
const (
	Source = "Source"
	Sink   = "Sink"
)

// Node is one operator.
type Node struct {
	// ID is unique in the plan. It is not stable between versions, and no state depends on it.
	ID   int    `json:"id"`
	Kind string `json:"kind"`
	// Name is the name that the user gave to the operator, if any.
	Name string `json:"name,omitempty"`
	// Detail shows the operator's parameters to people, for example "tumbling 1m0s, grace 10s".
	Detail string `json:"detail,omitempty"`
	// Inputs holds the IDs of the nodes that send records to this one.
	Inputs []int `json:"inputs,omitempty"`
	// Stores holds the names of the stores that the operator writes, and of the global stores that it reads.
	Stores []string `json:"stores,omitempty"`
	// Topic is set for sources and sinks, except for a sink that chooses a topic for each record.
	Topic *Topic `json:"topic,omitempty"`
}

// Topic is a topic that a node reads or writes.
type Topic struct {
	Name string `json:"name"`
	Formats
	// Repartition indicates an internal topic that connects two subtopologies.
	Repartition bool `json:"repartition,omitempty"`
	// Partitions is the partition count of a repartition topic. If it is 0, the coordinator chooses the count.
	Partitions int32 `json:"partitions,omitempty"`
}

// Formats names the encodings of keys and values, such as "string", "int64" or "json".
type Formats struct {
	Key   string `json:"keyFormat"`
	Value string `json:"valueFormat"`
}

// StoreKind identifies the format of a store's changelog.
type StoreKind string

// The first four kinds have the changelog formats of Kafka Streams.
const (
	KeyValueStore StoreKind = "key-value"
	WindowStore   StoreKind = "window"
	SessionStore  StoreKind = "session"
	// JoinStore is a window store that keeps several values for one key and time.
	JoinStore StoreKind = "join"
	// InternalStore has a format that only this runtime reads.
	InternalStore StoreKind = "internal"
)

// Store is a state store. Each task of the subtopology has one partition of it.
type Store struct {
	Name      string    `json:"name"`
	Kind      StoreKind `json:"kind"`
	Changelog string    `json:"changelog"`
	Formats
	// Windows describes the parameters that give the stored entries their meaning, for example "tumbling 1m0s". If it
	// changes, the old entries are useless. It leaves out parameters that may change, such as the grace period.
	Windows string `json:"windows,omitempty"`
	// RetentionMs is how long an entry of a window, session or join store is needed, in stream time.
	RetentionMs int64 `json:"retentionMs,omitempty"`
}

// ChangelogTopic returns the name of the topic that backs up a store.
func ChangelogTopic(application, store string) string {
	return application + "-" + store + "-changelog"
}

// HistorySuffix ends the name of the store in which a stream-table join keeps the replaced rows of its table.
const HistorySuffix = "-join-history"

// IsHistory reports whether a topic is the changelog of such a store. Its entries are temporary, so no state is lost if
// a version does not use it.
func IsHistory(topic string) bool { return strings.HasSuffix(topic, HistorySuffix+"-changelog") }

// SortSuffix ends the name of the store in which the records of a topic wait until they can be processed in order.
const SortSuffix = "-sort-buffer"

// IsSortBuffer reports whether a name is that of such a store.
func IsSortBuffer(store string) bool { return strings.HasSuffix(store, SortSuffix) }

// RepartitionTopic returns the name of the topic of a repartitioning step.
func RepartitionTopic(application, name string) string {
	return application + "-" + name + "-repartition"
}

// SubtopologyID returns the ID by which the group knows the subtopology with the given index.
func (p *Plan) SubtopologyID(index int) string {
	return cmp.Or(p.Subtopologies[index].ID, strconv.Itoa(index))
}

// InternalTopics returns the names of the repartition topics and changelogs. The topic of a global table is not
// internal.
func (p *Plan) InternalTopics() []string {
	var names []string
	for _, sub := range p.Subtopologies {
		for _, t := range sub.Topics(Source) {
			if t.Repartition {
				names = append(names, t.Name)
			}
		}
		for _, s := range sub.Stores {
			names = append(names, s.Changelog)
		}
	}
	return names
}

// Topics returns the topics of the nodes of one kind, which is Source or Sink. Each topic appears once.
func (s *Subtopology) Topics(kind string) []Topic {
	var topics []Topic
	seen := map[string]bool{}
	for _, n := range s.Nodes {
		if n.Kind == kind && n.Topic != nil && !seen[n.Topic.Name] {
			seen[n.Topic.Name] = true
			topics = append(topics, *n.Topic)
		}
	}
	return topics
}

// Label returns the kind of the node, followed by its name or topic if it has one.
func (n *Node) Label() string {
	switch {
	case n.Topic != nil:
		return n.Kind + " " + n.Topic.Name
	case n.Name != "":
		return n.Kind + " " + n.Name
	}
	return n.Kind
}
