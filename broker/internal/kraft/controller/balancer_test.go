package controller

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// spread returns the difference between the highest and the lowest amount of the brokers.
func spread(amounts map[kafka.NodeID]int64, brokers ...kafka.NodeID) int64 {
	var values []int64
	for _, id := range brokers {
		values = append(values, amounts[id])
	}
	return slices.Max(values) - slices.Min(values)
}

func (m *model) leaders() map[kafka.NodeID]int64 {
	leaders := map[kafka.NodeID]int64{}
	m.eachPartition(func(_ kafka.TopicPartition, p *metadata.Partition) { leaders[p.Leader]++ })
	return leaders
}

func (m *model) expectStall(reason string, broker int32, obstacle string) {
	m.t.Helper()
	status := m.status()
	if !slices.ContainsFunc(status.Stalls, func(s operations.BalancerStall) bool {
		return s.Reason == reason && s.Broker == broker && strings.Contains(s.Obstacle, obstacle) && s.Hint != ""
	}) {
		m.t.Fatalf("no %s stall of broker %d says %q: %+v", reason, broker, obstacle, status)
	}
}

func (m *model) expectWaiting(text string) {
	m.t.Helper()
	if status := m.status(); !strings.Contains(status.Waiting, text) {
		m.t.Fatalf("the balancer does not wait because %q: %+v", text, status)
	}
}

func (m *model) isMoving() bool { return len(m.status().Moves) > 0 }

// This is the benchmark of the balancer: the number of moved replicas must be close to the minimum.
func TestFourthBrokerReceivesItsShareWithFewMoves(t *testing.T) {
	for _, topics := range []int{1, 250} {
		t.Run(fmt.Sprint(topics, " topics"), func(t *testing.T) {
			t.Parallel()
			m := newModel(t, "- - -", "moldau.balancer.max.moves.per.broker=15")
			for i := range topics {
				m.createTopic(fmt.Sprint("t", i), 3000/topics, 3, mib)
			}
			m.addBroker("-")
			m.runUntil("a third has moved", func() bool { return m.moves() > 750 })
			m.failover()
			m.settle()
			const minimum = 3000 * 3 / 4
			moved := m.copies[metadata.MoveNewBroker]
			t.Logf("%d replicas moved, %.2f times the minimum; %d leader changes",
				moved, float64(moved)/minimum, m.reorders)
			if moved > minimum*12/10 || len(m.copies) > 1 {
				t.Errorf("the balancer made the copies %v, and the minimum is %d", m.copies, minimum)
			}
			if spread(m.replicas(), 1, 2, 3, 4) > 1 || spread(m.leaders(), 1, 2, 3, 4) > 1 {
				t.Errorf("the brokers have %v replicas and lead %v partitions", m.replicas(), m.leaders())
			}
		})
	}
}

func TestNewBrokerIsFilledOnceAndManualPlacementStays(t *testing.T) {
	m := newModel(t, "- -")
	m.createTopic("a", 6, 1, gib)
	id := m.addBroker("-")
	m.expectNoMoves(25 * time.Second)
	m.expectWaiting("stable for another")
	m.failover()
	m.createTopic("b", 3, 1, gib) // The broker is no longer empty, but is still new.
	m.settle()
	if got := m.replicas(); spread(got, 1, 2, 3) > 0 {
		t.Fatalf("the brokers have %v replicas", got)
	}

	m.eachPartition(func(tp kafka.TopicPartition, _ *metadata.Partition) { m.reassign(tp.Topic, tp.Partition, 1) })
	m.run(time.Minute)
	m.kill(id)
	m.startBroker(id)
	m.failover()
	m.expectNoMoves(90 * time.Minute)
}

func TestNewBrokerTakesReplicasOnlyFromItsRack(t *testing.T) {
	m := newModel(t, "a b c")
	m.createTopic("a", 12, 3, gib)
	m.addBroker("a")
	m.settle()
	if got, want := m.replicas(), (map[kafka.NodeID]int64{1: 6, 2: 12, 3: 12, 4: 6}); !maps.Equal(got, want) {
		t.Errorf("the brokers have %v replicas, want %v", got, want)
	}
}

