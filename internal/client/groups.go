package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Types of groups, as ListGroups names them in lower case.
const (
	ClassicGroup  = "classic"
	ConsumerGroup = "consumer"
	ShareGroup    = "share"
	StreamsGroup  = "streams"
)

// Group is a group of any type and who is in it. Its JSON is what commands print.
type Group struct {
	Group        string `json:"group"`
	Type         string `json:"type"`
	ProtocolType string `json:"protocolType"`
	State        string `json:"state"`
	Assignor     string `json:"assignor"`
	Coordinator  int32  `json:"coordinator"`
	// GroupEpoch counts the changes of members and topics, and AssignmentEpoch is the one for which
	// the coordinator has last assigned. Classic groups have neither.
	GroupEpoch      int32    `json:"groupEpoch,omitempty"`
	AssignmentEpoch int32    `json:"assignmentEpoch,omitempty"`
	Members         []Member `json:"members"`
}

// Assignment has sorted partitions by topic, or tasks by subtopology.
type Assignment map[string][]int32

// Member is a member of a group of any type.
type Member struct {
	MemberID    string  `json:"memberId"`
	InstanceID  *string `json:"groupInstanceId"`
	ClientID    string  `json:"clientId"`
	Host        string  `json:"host"`
	MemberEpoch int32   `json:"memberEpoch,omitempty"`
	// Classic says that it speaks the classic protocol in a group of another type.
	Classic bool `json:"classic,omitempty"`
	// Assigned is what it reads: in a streams group, the input of its active tasks. Target is what
	// it is to have, in consumer and streams groups; else nil.
	Assigned Assignment `json:"assigned"`
	Target   Assignment `json:"target,omitzero"`
	// Tasks are nil outside of streams groups.
	Tasks *Tasks `json:"tasks,omitempty"`
}

// Tasks are those of a member of a streams group.
type Tasks struct {
	Active  Assignment `json:"active"`
	Standby Assignment `json:"standby"`
	Warmup  Assignment `json:"warmup"`
}

// Name is the shortest name that tells the member from others: the static one if there is any.
func (m *Member) Name() string { return *cmp.Or(m.InstanceID, &m.MemberID) }

// ListGroups asks every broker for its groups, and gives them by name, without members. It fails
// if one broker does: a list that lacks some would be taken for the whole.
func ListGroups(ctx context.Context, cl *kgo.Client) (map[string]*Group, error) {
	groups := map[string]*Group{}
	var failed []error
	shards := cl.RequestSharded(ctx, kmsg.NewPtrListGroupsRequest())
	for _, shard := range shards {
		err := shard.Err
		if err == nil {
			resp := shard.Resp.(*kmsg.ListGroupsResponse)
			err = kerr.ErrorForCode(resp.ErrorCode)
			for _, g := range resp.Groups {
				groups[g.Group] = &Group{
					Group: g.Group, Type: cmp.Or(strings.ToLower(g.GroupType), ClassicGroup), ProtocolType: g.ProtocolType, State: g.GroupState,
					Coordinator: shard.Meta.NodeID, Members: []Member{},
				}
			}
		}
		if err != nil {
			failed = append(failed, err)
		}
	}
	if len(failed) > 0 {
		return nil, fmt.Errorf("list the groups of %d of %d brokers: %w", len(failed), len(shards), failed[0])
	}
	return groups, nil
}

// DescribeGroups fills in groups of which name and type are known, each by the request for its
// type. One that has gone meanwhile, or is of an unknown type, stays as it is. The error joins
// those of all groups.
func DescribeGroups(ctx context.Context, cl *kgo.Client, groups ...*Group) error {
	d, byType := description{cl: cl, admin: kadm.NewClient(cl), groups: map[string]*Group{}}, map[string][]string{}
	for _, g := range groups {
		d.groups[g.Group], byType[g.Type] = g, append(byType[g.Type], g.Group)
	}
	for groupType, describe := range map[string]func(context.Context, []string) error{
		ClassicGroup: d.classic, ConsumerGroup: d.consumer, ShareGroup: d.share, StreamsGroup: d.streams,
	} {
		if names := byType[groupType]; len(names) > 0 {
			err := describe(ctx, names)
			d.failed = append(d.failed, err)
		}
	}
	for _, g := range groups {
		slices.SortFunc(g.Members, func(a, b Member) int { return strings.Compare(a.Name(), b.Name()) })
	}
	return errors.Join(d.failed...)
}

// description is one call of DescribeGroups.
type description struct {
	cl     *kgo.Client
	admin  *kadm.Client
	groups map[string]*Group
	failed []error
}

