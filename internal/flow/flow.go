// Package flow describes which connectors, producers, SQL queries, streams applications, Iceberg tables and groups read
// and write which topics. The console draws the result, and the command line lists it and consults it before a topic is
// deleted or gets more partitions.
//
// Gather asks the cluster and its services for facts, and assemble, a pure function, turns the facts into a Graph.
//
// Invariants:
//
//   - Every edge connects a topic with a node that is not a topic.
//   - The graph has only the topics that the user may describe.
//   - The group and the producers of a connector, a query or an application are part of its node.
//   - Each source of facts that has failed, even in part, is listed in Graph.Unknown.
//   - Gather changes nothing. It sends no request to a service that shows no sign of use, because that would start it.
//
// Apache Kafka has no equivalent.
package flow

import (
	"fmt"
	"time"

	"moldau.dev/moldau/internal/streams/plan"
)

// Graph is the data flow of a cluster at one time. Its methods are safe for concurrent use, except AddRates.
type Graph struct {
	// Nodes is sorted by ID, and Edges by the IDs of their ends.
	Nodes   []*Node
	Edges   []*Edge
	Unknown []Gap

	time time.Time
	byID map[string]*Node
}

// Kind is the type of a node.
type Kind string

// These are the kinds of nodes.
const (
	Topic       Kind = "topic"
	Connector   Kind = "connector"
	Producer    Kind = "producer"
	Query       Kind = "query"
	Application Kind = "application"
	Table       Kind = "table"
	Delay       Kind = "delay"
	Group       Kind = "group"
	ShareGroup  Kind = "share group"
)

// ID returns the ID of the node with this kind and name. It does not apply to producers, whose IDs have a principal.
func (k Kind) ID(name string) string { return string(k) + ":" + name }

// Node is a topic, or something that reads or writes topics.
type Node struct {
	ID   string `json:"id"`
	Kind Kind   `json:"kind"`
	// Name is the client ID of a producer, and the topic of a table or a delay.
	Name string `json:"name"`
	// Detail is a few words, such as a producer's principal or a connector's class.
	Detail string `json:"detail,omitempty"`
	// Group is set for an application that uses a classic group, which 'moldau streams' does not know.
	Group string `json:"group,omitempty"`
	// Sink is the name of the SQL stream or table that a query writes.
	Sink string `json:"sink,omitempty"`
	// Rate is the records per second that clients write to a topic. It is nil for other kinds, and if it is unknown.
	Rate *float64 `json:"rate,omitempty"`
	// IsInternal marks a topic that holds the state of the cluster, a service or an application.
	IsInternal bool `json:"internal,omitempty"`
	// IsFailed is true if the node has stopped because of an error.
	IsFailed bool `json:"failed,omitempty"`
	// Problems holds the problems that do not belong to one edge.
	Problems []string `json:"problems,omitempty"`

	in, out []*Edge
}

// String returns the kind and the name, without characters that could control a terminal.
func (n *Node) String() string {
	switch {
	case n.Kind != Producer:
		return plan.Printable(fmt.Sprintf("%s %s", n.Kind, n.Name))
	case n.ID == otherProducersID:
		return n.Name
	default:
		return plan.Printable(fmt.Sprintf("producer %s (%s)", n.Name, n.Detail))
	}
}

// Role says what a node does with a topic.
type Role string

// These are the roles. Only an edge with the role Reads starts at the topic.
const (
	Reads       Role = "reads"
	Writes      Role = "writes"
	DeadLetters Role = "dead-letters"
	// State is the role of changelogs, repartition topics and stored definitions.
	State Role = "state"
)

// Edge is the flow of records from one node to another.
type Edge struct {
	From string `json:"from"`
	To   string `json:"to"`
	Traffic

	from, to *Node
	// end is the sum of the topic's end offsets. readRate and endRate are the offsets per second by which the reader
	// and that end advance.
	end               int64
	readRate, endRate float64
}

// Traffic holds the measurements of an edge. Unknown values are nil or 0.
type Traffic struct {
	Role Role `json:"role"`
	// Rate is in records per second. A reader has one only after Graph.AddRates.
	Rate *float64 `json:"rate"`
	// IdleMs is the time since the last write.
	IdleMs *int64 `json:"idleMs,omitempty"`
	// Lag is the number of offsets that a reader has yet to process, and LagMs is the age of the oldest of them.
	Lag   *int64 `json:"lag,omitempty"`
	LagMs int64  `json:"lagMs,omitempty"`
	// Skipped counts the records that were ever skipped for unexpected reasons, by reason.
	Skipped  map[string]int64 `json:"skipped,omitempty"`
	Problems []string         `json:"problems,omitempty"`
}

// Gap names a part of the data flow that is missing from a Graph.
type Gap struct {
	// What is a plural noun, such as "connectors".
	What   string `json:"what"`
	Reason string `json:"reason"`
}

// String returns a sentence.
func (g Gap) String() string {
	return plan.Printable(fmt.Sprintf("Unknown %s: %s.", g.What, g.Reason))
}

const (
	// smoothingPeriod is the period over which the rates of readers are averaged, because groups commit in bursts.
	smoothingPeriod = 30 * time.Second
	// maxRatePeriod is the age beyond which an earlier graph says too little about the current rates.
	maxRatePeriod = 5 * time.Minute
)

// AddRates sets the rates of the readers from their progress since an earlier graph, which may be nil.
//
// Progress is measured in offsets, and transaction markers have offsets too. If the topic's end has advanced faster
// than records were written, the rates of its readers are therefore reduced in the same proportion.
func (g *Graph) AddRates(previous *Graph) {
	if previous == nil || !g.time.After(previous.time) || g.time.Sub(previous.time) > maxRatePeriod {
		return
	}
	elapsed := g.time.Sub(previous.time).Seconds()
	earlier := make(map[[2]string]*Edge, len(previous.Edges))
	for _, e := range previous.Edges {
		earlier[[2]string{e.From, e.To}] = e
	}
	for _, e := range g.Edges {
		old := earlier[[2]string{e.From, e.To}]
		if e.Role != Reads || e.to.Kind == Table || e.Lag == nil || old == nil || old.Lag == nil {
			continue
		}
		weight := 1.0
		if old.Rate != nil {
			weight = min(1, elapsed/smoothingPeriod.Seconds())
		}
		smooth := func(rate float64, offsets int64) float64 {
			return rate + weight*(float64(max(0, offsets))/elapsed-rate)
		}
		e.endRate = smooth(old.endRate, e.end-old.end)
		e.readRate = smooth(old.readRate, e.end-*e.Lag-(old.end-*old.Lag))
		rate := e.readRate
		if written := e.from.Rate; written != nil && *written > 0 && *written < e.endRate {
			rate *= *written / e.endRate
		}
		e.Rate = &rate
	}
}
