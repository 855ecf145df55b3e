package cores

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/kafka"
)

// fault is a failure injected into a running broker, the controller or the network. Every fault is temporary and needs
// no repair.
type fault struct {
	name string
	do   func(*simulation, *broker)
}

var faults = []fault{
	{"crash", (*simulation).crash},
	{"controlled shutdown", func(_ *simulation, b *broker) { b.shuttingDown = true }},
	{"session expiry", (*simulation).endSession},
	{"controller failover", func(sm *simulation, _ *broker) { sm.quorum.failOver() }},
	{"pause", func(sm *simulation, b *broker) {
		sm.brokerOrController(b).pausedUntil = sm.elapsed + sm.randomDuration()
	}},
	{"clock jump", func(sm *simulation, b *broker) {
		sm.brokerOrController(b).clockError += sm.randomDuration() * sim.Pick[time.Duration](sm.RNG, -1, 1, 1000)
	}},
	{"partition", func(sm *simulation, b *broker) { sm.cutLinks(b, 1) }},
	{"partial partition", func(sm *simulation, b *broker) { sm.cutLinks(b, 3) }},
	{"reassignment", (*simulation).reassign},
	{"election", (*simulation).elect},
	{"full outage", (*simulation).crashAll},
	{"disk replacement", (*simulation).replaceDisk},
	{"min.insync.replicas", (*simulation).changeMinISR},
}

func (sm *simulation) randomDuration() time.Duration {
	return sm.UpTo(sim.Pick(sm.RNG, time.Second, 6*time.Second))
}

func (sm *simulation) brokerOrController(b *broker) *process {
	return sim.Pick(sm.RNG, b.process, b.process, sm.quorum.process)
}

// crashAll crashes all brokers and sometimes the controller. The brokers restart in random order.
func (sm *simulation) crashAll(victim *broker) {
	if sm.OneIn(3) {
		sm.replaceDisk(victim)
	}
	for _, b := range sim.Sample(sm.RNG, len(sm.brokers), sm.brokers) {
		if !b.dead {
			sm.crash(b)
		}
	}
	if sm.OneIn(2) {
		sm.quorum.failOver()
	}
}

// replaceDisk restarts a broker with an empty disk. It does nothing unless all replicas are in sync. Otherwise the
// broker might hold the only complete copy of a partition, and losing that copy would require a manual leader election.
func (sm *simulation) replaceDisk(b *broker) {
	if !sm.replacesDisks || sm.checkInSync() != nil {
		return
	}
	sm.tracef("%d gets a new disk", b.id)
	b.directoryID = sm.newUUID()
	b.logs = map[int]*log{}
	b.cleanEpoch = -1
	b.lostEpoch = b.epoch
	sm.crash(b)
}

// changeMinISR sets min.insync.replicas to a random value, either for keptTopic or as the cluster-wide default. The
// value may equal the current one.
func (sm *simulation) changeMinISR(*broker) {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic}
	r.ResourceName = keptTopic
	if sm.OneIn(4) {
		r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeBroker, ""
	}
	value := sim.Pick(sm.RNG, "1", "2", "3")
	r.Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: minInSyncReplicas, Value: &value}}
	sm.tracef("set min.insync.replicas of %q to %s", r.ResourceName, value)
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
	callController(sm.quorum, sm.operator, alterConfigs, req,
		func(*kmsg.IncrementalAlterConfigsResponse) {})
}

// crash kills a broker. Unless the logs are durable, the broker loses a random part of its unsynced records.
func (sm *simulation) crash(b *broker) {
	sm.tracef("%d has crashed", b.id)
	if !sm.durable {
		b.lostEpoch = max(b.lostEpoch, b.epoch)
	}
	for _, i := range b.tracked() {
		if l := b.logs[i]; l != nil {
			// Lower the high watermark at random, to simulate a checkpoint that was out of date at the crash.
			l.highWatermark = kafka.Offset(sm.IntN(int(l.highWatermark) + 1))
			if !sm.durable && !sm.OneIn(4) {
				l.truncate(l.synced + kafka.Offset(sm.IntN(int(l.end()-l.synced)+1)))
			}
		}
		sm.forgetDestroyed(i)
	}
	b.exit()
	if sm.OneIn(2) {
		sm.endSession(b)
	}
}

func (sm *simulation) endSession(b *broker) {
	sm.exited = append(sm.exited, controller.Incarnation{ID: b.id, Epoch: b.epoch})
	sm.operate(func(c *controller.Core, _ time.Time) controller.Result {
		return c.EndSession(b.id, b.epoch, sm.exited...)
	})
}

// operate sends an operation to the active controller, and does not wait for its result.
func (sm *simulation) operate(op func(*controller.Core, time.Time) controller.Result) {
	q := sm.quorum
	sm.operator.send(q.process, func() {
		q.execute(func(now time.Time) controller.Result { return op(q.core, now) }, nil)
	})
}

// cutLinks disconnects each network link to and from a broker with probability 1/oneIn.
func (sm *simulation) cutLinks(b *broker, oneIn int) {
	until := sm.elapsed + sm.randomDuration()
	for other := range sm.maxID + 1 {
		if sm.OneIn(oneIn) {
			sm.cutUntil[[2]kafka.NodeID{b.id, other}] = until
		}
		if sm.OneIn(oneIn) {
			sm.cutUntil[[2]kafka.NodeID{other, b.id}] = until
		}
	}
}

// reassign moves a partition to random replicas. An empty replica list cancels the reassignment in progress.
func (sm *simulation) reassign(*broker) {
	tp, n := sim.Pick(sm.RNG, sm.partitions...), sm.IntN(4)
	if n == 1 && sm.replacesDisks {
		n = 3
	}
	p := kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: tp.Partition}
	for _, b := range sim.Sample(sm.RNG, n, sm.brokers) {
		p.Replicas = append(p.Replicas, int32(b.id))
	}
	sm.tracef("reassign %v to %v", tp, p.Replicas)
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic:      tp.Topic,
		Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{p},
	}}
	callController(sm.quorum, sm.operator, (*controller.Core).AlterPartitionReassignments, req,
		func(*kmsg.AlterPartitionAssignmentsResponse) {})
}

// elect requests either a preferred leader election for all partitions, or an unclean leader election for uncleanTopic.
func (sm *simulation) elect(*broker) {
	req := kmsg.NewPtrElectLeadersRequest()
	if sm.OneIn(2) {
		req.ElectionType = 1
		req.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: uncleanTopic, Partitions: []int32{0}}}
	}
	callController(sm.quorum, sm.operator, (*controller.Core).ElectLeaders, req, func(*kmsg.ElectLeadersResponse) {})
}
