package controller

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/loadreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

const (
	mib = int64(1) << 20
	gib = int64(1) << 30
	// modelStep is the time between two heartbeats in a model, and modelCopyRate is the bytes per second of each copy.
	modelStep     = 5 * time.Second
	modelCopyRate = 100 * mib
)

// model runs the controller with simulated brokers, which send heartbeats and load reports, and copy replicas.
type model struct {
	*harness
	nodes map[kafka.NodeID]*modelBroker
	// size and traffic hold the bytes and the bytes per second of each partition.
	size, traffic map[kafka.TopicPartition]int64
	// copied holds the progress of the replicas that are out of sync.
	copied map[modelReplica]int64
	// sharedDisk, if not 0, is the size of one file system that all brokers use.
	sharedDisk int64

	// copies counts the replicas that the balancer has started to copy, by reason. reorders counts its changes of
	// preferred leaders.
	copies   map[metadata.MoveReason]int
	reorders int
}

type modelBroker struct {
	rack        string
	disk        int64
	incarnation byte
	up          bool
	// apacheKafka brokers send no load reports. The replicas of a stuck broker make no progress.
	apacheKafka, stuck bool
	reportedAt         time.Time
}

type modelReplica struct {
	kafka.TopicPartition
	broker kafka.NodeID
}

// newModel starts one broker for each of the space-separated racks, with IDs from 1. The rack "-" stands for none.
func newModel(t testing.TB, racks string, settings ...string) *model {
	m := &model{
		harness: newHarness(t, settings...),
		nodes:   map[kafka.NodeID]*modelBroker{},
		size:    map[kafka.TopicPartition]int64{},
		traffic: map[kafka.TopicPartition]int64{},
		copied:  map[modelReplica]int64{},
		copies:  map[metadata.MoveReason]int{},
	}
	m.activate()
	for rack := range strings.FieldsSeq(racks) {
		m.addBroker(rack)
	}
	return m
}

// apply is like harness.do, but is faster for an operation that changes nothing.
func (m *model) apply(op func() Result) Result {
	m.t.Helper()
	m.core.SetNextOffset(m.next)
	result := op()
	if result.Err != nil {
		m.t.Fatal(result.Err)
	}
	if len(result.Records) > 0 {
		m.do(func() Result { return result })
	}
	return result
}

func (m *model) write(records ...metadata.Record) {
	m.apply(func() Result { return Result{Records: records} })
}

func (m *model) set(name, value string) {
	m.write(&metadata.ConfigRecord{ResourceType: metadata.ResourceBroker, Name: name, Value: &value})
}

func (m *model) addBroker(rack string) kafka.NodeID {
	id := kafka.NodeID(len(m.nodes) + 1)
	m.nodes[id] = &modelBroker{rack: strings.Trim(rack, "-"), disk: 1000 * gib}
	m.startBroker(id)
	return id
}

func (m *model) startBroker(id kafka.NodeID) {
	node := m.nodes[id]
	node.incarnation++
	node.up, node.reportedAt = true, m.now
	req := registration(int32(id), node.incarnation)
	if node.rack != "" {
		req.Rack = new(node.rack)
	}
	if old := m.image.Broker(id); old != nil {
		req.PreviousBrokerEpoch = int64(old.Epoch)
	}
	m.apply(func() Result { return m.core.RegisterBroker(m.now, req) })
	m.sendHeartbeat(id, nil)
}

func (m *model) kill(id kafka.NodeID) {
	m.nodes[id].up = false
	m.apply(func() Result { return m.core.EndSession(id, m.image.Broker(id).Epoch) })
}

func (m *model) decommission(id kafka.NodeID) {
	m.write((&metadata.Decommission{NodeID: id, Started: m.now}).Record())
}

// failover replaces the controller with one that has only a snapshot of the metadata.
func (m *model) failover() {
	d := metadata.NewDelta(metadata.EmptyImage())
	for record := range m.image.Records() {
		decoded, err := metadata.Decode(metadata.Encode(record))
		if err == nil {
			err = d.Replay(decoded)
		}
		if err != nil {
			m.t.Fatal(err)
		}
	}
	m.core = New(m.core.options)
	m.core.Load(d.Apply(m.next-1, 1))
	m.activate()
}

// createTopic creates a topic whose partitions all have the given size.
func (m *model) createTopic(name string, partitions, replicationFactor int, size int64) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{
		{Topic: name, NumPartitions: int32(partitions), ReplicationFactor: int16(replicationFactor)},
	}
	m.apply(func() Result { return m.core.CreateTopics(m.now, req) })
	for id := range int32(partitions) {
		m.size[kafka.TopicPartition{Topic: name, Partition: id}] = size
	}
}

// placeTopic creates a topic with a manual assignment. Its partitions all have the given size.
func (m *model) placeTopic(name string, size int64, replicas ...[]int32) {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for id, brokers := range replicas {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(id), Replicas: brokers})
		m.size[kafka.TopicPartition{Topic: name, Partition: int32(id)}] = size
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	m.apply(func() Result { return m.core.CreateTopics(m.now, req) })
}

