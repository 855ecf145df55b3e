package flow

import (
	"cmp"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/client/lag"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/historytag"
	streamsadmin "moldau.dev/moldau/internal/streams/admin"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/planstore"
)

// otherProducersID is the ID of the node for the clients that a broker had no room to track.
const otherProducersID = "producer:others"

// A Produce request does not say which connector or application has sent it, so these patterns recognize their default
// client IDs. Java and Moldau use the same ones for connectors.
var (
	// connectorClient captures the name of the connector.
	connectorClient = regexp.MustCompile(`^connector-(?:producer|dlq-producer|offsets)-(.+)-\d+$`)
	// streamsClient captures the group. The group is followed by the process ID, the thread, and possibly a task.
	streamsClient = regexp.MustCompile(`^(.+)-[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}-.*\d-producer$`)
)

func (a *assembler) addGroups() {
	// An application in a classic group is recognized by its assignor, or by its producers after it has stopped.
	hasStreamsClient := map[string]bool{}
	for _, writers := range a.writers {
		for _, w := range writers {
			if m := streamsClient.FindStringSubmatch(w.ClientID); m != nil {
				hasStreamsClient[m[1]] = true
			}
		}
	}
	for _, r := range a.readers {
		name := r.Group.Group
		isClassicApplication := r.Type == client.ClassicGroup && a.plans[name] == nil &&
			(r.Assignor == "stream" || hasStreamsClient[name])
		switch {
		case a.owners[name] != nil:
		case lag.QueryGroup.MatchString(name):
			// The SQL service has not responded, or does not show this query to the user.
			id := lag.QueryGroup.FindStringSubmatch(name)[2]
			a.owners[name] = a.add(Node{ID: Query.ID(name), Kind: Query, Name: id})
		case r.Type == client.StreamsGroup || a.plans[name] != nil || isClassicApplication:
			a.owners[name] = a.node(Application, name)
		case r.Type == client.ShareGroup:
			a.owners[name] = a.node(ShareGroup, name)
		default:
			a.owners[name] = a.node(Group, name)
		}
		if n := a.owners[name]; isClassicApplication && n.Kind == Application {
			n.Group = name
			a.addClassicState(n, name)
		}
		a.addGroup(a.owners[name], r)
	}
}

// addClassicState adds the internal topics of a Java application whose topology the coordinator does not know.
func (a *assembler) addClassicState(n *Node, group string) {
	// The topic orders-eu-totals-changelog belongs to the group orders-eu, if there is one, and not to orders.
	var longer []string
	for _, r := range a.readers {
		if strings.HasPrefix(r.Group.Group, group+"-") {
			longer = append(longer, r.Group.Group+"-")
		}
	}
	for topic := range a.topics {
		hasPrefix := func(prefix string) bool { return strings.HasPrefix(topic, prefix) }
		if (strings.HasSuffix(topic, "-changelog") || strings.HasSuffix(topic, "-repartition")) &&
			hasPrefix(group+"-") && !slices.ContainsFunc(longer, hasPrefix) {
			a.connect(n, State, topic)
		}
	}
}

// addGroup adds what a group reads and writes to the node that owns it.
func (a *assembler) addGroup(n *Node, r admin.Reader) {
	name := r.Group.Group
	if p := a.plans[name]; p != nil {
		a.addPlan(n, p)
	}
	if m := lag.QueryGroup.FindStringSubmatch(name); m != nil {
		a.connect(n, State, kafka.SQLDefinitionsTopic(m[1]))
	}
	a.connect(n, DeadLetters, r.DeadLetterTopic)
	isAssigned := map[string]bool{}
	for _, m := range r.Members {
		for topic := range m.Assigned {
			isAssigned[topic] = true
		}
		// This recognizes the producers of a Java application that sets client.id.
		if thread, ok := strings.CutSuffix(m.ClientID, "-consumer"); ok && n.Kind == Application {
			a.clients[thread+"-producer"] = n
		}
	}
	if a.nextGroups[name] {
		return // The output still comes from the current version, so only its progress matters.
	}
	// A group keeps the offsets of topics that it no longer reads. They are ignored if the current topics are known.
	hasKnownInputs := a.plans[name] != nil
	if !hasKnownInputs && n.Kind == Connector {
		hasKnownInputs = len(a.connectors[n.Name].listedTopics()) > 0
	}
	unattributed := maps.Clone(r.Offsets)
	for _, topic := range sorts.SortedKeys(r.Topics) {
		t := a.graph.byID[Topic.ID(topic)]
		if state := a.edges[[2]*Node{n, t}]; state != nil && state.Role == State {
			state.setProgress(r, topic)
			for _, problem := range state.Problems {
				n.Problems = append(n.Problems, problem+" after a repartitioning")
			}
		} else if !hasKnownInputs || isAssigned[topic] || a.edges[[2]*Node{t, n}] != nil {
			e := a.connect(n, Reads, topic)
			e.setProgress(r, topic)
			if isSoleInput(a.plans[name], topic) {
				a.addSkips(e, streamsadmin.CountSkips(kadm.OffsetResponses{topic: r.Offsets[topic]}))
				delete(unattributed, topic)
			}
		}
	}
	n.Problems = append(n.Problems, a.skipProblems(streamsadmin.CountSkips(unattributed))...)
}

