package cores

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/kafka"
)

// fault strikes a broker that runs, or something else. It ends by itself.
type fault struct {
	name string
	do   func(*world, *broker)
}

var faults = []fault{
	{"crash", (*world).crash},
	{"controlled shutdown", func(_ *world, b *broker) { b.leaving = true }},
	{"taken for dead", (*world).endSession},
	{"controller fails over", func(w *world, _ *broker) { w.quorum.failOver() }},
	{"pause", func(w *world, b *broker) { w.orController(b).pausedUntil = w.elapsed + w.anyDuration() }},
	{"clock jump", func(w *world, b *broker) {
		w.orController(b).clockError += w.anyDuration() * sim.Pick[time.Duration](w.Dice, -1, 1, 1000)
	}},
	{"partition", func(w *world, b *broker) { w.cut(b, 1) }},
	{"some ways cut", func(w *world, b *broker) { w.cut(b, 3) }},
	{"reassignment", (*world).reassign},
	{"election", (*world).elect},
	{"full outage", (*world).outage},
	{"disk replacement", (*world).replaceDisk},
	{"min.insync.replicas", (*world).changeMinISR},
}

func (w *world) anyDuration() time.Duration {
	return w.UpTo(sim.Pick(w.Dice, time.Second, 6*time.Second))
}

func (w *world) orController(b *broker) *process {
	return sim.Pick(w.Dice, b.process, b.process, w.quorum.process)
}

// outage crashes all brokers, and perhaps the controller. They return in any order.
func (w *world) outage(victim *broker) {
	if w.OneIn(3) {
		w.replaceDisk(victim)
	}
	for _, b := range sim.Some(w.Dice, len(w.brokers), w.brokers) {
		if !b.dead {
			w.crash(b)
		}
	}
	if w.OneIn(2) {
		w.quorum.failOver()
	}
}

// replaceDisk has a broker return with an empty disk. All replicas must be in sync before. Otherwise the broker may
// have the only complete log, and only an operator could give the partition a leader again.
func (w *world) replaceDisk(b *broker) {
	if !w.replacesDisks || w.inSync() != nil {
		return
	}
	w.note("%d gets a new disk", b.id)
	b.directoryID, b.logs, b.cleanEpoch, b.lostEpoch = w.newUUID(), [len(partitions)]*log{}, -1, b.epoch
	w.crash(b)
}

// changeMinISR sets min.insync.replicas of the kept topic or of the cluster, perhaps to the value that it has.
func (w *world) changeMinISR(*broker) {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic}
	r.ResourceName = keptTopic
	if w.OneIn(4) {
		r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeBroker, ""
	}
	value := sim.Pick(w.Dice, "1", "2", "3")
	r.Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: minInSyncReplicas, Value: &value}}
	w.note("min.insync.replicas of %q is to be %s", r.ResourceName, value)
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
	ask(w.quorum, w.operator, (*controller.Core).IncrementalAlterConfigs, req,
		func(*kmsg.IncrementalAlterConfigsResponse) {})
}

// crash loses any part of the logs that was not synced, unless they are durable.
func (w *world) crash(b *broker) {
	w.note("%d has crashed", b.id)
	if !w.durable {
		b.lostEpoch = max(b.lostEpoch, b.epoch)
	}
	for i, l := range b.logs {
		if l != nil {
			l.highWatermark = kafka.Offset(w.IntN(int(l.highWatermark) + 1)) // Its checkpoint is older.
			if !w.durable && !w.OneIn(4) {
				l.truncate(l.synced + kafka.Offset(w.IntN(int(l.end()-l.synced)+1)))
			}
		}
		w.forgetDestroyed(i)
	}
	b.end()
	if w.OneIn(2) {
		w.endSession(b)
	}
}

func (w *world) endSession(b *broker) {
	q := w.quorum
	w.operator.send(q.process, func() {
		q.decide(func(time.Time) controller.Result { return q.core.EndSession(b.id, b.epoch) }, nil)
	})
}

// cut cuts one in so many of the ways to and from a broker.
func (w *world) cut(b *broker, oneIn int) {
	until := w.elapsed + w.anyDuration()
	for other := range w.cutUntil {
		if w.OneIn(oneIn) {
			w.cutUntil[b.id][other] = until
		}
		if w.OneIn(oneIn) {
			w.cutUntil[other][b.id] = until
		}
	}
}

// reassign cancels when it chooses no replicas.
func (w *world) reassign(*broker) {
	tp, n := sim.Pick(w.Dice, partitions[:]...), w.IntN(4)
	if n == 1 && w.replacesDisks {
		n = 3
	}
	p := kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: tp.Partition}
	for _, b := range sim.Some(w.Dice, n, w.brokers) {
		p.Replicas = append(p.Replicas, int32(b.id))
	}
	w.note("%v is to move to %v", tp, p.Replicas)
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: tp.Topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{p}}}
	ask(w.quorum, w.operator, (*controller.Core).AlterPartitionReassignments, req, func(*kmsg.AlterPartitionAssignmentsResponse) {})
}

// elect asks for all preferred leaders, or for an unclean election where that is allowed.
func (w *world) elect(*broker) {
	req := kmsg.NewPtrElectLeadersRequest()
	if w.OneIn(2) {
		req.ElectionType, req.Topics = 1, []kmsg.ElectLeadersRequestTopic{{Topic: uncleanTopic, Partitions: []int32{0}}}
	}
	ask(w.quorum, w.operator, (*controller.Core).ElectLeaders, req, func(*kmsg.ElectLeadersResponse) {})
}
