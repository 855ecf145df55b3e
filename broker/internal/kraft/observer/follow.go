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
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	// maxWait is how long the leader may delay a Fetch response while it has no new data.
	maxWait = 500 * time.Millisecond
	// noLeaderWarnAfter is how long the leader must be missing before a warning is logged. noLeaderWarnEvery is the
	// interval between further warnings.
	noLeaderWarnAfter = 3 * time.Second
	noLeaderWarnEvery = time.Minute
	// downloadStallTimeout is how long the download of a snapshot may keep failing before the observer counts as
	// stalled. A stalled broker is fenced, which adds load to a controller that is probably overloaded already. The
	// limit is still needed, because the broker's heartbeats may succeed while its metadata gets ever older.
	downloadStallTimeout = 2 * time.Minute
)

// fetchResult is the outcome of a Fetch request.
type fetchResult struct {
	from   kafka.NodeID
	logEnd snapshot.ID       // The end of the local log when the request was sent.
	epoch  kafka.LeaderEpoch // The leader epoch that was known when the request was sent.
	resp   *kmsg.FetchResponse
	err    error
}

// leaderLoss records when the quorum leader was lost, and when the next warning about it is due.
type leaderLoss struct{ since, nextWarning time.Time }

// follow fetches and applies new records until ctx is done.
func (x *Observer) follow(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer x.fetches.Wait()
	defer cancel()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		to, wait := x.discovery.nextTarget(time.Now(), x.controllers.queryTargets())
		for to != kafka.NoNode {
			x.fetch(ctx, to)
			to, wait = x.discovery.nextTarget(time.Now(), x.controllers.queryTargets())
		}
		x.publishLeader()
		timer.Reset(wait)
		select {
		case <-ctx.Done():
			return nil
		case a := <-x.results:
			if err := x.handleResult(ctx, a); err != nil {
				return err
			}
		case <-timer.C:
		}
	}
}

// fetch starts a Fetch request for the records after the end of the local log. A controller that is not the leader
// responds with the leader that it knows.
func (x *Observer) fetch(ctx context.Context, to kafka.NodeID) {
	end, epoch := x.logEnd(), x.discovery.epoch
	p := kmsg.NewFetchRequestTopicPartition()
	p.CurrentLeaderEpoch = int32(epoch)
	p.FetchOffset = int64(end.Offset)
	p.LastFetchedEpoch = int32(end.Epoch)
	p.ReplicaDirectoryID = x.o.DirectoryID
	p.HighWatermark = int64(x.applied.Offset)
	topic := kmsg.NewFetchRequestTopic()
	topic.Topic = kafka.ClusterMetadataTopic
	topic.TopicID = kafka.MetadataTopicID
	topic.Partitions = append(topic.Partitions, p)
	req := kmsg.NewPtrFetchRequest()
	req.Version = req.MaxVersion()
	req.ClusterID = &x.o.ClusterID
	req.MaxBytes = int32(x.o.FetchBytes)
	req.SessionEpoch = -1
	req.ReplicaID = int32(x.o.NodeID)
	req.ReplicaState.ID = int32(x.o.NodeID)
	req.Topics = append(req.Topics, topic)
	quorum.SetMinPriority(req, x.log.MinPriority())
	if x.discovery.mayLongPoll(to) {
		req.MaxWaitMillis = int32(min(maxWait, x.o.RequestTimeout/2).Milliseconds())
	}
	x.fetches.Go(func() {
		a := fetchResult{from: to, logEnd: end, epoch: epoch}
		resp, err := x.client.Do(ctx, to, req)
		a.err = err
		if err == nil {
			a.resp = resp.(*kmsg.FetchResponse)
		}
		select {
		case x.results <- a:
		case <-ctx.Done():
		}
	})
}

// handleResult processes the response or the failure of a Fetch request. An error that it returns is fatal for the
// node, because the node's metadata would otherwise diverge from the cluster's.
func (x *Observer) handleResult(ctx context.Context, a fetchResult) error {
	var p *kmsg.FetchResponseTopicPartition
	if a.err == nil {
		p, a.err = metadataPartition(a.resp)
	}
	if a.err != nil {
		x.recordFailure(a.from, a.err)
		return nil
	}
	for _, at := range a.resp.Brokers {
		id := kafka.NodeID(at.NodeID)
		if at.NodeID == p.CurrentLeader.LeaderID && p.CurrentLeader.LeaderEpoch >= int32(x.discovery.epoch) &&
			x.controllers.learnLeader(id, at.Host, at.Port) {
			// The leader has a new address, so retry it immediately instead of backing off.
			x.discovery.delayNext(time.Now(), id, 0)
		}
	}
	hint := leaderHint{
		kafka.NodeID(p.CurrentLeader.LeaderID), kafka.LeaderEpoch(p.CurrentLeader.LeaderEpoch), p.ErrorCode == 0,
		a.epoch < x.discovery.epoch,
	}
	if err := x.updateLeader(a.from, hint); err != nil {
		if vfs.Classify(err) == vfs.Failed {
			return err
		}
		return x.handleApplyError(ctx, a.from, err)
	}
	if !hint.fromLeader || hint.epoch < x.discovery.epoch || a.logEnd != x.logEnd() {
		return nil
	}
	return x.handleApplyError(ctx, a.from, x.applyResponse(ctx, a.from, p))
}

