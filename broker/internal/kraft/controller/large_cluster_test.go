package controller

import (
	"fmt"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/loadreport"
	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// largeCluster drives a Core as the brokers of three racks would, and adds up the controller's work. Unlike harness, it
// checks nothing after an operation, so that it can run with a million replicas.
type largeCluster struct {
	t       testing.TB
	core    *Core
	now     time.Time
	next    kafka.Offset
	brokers []kafka.NodeID
	// hosted lists the partitions of each broker.
	hosted       map[kafka.NodeID][]logreport.Key
	incarnations map[kafka.NodeID]byte
	work         controllerWork
}

// controllerWork describes a series of operations. The durations are CPU time, and include the replay.
type controllerWork struct {
	records        int
	total, longest time.Duration
}

// newLargeCluster starts brokers with IDs from 1, and returns a cluster without topics.
func newLargeCluster(t testing.TB, brokers int) *largeCluster {
	h := newHarness(t, "min.insync.replicas=2")
	h.core.options.NewUUID = kafka.NewUUID
	c := &largeCluster{t: t, core: h.core, now: h.now, incarnations: map[kafka.NodeID]byte{}}
	c.failOver()
	for range brokers {
		c.addBroker()
	}
	return c
}

func (c *largeCluster) do(op func() Result) Result {
	c.core.SetNextOffset(c.next)
	began := cpuTime()
	result := op()
	if result.Err == nil && len(result.Records) > 0 {
		result.Err = c.core.Replay(result.Records...)
	}
	if result.Err != nil {
		c.t.Fatal(result.Err)
	}
	took := cpuTime() - began
	c.next += kafka.Offset(len(result.Records))
	c.work = controllerWork{c.work.records + len(result.Records), c.work.total + took, max(c.work.longest, took)}
	return result
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // It fails only for invalid arguments.
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// measure returns the controller's work during f.
func (c *largeCluster) measure(f func()) controllerWork {
	c.work = controllerWork{}
	f()
	return c.work
}

func (c *largeCluster) failOver() {
	c.do(func() Result {
		c.core.Load(c.core.Image())
		return c.core.Activate(c.now, metadata.BootstrapRecords(metadata.NewestMetadataVersion))
	})
}

func (c *largeCluster) addBroker() {
	id := kafka.NodeID(len(c.brokers) + 1)
	c.brokers = append(c.brokers, id)
	c.start(id)
}

func (c *largeCluster) createTopics(topics, partitions int) {
	for first := 0; first < topics; first += 50 {
		req := kmsg.NewPtrCreateTopicsRequest()
		for i := first; i < min(first+50, topics); i++ {
			req.Topics = append(req.Topics, kmsg.CreateTopicsRequestTopic{
				Topic: fmt.Sprint("t", i), NumPartitions: int32(partitions), ReplicationFactor: 3,
			})
		}
		c.do(func() Result { return c.core.CreateTopics(c.now, req) })
	}
	c.hosted = map[kafka.NodeID][]logreport.Key{}
	for topic := range c.core.Image().Topics() {
		for id, p := range topic.Partitions() {
			for _, broker := range p.Replicas {
				c.hosted[broker] = append(c.hosted[broker], logreport.Key{TopicID: topic.ID, Partition: id})
			}
		}
	}
}

func (c *largeCluster) partition(key logreport.Key) *metadata.Partition {
	return c.core.Image().TopicByID(key.TopicID).Partition(key.Partition)
}

func (c *largeCluster) epoch(id kafka.NodeID) int64 { return int64(c.core.Image().Broker(id).Epoch) }

// firstRack returns the brokers of one of the three racks.
func (c *largeCluster) firstRack() []kafka.NodeID {
	return filter(c.brokers, func(id kafka.NodeID) bool { return id%3 == 0 })
}

func (c *largeCluster) nextRegistration(id kafka.NodeID) *kmsg.BrokerRegistrationRequest {
	req := registration(int32(id), c.incarnations[id]+1)
	req.Rack = new(fmt.Sprint(id % 3))
	req.LogDirs[0][2] = byte(id >> 8)
	return req
}

// start starts a broker, after a crash if it has run before.
func (c *largeCluster) start(id kafka.NodeID) {
	req := c.nextRegistration(id)
	c.incarnations[id]++
	c.do(func() Result { return c.core.RegisterBroker(c.now, req) })
	c.heartbeat(id, c.logReports(id), nil)
	c.tick()
}

func (c *largeCluster) kill(id kafka.NodeID) {
	c.do(func() Result { return c.core.EndSession(id, kafka.BrokerEpoch(c.epoch(id))) })
	c.tick()
}

func (c *largeCluster) tick() {
	tick := func() Result {
		result, _ := c.core.Tick(c.now)
		return result
	}
	for len(c.do(tick).Records) > 0 {
	}
}

// heartbeat sends a heartbeat, followed by a load report if the controller requests one.
func (c *largeCluster) heartbeat(id kafka.NodeID, logs []logreport.Report, load *loadreport.Report) {
	req := &kmsg.BrokerHeartbeatRequest{
		BrokerID: int32(id), BrokerEpoch: c.epoch(id), CurrentMetadataOffset: int64(c.next - 1),
	}
	logreport.Attach(req, logreport.Batch{Reports: logs})
	loadreport.Attach(req, load)
	result := c.do(func() Result { return c.core.BrokerHeartbeat(c.now, DecodeHeartbeat(req)) })
	if load == nil && loadreport.IsRequested(result.Response.(*kmsg.BrokerHeartbeatResponse)) {
		c.heartbeat(id, logs, c.loadReport(id))
	}
}

func (c *largeCluster) logReports(id kafka.NodeID) (reports []logreport.Report) {
	for _, key := range c.hosted[id] {
		switch p := c.partition(key); {
		case p.Leader == kafka.NoNode:
			reports = append(reports,
				logreport.Report{Key: key, PartitionEpoch: p.PartitionEpoch, State: logreport.Readable})
		case p.Leader == id && len(p.FormerISR) > 0:
			reports = append(reports,
				logreport.Report{Key: key, PartitionEpoch: p.PartitionEpoch, State: logreport.Synced})
		}
	}
	return reports
}

func (c *largeCluster) loadReport(id kafka.NodeID) *loadreport.Report {
	report := &loadreport.Report{Interval: time.Minute}
	for _, key := range c.hosted[id] {
		if c.partition(key).Leader != id {
			continue
		}
		if n := len(report.Topics); n == 0 || report.Topics[n-1].ID != key.TopicID {
			report.Topics = append(report.Topics, loadreport.Topic{ID: key.TopicID})
		}
		last := &report.Topics[len(report.Topics)-1]
		last.Partitions = append(last.Partitions, loadreport.Partition{ID: key.Partition})
	}
	return report
}

// run lets time pass, in which the active brokers send heartbeats without log reports.
func (c *largeCluster) run(d time.Duration) {
	for end := c.now.Add(d); c.now.Before(end); {
		c.now = c.now.Add(time.Second)
		for _, id := range filter(c.brokers, c.core.isActive) {
			c.heartbeat(id, nil, nil)
		}
		c.tick()
	}
}

// sendLogReports makes each active broker report its logs once.
func (c *largeCluster) sendLogReports() {
	for _, id := range filter(c.brokers, c.core.isActive) {
		c.heartbeat(id, c.logReports(id), nil)
	}
}

// catchUp makes the leaders add a broker to all its ISRs.
func (c *largeCluster) catchUp(id kafka.NodeID) {
	c.alterPartitions(id, func(p *metadata.Partition) []kafka.NodeID {
		if isr := union(p.ISR, []kafka.NodeID{id}); len(isr) > len(p.ISR) {
			return isr
		}
		return nil
	})
	c.tick()
}

// endLeaderRecovery makes a broker confirm the leaderships that it has received after a comparison of logs.
func (c *largeCluster) endLeaderRecovery(id kafka.NodeID) {
	c.alterPartitions(id, func(p *metadata.Partition) []kafka.NodeID {
		if p.Leader == id && p.LeaderRecoveryState == metadata.LeaderRecovering {
			return p.ISR
		}
		return nil
	})
}

// alterPartitions sends one request per leader, for the partitions of a broker for which newISR does not return nil.
func (c *largeCluster) alterPartitions(id kafka.NodeID, newISR func(*metadata.Partition) []kafka.NodeID) {
	changes := map[kafka.NodeID][]kmsg.AlterPartitionRequestTopic{}
	for _, key := range c.hosted[id] {
		p := c.partition(key)
		if isr := newISR(p); isr != nil {
			changes[p.Leader] = append(changes[p.Leader], kmsg.AlterPartitionRequestTopic{
				TopicID: key.TopicID,
				Partitions: []kmsg.AlterPartitionRequestTopicPartition{{
					Partition: key.Partition, NewISR: int32s(isr),
					LeaderEpoch: int32(p.LeaderEpoch), PartitionEpoch: int32(p.PartitionEpoch),
				}},
			})
		}
	}
	for _, leader := range c.brokers {
		req := &kmsg.AlterPartitionRequest{
			Version: 2, BrokerID: int32(leader), BrokerEpoch: c.epoch(leader), Topics: changes[leader],
		}
		c.do(func() Result { return c.core.AlterPartition(c.now, req) })
	}
}

func (c *largeCluster) failRack() {
	for _, id := range c.firstRack() {
		c.kill(id)
	}
	c.sendLogReports()
}

func (c *largeCluster) restartRack() {
	for _, id := range c.firstRack() {
		c.start(id)
	}
	c.run(2 * time.Second)
	for _, id := range c.firstRack() {
		c.catchUp(id)
	}
	c.run(10 * time.Second)
}

// restartAll recovers from a crash of all nodes. Each broker ends the session of its previous incarnation, and these
// requests wait in the controller's queue together.
func (c *largeCluster) restartAll() {
	c.failOver()
	for _, id := range c.brokers {
		c.core.ExpectRestart(c.nextRegistration(id))
		c.core.ExpectSessionEnd(id, kafka.BrokerEpoch(c.epoch(id)))
	}
	for _, id := range c.brokers {
		req := &kmsg.BrokerHeartbeatRequest{
			BrokerID: int32(id), BrokerEpoch: c.epoch(id), WantFence: true, WantShutdown: true,
		}
		c.do(func() Result { return c.core.BrokerHeartbeat(c.now, DecodeHeartbeat(req)) })
		c.start(id)
	}
	c.recoverAll()
}

// restartAllLate is like restartAll, but the brokers start one by one after their sessions have expired.
func (c *largeCluster) restartAllLate() {
	c.failOver()
	c.now = c.now.Add(time.Minute)
	c.tick()
	for _, id := range c.brokers {
		c.start(id)
	}
	c.recoverAll()
}

func (c *largeCluster) recoverAll() {
	c.sendLogReports()
	for _, id := range c.brokers {
		c.endLeaderRecovery(id)
	}
	c.sendLogReports()
	for _, id := range c.brokers {
		c.catchUp(id)
	}
	c.run(10 * time.Second)
}

func (c *largeCluster) expectHealthy() {
	for topic := range c.core.Image().Topics() {
		for id, p := range topic.Partitions() {
			if len(p.ISR) < 3 || !p.HasPreferredLeader() {
				c.t.Fatalf("%s has not recovered: %s", partitionName(topic.Name, id), show(p))
			}
		}
	}
}

// Every broker replays every record, so the records of a failure cost more than the controller's own work.
func TestFailuresCauseFewRecordsPerPartition(t *testing.T) {
	const partitions = 1200
	c := newLargeCluster(t, 12)
	c.createTopics(partitions/12, 12)
	for _, failure := range []struct {
		name         string
		run          func()
		perPartition float64
	}{
		{"the failure of a rack", c.failRack, 2.1},
		{"the return of a rack", c.restartRack, 1.4},
		{"a full outage", c.restartAll, 6.1},
		{"a full outage with late brokers", c.restartAllLate, 9.1},
	} {
		if got := float64(c.measure(failure.run).records) / partitions; got > failure.perPartition {
			t.Errorf("%s caused %.2f records per partition, want at most %v", failure.name, got, failure.perPartition)
		}
	}
	c.expectHealthy()
}

func TestCostPerPartitionOfARequestDoesNotGrowWithTheTopic(t *testing.T) {
	allocatedPerPartition := func(partitions int) float64 {
		c := newLargeCluster(t, 3)
		c.createTopics(1, partitions)
		c.kill(3)
		c.start(3)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		c.catchUp(3)
		runtime.ReadMemStats(&after)
		return float64(after.TotalAlloc-before.TotalAlloc) / float64(partitions)
	}
	if small, large := allocatedPerPartition(300), allocatedPerPartition(6000); large > 1.5*small {
		t.Errorf("a partition costs %.0f bytes in a small topic, and %.0f bytes in a large one", small, large)
	}
}

func TestBrokerWithManyPartitions(t *testing.T) {
	c := newLargeCluster(t, 3)
	for _, name := range []string{"a", "b"} {
		req := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{
			{Topic: name, NumPartitions: maxRecordsPerOperation/2 + 1, ReplicationFactor: 3},
		}}
		c.do(func() Result { return c.core.CreateTopics(c.now, req) })
	}
	c.createTopics(0, 0)
	if err := c.core.UnregisterBroker(c.now, &kmsg.UnregisterBrokerRequest{BrokerID: 3}).Err; err != nil {
		t.Errorf("unregister a broker: %v", err)
	}

	c.failOver()
	c.now = c.now.Add(time.Minute)
	c.tick()
	c.start(1)
	c.heartbeat(1, c.logReports(1), nil)
	waiting, isSample := c.core.waitingRecoveries()
	if n := len(waiting[awaitedBroker{3, waitForBroker}]); n == 0 || n > maxExaminedReports || !isSample {
		t.Errorf("the log message covers %d partitions, and is marked as a sample: %t", n, isSample)
	}
}

// BenchmarkLargeCluster prints the controller's work for the events of a cluster with a million replicas. Run it with
// MOLDAU_TESTS=full, -benchtime=1x and -cpu=1. Each of the large sizes takes minutes.
func BenchmarkLargeCluster(b *testing.B) {
	testtier.RequireFull(b)
	for _, size := range []struct{ brokers, topics, partitions int }{
		{30, 200, 100}, {100, 3334, 100}, {100, 100_000, 3}, {1000, 3334, 100},
	} {
		b.Run(fmt.Sprintf("%d brokers %dx%d", size.brokers, size.topics, size.partitions), func(b *testing.B) {
			for b.Loop() {
				c := newLargeCluster(b, size.brokers)
				for _, event := range c.events(size.topics, size.partitions) {
					w := c.measure(event.run)
					fmt.Printf("%-28s %9d records, %10v in total, longest operation %v\n", event.name,
						w.records, w.total.Round(100*time.Microsecond), w.longest.Round(100*time.Microsecond))
				}
			}
		})
	}
}

type clusterEvent struct {
	name string
	run  func()
}

func (c *largeCluster) events(topics, partitions int) []clusterEvent {
	plan := func(mode string) {
		c.work = controllerWork{}
		c.do(func() Result { return c.core.PlanBalancer(c.now, operations.BalancerPlanRequest{Mode: mode}) })
	}
	return []clusterEvent{
		{"create the topics", func() { c.createTopics(topics, partitions) }},
		{"controller failover", func() {
			c.failOver()
			c.tick()
		}},
		{"idle minute", func() { c.run(time.Minute) }},
		{"may a broker stop", func() {
			c.do(func() Result { return c.core.MayStop(c.now, operations.MayStopArgs{NodeID: 2, DryRun: true}) })
		}},
		{"list reassignments", func() {
			req := &kmsg.ListPartitionReassignmentsRequest{}
			c.do(func() Result { return c.core.ListPartitionReassignments(c.now, req) })
		}},
		{"a rack fails", c.failRack},
		{"the rack returns", c.restartRack},
		{"full outage", c.restartAll},
		{"plan the continuous mode", func() { plan(config.BalancerContinuous) }},
		{"plan for a new broker", func() {
			c.addBroker()
			plan(config.BalancerAuto)
		}},
	}
}
