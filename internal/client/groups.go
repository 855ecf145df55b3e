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

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Group types, as reported by ListGroups but in lower case.
const (
	ClassicGroup  = "classic"
	ConsumerGroup = "consumer"
	ShareGroup    = "share"
	StreamsGroup  = "streams"
)

// Group describes a group of any type and its members. The command line prints it as JSON.
type Group struct {
	Group        string `json:"group"`
	Type         string `json:"type"`
	ProtocolType string `json:"protocolType"`
	State        string `json:"state"`
	Assignor     string `json:"assignor"`
	Coordinator  int32  `json:"coordinator"`
	// GroupEpoch increases when the members or their topics change. AssignmentEpoch is the group epoch for which the
	// coordinator last computed an assignment. Both are zero for classic groups.
	GroupEpoch      int32    `json:"groupEpoch,omitempty"`
	AssignmentEpoch int32    `json:"assignmentEpoch,omitempty"`
	Members         []Member `json:"members"`
	// IsHidden is true if the members are unknown, because the user may not describe the group or one of its topics.
	IsHidden bool `json:"-"`
	// Scope is Progress.Scope, if package admin has read the group's offsets.
	Scope observed.Scope `json:"-"`
	// Topology is nil unless the group is a streams group.
	Topology *kmsg.StreamsGroupDescribeResponseGroupTopology `json:"-"`
	// Description lists the processors of the topology. It is nil unless the coordinator has stored it (KIP-1331).
	Description *kmsg.TopologyDescription `json:"-"`
}

// Assignment maps each topic to its sorted partitions, or each subtopology to its sorted tasks.
type Assignment map[string][]int32

// Member is a member of a group of any type.
type Member struct {
	MemberID    string  `json:"memberId"`
	InstanceID  *string `json:"groupInstanceId"`
	ClientID    string  `json:"clientId"`
	Host        string  `json:"host"`
	MemberEpoch int32   `json:"memberEpoch,omitempty"`
	// Classic indicates that the member uses the classic protocol in a group of another type.
	Classic bool `json:"classic,omitempty"`
	// Assigned holds the partitions that the member reads. In a streams group, these are the input partitions of its
	// active tasks. Target is the target assignment in consumer and streams groups, and nil in other groups.
	Assigned Assignment `json:"assigned"`
	Target   Assignment `json:"target,omitzero"`
	// Tasks is nil unless the member belongs to a streams group.
	Tasks *Tasks `json:"tasks,omitempty"`
	// ProcessID and TopologyEpoch are set only in a streams group. The members of one instance share a process ID.
	ProcessID     string `json:"-"`
	TopologyEpoch int32  `json:"-"`
}

// Tasks holds the tasks of a member of a streams group.
type Tasks struct {
	Active  Assignment `json:"active"`
	Standby Assignment `json:"standby"`
	Warmup  Assignment `json:"warmup"`
}

// Name returns the group instance ID of a static member, and the member ID otherwise.
func (m *Member) Name() string { return *cmp.Or(m.InstanceID, &m.MemberID) }

// ListGroups returns the groups of all brokers by name, without their members. It fails if any broker fails, because
// the caller would mistake an incomplete list for a complete one.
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
					Group:        g.Group,
					Type:         cmp.Or(strings.ToLower(g.GroupType), ClassicGroup),
					ProtocolType: g.ProtocolType,
					State:        g.GroupState,
					Coordinator:  shard.Meta.NodeID,
					Members:      []Member{},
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

// DescribeGroups fills in the state and the members of groups whose name and type are set. It leaves a group unchanged
// if the group no longer exists or has an unknown type. The returned error joins the errors of all groups.
func DescribeGroups(ctx context.Context, cl *kgo.Client, groups ...*Group) error {
	d := groupDescriber{cl: cl, admin: kadm.NewClient(cl), groups: map[string]*Group{}}
	byType := map[string][]string{}
	for _, g := range groups {
		d.groups[g.Group], byType[g.Type] = g, append(byType[g.Type], g.Group)
	}
	for groupType, describe := range map[string]func(context.Context, []string) error{
		ClassicGroup:  d.describeClassic,
		ConsumerGroup: d.describeConsumer,
		ShareGroup:    d.describeShare,
		StreamsGroup:  d.describeStreams,
	} {
		if names := byType[groupType]; len(names) > 0 {
			err := describe(ctx, names)
			d.failed = append(d.failed, err)
		}
	}
	for _, g := range groups {
		sorts.SortFunc(g.Members, func(a, b Member) int { return strings.Compare(a.Name(), b.Name()) })
	}
	return errors.Join(d.failed...)
}

