package mirror

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// These are the calls between the brokers of a cluster. The methods of Service with the same names implement them.
var (
	LocalStatus   = rpc.Method[StatusArgs, BrokerStatus]{Name: "mirror-local-status"}
	LocalSync     = rpc.Method[SyncArgs, mirrortag.Readiness]{Name: "mirror-local-sync"}
	LocalCompare  = rpc.Method[CompareArgs, []Comparison]{Name: "mirror-local-compare"}
	ImportOffsets = rpc.Method[ImportArgs, map[string]ImportFailure]{Name: "mirror-import-offsets"}
	LocalGroups   = rpc.Method[GroupsArgs, Groups]{Name: "mirror-local-groups"}
	LimitOffsets  = rpc.Method[LimitArgs, struct{}]{Name: "mirror-limit-offsets"}
)

// statusTimeout limits the wait for the status of a broker's partitions.
const statusTimeout = 2 * time.Second

// StatusArgs are the arguments of LocalStatus.
type StatusArgs struct {
	// MetadataOffset is the offset up to which the broker must have applied the metadata.
	MetadataOffset kafka.Offset `json:"metadataOffset"`
	Mirror         string       `json:"mirror"`
	// Others names topics that do not belong to the mirror.
	Others []string `json:"others,omitempty"`
	// If Transactions is true, the result includes PartitionStatus.Open and Commits, even for Stopped topics. It also
	// includes ExceedsRetention.
	Transactions bool `json:"transactions,omitempty"`
}

// BrokerStatus is what one broker knows about a mirror.
type BrokerStatus struct {
	Sync   mirrortag.SyncStatus         `json:"sync"`
	Topics map[string][]PartitionStatus `json:"topics"`
	// Obstacle tells why the coordinator cannot end the states Stopping and Truncating.
	Obstacle *string `json:"obstacle,omitempty"`
}

// PartitionStatus is the status of a partition on its leader.
type PartitionStatus struct {
	mirrortag.Partition
	// IsEmpty is true if the partition has never had a record.
	IsEmpty bool `json:"empty,omitempty"`
	// ExceedsRetention is true if the partition can lose records as soon as it is writable.
	ExceedsRetention bool `json:"exceedsRetention,omitempty"`
	// Unreplicated tells why the replicas may differ. It is set only while the log cannot change.
	Unreplicated string                 `json:"unreplicated,omitempty"`
	Open         []producerstate.Entry  `json:"open,omitempty"`
	Commits      []producerstate.Commit `json:"commits,omitempty"`
}

// LocalStatus returns the status of the partitions that this broker leads.
func (s *Service) LocalStatus(ctx context.Context, args StatusArgs) (BrokerStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if err := s.opts.Metadata.WaitOffset(ctx, args.MetadataOffset); err != nil {
		return BrokerStatus{}, unavailable(err)
	}
	return s.localStatus(s.image(), args), nil
}

func (s *Service) localStatus(image *metadata.Image, args StatusArgs) BrokerStatus {
	status, known := BrokerStatus{Topics: map[string][]PartitionStatus{}}, partitions{}
	if m := s.mirror(args.Mirror); m != nil {
		status.Sync = m.syncStatus.Load().current(image, args.Mirror)
		status.Obstacle = m.obstacle.Load()
		known = *m.partitions.Load()
	}
	add := func(topic *metadata.Topic, state metadata.MirroredTopic) {
		details := lazyDetails(image, topic.Name)
		var skipped map[int32]metadata.Skipped
		if state.State.IsReadOnly() {
			skipped = details().Skipped
		}
		for r, epoch := range s.ledReplicas(topic) {
			p := statusOf(r, epoch, state, known[r], details)
			gaps := skipped[p.Partition.Partition]
			p.Skipped = gaps.Offsets
			p.SkippedAtMs = gaps.AtMs
			if args.Transactions && !state.IsUntouched {
				p.Open = r.Log().OpenTransactions()
				p.Commits = r.Log().LastCommits()
			}
			p.ExceedsRetention = args.Transactions && state.State.IsReadOnly() && r.ExceedsRetention(time.Now())
			status.Topics[topic.Name] = append(status.Topics[topic.Name], p)
		}
	}
	for topic, state := range image.TopicsOfMirror(args.Mirror) {
		if state.State.IsReadOnly() || args.Transactions {
			add(topic, state)
		}
	}
	for _, name := range args.Others {
		if topic := image.Topic(name); topic != nil && status.Topics[name] == nil {
			add(topic, metadata.MirroredTopic{})
		}
	}
	return status
}

// statusOf returns the status of a replica. p may be nil.
func statusOf(
	r *replica.Replica, epoch kafka.LeaderEpoch, topic metadata.MirroredTopic, p *partition,
	details func() metadata.MirrorDetails,
) (status PartitionStatus) {
	isMirroring := topic.State == mirrortag.Mirroring
	if topic.State.IsReadOnly() && !isMirroring {
		if err := r.CheckReplicated(epoch); err != nil {
			status.Unreplicated = messageOf(err)
		}
	}
	log := r.Log()
	status.IsEmpty = log.LogEndOffset() == 0 && !r.AwaitsRecovery()
	status.Partition = mirrortag.Partition{
		Partition: log.TopicPartition().Partition, Start: int64(log.LogStartOffset()), End: int64(log.HighWatermark()),
		SourceEnd: mirrortag.Unknown, Lag: mirrortag.UnknownLag,
	}
	if p != nil && (!isMirroring || p.sinceMs == topic.SinceMs) {
		p.describe(&status.Partition)
	} else if topic.State.IsReadOnly() {
		stored := details().Partitions[status.Partition.Partition]
		status.Halt = stored.Halt
		status.Error = stored.Error
	}
	if !isMirroring && status.Halt == "" {
		status.Lag = mirrortag.UnknownLag
		status.Error = status.Unreplicated
	}
	return status
}

