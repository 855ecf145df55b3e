package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/extension/nodetag"
)

// The wait for the parts of an Inventory is limited, so that one frozen node does not hide the others. The limit is
// minInventoryTimeout plus inventoryTimeoutPerReplica for each replica of the cluster.
const (
	minInventoryTimeout        = 10 * time.Second
	inventoryTimeoutPerReplica = 100 * time.Microsecond
)

// inventoryTimeout returns that limit. It ends before the deadline of ctx, so that the caller gets a partial result.
func inventoryTimeout(ctx context.Context, nodes []Node) time.Duration {
	timeout := minInventoryTimeout + time.Duration(CountReplicas(nodes))*inventoryTimeoutPerReplica
	if deadline, ok := ctx.Deadline(); ok {
		return min(timeout, time.Until(deadline)*4/5)
	}
	return timeout
}

// Inventory holds what a cluster reports about its nodes and topics. Each part that could not be read has an error.
type Inventory struct {
	ClusterID string
	Health    *ClusterHealth
	// Quorum is nil if the cluster does not report it. Features is nil if no broker has responded.
	Quorum   *Quorum
	Features []Feature
	// Nodes has the brokers, followed by the controllers that are not brokers.
	Nodes []NodeInventory
	// Topics includes the internal topics, and is sorted by name.
	Topics []TopicInventory
}

// NodeInventory holds what one node reports about itself.
type NodeInventory struct {
	Node
	// Report is nil if ReportErr is set. ReportErr matches nodetag.ErrUnsupported if the node makes no reports.
	Report    *nodetag.Report
	ReportErr error
	// Configs holds the broker's settings that are not secret. It is read only if the broker makes no reports, and is
	// nil if it cannot be read.
	Configs map[string]string
	// Dirs holds the log directories of a broker, unless DirsErr is set.
	Dirs    []kadm.DescribedLogDir
	DirsErr error
}

// TopicInventory holds the partitions and the durability settings of a topic.
type TopicInventory struct {
	Name string
	// Partitions is indexed by partition number.
	Partitions []PartitionInventory
	// Settings is nil if SettingsErr is set.
	Settings    *TopicSettings
	SettingsErr error
}

// TopicSettings holds the effective settings that determine the durability and the size of a topic.
type TopicSettings struct {
	MinISR          int
	UncleanElection bool
	// Compacted is true if cleanup.policy includes compact, and Tiered if remote.storage.enable is set.
	Compacted, Tiered bool
	// Diskless is diskless.enable.
	Diskless bool
	// RetentionMs and RetentionBytes are negative if there is no limit.
	RetentionMs, RetentionBytes int64
	SegmentMs, SegmentBytes     int64
	// LocalRetentionMs and LocalRetentionBytes are negative if the disk has no separate limit.
	LocalRetentionMs, LocalRetentionBytes int64
}

// mode returns the value of TopicCost.Mode.
func (s *TopicSettings) mode() string {
	switch {
	case s.Diskless:
		return "diskless"
	case s.Tiered:
		return "tiered"
	default:
		return "local"
	}
}

// GrowsWithOffsets reports whether the size of a partition on disk is proportional to its number of offsets.
func (s *TopicSettings) GrowsWithOffsets() bool { return !s.Compacted && !s.Tiered }

// PartitionInventory holds the assignment of a partition and the age of its records.
type PartitionInventory struct {
	// Leader is -1 if the partition has no leader.
	Leader   int32
	Replicas []int32
	// Records is read only if TopicSettings.GrowsWithOffsets. It is nil if the leader has not returned the offsets.
	Records *RecordAges
}

// RecordAges describes the records of a partition by their timestamps.
type RecordAges struct {
	// Oldest is the timestamp of the first record. It is zero if there is none.
	Oldest time.Time
	// Total is the number of offsets in the log. LastDay and LastHour count those from the first record of that period.
	Total, LastDay, LastHour int64
}

// Inventory reads the nodes and topics that the user may see. It fails only if the cluster's metadata cannot be read.
// It looks up three timestamps in each partition, so callers should not repeat it every few seconds.
func (cl *Client) Inventory(ctx context.Context) (_ *Inventory, err error) {
	defer convertError(&err)
	o, err := cl.readOverview(ctx)
	if err != nil {
		return nil, err
	}
	inventory := &Inventory{ClusterID: o.ClusterID, Quorum: o.Quorum, Features: o.Features}
	inventory.Nodes = make([]NodeInventory, len(o.Nodes))
	parts, cancel := context.WithTimeout(ctx, inventoryTimeout(ctx, o.Nodes))
	defer cancel()
	var topics, nodes sync.WaitGroup
	topics.Go(func() { inventory.Topics = cl.readTopicInventories(parts, o.Topics) })
	for i, n := range o.Nodes {
		nodes.Go(func() { inventory.Nodes[i] = cl.readNodeInventory(parts, n, o.Nodes) })
	}
	inventory.Health = cl.readHealth(parts, o, func() diskStatus {
		nodes.Wait()
		d := newDiskStatus()
		for _, n := range inventory.Nodes {
			if n.isUp() {
				d.add(n.NodeID, n.Dirs, n.DirsErr)
			}
		}
		return d
	})
	topics.Wait()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return inventory, nil
}

