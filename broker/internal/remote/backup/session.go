package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

const (
	// holdLease is the longest time for which one attempt of a backup delays transaction commits.
	holdLease = 3 * time.Second
	// drainTimeout limits the wait for the commits that are in flight when the hold begins.
	drainTimeout = holdLease / 2
	// sessionTimeout is the time without a step after which a broker assumes that the leading broker has died.
	// Until then the session blocks other backups, and holds the partitions of its cut. A live leader pauses for at
	// most holdLease plus stepTimeout.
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
var Step = rpc.Method[StepArgs, StepResult]{Name: "backup-step"}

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
	// Part is set when the upload has finished.
	Part *restorepoint.Object `json:"part,omitempty"`
}

// participant holds a broker's session. A broker takes part in one backup at a time.
type participant struct {
	// turn guards session, and is held during a step. It is not a mutex, because a step waits for other brokers.
	turn    *semaphore.Weighted
	session *session
}

// session is a broker's state for one attempt of a backup.
type session struct {
	service *Service
	point   string
	attempt int
	// next is the step that the broker expects.
	next step
	// idle ends the session after sessionTimeout.
	idle *time.Timer

	groups   []group.Saved
	prepared []preparedTxn
	hold     *txn.CommitHold
	cut      *tiering.Cut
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
	started := &session{service: s, point: args.Point, attempt: args.Attempt}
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
		if err = s.service.opts.Metadata.WaitOffset(ctx, args.MetadataOffset); err == nil {
			err = s.service.opts.Tier.PrepareUpload(ctx)
		}
		if err == nil {
			s.cut, err = s.service.opts.Tier.BeginCut()
		}
	case stepHold:
		ctx, cancel := context.WithTimeout(ctx, drainTimeout)
		defer cancel()
		s.hold, err = s.service.opts.Transactions.HoldCommits(ctx, holdLease)
	case stepSaveOffsets:
		commits, commitsErr := s.service.opts.Groups.SaveCommits(ctx)
		shares, sharesErr := s.service.opts.Groups.SaveShareOffsets(ctx)
		s.groups = append(shares, commits...)
		err = cmp.Or(commitsErr, sharesErr)
	case stepCut:
		s.image = s.service.opts.Replicas.Image()
		if err = s.cut.FixEnds(); err == nil {
			err = s.listPrepared(ctx)
		}
	case stepRelease:
		if !s.hold.Release() {
			err = fmt.Errorf("the brokers needed more than %v to agree on the offsets", holdLease)
		}
	default:
		return s.pollUpload(ctx)
	}
	return StepResult{}, err
}

// listPrepared notes the open transactions with two-phase commit. A restore aborts them although their applications may
// have decided to commit, so it must name them. None of them can commit during the hold.
func (s *session) listPrepared(ctx context.Context) error {
	listing, err := s.service.opts.Transactions.List(ctx, func(t *txnstate.Transaction) bool {
		return t.State == txnstate.Ongoing && t.IsTwoPhase()
	})
	for _, r := range listing.Records {
		s.prepared = append(s.prepared, preparedTxn{r.TransactionalID, r.Producer})
	}
	return err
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
	p := part{groups: s.groups, prepared: s.prepared}
	if p.schemas, err = s.copySchemas(ctx); err != nil {
		return result, err
	}
	if p.partitions, err = s.cut.Upload(ctx, progress); err != nil {
		return result, err
	}
	name := fmt.Sprintf("broker-%d.%d", s.service.opts.NodeID, s.attempt)
	object, err := s.service.writeObject(ctx, s.point, name, p.encode())
	if err != nil {
		return result, err
	}
	return StepResult{Part: &object, Uploaded: len(p.partitions)}, nil
}

// copySchemas reads the partitions of _schemas that this broker led at the cut. It reads up to the log end, because the
// high watermark of a new leader may be behind schemas that are in use.
func (s *session) copySchemas(ctx context.Context) (all []copiedPartition, err error) {
	topic := s.image.Topic(kafka.SchemasTopic)
	if topic == nil {
		return nil, nil
	}
	log := replica.CoordinatorLog{Replicas: s.service.opts.Replicas}
	for index, p := range topic.Partitions() {
		if p.Leader != s.service.opts.NodeID {
			continue
		}
		tp, copied := kafka.TopicPartition{Topic: topic.Name, Partition: index}, copiedPartition{partition: index}
		if copied.end, err = log.Read(ctx, tp, copied.appendBatch); err != nil {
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