// answered returns the group to fill in, without members; after an error, one that nobody looks at.
func (d *description) answered(name string, coordinator int32, err error) *Group {
	if g := d.groups[name]; g != nil && err == nil {
		g.Coordinator, g.Members = coordinator, []Member{}
		return g
	}
	// Who may not know of one of its topics is told nothing of a group's members.
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) && (len(d.groups) == 1 || !errors.Is(err, kerr.TopicAuthorizationFailed)) {
		d.failed = append(d.failed, fmt.Errorf("describe group %q: %w", name, err))
	}
	return new(Group)
}

func (d *description) classic(ctx context.Context, names []string) error {
	described, err := d.admin.DescribeGroups(ctx, names...)
	var large []*Group
	for name, told := range described {
		g := d.answered(name, told.Coordinator.NodeID, told.Err)
		g.State, g.ProtocolType, g.Assignor = told.State, told.ProtocolType, told.Protocol
		for _, m := range told.Members {
			assigned := Assignment{}
			if a, ok := m.Assigned.AsConsumer(); ok {
				for _, t := range a.Topics {
					assigned.add(t.Topic, t.Partitions)
				}
			}
			g.Members = append(g.Members, Member{
				MemberID: m.MemberID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.ClientHost,
				Assigned: assigned.sorted(),
			})
		}
		if g.listingSize() > maxUncheckedListing {
			large = append(large, g)
		}
	}
	return cmp.Or(err, d.dropUnknownPartitions(ctx, large))
}

// maxUncheckedListing is the listingSize up to which the assignments of a classic group are reported unchecked.
const maxUncheckedListing = 64 << 10

// listingSize estimates the bytes of a listing that has one entry, with all names, for each assigned partition.
func (g *Group) listingSize() (size int64) {
	const perEntry = 200
	for _, m := range g.Members {
		for topic, partitions := range m.Assigned {
			entry := perEntry + len(g.Group) + len(m.MemberID) + len(m.ClientID) + len(topic)
			size += int64(entry) * int64(len(partitions))
		}
	}
	return size
}

// dropUnknownPartitions removes the partitions that do not exist, or that the user may not describe, from the
// assignments of classic groups. The coordinator does not check these assignments. A group's leader can therefore
// invent 250,000 partitions with a long topic name, and a listing of them would take gigabytes.
//
// Differs from Kafka: its tools and Confluent's REST proxy list such partitions, however many there are.
func (d *description) dropUnknownPartitions(ctx context.Context, groups []*Group) error {
	if len(groups) == 0 {
		return nil
	}
	topics, err := d.admin.ListTopicsWithInternal(ctx) // After an error, all partitions count as unknown.
	for _, g := range groups {
		for i, m := range g.Members {
			known := Assignment{}
			for topic, partitions := range m.Assigned {
				count := int32(len(topics[topic].Partitions))
				known.add(topic, slices.DeleteFunc(partitions, func(p int32) bool { return p < 0 || p >= count }))
			}
			g.Members[i].Assigned = known
		}
	}
	return err
}

// The others go past kadm, which gives up on all groups when one has a topic that is hidden.

func (d *description) consumer(ctx context.Context, names []string) (err error) {
	for _, shard := range d.cl.RequestSharded(ctx, &kmsg.ConsumerGroupDescribeRequest{Groups: names}) {
		if err = cmp.Or(err, shard.Err); shard.Err != nil {
			continue
		}
		for _, told := range shard.Resp.(*kmsg.ConsumerGroupDescribeResponse).Groups {
			g := d.answered(told.Group, shard.Meta.NodeID, kerr.ErrorForCode(told.ErrorCode))
			g.State, g.Assignor, g.GroupEpoch, g.AssignmentEpoch = told.State, told.AssignorName, told.Epoch, told.AssignmentEpoch
			for _, m := range told.Members {
				g.Members = append(g.Members, Member{
					MemberID: m.MemberID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.ClientHost, MemberEpoch: m.MemberEpoch,
					Classic: m.MemberType == 0, Assigned: assignmentOf(m.Assignment), Target: assignmentOf(m.TargetAssignment),
				})
			}
		}
	}
	return err
}