// errNodeDown is the error of all parts of a node that is fenced or unreachable.
var errNodeDown = errors.New("the node is down")

func (cl *Client) readNodeInventory(ctx context.Context, node Node, all []Node) NodeInventory {
	n := NodeInventory{Node: node}
	via := slices.IndexFunc(all, func(n Node) bool { return n.isUp() })
	if node.Broker && !node.isUp() || via < 0 {
		n.ReportErr, n.DirsErr = errNodeDown, errNodeDown
		return n
	}
	if !node.Broker {
		n.Report, n.ReportErr = cl.readReport(ctx, all[via].NodeID, node.NodeID)
		return n
	}
	n.Report, n.ReportErr = cl.readReport(ctx, node.NodeID, node.NodeID)
	if errors.Is(n.ReportErr, nodetag.ErrUnsupported) {
		n.Configs = cl.readBrokerConfigs(ctx, node.NodeID)
	}
	n.Dirs, n.DirsErr = cl.readLogDirs(ctx, node.NodeID)
	return n
}

// CheckClusterPermission returns an ErrUnauthorized error if Options.Allowed denies op on the cluster. It sends no
// request that the cluster would log as a denial.
func (cl *Client) CheckClusterPermission(ctx context.Context, op kmsg.ACLOperation) error {
	if cl.isAllowed(ctx, kmsg.ACLResourceTypeCluster, acl.ClusterName, op) {
		return nil
	}
	return toError(client.ExplainError(kerr.ClusterAuthorizationFailed, ""))
}

// readReport asks a broker for its own report, or for that of a controller.
func (cl *Client) readReport(ctx context.Context, broker, node int32) (*nodetag.Report, error) {
	if err := cl.CheckClusterPermission(ctx, kmsg.ACLOperationDescribeConfigs); err != nil {
		return nil, err
	}
	report, err := nodetag.Read(ctx, cl.kgo.Broker(int(broker)).Request, nodetag.NodeReport, node)
	return report, toError(err)
}

// readBrokerConfigs returns the settings of a broker that have a visible value, or nil after any failure.
func (cl *Client) readBrokerConfigs(ctx context.Context, broker int32) map[string]string {
	r := ConfigResource{kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(broker))}
	described, _, _ := cl.sendDescribeConfigs(ctx, new(kmsg.DescribeConfigsRequest), nil, []ConfigResource{r})
	return configValues(described[r])
}

// configValues returns the values of the entries by key, or nil if there are no entries.
func configValues(entries []ConfigEntry) map[string]string {
	if len(entries) == 0 {
		return nil
	}
	values := map[string]string{}
	for _, e := range entries {
		if e.Value != nil {
			values[e.Key] = *e.Value
		}
	}
	return values
}

// newTopicInventories returns the names and the assignments of the topics.
func newTopicInventories(details kadm.TopicDetails) []TopicInventory {
	topics := make([]TopicInventory, 0, len(details))
	for _, d := range details.Sorted() {
		t := TopicInventory{Name: d.Topic}
		for _, p := range d.Partitions.Sorted() {
			t.Partitions = append(t.Partitions, PartitionInventory{Leader: p.Leader, Replicas: p.Replicas})
		}
		topics = append(topics, t)
	}
	return topics
}

func (cl *Client) readTopicInventories(ctx context.Context, details kadm.TopicDetails) []TopicInventory {
	topics := newTopicInventories(details)
	if len(topics) > 0 {
		cl.readTopicSettings(ctx, topics)
		cl.readRecordAges(ctx, topics)
	}
	return topics
}

// readTopicSettings sets Settings or SettingsErr of each topic.
func (cl *Client) readTopicSettings(ctx context.Context, topics []TopicInventory) {
	var resources []ConfigResource
	denied := cl.topicsDenying(ctx, kmsg.ACLOperationDescribeConfigs)
	for i, t := range topics {
		if !denied[t.Name] {
			resources = append(resources, ConfigResource{kmsg.ConfigResourceTypeTopic, t.Name})
		} else {
			topics[i].SettingsErr = toError(client.ExplainError(kerr.TopicAuthorizationFailed, ""))
		}
	}
	if len(resources) == 0 {
		return
	}
	keys := []string{
		minISR, "unclean.leader.election.enable", "cleanup.policy", "remote.storage.enable", "diskless.enable",
		"retention.ms", "retention.bytes", "segment.ms", "segment.bytes", "local.retention.ms", "local.retention.bytes",
	}
	described, failed, err := cl.sendDescribeConfigs(ctx, new(kmsg.DescribeConfigsRequest), keys, resources)
	for i := range topics {
		t := &topics[i]
		r := ConfigResource{kmsg.ConfigResourceTypeTopic, t.Name}
		if values := configValues(described[r]); values != nil {
			t.Settings = parseTopicSettings(values)
		} else {
			missing := errors.New("the broker has returned no settings")
			t.SettingsErr = toError(cmp.Or(t.SettingsErr, failed[r], err, missing))
		}
	}
}

