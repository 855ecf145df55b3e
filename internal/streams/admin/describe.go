package admin

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	cluster "moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/backlog"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/planstore"
	"moldau.dev/moldau/internal/streams/task"
)

// Summary is one entry in a list of applications.
type Summary struct {
	Application string `json:"application"`
	// State is the state of the group. It is "Dead" if only the plan exists.
	State     string `json:"state"`
	Instances int    `json:"instances"`
	// Tasks is the number of tasks whose source topics exist, whether they are assigned or not.
	Tasks int `json:"tasks"`
	// Lag is the sum over all source topics, including repartition topics. It is nil if no lag is known.
	Lag *int64 `json:"lag"`
}

// Description describes an application with its plan, instances and lag.
type Description struct {
	Application string `json:"application"`
	// State, Tasks and Lag are as in Summary.
	State string `json:"state"`
	Tasks int    `json:"tasks"`
	Lag   *int64 `json:"lag"`
	// TopologyEpoch is nil if the group has no topology.
	TopologyEpoch *int32     `json:"topologyEpoch"`
	Plan          *plan.Plan `json:"plan"`
	Instances     []Instance `json:"instances"`
	Sources       []Source   `json:"sources"`
	cluster.Skips
	// Notes holds sentences about parts of the description that are missing, and about records that the lag omits.
	Notes []string `json:"notes"`
}

// Instance is one process of an application. A Java instance has one group member for each stream thread.
type Instance struct {
	ProcessID string `json:"processId"`
	// ClientID, Host and TopologyEpoch are those of the instance's first member.
	ClientID      string `json:"clientId"`
	Host          string `json:"host"`
	TopologyEpoch int32  `json:"topologyEpoch"`
	// Active, Standby and Warmup hold task IDs such as "0_3".
	Active  []string `json:"active"`
	Standby []string `json:"standby"`
	Warmup  []string `json:"warmup"`
}

// Source is a topic that a subtopology reads. It has no partitions if it does not exist.
type Source struct {
	Topic      string      `json:"topic"`
	Lag        *int64      `json:"lag"`
	Partitions []Partition `json:"partitions"`
}

// Partition is the position of a task in one source topic. Unknown values are nil.
type Partition struct {
	Partition int32  `json:"partition"`
	Task      string `json:"task"`
	// ProcessID identifies the instance on which the task is active.
	ProcessID       *string `json:"processId"`
	CommittedOffset *int64  `json:"committedOffset"`
	EndOffset       *int64  `json:"endOffset"`
	// Lag is the number of offsets that the task has yet to read. Without a committed offset, the whole log counts.
	Lag *int64 `json:"lag"`
}

// List returns the applications whose groups the user may describe, sorted by name. If patterns is not empty, one of
// these regular expressions must match the whole name. If internal is true, the result includes SQL queries.
func (c *Client) List(ctx context.Context, patterns []string, internal bool) ([]Summary, error) {
	topics, err := c.listTopics(ctx)
	if err != nil {
		return nil, err
	}
	applications, err := c.findAll(ctx, patterns, topics)
	if err != nil {
		return nil, err
	}
	applications = slices.DeleteFunc(applications, func(a *application) bool {
		return !internal && cluster.IsInternalGroup(a.name)
	})
	descriptions, err := c.describe(ctx, topics, applications...)
	if err != nil {
		return nil, err
	}
	summaries := []Summary{}
	for _, d := range descriptions {
		summaries = append(summaries, Summary{d.Application, d.State, len(d.Instances), d.Tasks, d.Lag})
	}
	return summaries, nil
}

// findAll returns the applications that have a group. It reads a stored plan only if the group has no topology.
func (c *Client) findAll(ctx context.Context, patterns []string, topics topicSet) ([]*application, error) {
	listed, err := c.Cluster.ListGroups(ctx, cluster.ListGroupsRequest{Patterns: patterns, NamesOnly: true})
	if err != nil {
		return nil, err
	}
	var names []string
	for _, g := range listed {
		if g.Type == client.StreamsGroup || g.State == "Empty" && topics[planstore.Topic(g.Group)] {
			names = append(names, g.Group)
		}
	}
	groups, err := c.describeGroups(ctx, names...)
	if err != nil {
		return nil, err
	}
	var applications []*application
	for _, g := range groups {
		a := newApplication(g)
		if g.Type != client.StreamsGroup {
			if err := c.readPlan(ctx, a, topics); err != nil {
				return nil, err
			}
		}
		if g.Type == client.StreamsGroup || a.stored != nil {
			applications = append(applications, a)
		}
	}
	return applications, nil
}