func TestOptionalMovesWait(t *testing.T) {
	for name, test := range map[string]struct {
		begin, end func(*model)
		waiting    string
	}{
		"while a broker is offline": {
			func(m *model) { m.kill(2) }, func(m *model) { m.startBroker(2) }, "broker 2 is offline",
		},
		"while a broker catches up": {
			func(m *model) {
				m.kill(2)
				m.nodes[2].stuck = true
				m.startBroker(2)
			},
			func(m *model) { m.nodes[2].stuck = false }, "broker 2 has 8 replicas out of sync",
		},
		"for Apache Kafka's brokers to leave": {
			func(m *model) { m.nodes[3].apacheKafka = true }, func(m *model) { m.nodes[3].apacheKafka = false },
			"broker 3 runs Apache Kafka",
		},
		"for a user's reassignment": {
			func(m *model) {
				m.nodes[4].stuck = true
				m.reassign("a", 0, 4, 2)
			},
			func(m *model) { m.nodes[4].stuck = false }, "other reassignments",
		},
		"while the balancer is paused": {
			func(m *model) { m.set("moldau.balancer.paused", "true") },
			func(m *model) { m.set("moldau.balancer.paused", "false") }, "",
		},
		"while the balancer is off": {
			func(m *model) { m.set("moldau.balancer.mode", "off") },
			func(m *model) { m.set("moldau.balancer.mode", "auto") }, "",
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t, "- - -")
			m.createTopic("a", 12, 2, gib)
			m.addBroker("-")
			test.begin(m)
			m.expectNoMoves(10 * time.Minute)
			m.expectWaiting(test.waiting)
			test.end(m)
			m.settle()
			if got := m.replicas(); spread(got, 1, 2, 3, 4) > 1 {
				t.Errorf("the brokers have %v replicas", got)
			}
		})
	}
}

func TestOptionalMovesLeaveSomeTopicsAlone(t *testing.T) {
	m := newModel(t, "- -", "moldau.balancer.exclude.topics=exact,prefix.*", "moldau.balancer.mode=continuous")
	for _, topic := range []string{"exact", "prefix.a", kafka.SchemasTopic} {
		m.placeTopic(topic, gib, []int32{1}, []int32{1}, []int32{1})
	}
	m.addBroker("-")
	m.expectNoMoves(20 * time.Minute)
	m.decommission(1)
	m.settle()
	if n := m.replicas()[1]; n > 0 {
		t.Errorf("the decommissioned broker keeps %d replicas", n)
	}
}

func TestDecommissionNeedsNeitherBalancerNorLoadReportsNorTheBroker(t *testing.T) {
	m := newModel(t, "a b c a", "moldau.balancer.mode=off", "moldau.balancer.paused=true")
	m.createTopic("a", 24, 3, gib)
	for _, node := range m.nodes {
		node.apacheKafka = true
	}
	m.kill(4)
	m.decommission(4)
	m.run(modelStep)
	if moves := m.status().Moves; len(moves) != 5 || moves[0].Reason != "decommission" || moves[0].SizeBytes != nil {
		t.Errorf("want 5 moves of unknown size, the limit for one target, got %+v", moves)
	}
	m.settle()
	if got, want := m.replicas(), (map[kafka.NodeID]int64{1: 24, 2: 24, 3: 24}); !maps.Equal(got, want) {
		t.Errorf("the brokers have %v replicas, want %v", got, want)
	}
}

func TestDecommissionExplainsItsStalls(t *testing.T) {
	m := newModel(t, "- - -")
	m.nodes[1].disk, m.nodes[2].disk, m.nodes[3].disk = 2000*gib, 2000*gib, 100*gib
	m.placeTopic("everywhere", mib, []int32{1, 2, 3})
	m.placeTopic("large", 90*gib, []int32{1, 2})
	m.placeTopic("single", mib, []int32{1})
	m.placeTopic("moving", 1000*gib, []int32{2, 1})
	m.run(time.Minute)
	m.nodes[3].stuck = true
	m.reassign("moving", 0, 2, 3)
	m.kill(1)
	m.decommission(1)
	m.expectNoMoves(time.Minute)
	for _, obstacle := range []string{"already has a replica", "free disk space", "no leader", "another reassignment"} {
		m.expectStall("decommission", 1, obstacle)
	}
}

