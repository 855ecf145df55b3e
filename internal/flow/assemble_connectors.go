package flow

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client/admin"
	connectapi "moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/kafka"
)

func (c connector) isSink() bool { return c.Status != nil && c.Status.Type == "sink" }

// setting returns the value of a setting, or "" if it is not set or the user may not read it.
func (c connector) setting(key string) string {
	if c.Info == nil {
		return ""
	}
	return strings.TrimSpace(c.Info.Config[key])
}

// listedTopics returns the topics in the setting "topics" of a sink.
func (c connector) listedTopics() []string {
	return strings.FieldsFunc(c.setting("topics"), func(r rune) bool { return r == ',' || r == ' ' })
}

// detail returns the connector's class without its package, or the source cluster of a mirror.
func (c connector) detail() string {
	class := c.setting("connector.class")
	if c.Explain != nil {
		class = c.Explain.Class
	}
	class = strings.TrimSuffix(class[strings.LastIndexByte(class, '.')+1:], "Connector")
	if alias := c.setting("source.cluster.alias"); class == "MirrorSource" && alias != "" {
		return "mirror of " + alias
	}
	return class
}

func (a *assembler) addConnector(name string, c connector) {
	n := a.node(Connector, name)
	n.Detail = c.detail()
	n.IsFailed, n.Problems = c.problems()
	for _, topic := range []string{kafka.ConnectConfigTopic, kafka.ConnectOffsetTopic, kafka.ConnectStatusTopic} {
		a.connect(n, State, topic)
	}
	a.connect(n, State, c.setting("offsets.storage.topic"))
	for _, key := range []string{"errors.deadletterqueue.topic.name", "mongo.errors.deadletterqueue.topic.name"} {
		a.connect(n, DeadLetters, c.setting(key))
	}
	if id := c.setting("producer.override.client.id"); id != "" {
		a.clients[id] = n
	}
	role, topics := Writes, c.activeTopics
	if c.isSink() {
		role = Reads
		topics = slices.Concat(topics, c.listedTopics())
		a.owners[cmp.Or(c.setting("consumer.override.group.id"), "connect-"+name)] = n
	} else if len(topics) == 0 {
		topics = []string{c.setting("topic"), c.setting("kafka.topic")} // The source has not written yet.
	}
	for _, topic := range topics {
		a.connect(n, role, topic)
	}
}

// problems reports whether the connector or one of its tasks has failed, and returns the reasons why records may not
// flow.
func (c connector) problems() (isFailed bool, problems []string) {
	if c.Status == nil {
		return false, nil
	}
	switch s := c.Status.Connector; s.State {
	case connectapi.Failed:
		return true, []string{"failed: " + firstLine(s.Trace)}
	case connectapi.Paused, connectapi.Stopped:
		return false, []string{strings.ToLower(string(s.State))}
	}
	for _, t := range c.Status.Tasks {
		if t.State == connectapi.Failed {
			return true, []string{fmt.Sprintf("task %d failed: %s", t.ID, firstLine(t.Trace))}
		}
	}
	if c.Explain == nil {
		return false, nil
	}
	// The tasks of a connector usually have the same problem, so the first one stands for all.
	for _, t := range c.Explain.Tasks {
		if t.Report == nil || len(problems) > 0 {
			continue
		}
		if t.Report.Problem != "" {
			problems = append(problems, fmt.Sprintf("task %d is retrying: %s", t.ID, firstLine(t.Report.Problem)))
		}
		for _, name := range sorts.SortedKeys(t.Report.Alerts) {
			problems = append(problems, fmt.Sprintf("task %d has an alert: %s", t.ID, firstLine(t.Report.Alerts[name])))
		}
	}
	return false, problems
}

// addConnectorSkips adds the skips of a connector. A worker does not count them by topic, so they go on an edge only if
// the connector has a single topic.
func (a *assembler) addConnectorSkips(name string, c connector) {
	if c.Explain == nil {
		return
	}
	s := admin.Skips{Skipped: map[string]int64{}}
	for _, i := range c.Explain.Incidents {
		s.Skipped[i.Name] += i.Count
		if !i.IsAlert() && i.Time.After(s.LastSkipped) {
			s.LastSkipped = i.Time
		}
	}
	n := a.node(Connector, name)
	edges := slices.DeleteFunc(slices.Concat(n.in, n.out), func(e *Edge) bool {
		return e.Role != Reads && e.Role != Writes
	})
	if len(edges) == 1 {
		a.addSkips(edges[0], s)
	} else {
		n.Problems = append(n.Problems, a.skipProblems(s)...)
	}
}
