package group_test

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/grouptest"
	"moldau.dev/moldau/internal/base/testtier"
)

var shareSeeds = flag.Uint64("share-seeds", 0,
	"number of share group seeds to simulate; 0 selects the default of the test tier")

var topics = []string{"a", "b", "c"}

type shareConsumer struct {
	id     string
	epoch  int32
	topics []string
	// inSync indicates that the coordinator has the consumer's subscription and that the consumer received the last
	// response.
	inSync bool
	has    []common.Partition
}

type shareSimulation struct {
	*grouptest.Harness
	*rand.Rand
	persister *persister
	consumers []*shareConsumer
	operators sync.WaitGroup
	// epochs holds the state epoch of each partition that was assigned since the group was last empty.
	epochs map[common.Partition]int32
}

// TestShareGroupKeepsInvariantsUnderRandomFaults simulates membership changes, operator requests and topic changes,
// with lost responses, failed writes, a slow or failing share coordinator, and group coordinator failovers. It checks
// these properties:
//
//   - Every assigned partition has state, and that state is not re-initialized while the group has members.
//   - After faults stop, every partition has a consumer and every consumer has a partition.
//   - A deleted group leaves no state behind.
func TestShareGroupKeepsInvariantsUnderRandomFaults(t *testing.T) {
	for seed := range cmp.Or(*shareSeeds, testtier.Pick[uint64](10, 40)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			runShare(t, func(h *grouptest.Harness, p *persister) {
				s := &shareSimulation{
					Harness:   h,
					Rand:      rand.New(rand.NewPCG(seed, 0)),
					persister: p,
					epochs:    map[common.Partition]int32{},
				}
				for i := range 1 + s.IntN(6) {
					s.consumers = append(s.consumers, &shareConsumer{id: fmt.Sprint(i), topics: topics[:1]})
				}
				s.EnsureTopic(topics[0], 2)
				for range 300 {
					s.step()
					s.checkStates()
				}
				s.stopFaults()
				s.stopAll()
				s.Must(kerr.ErrorForCode(s.DeleteGroups(s.T.Context(), []string{"g"})[0].ErrorCode))
				for left := range p.stored() {
					if s.Image.TopicByID(left.TopicID) != nil {
						s.T.Fatalf("violation: the state of %v is left", left)
					}
				}
			})
		})
	}
}

func (s *shareSimulation) describe() kmsg.ShareGroupDescribeResponseGroup {
	return s.ShareGroupDescribe(s.T.Context(), []string{"g"})[0]
}

func (s *shareSimulation) step() {
	switch c, topic, n := s.consumers[s.IntN(len(s.consumers))], s.IntN(len(topics)), s.IntN(100); {
	case n < 50:
		s.heartbeat(c, s.IntN(8) == 0)
	case n < 70:
		time.Sleep(time.Duration(s.IntN(8000)) * time.Millisecond)
	case n < 76:
		c.topics, c.inSync = topics[s.IntN(topic+1):topic+1], false
	case n < 82:
		s.EnsureTopic(topics[topic], 1+s.Int32N(6))
	case n < 84:
		s.DeleteTopic(topics[topic])
	case n < 89:
		s.persister.setFaults(time.Duration(s.IntN(3)*s.IntN(20))*time.Second, s.IntN(6) == 0, s.IntN(6) == 0)
	case n < 92:
		s.Log.FailAppends(kerr.NotEnoughReplicas)
	case n < 96:
		before := s.describe()
		s.Failover(s.Float64())
		if !reflect.DeepEqual(s.describe(), before) {
			s.T.Fatalf("violation: the group was\n%+v\nand after a failover is\n%+v", before, s.describe())
		}
	default:
		s.stopAll()
		service, t := s.Service, s.Image.Topic(topics[topic])
		s.operators.Go(func() {
			switch ctx := s.T.Context(); {
			case n == 96:
				service.DeleteGroups(ctx, []string{"g"})
			case n == 97 || t == nil:
				service.DeleteShareOffsets(ctx, "g", allTopics)
			default:
				service.AlterShareOffsets(ctx, "g", map[common.Partition]int64{{TopicID: t.ID}: 7})
			}
		})
	}
}