func TestStatusShowsTheProgressOfAMove(t *testing.T) {
	m := newModel(t, "- - -", "moldau.balancer.max.moves.per.broker=1")
	m.placeTopic("a", 10*gib, []int32{1, 2}, []int32{1, 2})
	m.run(time.Minute)
	m.decommission(2)
	m.run(5 * modelStep)
	status := m.status()
	left := 10*gib - 3*modelCopyRate*int64(modelStep.Seconds())
	want := fmt.Sprintf(`{State:"moving" Mode:"auto" Moves:[{Topic:"a" Reason:"decommission" From:[2] To:[3] `+
		`Replicas:[1 3] SizeBytes:%d BytesLeft:%d}] QueuedMoves:1 BytesLeft:%d Stalls:[] `+
		`StartedMoves:map[decommission:1]}`, 10*gib, left, left+10*gib)
	if got := show(status); got != want {
		t.Errorf("the status is\n%s, want\n%s", got, want)
	}
}

func TestMoveIsReplannedWhenItsTargetDies(t *testing.T) {
	m := newModel(t, "- - - -")
	m.placeTopic("a", 100*gib, []int32{1, 2})
	m.decommission(1)
	m.runUntil("the move starts", m.isMoving)
	m.kill(3)
	m.run(30 * time.Second)
	m.expectStall("decommission", 1, "broker 3, is offline")
	m.settle()
	if got := m.partition("a", 0).Replicas; !slices.Contains(got, 4) || len(got) != 2 {
		t.Errorf("the replicas are %v", got)
	}
}

func TestUserTakesOverAMove(t *testing.T) {
	m := newModel(t, "a a b b")
	m.placeTopic("a", 100*gib, []int32{1, 2}, []int32{1, 2})
	m.runUntil("the repair of the racks starts", m.isMoving)
	m.reassign("a", 0)
	m.reassign("a", 1, 3, 4)
	if reason := m.partition("a", 1).MoveReason; reason != metadata.NoMoveReason {
		t.Errorf("the user's reassignment has the reason %v", reason)
	}
	m.expectNoMoves(55 * time.Minute)
	m.run(35 * time.Minute)
	if n := m.copies[metadata.MoveRack]; n != 4 {
		t.Errorf("%d repairs started, want 2 before the user's changes and 2 an hour after them", n)
	}
}

func TestPartitionsAddedDuringAMoveKeepTheReplicationFactor(t *testing.T) {
	m := newModel(t, "- - - -")
	m.placeTopic("a", 100*gib, []int32{1, 2})
	m.decommission(2)
	m.runUntil("the move starts", m.isMoving)
	m.operations()["create-partitions"](`{"Topics": [{"Topic": "a", "Count": 2}]}`)
	if got := m.partition("a", 1).Replicas; len(got) != 2 {
		t.Errorf("the new partition has the replicas %v", got)
	}
}

func TestMoveOfASingleReplicaDoesNotGrowInternalTopics(t *testing.T) {
	m := newModel(t, "-")
	m.placeTopic(kafka.ConsumerOffsetsTopic, mib, []int32{1})
	m.placeTopic("a", gib, []int32{1}, []int32{1})
	m.addBroker("-")
	m.settle()
	if got := m.partition(kafka.ConsumerOffsetsTopic, 0).Replicas; len(got) != 1 || m.moves() == 0 {
		t.Errorf("the internal topic has the replicas %v after %d moves", got, m.moves())
	}
}

func TestGrowthOfInternalTopicsDoesNotBlockADecommission(t *testing.T) {
	m := newModel(t, "- -")
	m.placeTopic(kafka.ConsumerOffsetsTopic, mib, []int32{1, 2})
	m.placeTopic("a", mib, []int32{1, 2})
	m.decommission(2)
	m.addBroker("-")
	m.runUntil("broker 2 is unregistered", func() bool { return m.image.Broker(2) == nil })
}

func TestNewBrokerReceivesTopicsWithFewerReplicasThanTheMinimumISR(t *testing.T) {
	m := newModel(t, "-")
	m.placeTopic("a", 10*gib, []int32{1}, []int32{1})
	m.write(topicMinISRRecord("a", new("2")))
	m.addBroker("-")
	m.runUntil("a move starts", m.isMoving)
	if got := m.core.effectiveMinISR(m.image.Topic("a")); got != 1 {
		t.Errorf("the move has raised the effective min.insync.replicas to %d", got)
	}
}