// clusterStatus is the status of a mirror on all brokers.
type clusterStatus struct {
	image      *metadata.Image
	sync       mirrortag.SyncStatus
	obstacle   *string
	partitions map[kafka.TopicPartition]*PartitionStatus
}

// gather asks all brokers for their status. The partitions of a broker that does not respond have unknown offsets.
func (s *Service) gather(ctx context.Context, image *metadata.Image, args StatusArgs) *clusterStatus {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	args.MetadataOffset = image.Offset()
	all := &clusterStatus{image: image, partitions: map[kafka.TopicPartition]*PartitionStatus{}}
	coordinator := image.JobBroker()
	for _, r := range peer.CallEach(ctx, s.brokers, image.UnfencedBrokers(), LocalStatus, args, s.LocalStatus) {
		if r.Broker == coordinator && r.Err != nil {
			all.sync.Error = fmt.Sprintf("broker %d coordinates the mirror, but does not respond", r.Broker)
		} else if r.Broker == coordinator {
			all.sync = r.Result.Sync
			all.obstacle = r.Result.Obstacle
		}
		for topic, partitions := range r.Result.Topics {
			for i := range partitions {
				tp := kafka.TopicPartition{Topic: topic, Partition: partitions[i].Partition.Partition}
				if p := image.Partition(tp); p != nil && p.Leader == r.Broker {
					all.partitions[tp] = &partitions[i]
				}
			}
		}
	}
	return all
}

// of returns the status of a partition.
func (c *clusterStatus) of(tp kafka.TopicPartition) *PartitionStatus {
	if p := c.partitions[tp]; p != nil {
		return p
	}
	const reason = "the partition has no leader that responds in this cluster"
	return &PartitionStatus{Unreplicated: reason, Partition: mirrortag.Partition{
		Partition: tp.Partition, Start: mirrortag.Unknown, End: mirrortag.Unknown, SourceEnd: mirrortag.Unknown,
		Lag: mirrortag.UnknownLag, Error: reason,
	}}
}

// ofTopic returns the status of all partitions of a topic, in order.
func (c *clusterStatus) ofTopic(topic *metadata.Topic) (all []*PartitionStatus) {
	for id := range int32(topic.NumPartitions()) {
		all = append(all, c.of(kafka.TopicPartition{Topic: topic.Name, Partition: id}))
	}
	return all
}

func (c *clusterStatus) describe(topic *metadata.Topic, state metadata.MirroredTopic, all bool) mirrortag.Topic {
	t := mirrortag.Topic{
		Name: topic.Name, State: state.State, SinceMs: state.SinceMs, NumPartitions: topic.NumPartitions(),
	}
	if state.State == mirrortag.Stopped {
		return t
	}
	if c.obstacle != nil && (t.State == mirrortag.Stopping || t.State == mirrortag.Truncating) {
		t.Error = *c.obstacle
	}
	for _, p := range c.ofTopic(topic) {
		t.Lag = t.Lag.Add(p.Lag)
		t.Skipped += p.Skipped
		t.SkippedAtMs = max(t.SkippedAtMs, p.SkippedAtMs)
		t.Error = cmp.Or(t.Error, p.Error)
		if all || p.Halt != "" {
			t.Partitions = append(t.Partitions, p.Partition)
		}
	}
	return t
}

// Stats holds the metrics of one mirror on one broker.
type Stats struct {
	Mirror string
	// Lags has the topics whose lag is known for all partitions that the broker leads.
	Lags map[string]mirrortag.Lag
	// These fields count the read-only partitions that the broker leads. Paused ones are not in the state Mirroring.
	Copying, Unknown, Halted, Paused int
	Bytes, Skipped                   int64
	// IsSyncing is true if the broker coordinates the mirror, and the mirror has not been stopped.
	IsSyncing bool
	SyncAge   time.Duration
	Problems  int
}

// Stats returns the metrics of all mirrors, sorted by name.
func (s *Service) Stats() (all []Stats) {
	image := s.image()
	for _, name := range image.MirrorNames() {
		m := s.mirror(name)
		if m == nil {
			continue
		}
		status := s.localStatus(image, StatusArgs{Mirror: name})
		stats := Stats{
			Mirror: name, Lags: map[string]mirrortag.Lag{}, Bytes: m.bytes.Load(), Skipped: m.skipped.Load(),
			IsSyncing: m.needsSync(), Problems: len(image.TopicsAwaitingRecopy(name)) + len(status.Sync.Problems),
			SyncAge: time.Since(latest(m.started, time.UnixMilli(status.Sync.SyncedAtMs))),
		}
		for topic, partitions := range status.Topics {
			stats.add(topic, image.MirroredTopic(topic).State, partitions)
		}
		all = append(all, stats)
	}
	return all
}

func (s *Stats) add(topic string, state mirrortag.State, partitions []PartitionStatus) {
	if state != mirrortag.Mirroring {
		s.Paused += len(partitions)
		return
	}
	var lag mirrortag.Lag
	for _, p := range partitions {
		lag = lag.Add(p.Lag)
		switch {
		case p.Halt != "":
			s.Halted++
		case p.Lag == mirrortag.UnknownLag:
			s.Unknown++
		default:
			s.Copying++
		}
	}
	if lag != mirrortag.UnknownLag {
		s.Lags[topic] = lag
	}
}
