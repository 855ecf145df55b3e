package group_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/grouptest"
	"moldau.dev/moldau/broker/internal/coordinator/group/share"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// persister is a fake that stores share partition state in memory, in place of the share coordinators.
type persister struct {
	group.SharePersister

	mu     sync.Mutex // mu guards the fields below.
	states map[common.Partition]kmsg.InitializeShareGroupStateRequestTopicPartition
	// delay is the response latency. If failResponses is set, requests take effect but return an error for odd-numbered
	// partitions. If failDeletes is set, the state of those partitions is not deleted either.
	delay                      time.Duration
	failResponses, failDeletes bool
}

func runShare(t *testing.T, test func(*grouptest.Harness, *persister), settings ...string) {
	p := &persister{states: map[common.Partition]kmsg.InitializeShareGroupStateRequestTopicPartition{}}
	grouptest.Run(t, grouptest.Options{Kind: share.Kind, Persister: p, Settings: settings},
		func(s *grouptest.Harness) { test(s, p) })
}

func (p *persister) setFaults(delay time.Duration, failResponses, failDeletes bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.delay = delay
	p.failResponses = failResponses || failDeletes
	p.failDeletes = failDeletes
}

func (p *persister) stored() map[common.Partition]kmsg.InitializeShareGroupStateRequestTopicPartition {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.states)
}

func (p *persister) codeLocked(partition int32) int16 {
	if p.failResponses && partition%2 == 1 {
		return kerr.CoordinatorNotAvailable.Code
	}
	return 0
}

func (p *persister) unlockAndWait(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, p.delay)
	defer cancel()
	p.mu.Unlock()
	<-ctx.Done()
}