func TestMovesWithoutALeaderDoNotBlockOtherMoves(t *testing.T) {
	m := newModel(t, "- - -", "moldau.balancer.max.moves.per.broker=1")
	m.placeTopic("a", 100*gib, []int32{3})
	m.placeTopic("b", gib, []int32{2, 3})
	m.placeTopic("c", gib, []int32{2})
	m.decommission(3)
	m.runUntil("the first move starts", m.isMoving)
	m.kill(3)
	m.runUntil("b has moved", func() bool { return !m.partition("b", 0).HasReplica(3) })
}

func TestMoveThatCopiesNothingIsAStall(t *testing.T) {
	m := newModel(t, "- -")
	m.placeTopic("a", 500*gib, []int32{2})
	m.decommission(2)
	m.run(10 * time.Minute)
	m.wantPhase(2, operations.DecommissionMovingReplicas)
	m.nodes[1].stuck = true
	m.run(6 * time.Minute)
	m.wantPhase(2, operations.DecommissionMovingReplicas, "a-0 cannot move, because their new replicas have copied")
	if n := m.core.BalancerStats().Stalls; n != 1 {
		t.Errorf("the metric shows %d stalls", n)
	}
	m.nodes[1].stuck = false
	m.run(time.Minute)
	m.wantPhase(2, operations.DecommissionMovingReplicas)
}

func (m *model) mayStop(id int32) operations.StopDecision {
	result := m.apply(func() Result { return m.core.MayStop(m.now, operations.MayStopArgs{NodeID: id}) })
	return result.Response.(operations.StopDecision)
}

// If the move completed between the admission and the stop, only one replica would be left in sync.
func TestTargetOfAMoveMayNotStopIfThePartitionWillDependOnIt(t *testing.T) {
	m := newModel(t, "- - - - -")
	m.placeTopic("a", 100*gib, []int32{1, 2, 3})
	m.write(topicMinISRRecord("a", new("2")))
	m.decommission(3)
	m.runUntil("the move starts", m.isMoving)
	target := int32(m.partition("a", 0).AddingReplicas[0])
	if d := m.mayStop(target); !d.MayStop {
		t.Errorf("the target may not stop although all other replicas are in sync: %+v", d)
	}
	m.kill(2)
	if d := m.mayStop(target); d.MayStop {
		t.Errorf("the target may stop: %+v", d)
	}
}

func TestNoMoveStartsTowardABrokerThatIsAboutToStop(t *testing.T) {
	m := newModel(t, "- -")
	m.placeTopic("a", mib, []int32{1}, []int32{2})
	m.mayStop(1)
	m.decommission(2)
	m.expectNoMoves(admissionTimeout / 2)
	m.expectStall("decommission", 2, "restarting")
	m.runUntil("broker 2 is unregistered", func() bool { return m.image.Broker(2) == nil })
}

func TestRacksAreNotRepairedUntilEveryBrokerHasOne(t *testing.T) {
	m := newModel(t, "a a b -")
	m.placeTopic("a", gib, []int32{1, 2})
	m.expectNoMoves(10 * time.Minute)
}

func TestMissingBrokerIsReplacedAndFilledWhenItReturns(t *testing.T) {
	m := newModel(t, "- - - -")
	m.createTopic("a", 12, 3, gib)
	m.kill(4)
	m.expectNoMoves(29 * time.Minute)
	m.settle()
	if n := m.replicas()[4]; n > 0 || m.copies[metadata.MoveMissingBroker] != 9 {
		t.Fatalf("the missing broker keeps %d replicas after the copies %v", n, m.copies)
	}
	m.startBroker(4)
	m.settle()
	if got := m.replicas(); spread(got, 1, 2, 3, 4) > 0 {
		t.Errorf("the brokers have %v replicas", got)
	}
}

func TestReplacedBrokerIsNoTargetWhileItIsOffline(t *testing.T) {
	m := newModel(t, "- - -", "moldau.balancer.replace.after.ms=1000")
	m.createTopic("a", 3, 2, mib)
	m.kill(3)
	m.run(30 * time.Second)
	if status := m.status(); status.State != operations.BalancerIdle || m.replicas()[3] > 0 {
		t.Errorf("the brokers have %v replicas, and the status is %+v", m.replicas(), status)
	}
}

func TestBrokersAreNotReplacedDuringAnOutage(t *testing.T) {
	m := newModel(t, "a b c a b c", "moldau.balancer.replace.after.ms=60000")
	m.createTopic("a", 12, 3, gib)
	m.kill(1)
	m.kill(4)
	m.expectNoMoves(10 * time.Minute)
	m.expectStall("missing-broker", 1, "outage")
	m.set("moldau.balancer.replace.after.ms", "-1")
	m.startBroker(4)
	m.expectNoMoves(10 * time.Minute)
}