func (s *shareSimulation) stopAll() {
	for _, c := range s.consumers {
		c.epoch = common.LeaveEpoch
		s.heartbeat(c, true)
		c.epoch, c.has = common.JoinEpoch, nil
	}
}

func (s *shareSimulation) heartbeat(c *shareConsumer, lost bool) {
	req := &kmsg.ShareGroupHeartbeatRequest{GroupID: "g", MemberID: c.id, MemberEpoch: c.epoch}
	if !c.inSync {
		req.SubscribedTopicNames = c.topics
	}
	if s.IntN(8) == 0 { // Simulate a broken connection, after which the client resends the request.
		s.ShareGroupHeartbeat(s.T.Context(), group.Client{}, req)
	}
	resp := s.ShareGroupHeartbeat(s.T.Context(), group.Client{}, req)
	c.inSync = false
	switch {
	case lost, resp.ErrorCode == kerr.CoordinatorNotAvailable.Code:
	case resp.ErrorCode == kerr.UnknownMemberID.Code, resp.ErrorCode == kerr.FencedMemberEpoch.Code,
		resp.ErrorCode == kerr.GroupIDNotFound.Code:
		c.epoch, c.has = common.JoinEpoch, nil
	default:
		s.Must(kerr.ErrorForCode(resp.ErrorCode))
		c.epoch, c.inSync = resp.MemberEpoch, true
		if resp.Assignment == nil {
			return
		}
		c.has = nil
		for _, t := range resp.Assignment.TopicPartitions {
			for _, index := range t.Partitions {
				c.has = append(c.has, common.Partition{TopicID: t.TopicID, Index: index})
			}
		}
	}
}

func (s *shareSimulation) checkStates() {
	states, g := s.persister.stored(), s.describe()
	if len(g.Members) == 0 {
		clear(s.epochs)
	}
	for _, m := range g.Members {
		for _, t := range m.Assignment.TopicPartitions {
			for _, index := range t.Partitions {
				p := common.Partition{TopicID: t.TopicID, Index: index}
				if state, ok := states[p]; !ok || s.epochs[p] != 0 && s.epochs[p] != state.StateEpoch {
					s.T.Fatalf("violation: %s has %s-%d, whose state was of epoch %d and is %+v",
						m.MemberID, t.Topic, index, s.epochs[p], state)
				}
				s.epochs[p] = states[p].StateEpoch
			}
		}
	}
}

func (s *shareSimulation) stopFaults() {
	s.Log.ClearFailures()
	s.persister.setFaults(0, false, false)
	s.operators.Wait()
	for _, topic := range topics {
		s.EnsureTopic(topic, 1)
	}
	for range 12 {
		for _, c := range s.consumers {
			s.heartbeat(c, false)
			s.checkStates()
		}
		time.Sleep(5 * time.Second)
	}
	var got, want []common.Partition
	for _, c := range s.consumers {
		if len(c.has) == 0 ||
			slices.ContainsFunc(c.has, func(p common.Partition) bool {
				return !slices.Contains(c.topics, s.Image.TopicByID(p.TopicID).Name)
			}) {
			s.T.Fatalf("violation: %s subscribes to %v and has %v", c.id, c.topics, c.has)
		}
		got = append(got, c.has...)
		for _, name := range c.topics {
			for index := range s.Image.Topic(name).Partitions() {
				want = append(want, common.Partition{TopicID: s.Image.Topic(name).ID, Index: index})
			}
		}
	}
	if !slices.Equal(common.NewAssignment(got), common.NewAssignment(want)) {
		s.T.Fatalf("violation: some partitions are unassigned: %+v", s.describe())
	}
}
