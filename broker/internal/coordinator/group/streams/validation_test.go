package streams_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/group/grouptest"
	"moldau.dev/moldau/broker/internal/coordinator/group/streams"
)

func join(id string, subtopologies ...subtopology) *kmsg.StreamsGroupHeartbeatRequest {
	req := heartbeat(id, 0, id, &streams.Topology{Subtopologies: subtopologies})
	req.ActiveTasks = parseTasks(nil)
	req.StandbyTasks = parseTasks(nil)
	req.WarmupTasks = parseTasks(nil)
	return req
}

func TestValidateRejectsOversizedHeartbeats(t *testing.T) {
	type request = kmsg.StreamsGroupHeartbeatRequest
	long := strings.Repeat("x", math.MaxInt16)
	for name, change := range map[string]func(*request, *subtopology){
		"long subtopology ID": func(_ *request, s *subtopology) { s.SubtopologyID = long },
		"long process ID":     func(r *request, _ *subtopology) { r.ProcessID = &long },
		"long task ID": func(r *request, _ *subtopology) {
			r.MemberEpoch = 1
			r.Topology = nil
			r.ActiveTasks = []kmsg.TaskIDs{{SubtopologyID: long}}
		},
		"many tags": func(r *request, _ *subtopology) {
			r.ClientTags = make([]kmsg.StreamsGroupHeartbeatRequestClientTag, 1000)
		},
		"many offsets": func(r *request, _ *subtopology) {
			r.TaskOffsets = make([]kmsg.TaskOffset, 200_001)
		},
		"many topics": func(_ *request, s *subtopology) {
			s.RepartitionSinkTopics = make([]string, 10_000)
		},
		"many copartition groups": func(_ *request, s *subtopology) {
			s.CopartitionGroups = make([]copartition, 300_000)
		},
		"large configs": func(_ *request, s *subtopology) {
			s.StateChangelogTopics = []kmsg.TopicInfo{{
				Topic:   "log",
				Configs: slices.Repeat([]kmsg.TopicInfoConfig{{Value: long}}, 200),
			}}
		},
	} {
		req := join("a", subtopology{SourceTopics: []string{"x"}})
		if err := streams.Validate(req); err != nil {
			t.Fatal(err)
		}
		change(req, &req.Topology.Subtopologies[0])
		if streams.Validate(req) == nil {
			t.Errorf("%s: the request was accepted, want an error", name)
		}
	}
}

func TestHeartbeatReportsAssignmentTooLargeToStore(t *testing.T) {
	grouptest.Run(t, grouptest.Options{Kind: streams.Kind}, func(s *grouptest.Harness) {
		s.EnsureTopic("x", 300)
		s.Log.SetMaxBatchSize(1000)
		resp, _ := s.StreamsGroupHeartbeat(s.T.Context(), group.Client{},
			join("a", subtopology{SourceTopics: []string{"x"}}))
		time.Sleep(5 * time.Second)
		got := showResponse(s.StreamsGroupHeartbeat(s.T.Context(), group.Client{},
			heartbeat("a", resp.MemberEpoch, "", nil)))
		if !strings.Contains(got, "max.message.bytes") {
			s.T.Errorf("got response %s, want an error that mentions max.message.bytes", got)
		}
	})
}

// FuzzTopology connects a few topics arbitrarily, including cycles, a topic that is both source and changelog, and
// joins with missing topics. Each topology must be rejected, report why it is not ready, or run. The state must be the
// same after a failover.
func FuzzTopology(f *testing.F) {
	for _, seed := range []string{
		"<0>4;~4=5", "<0~4>4=4", "<0=0=1", "<0=4;<1=4", "~4#3>5;~5>4", "<0<1j0j1", "<0j7", "<0~4>4j0k0k0", "~4#0=5",
		"~4#1=5", "<0>1;~1=0", ";", "",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, wiring string) {
		options := grouptest.Options{
			Kind:     streams.Kind,
			Settings: []string{"group.streams.initial.rebalance.delay.ms=0", "group.streams.assignment.interval.ms=0"},
		}
		grouptest.Run(t, options, func(s *grouptest.Harness) {
			for i := range int32(4) {
				s.EnsureTopic(fmt.Sprint("t", i), 1+i%3)
			}
			req := join("a", parseWiring(wiring)...)
			resp, missing := s.StreamsGroupHeartbeat(s.T.Context(), group.Client{}, req)
			if resp.ErrorCode == kerr.StreamsInvalidTopology.Code {
				return
			}
			for _, topic := range missing {
				s.EnsureTopic(topic.Topic, min(topic.NumPartitions, 10))
			}
			resp, missing = s.StreamsGroupHeartbeat(s.T.Context(), group.Client{}, req)
			before := describe(s)
			s.Failover(1)
			s.StreamsGroupHeartbeat(s.T.Context(), group.Client{}, req)
			runs := before.State == "Stable" && len(resp.ActiveTasks) == len(req.Topology.Subtopologies)
			after := describe(s)
			if resp.ErrorCode != 0 || missing != nil || runs == (len(resp.Status) > 0) ||
				showGroup(after) != showGroup(before) {
				s.T.Errorf("%s\n%s\nand after a failover %s",
					showResponse(resp, missing), showGroup(before), showGroup(after))
			}
		})
	})
}

// parseWiring builds subtopologies from fuzz input, in which they are separated by semicolons. A subtopology is a
// sequence of operator characters, such as '<' for a source topic. Each is followed by a digit that selects a topic, an
// index or a partition count.
func parseWiring(wiring string) (all []subtopology) {
	for text := range strings.SplitSeq(wiring, ";") {
		s, joined := subtopology{SubtopologyID: fmt.Sprint(len(all))}, copartition{}
		for i := 1; i < len(text); i++ {
			n := int16(text[i] % 8)
			switch topic := fmt.Sprint("t", n); text[i-1] {
			case '<':
				s.SourceTopics = append(s.SourceTopics, topic)
			case '>':
				s.RepartitionSinkTopics = append(s.RepartitionSinkTopics, topic)
			case '~':
				s.RepartitionSourceTopics = append(s.RepartitionSourceTopics, kmsg.TopicInfo{Topic: topic})
			case '=':
				s.StateChangelogTopics = append(s.StateChangelogTopics, kmsg.TopicInfo{Topic: topic})
			case '#':
				for j := range s.RepartitionSourceTopics {
					s.RepartitionSourceTopics[j].NumPartitions = [...]int32{math.MaxInt32, -1, 2, 3}[n%4]
				}
			case 'j':
				joined.SourceTopics = append(joined.SourceTopics, n)
			case 'k':
				joined.RepartitionSourceTopics = append(joined.RepartitionSourceTopics, n)
			}
		}
		s.CopartitionGroups = []copartition{joined}
		all = append(all, s)
	}
	return all
}