func TestFullDiskIsRelievedIntoDisksWithRoom(t *testing.T) {
	m := newModel(t, "- - -")
	for _, node := range m.nodes {
		node.disk = 100 * gib
	}
	m.placeTopic("a", 3*gib, slices.Repeat([][]int32{{1}}, 28)...)
	m.placeTopic("b", 74*gib, []int32{2})
	m.placeTopic("c", 60*gib, []int32{3})
	m.expectNoMoves(5 * time.Minute)
	m.placeTopic("d", gib, []int32{1}, []int32{1})
	m.settle()
	if got, want := m.bytes(), (map[kafka.NodeID]int64{1: 80 * gib, 2: 74 * gib, 3: 66 * gib}); !maps.Equal(got, want) {
		t.Fatalf("the brokers have %v bytes, want %v", got, want)
	}

	m.placeTopic("e", 8*gib, []int32{1}, []int32{3})
	m.expectNoMoves(5 * time.Minute)
	m.expectStall("full-disk", 1, "free disk space")
}

func TestBrokersThatShareADiskDoNotRelieveEachOther(t *testing.T) {
	m := newModel(t, "- - -")
	m.sharedDisk = 100 * gib
	m.placeTopic("a", gib, slices.Repeat([][]int32{{1}}, 90)...)
	m.expectNoMoves(10 * time.Minute)
	m.expectStall("full-disk", 1, "free disk space")
}

func TestContinuousModeEvensOutSizeAndTraffic(t *testing.T) {
	m := newModel(t, "- - - -")
	m.createTopic("a", 48, 2, gib)
	m.eachPartition(func(tp kafka.TopicPartition, p *metadata.Partition) {
		if p.Leader == 1 {
			m.size[tp] = 4 * gib
		}
		if p.Leader == 2 {
			m.traffic[tp] = 10 * mib
		}
	})
	m.expectNoMoves(15 * time.Minute)
	request := operations.BalancerPlanRequest{Mode: "continuous"}
	planned := m.core.PlanBalancer(m.now, request).Response.(operations.BalancerPlan)
	m.expectNoMoves(time.Minute)

	m.set("moldau.balancer.mode", "continuous")
	m.settle()
	if n := m.copies[metadata.MoveSize]; n == 0 || n != planned.TotalMoves {
		t.Errorf("the balancer made the copies %v, and its dry run had %d", m.copies, planned.TotalMoves)
	}
	m.run(2 * time.Hour)
	traffic := m.perBroker(func(tp kafka.TopicPartition, slot int) int64 { return m.traffic[tp] * int64(1-slot) })
	if spread(m.replicas(), 1, 2, 3, 4) > 1 || spread(m.bytes(), 1, 2, 3, 4) > 8*gib ||
		spread(traffic, 1, 2, 3, 4) > 10*mib {
		t.Errorf("the brokers have %v replicas, %v bytes and the traffic %v", m.replicas(), m.bytes(), traffic)
	}

	// Loads that vary within the tolerance must cause no moves.
	random := rand.New(rand.NewPCG(1, 1))
	size, rates := maps.Clone(m.size), maps.Clone(m.traffic)
	for range 20 {
		m.eachPartition(func(tp kafka.TopicPartition, _ *metadata.Partition) {
			m.size[tp] = size[tp] * (95 + random.Int64N(11)) / 100
			m.traffic[tp] = rates[tp] * (80 + random.Int64N(41)) / 100
		})
		m.expectNoMoves(5 * time.Minute)
	}
}

// After any sequence of events, the balancer must come to rest in a state that meets its goals, and must stay there.
// model.checkMove checks each of its moves.
func TestBalancerConvergesAfterRandomEvents(t *testing.T) {
	for seed := range uint64(testtier.Pick(12, 400)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 0))
			racks := [][]string{{"-"}, {"a", "b", "c"}}[seed%2]
			m := newModel(t, "", "moldau.balancer.replace.after.ms=300000",
				"moldau.balancer.mode="+[]string{"auto", "continuous"}[seed/2%2])
			for i := range 3 + random.IntN(4) {
				m.addBroker(racks[i%len(racks)])
			}
			for range 25 {
				m.randomEvent(random, racks)
				m.run(time.Duration(random.IntN(40)) * modelStep)
			}
			for _, id := range slices.Sorted(maps.Keys(m.nodes)) {
				if !m.nodes[id].up && !m.image.IsDecommissioning(id) {
					m.startBroker(id)
				}
			}
			// Partitions rest for an hour after some moves. The balancer is done if it finds nothing after that time.
			for before, rounds := -1, 0; before != m.moves(); rounds++ {
				if rounds == 8 {
					t.Fatalf("the balancer does not come to rest: %v, %d leader changes", m.copies, m.reorders)
				}
				before = m.moves()
				m.run(70 * time.Minute)
				m.settle()
			}
			m.checkGoals()
		})
	}
}

