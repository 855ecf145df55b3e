package observer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	// maxWait is how long a leader without news holds back its answer.
	maxWait = 500 * time.Millisecond
	// lostAfter is how long there may be no leader before that is worth a log line, and
	// lostAgain until the next one.
	lostAfter = 3 * time.Second
	lostAgain = time.Minute
)

// answer is what came of a Fetch.
type answer struct {
	from  kafka.NodeID
	asked snapshot.ID       // Where the log ended.
	epoch kafka.LeaderEpoch // That was known then.
	resp  *kmsg.FetchResponse
	err   error
}

// lost is since when there is no leader, and when that is to be told.
type lost struct{ since, tell time.Time }

// follow asks for what is new, and takes it in, until ctx ends.
func (x *Observer) follow(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer x.asking.Wait()
	defer cancel()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		to, wait := x.quest.ask(time.Now(), x.controllers.all())
		for to != kafka.NoNode {
			x.fetch(ctx, to)
			to, wait = x.quest.ask(time.Now(), x.controllers.all())
		}
		x.publishLeader()
		timer.Reset(wait)
		select {
		case <-ctx.Done():
			return nil
		case a := <-x.answers:
			if err := x.take(ctx, a); err != nil {
				return err
			}
		case <-timer.C:
		}
	}
}

// fetch asks a controller for what follows the end of the log. If it does not lead, it says
// who does.
func (x *Observer) fetch(ctx context.Context, to kafka.NodeID) {
	end, epoch := x.end(), x.quest.epoch
	p := kmsg.NewFetchRequestTopicPartition()
	p.CurrentLeaderEpoch, p.FetchOffset, p.LastFetchedEpoch = int32(epoch), int64(end.Offset), int32(end.Epoch)
	p.ReplicaDirectoryID, p.HighWatermark = x.o.DirectoryID, int64(x.applied.Offset)
	topic := kmsg.NewFetchRequestTopic()
	topic.Topic, topic.TopicID = kafka.ClusterMetadataTopic, kafka.MetadataTopicID
	topic.Partitions = append(topic.Partitions, p)
	req := kmsg.NewPtrFetchRequest()
	req.Version = req.MaxVersion()
	req.ClusterID, req.MaxBytes, req.SessionEpoch = &x.o.ClusterID, int32(x.o.FetchBytes), -1
	req.ReplicaID, req.ReplicaState.ID = int32(x.o.NodeID), int32(x.o.NodeID)
	req.Topics = append(req.Topics, topic)
	quorum.SetMinPriority(req, x.log.MinPriority())
	if x.quest.waits(to) {
		req.MaxWaitMillis = int32(min(maxWait, x.o.RequestTimeout/2).Milliseconds())
	}
	x.asking.Go(func() {
		a := answer{from: to, asked: end, epoch: epoch}
		resp, err := x.client.Do(ctx, to, req)
		if a.err = err; err == nil {
			a.resp = resp.(*kmsg.FetchResponse) // The client has decoded it as the answer to a Fetch.
		}
		select {
		case x.answers <- a:
		case <-ctx.Done():
		}
	})
}

// take takes in an answer. An error ends the node: it could only go on with metadata that
// are not the cluster's.
func (x *Observer) take(ctx context.Context, a answer) error {
	var p *kmsg.FetchResponseTopicPartition
	if a.err == nil {
		p, a.err = partition(a.resp)
	}
	if a.err != nil {
		x.fail(a.from, a.err)
		return nil
	}
	for _, at := range a.resp.Brokers {
		id := kafka.NodeID(at.NodeID)
		if at.NodeID == p.CurrentLeader.LeaderID && p.CurrentLeader.LeaderEpoch >= int32(x.quest.epoch) && x.controllers.learnLeader(id, at.Host, at.Port) {
			x.quest.rest(time.Now(), id, 0) // Nobody has asked there yet.
		}
	}
	said := claim{kafka.NodeID(p.CurrentLeader.LeaderID), kafka.LeaderEpoch(p.CurrentLeader.LeaderEpoch), p.ErrorCode == 0, a.epoch < x.quest.epoch}
	if err := x.hear(a.from, said); err != nil {
		if vfs.Classify(err) == vfs.Failed {
			return err
		}
		return x.judge(ctx, a.from, err)
	}
	if !said.leads || said.epoch < x.quest.epoch || a.asked != x.end() {
		return nil
	}
	return x.judge(ctx, a.from, x.takeIn(ctx, a.from, p))
}

