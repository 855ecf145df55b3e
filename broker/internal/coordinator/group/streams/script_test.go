package streams_test

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/group/grouptest"
	"moldau.dev/moldau/broker/internal/coordinator/group/streams"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/protocol"
)

type (
	subtopology = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology
	copartition = kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup
)

func TestWordCountMatchesKafkaCapture(t *testing.T) {
	// The traffic captured from Kafka omits redundant heartbeats. The session timeout is long enough that members
	// survive those gaps, and short enough that the killed Streams instance expires when it did in the capture.
	grouptest.Run(t, grouptest.Options{Kind: streams.Kind, Normalize: sortTopics, Settings: []string{
		"group.streams.min.session.timeout.ms=27500", "group.streams.session.timeout.ms=27500",
		"group.streams.num.standby.replicas=1",
		"group.streams.min.heartbeat.interval.ms=3000", "group.streams.heartbeat.interval.ms=3000",
	}}, func(s *grouptest.Harness) {
		s.EnsureTopic("lines", 2)
		s.ReplayCapture("testdata/kafka.capture", "MetadataHash|AssignmentTimestamp",
			func(c group.Client, req kmsg.Request) kmsg.Response {
				resp, missing := s.StreamsGroupHeartbeat(s.T.Context(), c, req.(*kmsg.StreamsGroupHeartbeatRequest))
				for _, topic := range missing {
					s.EnsureTopic(topic.Topic, topic.NumPartitions)
				}
				return resp
			})
	})
}

// sortTopics sorts the topics in a response, because Kafka lists them in hash map order.
func sortTopics(resp kmsg.Response) {
	r := resp.(*kmsg.StreamsGroupHeartbeatResponse)
	for i := range r.Status {
		r.Status[i].StatusDetail = strings.Replace(r.Status[i].StatusDetail, "repartition, wc-counts-changelog",
			"changelog, wc-counts-repartition", 1)
	}
	for _, e := range r.PartitionsByUserEndpoint {
		slices.SortFunc(e.ActivePartitions,
			func(a, b kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointActivePartition) int {
				return strings.Compare(a.Topic, b.Topic)
			})
	}
}

// TestStreamsGroupScriptsProduceExpectedOutput supports these directives in addition to those of package grouptest:
//
//	topology [epoch=]    one subtopology per line: ID <source <~repartition[:partitions] >sink =changelog [joined]
//	beat MEMBER epoch= [active=() standby=() warmup=() | none] [process= instance= zone= port= endpoints=EPOCH]
//	     [offsets=(TASK:READ/END)] [shutdown] [warmup-tag]
//	commit MEMBER epoch= topic= partition= [transaction]
//	committed topic= partition=
//	describe
//	push MEMBER [epoch= name= type= size= copies=]    send a topology description that repeats one node
//	description
func TestStreamsGroupScriptsProduceExpectedOutput(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		options := grouptest.Options{Kind: streams.Kind, Settings: []string{
			"group.streams.initial.rebalance.delay.ms=0", "group.streams.assignment.interval.ms=0",
			"group.streams.max.size=4",
		}}
		if filepath.Base(path) == "description" {
			options.Settings = append(options.Settings, "group.streams.topology.description.plugin.class=Plugin")
		}
		grouptest.Run(t, options, func(s *grouptest.Harness) {
			var topology *streams.Topology
			s.RunScript(path, func(d *datadriven.TestData) string {
				switch d.Cmd {
				case "topology":
					topology = parseTopology(d)
				case "beat":
					return showResponse(s.StreamsGroupHeartbeat(s.T.Context(), group.Client{},
						parseHeartbeat(d, topology)))
				case "commit":
					return protocol.ErrorName(commit(s, d))
				case "committed":
					return fmt.Sprint("offset ", committed(s, d))
				case "describe":
					return showGroup(describe(s))
				case "push":
					return pushDescription(s, d)
				case "description":
					return showDescription(s)
				default:
					d.Fatalf(s.T, "no such directive")
				}
				return ""
			})
		})
	})
}

func describe(s *grouptest.Harness) kmsg.StreamsGroupDescribeResponseGroup {
	return s.StreamsGroupDescribe(s.T.Context(), []string{"g"})[0]
}

func pushDescription(s *grouptest.Harness, d *datadriven.TestData) string {
	node := kmsg.TopologyDescriptionNode{
		Name:     value(d, "name") + strings.Repeat("x", int(number(value(d, "size")))),
		NodeType: int8(number(cmp.Or(value(d, "type"), "1"))),
	}
	nodes := slices.Repeat([]kmsg.TopologyDescriptionNode{node}, max(1, int(number(value(d, "copies")))))
	resp := s.StreamsGroupTopologyDescriptionUpdate(s.T.Context(), &kmsg.StreamsGroupTopologyDescriptionUpdateRequest{
		Group: "g", MemberID: d.CmdArgs[0].Key, TopologyEpoch: number(value(d, "epoch")),
		TopologyDescription: kmsg.TopologyDescription{
			Subtopologies: []kmsg.TopologyDescriptionSubtopology{{Nodes: nodes}},
		},
	})
	if resp.ErrorCode != 0 {
		return protocol.ErrorName(resp.ErrorCode) + ": " + *resp.ErrorMessage
	}
	return "NONE"
}