func (p *persister) Initialize(
	ctx context.Context, req *kmsg.InitializeShareGroupStateRequest,
) *kmsg.InitializeShareGroupStateResponse {
	p.mu.Lock()
	defer p.unlockAndWait(ctx)
	resp := &kmsg.InitializeShareGroupStateResponse{}
	for _, t := range req.Topics {
		rt := kmsg.InitializeShareGroupStateResponseTopic{TopicID: t.TopicID}
		for _, state := range t.Partitions {
			key := common.Partition{TopicID: t.TopicID, Index: state.Partition}
			code := kerr.FencedStateEpoch.Code
			if state.StateEpoch >= p.states[key].StateEpoch {
				p.states[key], code = state, p.codeLocked(key.Index)
			}
			rt.Partitions = append(rt.Partitions, kmsg.InitializeShareGroupStateResponseTopicPartition{
				Partition: key.Index,
				ErrorCode: code,
			})
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

func (p *persister) Delete(
	ctx context.Context, req *kmsg.DeleteShareGroupStateRequest,
) *kmsg.DeleteShareGroupStateResponse {
	p.mu.Lock()
	defer p.unlockAndWait(ctx)
	resp := &kmsg.DeleteShareGroupStateResponse{}
	for _, t := range req.Topics {
		rt := kmsg.DeleteShareGroupStateResponseTopic{TopicID: t.TopicID}
		for _, partition := range t.Partitions {
			if !p.failDeletes || p.codeLocked(partition.Partition) == 0 {
				delete(p.states, common.Partition{TopicID: t.TopicID, Index: partition.Partition})
			}
			rt.Partitions = append(rt.Partitions, kmsg.DeleteShareGroupStateResponseTopicPartition{
				Partition: partition.Partition,
				ErrorCode: p.codeLocked(partition.Partition),
			})
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

func allTopics(kafka.UUID) bool { return true }

func TestShareGroupLifecycleMatchesKafkaCapture(t *testing.T) {
	runShare(t, func(s *grouptest.Harness, p *persister) {
		id, err := kafka.ParseUUID("sa_d1WZ7Ts2HyLCThwcC2w")
		s.Must(err)
		s.ApplyMetadata(&metadata.TopicRecord{Name: "sa", TopicID: id})
		s.EnsureTopic("sa", 1)
		// Delay the share coordinator's responses to match the captured traffic, in which Kafka first had to create
		// __share_group_state.
		p.setFaults(2*time.Second, false, false)
		s.ReplayCapture("testdata/share/kafka.capture", "AssignmentTimestamp|HeartbeatIntervalMillis",
			func(c group.Client, req kmsg.Request) kmsg.Response {
				switch ctx := s.T.Context(); req := req.(type) {
				case *kmsg.ShareGroupHeartbeatRequest:
					return s.ShareGroupHeartbeat(ctx, c, req)
				case *kmsg.DeleteGroupsRequest:
					return &kmsg.DeleteGroupsResponse{Version: req.Version, Groups: s.DeleteGroups(ctx, req.Groups)}
				case *kmsg.AlterShareGroupOffsetsRequest:
					_, err = s.AlterShareOffsets(ctx, req.GroupID, map[common.Partition]int64{
						{TopicID: id}: req.Topics[0].Partitions[0].StartOffset,
					})
				case *kmsg.DeleteShareGroupOffsetsRequest:
					_, err = s.DeleteShareOffsets(ctx, req.GroupID, allTopics)
				}
				s.Must(err)
				return nil
			})
	})
}

func TestValidateRejectsOversizedSubscription(t *testing.T) {
	for n, want := range map[int]int16{50_000: 0, 50_001: kerr.InvalidRequest.Code} {
		err := share.Validate(&kmsg.ShareGroupHeartbeatRequest{
			GroupID:              "g",
			MemberID:             "a",
			SubscribedTopicNames: make([]string, n),
		})
		if protocol.Code(err) != want {
			t.Errorf("%d topics: %v", n, err)
		}
	}
}

// TestShareGroupScriptsProduceExpectedOutput supports these directives in addition to those of package grouptest:
//
//	beat MEMBER epoch= [topics=()]                    send a heartbeat
//	persister [slow] [fail-responses|fail-deletes]    set the persister's behavior
//	states                                            print the persister's state
//	alter topic= offset=                              reset the offset of partition 0
//	delete-offsets
func TestShareGroupScriptsProduceExpectedOutput(t *testing.T) {
	datadriven.Walk(t, "testdata/share/scripts", func(t *testing.T, path string) {
		runShare(t, func(s *grouptest.Harness, p *persister) {
			errorName := func(o share.Outcome, err error) string {
				return protocol.ErrorName(protocol.Code(cmp.Or(err, o.Err())))
			}
			s.RunScript(path, func(d *datadriven.TestData) (out string) {
				switch d.Cmd {
				case "beat":
					return beat(s, d)
				case "persister":
					p.setFaults(map[bool]time.Duration{true: 10 * time.Second}[d.HasArg("slow")],
						d.HasArg("fail-responses"), d.HasArg("fail-deletes"))
				case "states":
					states := p.stored()
					for _, key := range slices.SortedFunc(maps.Keys(states), common.Partition.Compare) {
						out += fmt.Sprintf("%s-%d at %d in epoch %d\n", s.Image.TopicByID(key.TopicID).Name, key.Index,
							states[key].StartOffset, states[key].StateEpoch)
					}
				case "alter":
					var topic string
					var offset int64
					d.ScanArgs(s.T, "topic", &topic)
					d.ScanArgs(s.T, "offset", &offset)
					return errorName(s.AlterShareOffsets(s.T.Context(), "g", map[common.Partition]int64{
						{TopicID: cmp.Or(s.Image.Topic(topic), &metadata.Topic{}).ID}: offset,
					}))
				case "delete-offsets":
					return errorName(s.DeleteShareOffsets(s.T.Context(), "g", allTopics))
				default:
					d.Fatalf(s.T, "no such directive")
				}
				return out
			})
		}, "group.share.assignment.interval.ms=0", "group.share.max.size=3")
	})
}

func beat(s *grouptest.Harness, d *datadriven.TestData) string {
	var epoch int
	d.ScanArgs(s.T, "epoch", &epoch)
	resp := s.ShareGroupHeartbeat(s.T.Context(), group.Client{}, &kmsg.ShareGroupHeartbeatRequest{
		GroupID:              "g",
		MemberID:             d.CmdArgs[0].Key,
		MemberEpoch:          int32(epoch),
		SubscribedTopicNames: grouptest.Values(d, "topics"),
	})
	if resp.ErrorCode != 0 {
		return protocol.ErrorName(resp.ErrorCode) + ": " + *resp.ErrorMessage
	}
	out := fmt.Sprintf("epoch %d, next in %d ms", resp.MemberEpoch, resp.HeartbeatIntervalMillis)
	if resp.Assignment == nil {
		return out
	}
	var has []string
	for _, t := range resp.Assignment.TopicPartitions {
		has = append(has, fmt.Sprint(s.Image.TopicByID(t.TopicID).Name, t.Partitions))
	}
	return out + ", has " + cmp.Or(strings.Join(has, " "), "nothing")
}