// takeIn takes in what the leader has sent.
func (x *Observer) takeIn(ctx context.Context, from kafka.NodeID, p *kmsg.FetchResponseTopicPartition) error {
	switch {
	case p.SnapshotID.EndOffset >= 0:
		x.quest.contact(from).told = kafka.NoLeaderEpoch // What is committed beyond the snapshot is to be told at once.
		return x.install(ctx, from, snapshot.ID{Offset: kafka.Offset(p.SnapshotID.EndOffset), Epoch: kafka.LeaderEpoch(p.SnapshotID.Epoch)})
	case p.DivergingEpoch.EndOffset >= 0:
		return x.truncate(kafka.LeaderEpoch(p.DivergingEpoch.Epoch), kafka.Offset(p.DivergingEpoch.EndOffset))
	}
	end, applied := x.log.LogEndOffset(), x.applied.Offset
	if err := x.append(p.RecordBatches); err != nil {
		return err
	}
	if err := x.commit(kafka.Offset(p.HighWatermark)); err != nil {
		return err
	}
	if x.log.LogEndOffset() == end && x.applied.Offset == applied {
		x.quest.rest(time.Now(), from, minPause) // It should have waited for news, but need not know how.
	}
	return nil
}

// judge decides what an error means that has come up with what the leader sent: whether the
// node ends, or the leader is asked again, after a pause that grows.
func (x *Observer) judge(ctx context.Context, from kafka.NodeID, err error) error {
	var fatal *fatalError
	switch {
	case err == nil:
		x.setbacks = 0
		x.gauges.stalled.Store(nil)
	case errors.As(err, &fatal), x.log.Failure() != nil:
		return errors.Join(err, x.log.Failure())
	case ctx.Err() == nil:
		x.o.Logger.Warn("Following the metadata log failed, trying again", "from", int32(from), "offset", int64(x.log.LogEndOffset()), "err", err)
		x.quest.rest(time.Now(), from, backoff(x.setbacks))
		x.setbacks++
		x.gauges.stalled.Store(new(err))
	}
	return nil
}

// fatalError is a reason to end the node.
type fatalError struct{ error }

func fatalf(format string, args ...any) error { return &fatalError{fmt.Errorf(format, args...)} }

func (e *fatalError) Unwrap() error { return e.error }

// partition returns the answer for the metadata log, which is all that was asked for.
func partition(resp *kmsg.FetchResponse) (*kmsg.FetchResponseTopicPartition, error) {
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 || resp.Topics[0].Partitions[0].Partition != 0 {
		return nil, errors.New("the answer is not about the metadata log")
	}
	p := &resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil && p.CurrentLeader.LeaderEpoch < 0 {
		return nil, err
	}
	return p, nil
}

// fail notes that a controller gave no answer that is of use.
func (x *Observer) fail(from kafka.NodeID, err error) {
	x.controllers.note(from, err)
	x.quest.failed(time.Now(), from)
}

// hear takes in what a controller says of the quorum.
func (x *Observer) hear(from kafka.NodeID, said claim) error {
	news := x.quest.answered(time.Now(), from, said)
	if !x.quest.trusted {
		x.controllers.note(from, errNoLeader)
	}
	if x.unnoted = x.unnoted || news; !x.unnoted {
		return nil
	}
	// First: whoever has a vote later must not take records for those of an epoch that never was.
	if err := quorum.NoteLeader(x.o.FS, x.dir, x.quest.leader, x.quest.epoch, x.applied.KRaftVersion, x.controllers.known()); err != nil {
		return fmt.Errorf("write %s: %w", quorum.StateFile, err)
	}
	x.unnoted = false
	return nil
}

// publishLeader lets the rest of the node know who leads, and tells when nobody has for long.
func (x *Observer) publishLeader() {
	leader := kafka.NoNode
	if x.quest.trusted {
		leader = x.quest.leader
	}
	was, epoch := x.Leader()
	if leader != was || epoch != x.quest.epoch {
		x.gauges.epoch.Store(int32(x.quest.epoch))
		x.gauges.leader.Store(int32(leader))
		if leader != kafka.NoNode {
			x.o.Logger.Info("Following the leader of the metadata quorum", "leader", int32(leader), "leaderEpoch", int32(x.quest.epoch))
		}
	}
	now := time.Now()
	switch {
	case leader != kafka.NoNode && !x.lost.since.IsZero():
		x.lost = lost{}
		x.controllers.found()
	case leader == kafka.NoNode && x.lost.since.IsZero():
		x.lost = lost{now, now.Add(lostAfter)}
	case leader == kafka.NoNode && now.After(x.lost.tell):
		x.lost.tell = now.Add(lostAgain)
		x.o.Logger.Warn("No active controller answers: the metadata of this broker may be old, and nothing can be changed",
			"for", now.Sub(x.lost.since).Round(time.Second).String(), "err", x.controllers.trouble())
	}
}