func showDescription(s *grouptest.Harness) string {
	g := s.StreamsGroupDescribeWithDescription(s.T.Context(), []string{"g"})[0]
	if g.TopologyDescription == nil {
		return fmt.Sprint("status ", g.TopologyDescriptionStatus)
	}
	node := g.TopologyDescription.Subtopologies[0].Nodes[0]
	return fmt.Sprintf("status %d: %s", g.TopologyDescriptionStatus, node.Name)
}

var values = grouptest.Values

func value(d *datadriven.TestData, key string) string { return strings.Join(values(d, key), "") }

func number(text string) int32 {
	n, _ := strconv.Atoi(text)
	return int32(n)
}

func parseTopology(d *datadriven.TestData) *streams.Topology {
	t := &streams.Topology{Epoch: number(value(d, "epoch"))}
	for line := range strings.Lines(d.Input) {
		words := strings.Fields(line)
		s, all := subtopology{SubtopologyID: words[0]}, copartition{}
		for _, word := range words[1:] {
			name, partitions, _ := strings.Cut(strings.TrimLeft(word, "<>=~"), ":")
			switch info := (kmsg.TopicInfo{Topic: name, NumPartitions: number(partitions)}); {
			case strings.HasPrefix(word, "<~"):
				all.RepartitionSourceTopics = append(all.RepartitionSourceTopics, int16(len(s.RepartitionSourceTopics)))
				s.RepartitionSourceTopics = append(s.RepartitionSourceTopics, info)
			case word[0] == '<':
				all.SourceTopics = append(all.SourceTopics, int16(len(s.SourceTopics)))
				s.SourceTopics = append(s.SourceTopics, name)
			case word[0] == '>':
				s.RepartitionSinkTopics = append(s.RepartitionSinkTopics, name)
			case word[0] == '=':
				s.StateChangelogTopics = append(s.StateChangelogTopics, info)
			default:
				s.CopartitionGroups = []copartition{all}
			}
		}
		t.Subtopologies = append(t.Subtopologies, s)
	}
	return t
}

func parseTasks(names []string) []kmsg.TaskIDs {
	list := []kmsg.TaskIDs{}
	for _, name := range names {
		id, partition, _ := strings.Cut(name, "_")
		list = append(list, kmsg.TaskIDs{SubtopologyID: id, Partitions: []int32{number(partition)}})
	}
	return list
}

func taskNames(list []kmsg.TaskIDs) (names []string) {
	for _, ids := range list {
		for _, partition := range ids.Partitions {
			names = append(names, fmt.Sprint(ids.SubtopologyID, "_", partition))
		}
	}
	return names
}

func heartbeat(
	member string, epoch int32, process string, topology *streams.Topology,
) *kmsg.StreamsGroupHeartbeatRequest {
	req := &kmsg.StreamsGroupHeartbeatRequest{
		Version:                1,
		Group:                  "g",
		MemberID:               member,
		MemberEpoch:            epoch,
		RebalanceTimeoutMillis: -1,
	}
	if epoch == 0 {
		req.Topology = topology
		req.ProcessID = &process
		req.RebalanceTimeoutMillis = 20_000
	}
	return req
}

func parseHeartbeat(d *datadriven.TestData, topology *streams.Topology) *kmsg.StreamsGroupHeartbeatRequest {
	id := d.CmdArgs[0].Key
	req := heartbeat(id, number(value(d, "epoch")), cmp.Or(value(d, "process"), id), topology)
	req.ShutdownApplication = d.HasArg("shutdown")
	req.EndpointInformationEpoch = number(value(d, "endpoints"))
	if req.MemberEpoch == 0 || slices.ContainsFunc([]string{"active", "standby", "warmup", "none"}, d.HasArg) {
		req.ActiveTasks = parseTasks(values(d, "active"))
		req.StandbyTasks = parseTasks(values(d, "standby"))
		req.WarmupTasks = parseTasks(values(d, "warmup"))
	}
	if d.HasArg("instance") {
		req.InstanceID = new(value(d, "instance"))
	}
	if d.HasArg("zone") {
		req.ClientTags = []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: "zone", Value: value(d, "zone")}}
	}
	if d.HasArg("warmup-tag") {
		req.ClientTags = append(req.ClientTags,
			kmsg.StreamsGroupHeartbeatRequestClientTag{Key: extension.WarmupClientTag, Value: "true"})
	}
	for _, tag := range []string{extension.RankClientTag, extension.SessionTimeoutClientTag} {
		if d.HasArg(tag) {
			req.ClientTags = append(req.ClientTags,
				kmsg.StreamsGroupHeartbeatRequestClientTag{Key: tag, Value: value(d, tag)})
		}
	}
	if d.HasArg("port") {
		req.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Port: uint16(number(value(d, "port")))}
	}
	if d.HasArg("offsets") {
		offsetReport(req, values(d, "offsets"))
	}
	return req
}

