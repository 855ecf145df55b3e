package cores

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/loadreport"
	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica/fetcher"
	"moldau.dev/moldau/internal/kafka"
)

// broker simulates one broker process from start to exit.
//
// The keys of its per-partition maps are indexes into simulation.partitions.
type broker struct {
	*process
	*disk
	simulation  *simulation
	incarnation kafka.UUID
	// epoch is the broker epoch, or -1 until the broker is registered.
	epoch        kafka.BrokerEpoch
	shuttingDown bool
	image        *metadata.Image
	replicas     map[int]*replica
	// following holds the link over which each partition is fetched.
	following map[int]*link
	// links holds this broker's fetch connections, sorted by leader ID.
	links []*link
	// sessions holds the fetch sessions of this broker's followers.
	sessions map[kafka.NodeID]*session
}

func (b *broker) tracked() []int { return b.simulation.tracked[b.id] }

// disk holds the state that survives a broker restart.
type disk struct {
	directoryID kafka.UUID
	logs        map[int]*log
	// downUntil is the earliest time at which the broker restarts.
	downUntil time.Duration
	// cleanEpoch is the broker epoch of the previous run if the broker shut down cleanly, and -1 otherwise.
	cleanEpoch kafka.BrokerEpoch
	// lostEpoch is the latest broker epoch in which the broker may have lost records.
	lostEpoch kafka.BrokerEpoch
}

func (sm *simulation) start(id kafka.NodeID, d *disk) {
	sm.tracef("%d starts", id)
	b := &broker{
		process:     &process{loop: sm.loop, id: id},
		disk:        d,
		simulation:  sm,
		incarnation: sm.newUUID(),
		epoch:       -1,
		image:       metadata.EmptyImage(),
		replicas:    map[int]*replica{},
		following:   map[int]*link{},
		sessions:    map[kafka.NodeID]*session{},
	}
	if !sm.isLarge && sm.OneIn(2) {
		b.image = sm.quorum.snapshot()
	}
	sm.brokers[id-1] = b
	b.register()
}

func (b *broker) register() {
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.BrokerID = int32(b.id)
	req.ClusterID = clusterID
	req.IncarnationID = b.incarnation
	req.PreviousBrokerEpoch = int64(b.cleanEpoch)
	req.LogDirs = [][16]byte{b.directoryID}
	if b.simulation.isLarge {
		req.Rack = new(rackOf(b.id))
	}
	for _, f := range metadata.SupportedFeatures() {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{
			Name:                f.Name,
			MinSupportedVersion: f.Min,
			MaxSupportedVersion: f.Max,
		})
	}
	register := func(c *controller.Core, now time.Time, req *kmsg.BrokerRegistrationRequest) controller.Result {
		if b.incarnation[0]%2 == 0 { // The announcement is optional.
			c.ExpectRestart(req)
		}
		return c.RegisterBroker(now, req)
	}
	callController(b.simulation.quorum, b.process, register, req,
		func(resp *kmsg.BrokerRegistrationResponse) {
			if resp == nil {
				b.after(500*time.Millisecond, b.register)
				return
			}
			b.epoch, b.cleanEpoch = kafka.BrokerEpoch(resp.BrokerEpoch), -1
			b.apply()
			b.heartbeat()
			b.every(400*time.Millisecond, b.tick)
		})
}

func (b *broker) heartbeat() {
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.BrokerID = int32(b.id)
	req.BrokerEpoch = int64(b.epoch)
	req.CurrentMetadataOffset = int64(b.image.Offset())
	req.WantShutdown = b.shuttingDown
	logreport.Attach(req, logreport.Batch{Reports: b.logReports()})
	loadreport.Attach(req, &loadreport.Report{})
	b.simulation.quorum.publish(b)
	heartbeat := func(c *controller.Core, now time.Time, req *kmsg.BrokerHeartbeatRequest) controller.Result {
		return c.BrokerHeartbeat(now, controller.DecodeHeartbeat(req))
	}
	callController(b.simulation.quorum, b.process, heartbeat, req,
		func(resp *kmsg.BrokerHeartbeatResponse) {
			b.after(700*time.Millisecond, b.heartbeat)
			// A delayed registration from the broker's previous incarnation can replace the current registration. The
			// broker exits if that happens, or if a decommission has unregistered it.
			known := b.image.Broker(b.id)
			lost := b.image.Offset() >= kafka.Offset(b.epoch) && (known == nil || known.Epoch > b.epoch)
			if resp != nil && resp.ShouldShutdown || lost {
				b.cleanEpoch = b.epoch
				for _, l := range b.logs {
					l.synced = l.end()
				}
				b.exit()
			}
		})
}

