package flow

import (
	"cmp"
	"fmt"
	"maps"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/client/skips"
	"moldau.dev/moldau/internal/kafka"
)

// maxTableLag is the lag from which a table is behind. It is four times the default of iceberg.commit.interval.ms.
const maxTableLag = 2 * time.Minute

// assembler holds the state of one call of assemble.
type assembler struct {
	*facts
	graph *Graph
	edges map[[2]*Node]*Edge
	// owners holds the node of each group, and clients the node of each client ID that is known to belong to one.
	owners, clients map[string]*Node
	// nextGroups holds the groups of the versions of queries that have not replaced the current ones yet.
	nextGroups map[string]bool
}

// assemble returns the graph of the facts. Connectors and queries come first, because they claim groups. The writers
// come last, because any other node can claim them.
func assemble(f *facts) *Graph {
	g := &Graph{time: f.now, byID: map[string]*Node{}, Unknown: append([]Gap{}, f.unknown...)}
	a := &assembler{
		facts: f, graph: g, edges: map[[2]*Node]*Edge{},
		owners: map[string]*Node{}, clients: map[string]*Node{}, nextGroups: map[string]bool{},
	}
	for name := range f.topics {
		t := a.node(Topic, name)
		t.IsInternal = kafka.IsInternal(name)
		if f.hasAllWriters {
			t.Rate = new(0.0)
		}
	}
	for _, name := range sorts.SortedKeys(f.connectors) {
		a.addConnector(name, f.connectors[name])
	}
	for _, q := range f.queries {
		a.addQuery(q)
	}
	a.addGroups()
	for _, t := range f.tables {
		a.addTable(t)
	}
	for _, d := range f.delays {
		a.addDelay(d)
	}
	for _, topic := range sorts.SortedKeys(f.writers) {
		for _, w := range f.writers[topic] {
			a.addWriter(topic, w)
		}
	}
	for _, name := range sorts.SortedKeys(f.connectors) {
		a.addConnectorSkips(name, f.connectors[name])
	}
	sorts.SortFunc(g.Unknown, func(a, b Gap) int { return strings.Compare(a.What, b.What) })
	sorts.SortFunc(g.Nodes, func(a, b *Node) int { return strings.Compare(a.ID, b.ID) })
	sorts.SortFunc(g.Edges, compareEdges)
	for _, n := range g.Nodes {
		sorts.SortFunc(n.in, compareEdges)
		sorts.SortFunc(n.out, compareEdges)
	}
	return g
}

func compareEdges(a, b *Edge) int {
	return cmp.Or(strings.Compare(a.From, b.From), strings.Compare(a.To, b.To))
}

// node returns the node with a kind and a name, and adds it if it is new.
func (a *assembler) node(kind Kind, name string) *Node {
	return a.add(Node{ID: kind.ID(name), Kind: kind, Name: name})
}

// add returns the node with the ID of n, and adds n if there is none.
func (a *assembler) add(n Node) *Node {
	if a.graph.byID[n.ID] == nil {
		a.graph.byID[n.ID] = &n
		a.graph.Nodes = append(a.graph.Nodes, &n)
	}
	return a.graph.byID[n.ID]
}

// connect returns the edge between a node and a topic, and adds it if it is new. An existing edge keeps its role. If
// the topic does not exist or is hidden from the user, the result is an edge that is not part of the graph.
func (a *assembler) connect(n *Node, role Role, topic string) *Edge {
	t := a.graph.byID[Topic.ID(topic)]
	if t == nil {
		return new(Edge)
	}
	from, to := n, t
	if role == Reads {
		from = t
		to = n
	}
	e := a.edges[[2]*Node{from, to}]
	if e == nil {
		e = &Edge{From: from.ID, To: to.ID, Traffic: Traffic{Role: role}, from: from, to: to}
		a.edges[[2]*Node{from, to}] = e
		a.graph.Edges = append(a.graph.Edges, e)
		from.out = append(from.out, e)
		to.in = append(to.in, e)
		t.IsInternal = t.IsInternal || role == State
	}
	return e
}