func (m *model) randomEvent(random *rand.Rand, racks []string) {
	var staying []kafka.NodeID
	for _, id := range slices.Sorted(maps.Keys(m.nodes)) {
		if !m.image.IsDecommissioning(id) {
			staying = append(staying, id)
		}
	}
	id := staying[random.IntN(len(staying))]
	topics := slices.Collect(m.image.Topics())
	switch event := random.IntN(10); {
	case event < 3 && slices.ContainsFunc(staying, m.core.isActive) && len(topics) < 6:
		name := fmt.Sprint("t", len(topics))
		m.createTopic(name, 1+random.IntN(12), 1+random.IntN(3), 0)
		for n := range m.image.Topic(name).Partitions() {
			tp := kafka.TopicPartition{Topic: name, Partition: n}
			m.size[tp], m.traffic[tp] = mib<<random.IntN(14), 1<<random.IntN(24)
		}
	case event == 3 && len(m.nodes) < 9:
		m.addBroker(racks[random.IntN(len(racks))])
	case event == 4 && len(staying) > 3 && m.nodes[id].up:
		m.decommission(id)
	case event == 5:
		m.failover()
	case event == 6 && len(topics) > 0:
		topic := topics[random.IntN(len(topics))]
		n := random.Int32N(int32(topic.NumPartitions()))
		p := topic.Partition(n)
		random.Shuffle(len(staying), func(i, j int) { staying[i], staying[j] = staying[j], staying[i] })
		m.reassign(topic.Name, n, int32s(staying[:len(p.Replicas)-len(p.RemovingReplicas)])...)
	case m.nodes[id].up:
		m.kill(id)
	default:
		m.startBroker(id)
	}
}

// checkGoals checks that the leaving brokers are empty, that no broker awaits its share, and that each partition is in
// as many racks as possible.
func (m *model) checkGoals() {
	if status := m.status(); status.State != operations.BalancerIdle {
		m.t.Fatalf("the status is %+v", status)
	}
	racks := map[string]bool{}
	for id, node := range m.nodes {
		if !m.image.IsDecommissioning(id) {
			racks[node.rack] = true
		} else if n := m.replicas()[id]; n > 0 {
			m.t.Errorf("the decommissioned broker %d has %d replicas", id, n)
		}
	}
	m.eachPartition(func(tp kafka.TopicPartition, p *metadata.Partition) {
		used := map[string]bool{}
		for _, id := range p.Replicas {
			used[m.nodes[id].rack] = true
		}
		if len(used) != min(len(racks), len(p.Replicas)) || p.IsReassigning() {
			m.t.Errorf("%v is %s, in the racks %v", tp, show(p), used)
		}
	})
}

// BenchmarkBalancer measures how long the balancer keeps the controller busy in a cluster with 100,000 partitions.
func BenchmarkBalancer(b *testing.B) {
	m := newModel(b, "a b c a b c")
	for i := range 100 {
		m.createTopic(fmt.Sprint("t", i), 1000, 3, 5*mib)
	}
	m.run(time.Minute)
	b.Run("idle", func(b *testing.B) {
		for b.Loop() {
			m.core.balance(m.now)
		}
	})
	m.set("moldau.balancer.paused", "true")
	m.addBroker("a")
	m.run(time.Minute)
	b.Run("plan for a new broker", func(b *testing.B) {
		for b.Loop() {
			m.core.PlanBalancer(m.now, operations.BalancerPlanRequest{})
		}
	})
	m.set("moldau.balancer.paused", "false")
	m.run(2 * modelStep)
	b.Run("step while moves wait", func(b *testing.B) {
		for b.Loop() {
			m.core.balance(m.now)
		}
	})
}