// reassign starts a user's reassignment, or cancels a reassignment if there are no replicas.
func (m *model) reassign(topic string, id int32, replicas ...int32) {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic:      topic,
		Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: id, Replicas: replicas}},
	}}
	m.apply(func() Result { return m.core.AlterPartitionReassignments(m.now, req) })
}

func (m *model) partition(topic string, id int32) *metadata.Partition {
	return m.image.Topic(topic).Partition(id)
}

func (m *model) eachPartition(f func(kafka.TopicPartition, *metadata.Partition)) {
	for topic := range m.image.Topics() {
		for id, p := range topic.Partitions() {
			f(kafka.TopicPartition{Topic: topic.Name, Partition: id}, p)
		}
	}
}

// perBroker adds up an amount over the replicas of each broker.
func (m *model) perBroker(amount func(tp kafka.TopicPartition, slot int) int64) map[kafka.NodeID]int64 {
	sums := map[kafka.NodeID]int64{}
	m.eachPartition(func(tp kafka.TopicPartition, p *metadata.Partition) {
		for slot, id := range p.Replicas {
			sums[id] += amount(tp, slot)
		}
	})
	return sums
}

func (m *model) replicas() map[kafka.NodeID]int64 {
	return m.perBroker(func(kafka.TopicPartition, int) int64 { return 1 })
}

func (m *model) bytes() map[kafka.NodeID]int64 {
	return m.perBroker(func(tp kafka.TopicPartition, _ int) int64 { return m.size[tp] })
}

func (m *model) status() operations.BalancerStatus {
	return m.core.DescribeBalancer(m.now, struct{}{}).Response.(operations.BalancerStatus)
}

// moves returns the number of copies and leader changes that the balancer has started.
func (m *model) moves() int {
	n := m.reorders
	for _, copies := range m.copies {
		n += copies
	}
	return n
}

// run advances the time by d.
func (m *model) run(d time.Duration) {
	m.t.Helper()
	for end := m.now.Add(d); m.now.Before(end); {
		m.now = m.now.Add(modelStep)
		for _, id := range slices.Sorted(maps.Keys(m.nodes)) {
			if m.nodes[id].up && m.image.Broker(id) != nil && m.sendHeartbeat(id, nil) {
				m.sendHeartbeat(id, m.measure(id))
			}
		}
		m.replicate()
		for m.tick() {
		}
	}
}

// runUntil advances the time until the condition holds.
func (m *model) runUntil(what string, holds func() bool) {
	m.t.Helper()
	for end := m.now.Add(3 * time.Hour); !holds(); m.run(modelStep) {
		if m.now.After(end) {
			m.t.Fatalf("still waiting until %s; the status is %+v", what, m.status())
		}
	}
}

// settle advances the time until the balancer has nothing more to do, or can do nothing more.
func (m *model) settle() {
	m.t.Helper()
	m.run(time.Minute + modelStep) // Wait for load reports.
	m.runUntil("the balancer is at rest", func() bool {
		s := m.status()
		return len(s.Moves) == 0 && s.QueuedMoves == 0 && s.State != operations.BalancerWaiting
	})
}

// expectNoMoves advances the time by d, and fails the test if the balancer starts a move.
func (m *model) expectNoMoves(d time.Duration) {
	m.t.Helper()
	before := m.moves()
	m.run(d)
	if n := m.moves() - before; n > 0 {
		m.t.Fatalf("the balancer started %d moves; all copies: %v, leader changes: %d", n, m.copies, m.reorders)
	}
}

// sendHeartbeat sends a heartbeat, and reports whether the controller requests a load report.
func (m *model) sendHeartbeat(id kafka.NodeID, report *loadreport.Report) bool {
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.BrokerID, req.BrokerEpoch = int32(id), int64(m.image.Broker(id).Epoch)
	req.CurrentMetadataOffset = int64(m.next - 1)
	if !m.nodes[id].apacheKafka {
		loadreport.Attach(req, report)
	}
	result := m.apply(func() Result { return m.core.BrokerHeartbeat(m.now, DecodeHeartbeat(req)) })
	return loadreport.IsRequested(result.Response.(*kmsg.BrokerHeartbeatResponse))
}