// Describe returns the description of an application. Its Plan is not nil. If the stored plan cannot be read or differs
// from the group's topology, the plan is derived from the topology, and a note states the reason.
func (c *Client) Describe(ctx context.Context, name string) (*Description, error) {
	a, topics, err := c.find(ctx, name)
	if err != nil {
		return nil, err
	}
	descriptions, err := c.describe(ctx, topics, a)
	if err != nil {
		return nil, err
	}
	return descriptions[0], nil
}

func (c *Client) describe(ctx context.Context, topics topicSet, applications ...*application) ([]*Description, error) {
	logs, err := c.readSourceLogs(ctx, topics, applications)
	if err != nil {
		return nil, err
	}
	var descriptions []*Description
	for _, a := range applications {
		d := &Description{
			Application: a.name, State: "Dead", Plan: a.plan(), Notes: a.notes(),
			Instances: []Instance{}, Sources: []Source{},
		}
		var committed kadm.OffsetResponses
		if g := a.group; g != nil {
			d.State, d.Instances = g.State, instancesOf(g)
			if g.Topology != nil {
				d.TopologyEpoch = &g.Topology.Epoch
			}
			if committed, err = c.Cluster.CommittedOffsets(ctx, g); err != nil {
				return nil, err
			}
		}
		d.Skips, d.Notes = CountSkips(committed), append(d.Notes, waitingNotes(committed)...)
		if d.Plan != nil {
			d.addSources(logs, committed)
		}
		descriptions = append(descriptions, d)
	}
	return descriptions, nil
}

// readSourceLogs returns the start and end offsets of the applications' source topics, by topic.
func (c *Client) readSourceLogs(
	ctx context.Context, topics topicSet, applications []*application,
) (map[string][]cluster.PartitionOffsets, error) {
	var names []string
	for _, a := range applications {
		for _, t := range topicsOf(a.plan(), plan.Source) {
			if topics[t.Name] {
				names = append(names, t.Name)
			}
		}
	}
	// An offline partition is a partial failure. Its lag is unknown.
	req := cluster.ListOffsetsRequest{Selection: cluster.Selection{Names: names}}
	partitions, err := c.Cluster.ListOffsets(ctx, req)
	logs := map[string][]cluster.PartitionOffsets{}
	for _, p := range partitions {
		logs[p.Topic] = append(logs[p.Topic], p)
	}
	return logs, ignorePartial(err)
}

// topicsOf returns the topics of all sources or all sinks of p, which may be nil.
func topicsOf(p *plan.Plan, kind string) []plan.Topic {
	if p == nil {
		return nil
	}
	var topics []plan.Topic
	for _, sub := range p.Subtopologies {
		topics = append(topics, sub.Topics(kind)...)
	}
	return topics
}

func (a *application) notes() []string {
	var reason string
	switch {
	case a.derived == nil && a.stored != nil:
		return []string{"The group has no topology, so this is the plan of the last version that ran."}
	case a.plan() == a.stored:
		return []string{}
	case a.storedErr != nil:
		reason = fmt.Sprintf("The stored plan is not available (%v).", client.ExplainError(a.storedErr, ""))
	case a.stored != nil:
		reason = "The stored plan does not match the group's topology, and is ignored."
	default:
		reason = "There is no stored plan, as with a Java application."
	}
	switch {
	case a.described != nil:
		reason += " The operators are those of the topology description that the brokers have stored."
	case a.group.Description != nil:
		reason += " The topology description is ignored, because it is invalid or does not match the group's topology."
	default:
		reason += " Operators, output topics and global tables are not shown."
	}
	return []string{reason}
}