// groupDescriber holds the state of one call of DescribeGroups.
type groupDescriber struct {
	cl     *kgo.Client
	admin  *kadm.Client
	groups map[string]*Group
	failed []error
}

// groupToFill returns the Group in which the caller stores the description of the named group. The member list of the
// result is empty. err is the error in the broker's response. If err is not nil, the result is a placeholder that is
// discarded, and errors that the user must see are added to d.failed.
func (d *groupDescriber) groupToFill(name string, coordinator int32, err error) *Group {
	if g := d.groups[name]; g != nil && err == nil {
		g.Coordinator, g.Members = coordinator, []Member{}
		return g
	}
	if g := d.groups[name]; g != nil && errors.Is(err, kerr.TopicAuthorizationFailed) {
		g.IsHidden = true
	}
	// The broker refuses to describe a group if the user may not describe one of its topics. Report that error if only
	// one group was requested. In a list of groups, show the group without members instead.
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) &&
		(len(d.groups) == 1 || !errors.Is(err, kerr.TopicAuthorizationFailed)) {
		d.failed = append(d.failed, fmt.Errorf("describe group %q: %w", name, err))
	}
	return new(Group)
}

func (d *groupDescriber) describeClassic(ctx context.Context, names []string) error {
	described, err := d.admin.DescribeGroups(ctx, names...)
	var large []*Group
	for name, result := range described {
		g := d.groupToFill(name, result.Coordinator.NodeID, result.Err)
		g.State = result.State
		g.ProtocolType = result.ProtocolType
		g.Assignor = result.Protocol
		for _, m := range result.Members {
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

// maxUncheckedListing is the output size in bytes up to which a classic group's assignment is reported as is. A larger
// assignment is first checked against the topic metadata, to remove partitions that do not exist.
const maxUncheckedListing = 64 << 10

// listingSize estimates how many bytes it takes to print the group's assignment with one row per partition. Each row
// repeats the group, member, client and topic names.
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
// assignments of classic groups. The coordinator does not validate these assignments, so a malicious group leader could
// assign 250,000 nonexistent partitions, and listing them would take gigabytes.
//
// Differs from Kafka: the tools, the console and the REST proxy omit nonexistent partitions from the assignments of
// classic groups. Kafka's tools and Confluent's REST proxy list all such partitions.
func (d *groupDescriber) dropUnknownPartitions(ctx context.Context, groups []*Group) error {
	if len(groups) == 0 {
		return nil
	}
	// If listing the topics fails, all assigned partitions are treated as nonexistent.
	topics, err := d.admin.ListTopicsWithInternal(ctx)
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

// describeConsumer describes KIP-848 consumer groups. Like describeShare and describeStreams, it bypasses kadm, which
// fails for all groups if the user may not describe a topic of one group.

func (d *groupDescriber) describeConsumer(ctx context.Context, names []string) (err error) {
	for _, shard := range d.cl.RequestSharded(ctx, &kmsg.ConsumerGroupDescribeRequest{Groups: names}) {
		err = cmp.Or(err, shard.Err)
		if shard.Err != nil {
			continue
		}
		for _, result := range shard.Resp.(*kmsg.ConsumerGroupDescribeResponse).Groups {
			g := d.groupToFill(result.Group, shard.Meta.NodeID, kerr.ErrorForCode(result.ErrorCode))
			g.State = result.State
			g.Assignor = result.AssignorName
			g.GroupEpoch = result.Epoch
			g.AssignmentEpoch = result.AssignmentEpoch
			for _, m := range result.Members {
				g.Members = append(g.Members, Member{
					MemberID:    m.MemberID,
					InstanceID:  m.InstanceID,
					ClientID:    m.ClientID,
					Host:        m.ClientHost,
					MemberEpoch: m.MemberEpoch,
					Classic:     m.MemberType == 0,
					Assigned:    assignmentOf(m.Assignment),
					Target:      assignmentOf(m.TargetAssignment),
				})
			}
		}
	}
	return err
}

func (d *groupDescriber) describeShare(ctx context.Context, names []string) (err error) {
	for _, shard := range d.cl.RequestSharded(ctx, &kmsg.ShareGroupDescribeRequest{GroupIDs: names}) {
		err = cmp.Or(err, shard.Err)
		if shard.Err != nil {
			continue
		}
		for _, result := range shard.Resp.(*kmsg.ShareGroupDescribeResponse).Groups {
			g := d.groupToFill(result.GroupID, shard.Meta.NodeID, kerr.ErrorForCode(result.ErrorCode))
			g.State = result.GroupState
			g.Assignor = result.Assignor
			g.GroupEpoch = result.GroupEpoch
			g.AssignmentEpoch = result.AssignmentEpoch
			for _, m := range result.Members {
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

// describeStreams describes streams groups. It looks up the coordinators itself, because franz-go does not route
// StreamsGroupDescribe requests.
func (d *groupDescriber) describeStreams(ctx context.Context, names []string) error {
	byCoordinator := map[int32][]string{}
	for name, found := range d.admin.FindGroupCoordinators(ctx, names...) {
		if found.Err != nil {
			return found.Err
		}
		byCoordinator[found.NodeID] = append(byCoordinator[found.NodeID], name)
	}
	for coordinator, names := range byCoordinator {
		resp, err := d.cl.Broker(int(coordinator)).RetriableRequest(ctx,
			&kmsg.StreamsGroupDescribeRequest{Groups: names, IncludeTopologyDescription: true})
		if err != nil {
			return err
		}
		for _, result := range resp.(*kmsg.StreamsGroupDescribeResponse).Groups {
			g := d.groupToFill(result.Group, coordinator, kerr.ErrorForCode(result.ErrorCode))
			g.State = result.State
			g.Assignor = *cmp.Or(result.AssignorName, new(""))
			g.Topology = result.Topology
			g.Description = (*kmsg.TopologyDescription)(result.TopologyDescription)
			g.GroupEpoch = result.Epoch
			g.AssignmentEpoch = result.AssignmentEpoch
			for _, m := range result.Members {
				tasks := &Tasks{
					tasksOf(m.Assignment.ActiveTasks), tasksOf(m.Assignment.StandbyTasks),
					tasksOf(m.Assignment.WarmupTasks),
				}
				g.Members = append(g.Members, Member{
					MemberID:      m.MemberID,
					InstanceID:    m.InstanceID,
					ClientID:      m.ClientID,
					Host:          m.ClientHost,
					MemberEpoch:   m.MemberEpoch,
					Classic:       m.IsClassic,
					Tasks:         tasks,
					ProcessID:     m.ProcessID,
					TopologyEpoch: m.TopologyEpoch,
					Assigned:      d.inputPartitions(ctx, result.Topology, tasks.Active),
					Target:        d.inputPartitions(ctx, result.Topology, tasksOf(m.TargetAssignment.ActiveTasks)),
				})
			}
		}
	}
	return nil
}

// add appends partitions of a topic to the assignment. The caller must call the method sorted after the last add.
// Sorting here would take quadratic time if a group leader lists the same topic many times.
func (a Assignment) add(name string, partitions []int32) {
	if len(partitions) > 0 {
		a[name] = append(a[name], partitions...)
	}
}

// sorted sorts each topic's partitions in place, removes duplicates, and returns the assignment.
func (a Assignment) sorted() Assignment {
	for name, partitions := range a {
		sorts.Sort(partitions)
		a[name] = slices.Compact(partitions)
	}
	return a
}

func assignmentOf(result kmsg.Assignment) Assignment {
	a := Assignment{}
	for _, t := range result.TopicPartitions {
		a.add(t.Topic, t.Partitions)
	}
	return a.sorted()
}

func tasksOf(result []kmsg.TaskIDs) Assignment {
	a := Assignment{}
	for _, t := range result {
		a.add(t.SubtopologyID, t.Partitions)
	}
	return a.sorted()
}

// inputPartitions returns the partitions that the tasks read. Task n reads partition n of each source topic that has
// such a partition.
func (d *groupDescriber) inputPartitions(
	ctx context.Context, topology *kmsg.StreamsGroupDescribeResponseGroupTopology, tasks Assignment,
) Assignment {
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
			// The source topics of a Kafka Streams task may have different partition counts, so look them up in the
			// metadata cache. If that fails, assume that task N reads partition N of every source topic.
			topics, _ = d.admin.ListTopics(ctx, sources...)
		}
		for _, topic := range sources {
			n := int32(len(topics[topic].Partitions))
			a.add(topic, slices.DeleteFunc(slices.Clone(numbers), func(p int32) bool { return n > 0 && p >= n }))
		}
	}
	return a.sorted()
}