// isSoleInput reports whether some tasks of a plan, which may be nil, read only this topic. A task commits its skips
// with the offset of one of its topics, so the skips of a join cannot be attributed to either side.
func isSoleInput(p *plan.Plan, topic string) bool {
	return p != nil && slices.ContainsFunc(p.Subtopologies, func(sub plan.Subtopology) bool {
		inputs := sub.Topics(plan.Source)
		return len(inputs) == 1 && inputs[0].Name == topic
	})
}

func (a *assembler) addPlan(n *Node, p *plan.Plan) {
	for _, sub := range p.Subtopologies {
		for kind, role := range map[string]Role{plan.Source: Reads, plan.Sink: Writes} {
			for _, t := range sub.Topics(kind) {
				if !t.Repartition {
					a.connect(n, role, t.Name)
				}
			}
		}
	}
	for _, global := range p.Globals {
		a.connect(n, Reads, global.Changelog)
	}
	for _, topic := range p.DeadLetterTopics {
		a.connect(n, DeadLetters, topic)
	}
	for _, topic := range slices.Concat(p.InternalTopics(), p.Retired, []string{planstore.Topic(p.Application)}) {
		// Internal topics are hidden, so an application must not be able to claim an input or a foreign topic.
		isInput := a.edges[[2]*Node{a.graph.byID[Topic.ID(topic)], n}] != nil
		if !isInput && strings.HasPrefix(topic, p.Application+"-") {
			a.connect(n, State, topic)
		}
	}
}

func (e *Edge) setProgress(r admin.Reader, topic string) {
	reading := r.Topics[topic]
	e.Lag = reading.Lag
	e.LagMs = reading.Age.Milliseconds()
	e.end = reading.End
	switch {
	case reading.IsBehind && r.State == "Empty" && e.Lag == nil:
		e.Problems = append(e.Problems, "not running, with an unknown lag")
	case reading.IsBehind && r.State == "Empty":
		e.Problems = append(e.Problems, "not running, with a lag of "+human.Number(*e.Lag))
	case reading.Age > lag.DefaultTolerance:
		e.Problems = append(e.Problems, behindBy(e.LagMs))
	}
}

func (a *assembler) addWriter(topic string, w historytag.Writer) {
	t := a.graph.byID[Topic.ID(topic)]
	if t == nil {
		return
	}
	if t.Rate != nil {
		*t.Rate += w.Rate
	}
	n, role := a.ownerOf(t, w), Writes
	if n == nil {
		return
	}
	if n.Kind == Connector && a.connectors[n.Name].isSink() {
		role = DeadLetters
	}
	e := a.connect(n, role, topic)
	e.Rate = cmp.Or(e.Rate, new(0.0))
	*e.Rate += w.Rate
	if idle := w.Ago.Milliseconds(); e.IdleMs == nil || idle < *e.IdleMs {
		e.IdleMs = &idle
	}
}

// ownerOf returns the graph node that represents the client w, which has written to the topic t. It returns nil if the
// client belonged to a connector or a query that no longer exists.
func (a *assembler) ownerOf(t *Node, w historytag.Writer) *Node {
	if w.IsOthers {
		return a.add(Node{ID: otherProducersID, Kind: Producer, Name: "other producers", Detail: "too many to track"})
	}
	if n := a.clients[w.ClientID]; n != nil {
		return n
	}
	if m := connectorClient.FindStringSubmatch(w.ClientID); m != nil {
		_, exists := a.connectors[m[1]]
		if !exists && a.connectors != nil && len(a.unknown) == 0 && w.Rate == 0 {
			return nil
		}
		return a.node(Connector, m[1])
	}
	group := w.ClientID // A Go application stores its plan under its own name.
	if m := streamsClient.FindStringSubmatch(w.ClientID); m != nil {
		group = m[1]
		switch {
		case a.owners[group] != nil, lag.QueryGroup.MatchString(group) && len(a.unknown) == 0:
			return a.owners[group]
		}
	}
	if n := a.owners[group]; n != nil && a.edges[[2]*Node{n, t}] != nil {
		return n
	}
	id := Producer.ID(url.QueryEscape(w.Principal) + ":" + w.ClientID)
	return a.add(Node{ID: id, Kind: Producer, Name: cmp.Or(w.ClientID, `""`), Detail: w.Principal})
}