// waitingNotes returns a sentence for each topic whose records wait in a sort buffer.
func waitingNotes(committed kadm.OffsetResponses) (notes []string) {
	for _, o := range committed.Sorted() {
		if (task.Offset{Next: o.At, Metadata: o.Metadata}).HasWaitingRecords() {
			notes = append(notes, fmt.Sprintf("Records of topic %s wait in a sort buffer, and do not count as lag. "+
				"A Java application or a version without that store would never process them.", o.Topic))
		}
	}
	return slices.Compact(notes)
}

// addSources sets Sources, Tasks and Lag from Plan and Instances.
func (d *Description) addSources(logs map[string][]cluster.PartitionOffsets, committed kadm.OffsetResponses) {
	owners := map[string]*string{}
	for _, instance := range d.Instances {
		for _, id := range instance.Active {
			owners[id] = &instance.ProcessID
		}
	}
	// A forged plan could repeat a topic with many partitions in every subtopology.
	seen := map[string]bool{}
	var total backlog.Total
	for i, sub := range d.Plan.Subtopologies {
		tasks := 0
		for _, t := range sub.Topics(plan.Source) {
			if seen[t.Name] {
				continue
			}
			seen[t.Name] = true
			source := Source{Topic: t.Name, Partitions: []Partition{}}
			var inTopic backlog.Total
			for _, log := range logs[t.Name] {
				p := positionIn(log, committed)
				p.Task = taskID(d.Plan.SubtopologyID(i), p.Partition)
				p.ProcessID = owners[p.Task]
				source.Partitions = append(source.Partitions, p)
				inTopic.Add(p.Lag)
				total.Add(p.Lag)
			}
			source.Lag = inTopic.Value()
			d.Sources, d.Lag = append(d.Sources, source), total.Value()
			tasks = max(tasks, len(source.Partitions))
		}
		d.Tasks += tasks
	}
}

func positionIn(log cluster.PartitionOffsets, committed kadm.OffsetResponses) Partition {
	p := Partition{Partition: log.Partition, EndOffset: log.EndOffset}
	o, ok := committed.Lookup(log.Topic, log.Partition)
	if ok && o.At >= 0 {
		p.CommittedOffset = &o.At
	}
	if log.StartOffset != nil && log.EndOffset != nil && o.Err == nil {
		position := backlog.Position{Offset: o.At, LogStartOffset: *log.StartOffset, HighWatermark: *log.EndOffset}
		p.Lag = new(position.Lag())
	}
	return p
}

// instancesOf combines the members of a streams group by process ID.
func instancesOf(g *client.Group) []Instance {
	processes := map[string][]client.Member{}
	for _, m := range g.Members {
		if m.Tasks != nil {
			processes[m.ProcessID] = append(processes[m.ProcessID], m)
		}
	}
	instances := []Instance{}
	for _, id := range sorts.SortedKeys(processes) {
		members := processes[id]
		instances = append(instances, Instance{
			ProcessID: id, ClientID: members[0].ClientID, Host: strings.TrimPrefix(members[0].Host, "/"),
			TopologyEpoch: members[0].TopologyEpoch,
			Active:        taskIDs(members, func(t *client.Tasks) client.Assignment { return t.Active }),
			Standby:       taskIDs(members, func(t *client.Tasks) client.Assignment { return t.Standby }),
			Warmup:        taskIDs(members, func(t *client.Tasks) client.Assignment { return t.Warmup }),
		})
	}
	return instances
}

// taskIDs returns the sorted IDs of the tasks that the members have in one role.
func taskIDs(members []client.Member, role func(*client.Tasks) client.Assignment) []string {
	merged := client.Assignment{}
	for _, m := range members {
		for subtopology, partitions := range role(m.Tasks) {
			merged[subtopology] = append(merged[subtopology], partitions...)
		}
	}
	ids := []string{}
	for _, subtopology := range sorts.SortedKeys(merged) {
		for _, partition := range sorts.Sorted(slices.Values(merged[subtopology])) {
			ids = append(ids, taskID(subtopology, partition))
		}
	}
	return ids
}

func taskID(subtopology string, partition int32) string {
	return subtopology + "_" + strconv.Itoa(int(partition))
}