// truncate drops what another leader than this one has written: it ends epoch at end, and
// knows no later one that this log has.
func (x *Observer) truncate(epoch kafka.LeaderEpoch, end kafka.Offset) error {
	if _, own := x.log.EndOffsetForEpoch(epoch); own >= 0 {
		end = min(end, own)
	}
	if end < x.applied.Offset {
		return x.lostMetadata(end)
	}
	if end >= x.log.LogEndOffset() {
		return fmt.Errorf("the leader's log diverges at offset %d, where this one ends", end)
	}
	x.o.Logger.Info("Truncating the metadata log to that of the leader", "offset", int64(end), "leaderEpoch", int32(x.quest.epoch))
	return x.log.TruncateTo(end)
}

// lostMetadata says that the controllers lack what they had committed.
func (x *Observer) lostMetadata(end kafka.Offset) error {
	return fatalf("the controllers' metadata log agrees with this broker's only up to offset %d, but all up to %d was committed: the controllers have lost metadata, or were restored from an older copy. "+
		"If they are right now, move the directory %s away and start this broker again", end, x.applied.Offset, x.dir)
}

// append writes what the leader has sent. Its end may be half a batch, which comes again.
func (x *Observer) append(batches []byte) error {
	if len(batches) == 0 {
		return nil
	}
	if first := record.Batch(batches); len(batches) >= record.HeaderSize && first.BaseOffset() != x.log.LogEndOffset() {
		return fmt.Errorf("the leader has sent the records from offset %d instead of %d", first.BaseOffset(), x.log.LogEndOffset())
	}
	if err := x.log.Room(int64(len(batches)), metadatalog.PriorityCritical); err != nil {
		return err
	}
	_, err := x.log.AppendAsFollower(batches, x.quest.epoch)
	return err
}

// commit makes visible what the leader knows to be committed; it says -1 while it does not
// know yet.
func (x *Observer) commit(highWatermark kafka.Offset) error {
	end := min(highWatermark, x.log.LogEndOffset())
	for x.applied.Offset < end {
		batches, err := x.log.Batches(x.applied.Offset, end)
		if err != nil {
			return err
		}
		if err := x.Metadata.Commit(batches); err != nil {
			return fatalf("%w. If the controllers have a newer version, upgrade this broker", err)
		}
		size := int64(0)
		for _, b := range batches {
			size += int64(len(b))
			if err := x.describe(b); err != nil {
				return fatalf("apply the control batch at offset %d: %w", b.BaseOffset(), err)
			}
		}
		x.log.SetHighWatermark(x.applied.Offset)
		x.Snapshots.Committed(x.applied, x.Metadata.Image(), size)
	}
	if highWatermark >= 0 && x.applied.Offset >= highWatermark {
		select {
		case <-x.caughtUp:
		default:
			close(x.caughtUp)
		}
	}
	return nil
}

// describe notes what a snapshot has to say of a committed batch beside its records.
func (x *Observer) describe(b record.Batch) error {
	x.applied.ID = snapshot.ID{Offset: b.NextOffset(), Epoch: b.LeaderEpoch()}
	x.applied.Timestamp = b.MaxTimestamp()
	if !b.IsControl() {
		return nil
	}
	records, err := b.ControlRecords()
	if err != nil {
		return err
	}
	for _, r := range records {
		switch r.Type {
		case record.ControlKRaftVersion:
			v, err := record.ParseKRaftVersion(r.Value)
			if err != nil {
				return err
			}
			x.applied.KRaftVersion = v.Level
		case record.ControlVoters:
			v, err := record.ParseVoters(r.Value)
			if err != nil {
				return err
			}
			x.applied.Voters = v.Voters
		}
	}
	x.gauges.kraftVersion.Store(int32(x.applied.KRaftVersion))
	x.controllers.learnVoters(x.applied)
	return nil
}