// logReports returns the state of the broker's partition logs. The broker sends these reports in its heartbeats, and
// the controller uses them to elect leaders.
//
// If the broker leads a partition from whose ISR replicas were removed, logReports first syncs that log to disk.
func (b *broker) logReports() (reports []logreport.Report) {
	for _, i := range b.tracked() {
		tp := b.simulation.partitions[i]
		p, l := b.image.Partition(tp), b.logs[i]
		if p == nil || !p.HasReplica(b.id) || b.image.Offset() < kafka.Offset(b.epoch) {
			continue
		}
		report := logreport.Report{
			Key:            logreport.Key{TopicID: b.image.Topic(tp.Topic).ID, Partition: tp.Partition},
			PartitionEpoch: p.PartitionEpoch,
		}
		switch {
		case p.Leader == b.id && len(p.FormerISR) > 0 && l != nil:
			l.synced, report.State = l.end(), logreport.Synced
		case p.Leader != kafka.NoNode:
			continue
		case l == nil:
			report.State = logreport.Lost
		default:
			l.describe(&report)
		}
		reports = append(reports, report)
	}
	return reports
}

// isMisplaced reports whether the metadata assigns the replica to a disk that the broker no longer has.
func (b *broker) isMisplaced(p *metadata.Partition) bool {
	dir, isReplica := p.Directory(b.id)
	return isReplica && dir != b.directoryID
}

// isElectedWithoutLog reports whether an unclean election has chosen the broker, although it has lost its log.
func (b *broker) isElectedWithoutLog(p *metadata.Partition) bool {
	dir, _ := p.Directory(b.id)
	return p.Leader == b.id && dir == kafka.UnassignedDirectory && p.LeaderRecoveryState == metadata.LeaderRecovering
}

// assignDirectory sends AssignReplicasToDirs to tell the controller that the partition's log has been re-created on the
// broker's replacement disk.
func (b *broker) assignDirectory(tp kafka.TopicPartition) {
	req := &kmsg.AssignReplicasToDirsRequest{BrokerID: int32(b.id), BrokerEpoch: int64(b.epoch)}
	req.Directories = []kmsg.AssignReplicasToDirsRequestDirectory{{
		ID: b.directoryID, Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{
			TopicID:    b.image.Topic(tp.Topic).ID,
			Partitions: []kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{{Partition: tp.Partition}},
		}},
	}}
	callController(b.simulation.quorum, b.process, (*controller.Core).AssignReplicasToDirs, req,
		func(*kmsg.AssignReplicasToDirsResponse) {})
}

// exit terminates the broker process and schedules a restart.
func (b *broker) exit() {
	sm := b.simulation
	b.dead = true
	sm.operator.after(max(b.downUntil-sm.elapsed, 0)+sm.randomDuration(), func() { sm.start(b.id, b.disk) })
}

func (b *broker) applyCommitted(committed []metadata.Record) {
	if next := int(b.image.Offset() + 1); next < len(committed) {
		b.image, _ = b.simulation.replay(b.id, b.image, committed[next:], kafka.Offset(len(committed)-1))
		b.apply()
	}
}

func (b *broker) adopt(image *metadata.Image) {
	if b.image.Offset() < image.Offset() {
		b.image = image
		b.apply()
	}
}

// apply applies the current metadata image to the replicas and fetchers. It does nothing until the image contains the
// broker's own registration.
func (b *broker) apply() {
	if b.epoch < 0 || b.image.Offset() < kafka.Offset(b.epoch) {
		return
	}
	for _, i := range b.tracked() {
		tp := b.simulation.partitions[i]
		leader, p := kafka.NoNode, b.image.Partition(tp)
		switch {
		case p == nil || !p.HasReplica(b.id):
			b.dropReplica(i)
		case b.logs[i] == nil && b.isMisplaced(p) && (p.Leader == kafka.NoNode || p.Leader == b.id) &&
			!b.isElectedWithoutLog(p):
			// A broker re-creates a lost log only once another broker leads the partition. It can then copy the data
			// from that leader.
		default:
			b.ensureReplica(i).update(p)
			leader = p.Leader
		}
		key := fetcher.Key{Partition: int32(i)}
		if old := b.following[i]; old != nil && old.leader != leader {
			old.core.Unfollow(key)
			delete(b.following, i)
		}
		if leader != kafka.NoNode && leader != b.id {
			b.following[i] = b.linkTo(leader)
			b.following[i].core.Follow(key, p.LeaderEpoch, b.logs[i].state())
		}
	}
}

func (b *broker) tick() {
	sm := b.simulation
	if sm.isLarge {
		sm.quorum.publish(b)
	}
	for _, i := range b.tracked() {
		r := b.replicas[i]
		if r != nil && r.core.IsLeader() {
			r.leaderTick()
		}
		if r != nil && b.isMisplaced(b.image.Partition(sm.partitions[i])) {
			b.assignDirectory(sm.partitions[i])
		}
	}
	for _, l := range b.links {
		b.fetch(l)
	}
}

func (b *broker) isEligible(id kafka.NodeID, epoch kafka.BrokerEpoch) bool {
	other := b.image.Broker(id)
	return other != nil && other.IsActive() && (epoch < 0 || other.Epoch == epoch)
}