// offsetReport adds task offsets to a heartbeat request. Each element of offsets has the form TASK:OFFSET/END_OFFSET.
func offsetReport(req *kmsg.StreamsGroupHeartbeatRequest, offsets []string) {
	req.TaskOffsets, req.TaskEndOffsets = []kmsg.TaskOffset{}, []kmsg.TaskOffset{}
	for _, text := range offsets {
		parts := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune("_:/", r) })
		for i, list := range []*[]kmsg.TaskOffset{&req.TaskOffsets, &req.TaskEndOffsets} {
			*list = append(*list, kmsg.TaskOffset{
				SubtopologyID: parts[0],
				Partition:     number(parts[1]),
				Offset:        int64(number(parts[2+i])),
			})
		}
	}
}

func commit(s *grouptest.Harness, d *datadriven.TestData) int16 {
	id := d.CmdArgs[0].Key
	epoch := number(value(d, "epoch"))
	topic := value(d, "topic")
	partition := number(value(d, "partition"))
	if d.HasArg("transaction") {
		return s.TxnOffsetCommit(s.T.Context(), &kmsg.TxnOffsetCommitRequest{
			Version: 5, Group: "g", MemberID: id, Generation: epoch,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{
				Topic:      topic,
				Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: partition}},
			}},
		}, *new(producerstate.VerificationResult)).Topics[0].Partitions[0].ErrorCode
	}
	return s.OffsetCommit(s.T.Context(), &kmsg.OffsetCommitRequest{
		Version: 9, Group: "g", MemberID: id, Generation: epoch, RetentionTimeMillis: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic:      topic,
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: partition}},
		}},
	}).Topics[0].Partitions[0].ErrorCode
}

func committed(s *grouptest.Harness, d *datadriven.TestData) int64 {
	return s.OffsetFetch(s.T.Context(), []kmsg.OffsetFetchRequestGroup{{
		Group: "g", MemberEpoch: -1,
		Topics: []kmsg.OffsetFetchRequestGroupTopic{
			{Topic: value(d, "topic"), Partitions: []int32{number(value(d, "partition"))}},
		},
	}}, false)[0].Topics[0].Partitions[0].Offset
}

func showTasks(a kmsg.StreamsAssignment) string {
	return strings.NewReplacer(" standby []", "", " warmup []", "").Replace(
		fmt.Sprintf("active %v standby %v warmup %v",
			taskNames(a.ActiveTasks), taskNames(a.StandbyTasks), taskNames(a.WarmupTasks)))
}

func assignmentOf(resp *kmsg.StreamsGroupHeartbeatResponse) kmsg.StreamsAssignment {
	return kmsg.StreamsAssignment{
		ActiveTasks:  resp.ActiveTasks,
		StandbyTasks: resp.StandbyTasks,
		WarmupTasks:  resp.WarmupTasks,
	}
}

func showResponse(resp *kmsg.StreamsGroupHeartbeatResponse, missing []kmsg.CreateTopicsRequestTopic) string {
	if resp.ErrorCode != 0 {
		return protocol.ErrorName(resp.ErrorCode) + ": " + *resp.ErrorMessage
	}
	out := fmt.Sprint("epoch ", resp.MemberEpoch)
	if resp.ActiveTasks != nil {
		out += " " + showTasks(assignmentOf(resp))
	}
	if resp.TopologyDescriptionRequired {
		out += "\nsend the description"
	}
	for _, s := range resp.Status {
		out += fmt.Sprintf("\nstatus %d: %s", s.StatusCode, s.StatusDetail)
	}
	for _, t := range missing {
		out += fmt.Sprintf("\ncreate %s=%d", t.Topic, t.NumPartitions)
	}
	for _, e := range resp.PartitionsByUserEndpoint {
		out += fmt.Sprintf("\nendpoints %d: port %d", resp.EndpointInformationEpoch, e.UserEndpoint.Port)
		for _, p := range e.ActivePartitions {
			out += fmt.Sprint(" ", p.Topic, p.Partitions)
		}
	}
	return out
}

func showGroup(g kmsg.StreamsGroupDescribeResponseGroup) string {
	out := fmt.Sprintf("%s, epoch %d, assigned for %d",
		cmp.Or(g.State, protocol.ErrorName(g.ErrorCode)), g.Epoch, g.AssignmentEpoch)
	for _, m := range g.Members {
		out += fmt.Sprintf("\n%s: epoch %d %s, target %s",
			m.MemberID, m.MemberEpoch, showTasks(m.Assignment), showTasks(m.TargetAssignment))
	}
	return out
}
