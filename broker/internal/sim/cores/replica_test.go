package cores

import (
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica/fetcher"
	"moldau.dev/moldau/broker/internal/replica/partition"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/kafka"
)

type replica struct {
	*log
	broker *broker
	index  int
	tp     kafka.TopicPartition
	core   *partition.Partition
	limits partition.Limits
	// altering indicates that an AlterPartition request is in flight.
	altering bool
	// fetched holds each follower's fetch offset in the current leader epoch. replicated is the offset that all ISR
	// members have reached, and replicatedAt is the time at which they reached it.
	fetched      map[kafka.NodeID]kafka.Offset
	replicated   kafka.Offset
	replicatedAt time.Time
}

func (b *broker) ensureReplica(i int) *replica {
	if b.logs[i] == nil {
		b.logs[i] = &log{epochs: leaderepoch.New(nil, "")}
	}
	if b.replicas[i] == nil {
		b.replicas[i] = &replica{
			log: b.logs[i], broker: b, index: i, tp: b.simulation.partitions[i], core: partition.New(b.id),
			fetched: map[kafka.NodeID]kafka.Offset{},
			limits: partition.Limits{
				ReplicaLagTimeMax: 2 * time.Second, Eligible: b.isEligible,
				Replaces: func(member, id kafka.NodeID) bool {
					return b.image.Replaces(b.simulation.partitions[i], member, id)
				},
			},
		}
	}
	return b.replicas[i]
}

func (b *broker) dropReplica(i int) {
	if r := b.replicas[i]; r != nil {
		r.core.Retire()
	}
	delete(b.replicas, i)
	delete(b.logs, i)
}

func (r *replica) update(p *metadata.Partition) {
	registration := partition.Registration{
		Leader:         p.Leader,
		LeaderEpoch:    p.LeaderEpoch,
		PartitionEpoch: p.PartitionEpoch,
		Replicas:       p.Replicas,
		ISR:            p.ISR,
		Recovering:     p.LeaderRecoveryState == metadata.LeaderRecovering,
	}
	if r.core.BeginsEpoch(registration) && p.Leader == r.broker.id {
		r.epochs.Assign(p.LeaderEpoch, r.end())
		clear(r.fetched)
	} else if p.Leader != r.broker.id {
		r.epochs.TruncateFromEnd(r.end())
	}
	configs := r.broker.image.TopicConfig(r.tp.Topic)
	r.limits.MinInSyncReplicas, _ = strconv.Atoi(configs[minInSyncReplicas])
	r.lossless = r.lossless || r.broker.simulation.durable && slices.Contains(p.ISR, r.broker.id)
	r.core.Update(registration, r.end(), r.broker.now())
	r.advanceHighWatermark()
}

// leaderTick performs a partition leader's periodic work: it may append a produced record, and it updates the ISR and
// the high watermark. It runs on every replica that considers itself the leader.
func (r *replica) leaderTick() {
	if sm := r.broker.simulation; sm.producing && sm.OneIn(2) {
		r.append(entry{r.core.LeaderEpoch(), sm.Uint32()})
	}
	r.core.ProposeShrink(r.end(), r.limits, r.broker.now())
	r.core.ProposeRecovered()
	r.alterPartition()
	r.advanceHighWatermark()
}

func (r *replica) advanceHighWatermark() {
	if next, ok := r.core.HighWatermark(r.end(), r.limits, r.broker.now()); ok && next > r.highWatermark {
		r.highWatermark = next
		r.broker.simulation.onRecordsCommitted(r)
	}
	r.broker.simulation.check(r.checkCommitLatency())
}

// alterPartition sends or retries the AlterPartition request for the pending ISR change.
func (r *replica) alterPartition() {
	b := r.broker
	change := r.core.Pending()
	tp := r.tp
	if change == nil || r.altering {
		return
	}
	r.altering = true
	b.simulation.tracef("%d sends AlterPartition for %v: %+v", b.id, tp, *change)
	p := kmsg.AlterPartitionRequestTopicPartition{
		Partition:      tp.Partition,
		LeaderEpoch:    int32(change.LeaderEpoch),
		PartitionEpoch: int32(change.PartitionEpoch),
	}
	for _, m := range change.Members {
		p.NewEpochISR = append(p.NewEpochISR, kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{
			BrokerID:    int32(m.ID),
			BrokerEpoch: int64(m.BrokerEpoch),
		})
	}
	req := &kmsg.AlterPartitionRequest{
		BrokerID:    int32(b.id),
		BrokerEpoch: int64(b.epoch),
		Topics: []kmsg.AlterPartitionRequestTopic{
			{TopicID: b.image.Topic(tp.Topic).ID, Partitions: []kmsg.AlterPartitionRequestTopicPartition{p}},
		},
	}
	callController(b.simulation.quorum, b.process, (*controller.Core).AlterPartition, req,
		func(resp *kmsg.AlterPartitionResponse) {
			r.altering = false
			if resp == nil {
				return
			}
			result := resp.Topics[0].Partitions[0]
			b.simulation.tracef("%d receives the AlterPartition response for %v: %v",
				b.id, tp, kerr.ErrorForCode(result.ErrorCode))
			switch result.ErrorCode {
			case 0:
				var isr []kafka.NodeID
				for _, id := range result.ISR {
					isr = append(isr, kafka.NodeID(id))
				}
				r.core.CompleteISRChange(change, isr, new(kafka.PartitionEpoch(result.PartitionEpoch)))
			case kerr.IneligibleReplica.Code:
				r.core.CompleteISRChange(change, nil, nil)
			}
			r.advanceHighWatermark()
		})
}

type log struct {
	entries       []entry
	epochs        *leaderepoch.Cache
	highWatermark kafka.Offset
	// synced is the offset up to which the log has been synced to disk.
	//
	// acknowledged is the offset up to which this replica stored the committed records while it was in the ISR.
	synced, acknowledged kafka.Offset
	// lossless indicates that the log has every record that this replica has acknowledged, even after a power failure.
	// It models storage.Log.IsLossless.
	lossless bool
}

type entry struct {
	epoch kafka.LeaderEpoch
	value uint32
}

func (l *log) end() kafka.Offset { return kafka.Offset(len(l.entries)) }

func (l *log) append(entries ...entry) {
	for _, e := range entries {
		l.epochs.Assign(e.epoch, l.end())
		l.entries = append(l.entries, e)
	}
}

// truncate removes the log entries from the offset end on. It limits the slice's capacity, so that later appends do not
// overwrite entries referenced by in-flight fetch responses.
func (l *log) truncate(end kafka.Offset) {
	l.entries, l.highWatermark = l.entries[:end:end], min(l.highWatermark, end)
	l.synced, l.acknowledged = min(l.synced, end), min(l.acknowledged, end)
	l.epochs.TruncateFromEnd(end)
}

func (l *log) describe(report *logreport.Report) {
	report.State, report.LogEndOffset = logreport.Readable, l.end()
	if l.lossless {
		report.State = logreport.Lossless
	}
	for _, e := range l.epochs.Entries() {
		if e.StartOffset < l.end() {
			report.Epochs = append(report.Epochs, logreport.Epoch{LeaderEpoch: e.Epoch, StartOffset: e.StartOffset})
		}
	}
	report.Epochs = report.Epochs[max(len(report.Epochs)-logreport.MaxEpochs, 0):]
}

func (l *log) state() fetcher.State {
	epoch, _ := l.epochs.EpochForOffset(l.end() - 1)
	return fetcher.State{LogEndOffset: l.end(), LastFetchedEpoch: epoch}
}
