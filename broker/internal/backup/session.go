package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/broker/internal/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/tiering"
	"moldau.dev/moldau/broker/internal/txn"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/restorepoint"
)

const (
	// holdLease is the longest time for which one attempt of a backup delays transaction commits.
	holdLease = 3 * time.Second
	// drainTimeout limits the wait for the commits that are in flight when the hold begins.
	drainTimeout = holdLease / 2
	// sessionTimeout is the time without a step after which a broker assumes that the leading broker has died.
	// Until then the session blocks other backups, and the uploads beyond its cut. A live leader pauses for at most
	// holdLease plus stepTimeout.
	sessionTimeout = stepTimeout * 3 / 2
	// uploadPollTime is how long stepUpload waits before it reports the progress of an unfinished upload.
	uploadPollTime = 500 * time.Millisecond
)

// step is a step of a backup. The package comment explains them. Brokers exchange the values, so they must not change.
type step int

const (
	stepBegin step = iota
	stepHold
	stepSaveOffsets
	stepCut
	stepRelease
	// stepUpload is repeated until the result has a part.
	stepUpload
	// stepEnd may follow any step.
	stepEnd
)

// Step makes a broker take one step of a backup.
var Step = storetag.Method[StepArgs, StepResult]{Name: "backup-step", Permission: kmsg.ACLOperationClusterAction}

// StepArgs are the arguments of Step.
type StepArgs struct {
	Step    step   `json:"step"`
	Point   string `json:"point"`
	Attempt int    `json:"attempt"`
	// MetadataOffset is the offset up to which the broker must have applied the metadata.
	MetadataOffset kafka.Offset `json:"metadataOffset"`
}

// StepResult is the result of Step. It is empty except for the upload.
type StepResult struct {
	// Uploaded is the number of partitions that are completely in the store.
	Uploaded int `json:"uploaded,omitempty"`
	// Part is set when the upload has finished. The fields below it measure its content.
	Part       *restorepoint.Object `json:"part,omitempty"`
	Partitions int                  `json:"partitions,omitempty"`
	Bytes      int64                `json:"bytes,omitempty"`
	Groups     int                  `json:"groups,omitempty"`
}

// participant holds a broker's session. A broker takes part in one backup at a time.
type participant struct {
	// turn guards session, and is held during a step. It is not a mutex, because a step waits for other brokers.
	turn    *semaphore.Weighted
	session *session
}

// session is a broker's state for one attempt of a backup.
type session struct {
	*Service
	point   string
	attempt int
	// next is the step that the broker expects.
	next step
	// idle ends the session after sessionTimeout.
	idle *time.Timer

	groups []group.Saved
	hold   *txn.CommitHold
	cut    *tiering.Cut
	// image is the metadata that the broker had applied at the cut.
	image  *metadata.Image
	upload *upload
}

// upload is the background work of stepUpload.
type upload struct {
	cancel   context.CancelFunc
	uploaded atomic.Int64
	// done is closed when result and err are set.
	done   chan struct{}
	result StepResult
	err    error
}

// TakeStep implements Step. A failed step ends the broker's session.
func (s *Service) TakeStep(ctx context.Context, args StepArgs) (StepResult, error) {
	p := &s.participant
	if err := p.turn.Acquire(ctx, 1); err != nil {
		return StepResult{}, err
	}
	defer p.turn.Release(1)
	if args.Step == stepBegin {
		if err := p.beginLocked(s, args); err != nil {
			return StepResult{}, err
		}
	}
	current := p.session
	isCurrent := current != nil && current.point == args.Point && current.attempt == args.Attempt
	switch {
	case args.Step == stepEnd:
		if isCurrent {
			p.endLocked()
		}
		return StepResult{}, nil
	case !isCurrent || args.Step != current.next:
		return StepResult{}, errors.New("the broker has restarted or timed out during the backup")
	}
	result, err := current.take(ctx, args)
	if err != nil {
		p.endLocked()
		return StepResult{}, err
	}
	current.next = min(current.next+1, stepUpload)
	current.idle.Reset(sessionTimeout)
	return result, nil
}

// beginLocked starts a session. It replaces the session of an earlier attempt for the same point.
func (p *participant) beginLocked(s *Service, args StepArgs) error {
	if old := p.session; old != nil && (old.point != args.Point || old.attempt >= args.Attempt) {
		return fmt.Errorf("the backup %s is still running", old.point)
	}
	if !s.opts.Catalog.Announce(args.Point) {
		return kafka.Errorf(kerr.InvalidRequest, "The ID of the restore point is malformed.")
	}
	p.endLocked()
	started := &session{Service: s, point: args.Point, attempt: args.Attempt}
	started.idle = time.AfterFunc(sessionTimeout, func() { p.end(started) })
	p.session = started
	return nil
}

// end ends the current session if it is the given one, or if only is nil.
func (p *participant) end(only *session) {
	_ = p.turn.Acquire(context.Background(), 1) // It fails only if the context ends.
	defer p.turn.Release(1)
	if only == nil || p.session == only {
		p.endLocked()
	}
}

// endLocked releases everything that the session holds, if there is one.
func (p *participant) endLocked() {
	s := p.session
	if s == nil {
		return
	}
	p.session = nil
	s.idle.Stop()
	if s.hold != nil {
		s.hold.Release()
	}
	if s.upload != nil {
		s.upload.cancel()
		<-s.upload.done
	}
	if s.cut != nil {
		s.cut.Close()
	}
}