// topicsDenying returns the topics on which the user is known to lack a permission. It needs one request, whereas
// Options.Allowed may need one per topic. Without that option, denials are acceptable and it returns nil.
func (cl *Client) topicsDenying(ctx context.Context, op kmsg.ACLOperation) map[string]bool {
	if cl.opts.Allowed == nil {
		return nil
	}
	resp, err := (&kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: true}).RequestWith(ctx, cl.kgo)
	if err != nil {
		return nil
	}
	denied := map[string]bool{}
	for _, t := range resp.Topics {
		// A negative value means that the broker is too old to report the operations.
		denied[orEmpty(t.Topic)] = t.AuthorizedOperations >= 0 && t.AuthorizedOperations&(1<<op) == 0
	}
	return denied
}

func parseTopicSettings(values map[string]string) *TopicSettings {
	number := func(key string) int64 {
		n, _ := strconv.ParseInt(values[key], 10, 64) // The broker has validated the value.
		return n
	}
	s := &TopicSettings{
		MinISR:          int(number(minISR)),
		UncleanElection: strings.EqualFold(values["unclean.leader.election.enable"], "true"),
		Compacted:       strings.Contains(values["cleanup.policy"], "compact"),
		Tiered:          strings.EqualFold(values["remote.storage.enable"], "true"),
		RetentionMs:     number("retention.ms"),
		RetentionBytes:  number("retention.bytes"),
		SegmentMs:       number("segment.ms"),
		SegmentBytes:    number("segment.bytes"),

		Diskless:            strings.EqualFold(values["diskless.enable"], "true"),
		LocalRetentionMs:    number("local.retention.ms"),
		LocalRetentionBytes: number("local.retention.bytes"),
	}
	if !strings.Contains(values["cleanup.policy"], "delete") {
		s.RetentionMs, s.RetentionBytes = -1, -1
	}
	return s
}

// readRecordAges sets Records of each partition whose leader responds.
func (cl *Client) readRecordAges(ctx context.Context, topics []TopicInventory) {
	const latest = -1 // ListOffsets returns the end offset for this timestamp.
	now := cl.opts.Now()
	timestamps := [...]int64{0, now.Add(-24 * time.Hour).UnixMilli(), now.Add(-time.Hour).UnixMilli(), latest}
	var listed [len(timestamps)]map[replicaKey]kmsg.ListOffsetsResponseTopicPartition
	var wg sync.WaitGroup
	for i, timestamp := range timestamps {
		wg.Go(func() { listed[i] = cl.listOffsetsAt(ctx, topics, timestamp) })
	}
	wg.Wait()
	for _, t := range topics {
		for i := range t.Partitions {
			key := replicaKey{topic: t.Name, partition: int32(i)}
			first, hasFirst := listed[0][key]
			day, hasDay := listed[1][key]
			hour, hasHour := listed[2][key]
			end, hasEnd := listed[3][key]
			if !hasFirst || !hasDay || !hasHour || !hasEnd {
				continue
			}
			since := func(p kmsg.ListOffsetsResponseTopicPartition) int64 {
				if p.Offset < 0 { // No record has such a recent timestamp.
					return 0
				}
				return max(end.Offset-p.Offset, 0)
			}
			ages := &RecordAges{Total: since(first), LastDay: since(day), LastHour: since(hour)}
			if ages.Total > 0 {
				ages.Oldest = time.UnixMilli(first.Timestamp)
			}
			t.Partitions[i].Records = ages
		}
	}
}

// listOffsetsAt returns the first record at or after a timestamp for each partition whose leader responds.
func (cl *Client) listOffsetsAt(
	ctx context.Context, topics []TopicInventory, timestamp int64,
) map[replicaKey]kmsg.ListOffsetsResponseTopicPartition {
	req := kmsg.NewPtrListOffsetsRequest()
	for _, t := range topics {
		item := kmsg.ListOffsetsRequestTopic{Topic: t.Name}
		for i, partition := range t.Partitions {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition, p.Timestamp = int32(i), timestamp
			if partition.Leader >= 0 {
				item.Partitions = append(item.Partitions, p)
			}
		}
		if len(item.Partitions) > 0 && t.Settings != nil && t.Settings.GrowsWithOffsets() {
			req.Topics = append(req.Topics, item)
		}
	}
	found := map[replicaKey]kmsg.ListOffsetsResponseTopicPartition{}
	if len(req.Topics) == 0 {
		return found
	}
	for _, shard := range cl.kgo.RequestSharded(ctx, req) {
		if shard.Err != nil {
			continue
		}
		for _, t := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode == 0 {
					found[replicaKey{topic: t.Topic, partition: p.Partition}] = p
				}
			}
		}
	}
	return found
}