func (m *model) measure(id kafka.NodeID) *loadreport.Report {
	node := m.nodes[id]
	report := &loadreport.Report{Interval: m.now.Sub(node.reportedAt)}
	node.reportedAt = m.now
	var own, all int64
	for topic := range m.image.Topics() {
		reported := loadreport.Topic{ID: topic.ID}
		for n, p := range topic.Partitions() {
			tp := kafka.TopicPartition{Topic: topic.Name, Partition: n}
			size := m.size[tp]
			all += size * int64(len(p.Replicas))
			if slices.Contains(p.AddingReplicas, id) {
				size = m.copied[modelReplica{tp, id}]
			}
			if p.HasReplica(id) {
				own += size
				reported.Partitions = append(reported.Partitions, loadreport.Partition{
					ID: n, SizeBytes: size, TrafficBytes: m.traffic[tp] * int64(report.Interval.Seconds()),
				})
			}
		}
		report.Topics = append(report.Topics, reported)
	}
	free := node.disk - own
	if m.sharedDisk > 0 {
		free = m.sharedDisk - all
	}
	report.Directories = []loadreport.Directory{{ID: m.image.Broker(id).Directories[0], LogBytes: own, FreeBytes: free}}
	return report
}

// replicate advances the replicas that are out of sync, and lets the leaders add those that have caught up to the ISR.
func (m *model) replicate() {
	topics := map[kafka.NodeID][]kmsg.AlterPartitionRequestTopic{}
	copied := map[modelReplica]int64{}
	m.eachPartition(func(tp kafka.TopicPartition, p *metadata.Partition) {
		if len(p.ISR) == len(p.Replicas) || p.Leader == kafka.NoNode {
			return
		}
		isr := slices.Clone(p.ISR)
		for _, id := range without(p.Replicas, p.ISR...) {
			replica := modelReplica{tp, id}
			copied[replica] = m.copied[replica]
			if !m.core.isActive(id) || m.nodes[id].stuck {
				continue
			}
			copied[replica] += modelCopyRate * int64(modelStep.Seconds())
			if copied[replica] >= m.size[tp] || !slices.Contains(p.AddingReplicas, id) {
				isr = append(isr, id)
			}
		}
		if len(isr) > len(p.ISR) {
			topics[p.Leader] = append(topics[p.Leader], kmsg.AlterPartitionRequestTopic{
				TopicID: m.image.Topic(tp.Topic).ID,
				Partitions: []kmsg.AlterPartitionRequestTopicPartition{{
					Partition:      tp.Partition,
					LeaderEpoch:    int32(p.LeaderEpoch),
					PartitionEpoch: int32(p.PartitionEpoch),
					NewISR:         int32s(isr),
				}},
			})
		}
	})
	m.copied = copied
	for _, leader := range slices.Sorted(maps.Keys(topics)) {
		req := &kmsg.AlterPartitionRequest{
			Version:     2,
			BrokerID:    int32(leader),
			BrokerEpoch: int64(m.image.Broker(leader).Epoch),
			Topics:      topics[leader],
		}
		m.apply(func() Result { return m.core.AlterPartition(m.now, req) })
	}
}

// tick runs the controller's periodic work, checks the moves that it starts, and reports whether it wrote records.
func (m *model) tick() bool {
	before := m.image
	result := m.apply(func() Result {
		result, _ := m.core.Tick(m.now)
		return result
	})
	for _, record := range result.Records {
		r, ok := record.(*metadata.PartitionChangeRecord)
		if !ok || r.Replicas == nil {
			continue
		}
		topic := before.TopicByID(r.TopicID)
		old, p := topic.Partition(r.PartitionID), m.partition(topic.Name, r.PartitionID)
		if err := m.checkMove(before, old, p); err != nil {
			m.t.Fatalf("%s-%d changes from %s to %s: %v", topic.Name, r.PartitionID, show(old), show(p), err)
		}
		if p.IsReassigning() {
			m.copies[p.MoveReason]++
		} else if !old.IsReassigning() {
			m.reorders++
		}
	}
	return len(result.Records) > 0
}

// checkMove checks the invariants of package balancer for one change of a partition's replicas.
func (m *model) checkMove(before *metadata.Image, old, p *metadata.Partition) error {
	switch {
	case old.IsReassigning() && old.MoveReason == metadata.NoMoveReason:
		return errors.New("it was a user's reassignment")
	case !containsAll(p.ISR, old.ISR):
		return errors.New("the ISR shrinks")
	case len(p.Replicas)-len(p.RemovingReplicas) != len(old.Replicas)-len(old.RemovingReplicas):
		return errors.New("the replication factor changes")
	case !p.IsReassigning():
		return nil
	case len(p.AddingReplicas) != 1 || p.MoveReason == metadata.NoMoveReason:
		return errors.New("a move must have a reason and add one replica")
	}
	target := p.AddingReplicas[0]
	if !m.nodes[target].up || before.IsDecommissioning(target) {
		return errors.New("the target is offline or leaving")
	}
	for topic := range before.Topics() {
		for id, other := range topic.Partitions() {
			if len(other.ISR) < len(other.Replicas) && other.Leader != kafka.NoNode &&
				slices.Contains(without(other.Replicas, union(other.ISR, other.AddingReplicas)...), target) {
				return fmt.Errorf("the target lags in %s-%d", topic.Name, id)
			}
		}
		if before.NumPartitions() > 500 {
			break // Checking all topics for each move would take too long.
		}
	}
	return nil
}