func (s *session) take(ctx context.Context, args StepArgs) (_ StepResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	switch args.Step {
	case stepBegin:
		if err = s.opts.Metadata.WaitOffset(ctx, args.MetadataOffset); err == nil {
			s.groups, err = s.opts.Groups.SaveShareOffsets(ctx)
		}
	case stepHold:
		ctx, cancel := context.WithTimeout(ctx, drainTimeout)
		defer cancel()
		s.hold, err = s.opts.Transactions.HoldCommits(ctx, holdLease)
	case stepSaveOffsets:
		var commits []group.Saved
		commits, err = s.opts.Groups.SaveCommits(ctx)
		s.groups = append(s.groups, commits...)
	case stepCut:
		s.image = s.opts.Replicas.Image()
		s.cut, err = s.opts.Tier.BeginCut()
	case stepRelease:
		if !s.hold.Release() {
			err = fmt.Errorf("the brokers needed more than %v to agree on the offsets", holdLease)
		}
	default:
		return s.pollUpload(ctx)
	}
	return StepResult{}, err
}

// pollUpload starts the upload unless it is running, and waits briefly for its result.
func (s *session) pollUpload(ctx context.Context) (StepResult, error) {
	if s.upload == nil {
		background, cancel := context.WithCancel(context.Background())
		u := &upload{cancel: cancel, done: make(chan struct{})}
		s.upload = u
		go func() {
			defer close(u.done)
			u.result, u.err = s.writePart(background, func(done, _ int) { u.uploaded.Store(int64(done)) })
		}()
	}
	select {
	case <-s.upload.done:
		return s.upload.result, s.upload.err
	case <-time.After(uploadPollTime):
		return StepResult{Uploaded: int(s.upload.uploaded.Load())}, nil
	case <-ctx.Done():
		return StepResult{}, ctx.Err()
	}
}

// writePart uploads the records below the cut, and then this broker's part of the point.
func (s *session) writePart(ctx context.Context, progress func(done, total int)) (result StepResult, err error) {
	var p part
	if p.schemas, err = s.copySchemas(ctx); err != nil {
		return result, err
	}
	uploaded, err := s.cut.Upload(ctx, progress)
	if err != nil {
		return result, err
	}
	tiered := coverageOf(s.image, s.opts.Config()).tiered
	if p.partitions, err = s.selectLed(tiered, uploaded); err != nil {
		return result, err
	}
	p.groups = onlyOffsetsOf(tiered, s.groups)
	object, err := s.opts.Catalog.Write(ctx, s.point, fmt.Sprintf("broker-%d.%d", s.opts.NodeID, s.attempt), p.encode())
	if err != nil {
		return result, err
	}
	result = StepResult{
		Part:       &object,
		Uploaded:   len(p.partitions),
		Partitions: len(p.partitions),
		Groups:     len(p.groups),
	}
	for _, partition := range p.partitions {
		for _, segment := range partition.Segments {
			result.Bytes += int64(segment.Size)
		}
	}
	return result, nil
}

// selectLed returns the uploaded partitions that this broker led at the cut. It fails if one of them is missing, for
// example because its log is offline.
func (s *session) selectLed(
	topics []*metadata.Topic, uploaded []tiering.CutPartition,
) (led []tiering.CutPartition, _ error) {
	byID := indexPartitions(uploaded)
	var missing []kafka.TopicPartition
	for _, t := range topics {
		for index, p := range t.Partitions() {
			switch cut, ok := byID[partitionID{t.ID, index}]; {
			case p.Leader != s.opts.NodeID:
			case ok && cut.LeaderEpoch == p.LeaderEpoch:
				led = append(led, cut)
			default:
				missing = append(missing, kafka.TopicPartition{Topic: t.Name, Partition: index})
			}
		}
	}
	return led, partitionsError("these partitions were not uploaded", missing)
}

func indexPartitions(partitions []tiering.CutPartition) map[partitionID]tiering.CutPartition {
	byID := make(map[partitionID]tiering.CutPartition, len(partitions))
	for _, p := range partitions {
		byID[partitionID{p.TopicID, p.Partition.Partition}] = p
	}
	return byID
}

// onlyOffsetsOf removes the offsets of all other topics from groups, and then the groups without offsets.
func onlyOffsetsOf(topics []*metadata.Topic, groups []group.Saved) []group.Saved {
	wanted := map[kafka.UUID]bool{}
	for _, t := range topics {
		wanted[t.ID] = true
	}
	for i, g := range groups {
		groups[i].Offsets = slices.DeleteFunc(g.Offsets, func(o group.SavedOffset) bool { return !wanted[o.TopicID] })
	}
	return slices.DeleteFunc(groups, func(g group.Saved) bool { return len(g.Offsets) == 0 })
}

// copySchemas reads the partitions of _schemas that this broker led at the cut. It reads up to the log end, because the
// high watermark of a new leader may be behind schemas that are in use.
func (s *session) copySchemas(ctx context.Context) (all []copiedPartition, _ error) {
	topic := s.image.Topic(kafka.SchemasTopic)
	if topic == nil {
		return nil, nil
	}
	log := replica.CoordinatorLog{Manager: s.opts.Replicas}
	for index, p := range topic.Partitions() {
		if p.Leader != s.opts.NodeID {
			continue
		}
		tp, copied := kafka.TopicPartition{Topic: topic.Name, Partition: index}, copiedPartition{partition: index}
		if _, err := log.Read(ctx, tp, copied.appendBatch); err != nil {
			return nil, fmt.Errorf("read %v: %w", tp, err)
		}
		all = append(all, copied)
	}
	return all, nil
}

func (p *copiedPartition) appendBatch(batch record.Batch) error {
	if batch.IsControl() {
		return nil
	}
	for r, err := range batch.Records(record.MaxStoredDecompressed) {
		if err != nil {
			return err
		}
		r = r.Clone()
		p.records = append(p.records, copiedRecord{batch.Timestamp(&r), r.Key, r.Value, r.Headers})
	}
	return nil
}