func (a *assembler) addQuery(q query) {
	n, d := a.node(Query, q.ID), q.Details
	n.Sink = cmp.Or(q.Sinks...)
	if q.Type == "PUSH" {
		n.Detail = "push"
	}
	switch {
	case d.State == "ERROR":
		n.IsFailed = true
		n.Problems = []string{"failing: " + firstLine(d.Error)}
	case d.State == "PAUSED":
		n.Problems = []string{"paused"}
	case d.WaitingFor != "":
		n.Problems = []string{"waiting for " + d.WaitingFor}
	}
	n.Problems = append(n.Problems, a.skipProblems(d.EarlierSkips)...)
	for _, topic := range d.SourceTopics {
		a.connect(n, Reads, topic)
	}
	a.connect(n, Writes, d.SinkTopic)
	a.connect(n, DeadLetters, d.DeadLetterTopic)
	if q.Group != "" {
		a.owners[q.Group] = n
	}
	if d.NextGroup != "" {
		a.owners[d.NextGroup] = n
		a.nextGroups[d.NextGroup] = true
	}
}

func (a *assembler) addTable(t admin.Table) {
	n := a.node(Table, t.Topic)
	n.Detail = "Iceberg"
	switch {
	case len(t.Errors) > 0:
		n.IsFailed = true
		n.Problems = []string{fmt.Sprintf("failing on broker %d: %s", t.Errors[0].Broker, firstLine(t.Errors[0].Error))}
	case t.State == admin.TableDiverged || t.State == admin.TableHoldsRetention:
		n.Problems = []string{string(t.State)}
	}
	e := a.connect(n, Reads, t.Topic)
	if !t.IsPartial {
		e.Lag = &t.LagRecords
		e.LagMs = t.LagMs
	}
	if t.LagMs > maxTableLag.Milliseconds() {
		e.Problems = append(e.Problems, behindBy(t.LagMs))
	}
	a.addSkips(e, admin.Skips{
		Skipped:     map[string]int64{"error_row": t.ErrorRows, "deleted": t.MissingOffsets, "diverged": t.LostOffsets},
		LastSkipped: time.UnixMilli(t.LastSkipMs),
	})
}

// addDelay adds the node that stands for the deliveries from a delay topic to its target. Its edges have no lag,
// because a record that is not due is not behind.
func (a *assembler) addDelay(d admin.DelayTopic) {
	n := a.node(Delay, d.Topic)
	n.Detail = human.Count(d.Waiting, "waiting record")
	if d.IsPartial {
		n.Detail = "an unknown number of waiting records"
	} else if d.Unindexed > 0 {
		n.Detail = "up to " + human.Count(d.Waiting+d.Unindexed, "waiting record")
	}
	n.IsFailed = len(d.Problems) > 0
	n.Problems = d.Problems
	a.connect(n, Reads, d.Topic)
	a.connect(n, Writes, d.Target)
}

func behindBy(ms int64) string { return "behind by " + FormatAge(ms) }

// FormatAge formats a number of milliseconds with no more precision than the age of a record deserves.
func FormatAge(ms int64) string {
	age := time.Duration(ms) * time.Millisecond
	if age > time.Hour {
		return human.Duration(age.Round(time.Minute))
	}
	return human.Duration(age.Round(time.Second))
}

func (a *assembler) addSkips(e *Edge, s admin.Skips) {
	e.Skipped = maps.Clone(s.Skipped)
	maps.DeleteFunc(e.Skipped, func(_ string, n int64) bool { return n <= 0 })
	e.Problems = append(e.Problems, a.skipProblems(s)...)
}

// skipProblems returns a problem if records were skipped recently. The counts never decrease, so only their age can end
// the problem.
func (a *assembler) skipProblems(s admin.Skips) []string {
	counts := admin.FormatSkips(s.Skipped)
	if counts == "" || a.now.Sub(s.LastSkipped) > skips.Urgency {
		return nil
	}
	return []string{"skipped " + counts}
}