func (d *description) share(ctx context.Context, names []string) (err error) {
	for _, shard := range d.cl.RequestSharded(ctx, &kmsg.ShareGroupDescribeRequest{GroupIDs: names}) {
		if err = cmp.Or(err, shard.Err); shard.Err != nil {
			continue
		}
		for _, told := range shard.Resp.(*kmsg.ShareGroupDescribeResponse).Groups {
			g := d.answered(told.GroupID, shard.Meta.NodeID, kerr.ErrorForCode(told.ErrorCode))
			g.State, g.Assignor, g.GroupEpoch, g.AssignmentEpoch = told.GroupState, told.Assignor, told.GroupEpoch, told.AssignmentEpoch
			for _, m := range told.Members {
				assigned := Assignment{}
				for _, t := range m.Assignment.TopicPartitions {
					assigned.add(t.Topic, t.Partitions)
				}
				g.Members = append(g.Members, Member{
					MemberID: m.MemberID, ClientID: m.ClientID, Host: m.ClientHost, MemberEpoch: m.MemberEpoch,
					Assigned: assigned.sorted(),
				})
			}
		}
	}
	return err
}

// streams finds the coordinators itself: the client does not know where this request goes.
func (d *description) streams(ctx context.Context, names []string) error {
	byCoordinator := map[int32][]string{}
	for name, found := range d.admin.FindGroupCoordinators(ctx, names...) {
		if found.Err != nil {
			return found.Err
		}
		byCoordinator[found.NodeID] = append(byCoordinator[found.NodeID], name)
	}
	for coordinator, names := range byCoordinator {
		resp, err := d.cl.Broker(int(coordinator)).RetriableRequest(ctx, &kmsg.StreamsGroupDescribeRequest{Groups: names})
		if err != nil {
			return err
		}
		for _, told := range resp.(*kmsg.StreamsGroupDescribeResponse).Groups {
			g := d.answered(told.Group, coordinator, kerr.ErrorForCode(told.ErrorCode))
			g.State, g.Assignor, g.GroupEpoch, g.AssignmentEpoch = told.State, *cmp.Or(told.AssignorName, new("")), told.Epoch, told.AssignmentEpoch
			for _, m := range told.Members {
				tasks := &Tasks{tasksOf(m.Assignment.ActiveTasks), tasksOf(m.Assignment.StandbyTasks), tasksOf(m.Assignment.WarmupTasks)}
				g.Members = append(g.Members, Member{
					MemberID: m.MemberID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.ClientHost, MemberEpoch: m.MemberEpoch, Classic: m.IsClassic,
					Tasks: tasks, Assigned: d.inputOf(ctx, told.Topology, tasks.Active), Target: d.inputOf(ctx, told.Topology, tasksOf(m.TargetAssignment.ActiveTasks)),
				})
			}
		}
	}
	return nil
}

// add appends partitions. Call sorted after the last add: a group's leader may repeat a topic any number of times, so
// sorting here would take quadratic time.
func (a Assignment) add(name string, partitions []int32) {
	if len(partitions) > 0 {
		a[name] = append(a[name], partitions...)
	}
}

// sorted sorts the partitions in place, removes duplicates and returns a.
func (a Assignment) sorted() Assignment {
	for name, partitions := range a {
		slices.Sort(partitions)
		a[name] = slices.Compact(partitions)
	}
	return a
}

func assignmentOf(told kmsg.Assignment) Assignment {
	a := Assignment{}
	for _, t := range told.TopicPartitions {
		a.add(t.Topic, t.Partitions)
	}
	return a.sorted()
}

func tasksOf(told []kmsg.TaskIDs) Assignment {
	a := Assignment{}
	for _, t := range told {
		a.add(t.SubtopologyID, t.Partitions)
	}
	return a.sorted()
}

// inputOf returns the partitions that tasks read: a task has the one of its number, of each source
// that has so many.
func (d *description) inputOf(ctx context.Context, topology *kmsg.StreamsGroupDescribeResponseGroupTopology, tasks Assignment) Assignment {
	a := Assignment{}
	if topology == nil {
		return a
	}
	for _, sub := range topology.Subtopologies {
		sources, numbers := slices.Clone(sub.SourceTopics), tasks[sub.SubtopologyID]
		for _, t := range sub.RepartitionSourceTopics {
			sources = append(sources, t.Topic)
		}
		var topics kadm.TopicDetails
		if len(sources) > 1 && len(numbers) > 0 {
			topics, _ = d.admin.ListTopics(ctx, sources...) // From the client's cache. Without it all are taken to be alike.
		}
		for _, topic := range sources {
			n := int32(len(topics[topic].Partitions))
			a.add(topic, slices.DeleteFunc(slices.Clone(numbers), func(p int32) bool { return n > 0 && p >= n }))
		}
	}
	return a.sorted()
}