// applyResponse applies a Fetch response from the leader.
func (x *Observer) applyResponse(ctx context.Context, from kafka.NodeID, p *kmsg.FetchResponseTopicPartition) error {
	switch {
	case p.SnapshotID.EndOffset >= 0:
		// Disable long polling for the next fetch, so that the leader's high watermark arrives immediately.
		x.discovery.stateOf(from).reportedEpoch = kafka.NoLeaderEpoch
		return x.install(ctx, from, snapshot.ID{
			Offset: kafka.Offset(p.SnapshotID.EndOffset),
			Epoch:  kafka.LeaderEpoch(p.SnapshotID.Epoch),
		})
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
		// The response had no new data. The leader normally delays an empty response (long polling). Pause anyway, to
		// avoid a busy loop if the leader responds immediately.
		x.discovery.delayNext(time.Now(), from, minPause)
	}
	return nil
}

// handleApplyError handles the result of applying a response. It returns fatal errors, which stop the node. After other
// errors, the leader is queried again with back-off.
func (x *Observer) handleApplyError(ctx context.Context, from kafka.NodeID, err error) error {
	var fatal *fatalError
	switch {
	case err == nil:
		x.applyFailures = 0
		atomicptr.Store(&x.gauges.stalled, nil)
	case errors.As(err, &fatal), x.log.Failure() != nil:
		return errors.Join(err, x.log.Failure())
	case ctx.Err() == nil:
		x.o.Logger.Warn("Following the metadata log failed, trying again",
			"from", int32(from), "offset", int64(x.log.LogEndOffset()), "err", err)
		x.discovery.delayNext(time.Now(), from, retryDelay(x.applyFailures))
		if x.applyFailures == 0 {
			x.failingSince = time.Now()
		}
		x.applyFailures++
		if !errors.Is(err, snapshot.ErrInterrupted) || time.Since(x.failingSince) >= downloadStallTimeout {
			atomicptr.Store(&x.gauges.stalled, new(err))
		}
	}
	return nil
}

// fatalError is an error that stops the node.
type fatalError struct{ error }

func fatalf(format string, args ...any) error { return &fatalError{fmt.Errorf(format, args...)} }

func (e *fatalError) Unwrap() error { return e.error }

// metadataPartition returns the metadata partition of a Fetch response, which must be its only partition.
func metadataPartition(resp *kmsg.FetchResponse) (*kmsg.FetchResponseTopicPartition, error) {
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 || resp.Topics[0].Partitions[0].Partition != 0 {
		return nil, errors.New("the response does not contain exactly the metadata partition")
	}
	p := &resp.Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil && p.CurrentLeader.LeaderEpoch < 0 {
		return nil, err
	}
	return p, nil
}

// recordFailure records that a request to a controller yielded no usable response.
func (x *Observer) recordFailure(from kafka.NodeID, err error) {
	x.controllers.recordOutcome(from, err)
	x.discovery.onFailure(time.Now(), from)
}

// updateLeader processes the leader and epoch that a controller has reported, and persists any change.
func (x *Observer) updateLeader(from kafka.NodeID, hint leaderHint) error {
	changed := x.discovery.onResponse(time.Now(), from, hint)
	if !x.discovery.leaderTrusted {
		x.controllers.recordOutcome(from, errNoLeader)
	}
	x.stateDirty = x.stateDirty || changed
	if !x.stateDirty {
		return nil
	}
	// Write the new leader epoch to the quorum-state file before appending records of that epoch. If this node becomes
	// a voter later, its log must not contain a newer epoch than that file.
	err := quorum.SaveLeader(x.o.FS, x.dir, x.discovery.leader, x.discovery.epoch, x.applied.KRaftVersion,
		x.controllers.voterList())
	if err != nil {
		return fmt.Errorf("write %s: %w", quorum.StateFile, err)
	}
	x.stateDirty = false
	return nil
}

// publishLeader makes the current leader visible to the rest of the node, and logs a warning if there has been no
// leader for some time.
func (x *Observer) publishLeader() {
	leader := kafka.NoNode
	if x.discovery.leaderTrusted {
		leader = x.discovery.leader
	}
	was, epoch := x.Leader()
	if leader != was || epoch != x.discovery.epoch {
		x.gauges.epoch.Store(int32(x.discovery.epoch))
		x.gauges.leader.Store(int32(leader))
		if leader != kafka.NoNode {
			x.o.Logger.Info("Following the leader of the metadata quorum",
				"leader", int32(leader), "leaderEpoch", int32(x.discovery.epoch))
		}
	}
	now := time.Now()
	switch {
	case leader != kafka.NoNode && !x.leaderLoss.since.IsZero():
		x.leaderLoss = leaderLoss{}
		x.controllers.clearOutcomes()
	case leader == kafka.NoNode && x.leaderLoss.since.IsZero():
		x.leaderLoss = leaderLoss{now, now.Add(noLeaderWarnAfter)}
	case leader == kafka.NoNode && now.After(x.leaderLoss.nextWarning):
		x.leaderLoss.nextWarning = now.Add(noLeaderWarnEvery)
		x.o.Logger.Warn("No active controller is reachable: "+
			"this broker's metadata may be stale, and cluster metadata cannot be changed",
			"for", now.Sub(x.leaderLoss.since).Round(time.Second).String(), "err", x.controllers.diagnose())
	}
}

// truncate removes the records that diverge from the leader's log. epoch is the latest epoch that both logs may share,
// and end is its end offset in the leader's log.
func (x *Observer) truncate(epoch kafka.LeaderEpoch, end kafka.Offset) error {
	if _, own := x.log.EndOffsetForEpoch(epoch); own >= 0 {
		end = min(end, own)
	}
	if end < x.applied.Offset {
		return x.lostMetadataError(end)
	}
	if end >= x.log.LogEndOffset() {
		return fmt.Errorf("the leader's log diverges at offset %d, at or after the end of the local log", end)
	}
	x.o.Logger.Info("Truncating the metadata log to that of the leader",
		"offset", int64(end), "leaderEpoch", int32(x.discovery.epoch))
	return x.log.TruncateTo(end)
}

// lostMetadataError returns the fatal error that the broker reports when the controllers' log no longer has records
// that were committed. end is the offset up to which both logs agree.
func (x *Observer) lostMetadataError(end kafka.Offset) error {
	return fatalf("the controllers' metadata log agrees with this broker's only up to offset %d, but all records up "+
		"to %d were committed: the controllers have lost metadata, or were restored from an older backup. If their "+
		"current state is correct, move the directory %s away and restart this broker", end, x.applied.Offset, x.dir)
}

// append appends batches from the leader to the log. The last batch may be incomplete, and is then fetched again.
func (x *Observer) append(batches []byte) error {
	if len(batches) == 0 {
		return nil
	}
	if first := record.Batch(batches); len(batches) >= record.HeaderSize && first.BaseOffset() != x.log.LogEndOffset() {
		return fmt.Errorf("the leader has sent the records from offset %d instead of %d",
			first.BaseOffset(), x.log.LogEndOffset())
	}
	if err := x.log.EnsureSpace(int64(len(batches)), metadatalog.PriorityCritical); err != nil {
		return err
	}
	_, err := x.log.AppendAsFollower(batches, x.discovery.epoch)
	return err
}

// commit applies the records of the local log that are below the leader's highWatermark. A newly elected leader may
// report -1, in which case nothing is applied.
func (x *Observer) commit(highWatermark kafka.Offset) error {
	end := min(highWatermark, x.log.LogEndOffset())
	for x.applied.Offset < end {
		batches, err := x.log.ReadBatches(x.applied.Offset, end)
		if err != nil {
			return err
		}
		if err := x.Metadata.Commit(batches); err != nil {
			return fatalf("%w. If the controllers have a newer version, upgrade this broker", err)
		}
		size := int64(0)
		for _, b := range batches {
			size += int64(len(b))
			if err := x.advanceApplied(b); err != nil {
				return fatalf("apply the control batch at offset %d: %w", b.BaseOffset(), err)
			}
		}
		x.log.SetHighWatermark(x.applied.Offset)
		x.Snapshots.RecordCommit(x.applied, x.Metadata.Image(), size)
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

// advanceApplied records the end offset, epoch and timestamp of a committed batch, and any change of the voter set or
// kraft.version in it. These values become the header of the next snapshot.
func (x *Observer) advanceApplied(b record.Batch) error {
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
