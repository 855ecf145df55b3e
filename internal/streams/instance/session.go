package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/streams/state"
	"moldau.dev/moldau/internal/streams/task"
)

const (
	// housekeepingInterval is how often a busy session advances its idle tasks and updates its report.
	housekeepingInterval = 100 * time.Millisecond
	// purgeInterval is how often processed records are deleted from repartition topics (repartition.purge.interval.ms).
	purgeInterval = 30 * time.Second
)

// session is one membership of a thread, with the tasks that it owns. All its methods run in the thread's goroutine.
type session struct {
	*thread
	// ctx ends when the session has failed, or when a shutdown takes too long.
	ctx context.Context
	// cluster is the session's own client, so that a new session never waits behind the requests of an old one.
	cluster  *cluster
	member   *member
	producer *producer
	fetcher  *fetcher
	buffer   *state.Buffer
	// background has the session's goroutines other than fetches.
	background sync.WaitGroup

	// tasks is in the order in which the tasks get their next turn.
	tasks []*ownedTask
	// isInternalOutput says for each topic that the session has written to whether it is an internal topic.
	isInternalOutput map[string]bool

	// commitTimer sets commitDue and signals commitSignal. The flag is cheap enough to be checked after every record.
	// The timer is nil while no commit is scheduled.
	commitTimer  *time.Timer
	commitDue    atomic.Bool
	commitSignal chan struct{}
	// stop ends when the session must commit and leave. untilCommit ends then too, and when commitTimer calls
	// interruptWait.
	stop, untilCommit context.Context
	interruptWait     context.CancelFunc

	housekeepingAt, purgeAt, committedAt, checkOutputsAt time.Time
	// busyAt is the time at which the session last had records. It is zero while the session counts as idle.
	busyAt time.Time
	// isAssigned and hasCommitted indicate that the session has had its first assignment and its first commit.
	isAssigned, hasCommitted bool
	// mustAnnounce indicates that a new task must commit before it processes records. See ownedTask.mustAnnounce.
	mustAnnounce bool
	// outputLoss, if not nil, ends the session after its next commit. See ownedTask.checkOutput.
	outputLoss error
}

// runSession joins the group and processes records. When stop ends, it commits and leaves the group.
func runSession(stop context.Context, t *thread) (err error) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(stop))
	defer cancel(nil)
	s := &session{
		thread: t, ctx: ctx, buffer: t.db.NewBuffer(), isInternalOutput: map[string]bool{},
		commitSignal: make(chan struct{}, 1), purgeAt: time.Now().Add(purgeInterval),
	}
	if s.cluster, err = newCluster(t.application(), t.clientOptions); err != nil {
		return err
	}
	defer s.cluster.client.Close()
	s.member, s.fetcher = newMember(t, s.cluster), newFetcher(s.cluster, t.scheduler)
	s.producer = newProducer(t, s.cluster, s.member)
	t.scheduler.addSession(1)
	defer t.scheduler.addSession(-1)
	defer s.markIdle()
	defer t.pace.EndTransaction(t.config.TransactionTimeout)
	s.background.Go(func() {
		select {
		case <-stop.Done():
			_ = pause.For(ctx, shutdownTimeout)
			cancel(errors.New("the last commit took too long"))
		case <-ctx.Done():
		}
	})

	if err = s.producer.init(stop); err == nil {
		err = t.deployment.join(stop, s.member)
	}
	if err == nil {
		s.background.Go(func() { cancel(s.member.run(ctx)) })
		if err = catchPanic(t.logger, func() error { return s.loop(stop) }); err != nil && !isFatal(err) {
			// The loss of the membership is the reason for other errors.
			err = s.producer.explain(cmp.Or(context.Cause(ctx), err))
		}
		err = cmp.Or(s.outputLoss, err) // The instance also stops if that commit has failed.
	}

	cancel(nil)
	s.background.Wait()
	s.fetcher.close()
	s.producer.close(ctx)
	for _, owned := range s.tasks {
		owned.close()
	}
	t.keepsMembership = stop.Err() == nil && !isFatal(err)
	if !t.keepsMembership {
		s.member.leave(ctx)
	}
	return err
}

// loop is the main loop of a thread. It never blocks while a task has records to process.
func (s *session) loop(stop context.Context) error {
	if s.config.Admit != nil {
		if err := s.config.Admit(stop); err != nil {
			return err
		}
	}
	s.committedAt, s.stop = time.Now(), stop
	s.untilCommit, s.interruptWait = context.WithCancel(stop)
	defer func() { s.interruptWait() }()
	defer s.cancelCommit()
	wakeUp := time.NewTimer(0)
	defer wakeUp.Stop()
	immediately := make(chan time.Time)
	close(immediately)
	for {
		busy, err := s.step()
		if err != nil {
			return err
		}
		var timeout <-chan time.Time = immediately
		if !busy {
			wakeUp.Reset(min(time.Until(s.housekeepingAt), s.fetcher.untilNextSend()))
			timeout = wakeUp.C
		}
		select {
		case result := <-s.fetcher.results:
			if result.size > 0 {
				s.markBusy()
			}
			err = s.fetcher.handle(result)
		case assigned := <-s.member.assignments:
			err = s.reassign(assigned)
		case <-s.commitSignal:
		case <-timeout:
		case <-stop.Done():
			defer s.warnAboutWaitingRecords()
			return s.commit()
		case <-s.ctx.Done():
			return context.Cause(s.ctx)
		}
		if err != nil {
			return err
		}
	}
}

// step does the work that is due. It reports whether it has processed records, in which case there may be more.
func (s *session) step() (busy bool, err error) {
	if now := time.Now(); !now.Before(s.housekeepingAt) {
		if err := s.keepHouse(now); err != nil {
			return false, err
		}
	}
	for _, owned := range s.tasks {
		if err := owned.runIfRestored(); err != nil {
			return false, err
		}
	}
	if err := s.fetcher.send(s.ctx); err != nil {
		return false, err
	}
	if s.mustAnnounce {
		s.mustAnnounce = false
		return true, s.commit()
	}
	if busy, err = s.process(); err != nil {
		return false, err
	}
	if s.mustCommit() {
		return true, s.commit()
	}
	if s.commitTimer == nil && slices.ContainsFunc(s.tasks, (*ownedTask).needsCommit) {
		s.scheduleCommit()
	}
	return busy, nil
}

// err returns the failure of a store or of an output record.
func (s *session) err() error {
	if err := s.buffer.Err(); err != nil {
		return s.shared.explainStateError(err)
	}
	return s.producer.err()
}

// commit makes the work of all tasks durable. The changelog records, the output and the offsets go into one
// transaction. Only after that has committed do the changes enter the state directory.
func (s *session) commit() error {
	defer s.pace.EndTransaction(s.config.TransactionTimeout)
	began := time.Now()
	s.cancelCommit()
	defer func() { s.committedAt = time.Now() }()
	if err := s.err(); err != nil {
		return err
	}
	var changed []*ownedTask
	offsets := map[topicPartition]task.Offset{}
	for _, owned := range s.tasks {
		if owned.needsCommit() {
			changed = append(changed, owned)
			for _, in := range owned.task.Inputs() {
				offsets[topicPartition{in.Topic, owned.id.partition}] = in.Offset()
			}
		}
	}
	if len(changed) == 0 {
		return nil
	}
	if err := s.logChanges(changed); err != nil {
		return err
	}
	marked, err := s.withMarks(changed, offsets)
	if err != nil {
		return err
	}
	if err := s.producer.commit(s.ctx, marked); err != nil {
		return explainMetadataSize(err, changed)
	}
	for _, owned := range changed {
		if err := owned.finishCommit(offsets); err != nil {
			return err
		}
	}
	s.hasCommitted = true
	s.publishStatus()
	s.metrics.commitLatency.WithLabelValues(s.number).Observe(float64(time.Since(began)) / float64(time.Millisecond))
	s.metrics.commits.WithLabelValues(s.number).Inc()
	return s.outputLoss
}

// logChanges produces the changelog records of a commit.
//
// A timer, an open window or a sorted record outlives the offset of its input, so only a changelog has it. Without
// transactions, its deletion must therefore wait until its effects are durable. The output is written first, then the
// state of the operators, and then the sort buffers.
func (s *session) logChanges(tasks []*ownedTask) error {
	for _, ofSortBuffers := range []bool{false, true} {
		if s.config.AtLeastOnce {
			if err := s.producer.flush(s.ctx); err != nil {
				return err
			}
		}
		for _, owned := range tasks {
			owned.logChanges(ofSortBuffers)
		}
	}
	return nil
}

// reassign closes the tasks that the member has lost, and adds the new ones. A task whose role changes is closed and
// opened again, which is cheap because its state stays on disk.
func (s *session) reassign(assigned assignment) error {
	s.isAssigned = true
	if maps.Equal(assigned, s.owned()) {
		s.report()
		return nil
	}
	if err := s.deployment.noteFirstTask(s.ctx, s.cluster); err != nil {
		return err
	}
	// The coordinator passes a task on as soon as the member no longer reports it.
	if err := s.commit(); err != nil {
		return err
	}
	s.tasks = slices.DeleteFunc(s.tasks, func(owned *ownedTask) bool {
		revoked := assigned[owned.id] != owned.role
		if revoked {
			owned.close()
		}
		return revoked
	})
	kept := s.owned()
	for _, id := range sorts.SortedKeysFunc(assigned, compareTaskIDs) {
		if kept[id] == 0 {
			s.tasks = append(s.tasks, newOwnedTask(s, id, assigned[id]))
		}
	}
	s.logger.Info("Received a new assignment", "active", describeTasks(assigned, active),
		"standby", describeTasks(assigned, standby), "warmup", describeTasks(assigned, warmup))
	s.report()
	s.housekeepingAt = time.Time{}
	return nil
}

// describeTasks returns the tasks of one role, such as 0_0,0_1,1_0.
func describeTasks(a assignment, r role) string {
	var names []string
	for _, ids := range a.list(r) {
		for _, partition := range ids.Partitions {
			names = append(names, fmt.Sprintf("%s_%d", ids.SubtopologyID, partition))
		}
	}
	return strings.Join(names, ",")
}

func (s *session) owned() assignment {
	owned := make(assignment, len(s.tasks))
	for _, t := range s.tasks {
		owned[t.id] = t.role
	}
	return owned
}

func (s *session) report() {
	r := report{owned: s.owned(), changelogEnds: map[taskID]int64{}, time: time.Now()}
	for _, owned := range s.tasks {
		for _, store := range owned.stores {
			if store.cursors != nil {
				r.changelogEnds[owned.id] += store.ends[0]
			}
		}
	}
	s.member.setReport(r)
	s.publishStatus()
}

func (s *session) keepHouse(now time.Time) error {
	s.adjustShares(now)
	if err := s.startWaitingTasks(); err != nil {
		return err
	}
	if err := s.checkOutputs(now); err != nil {
		return err
	}
	for _, owned := range s.tasks {
		if err := owned.align(); err != nil {
			return err
		}
		owned.renewOffsets(now)
		owned.showProgress(now)
	}
	s.report()
	if now.After(s.purgeAt) {
		s.purgeAt = now.Add(purgeInterval)
		s.purgeRepartitionTopics()
	}
	s.housekeepingAt = time.Now().Add(s.housekeepingDelay())
	return nil
}

// purgeRepartitionTopics deletes the committed records of repartition topics, which have no retention limit.
func (s *session) purgeRepartitionTopics() {
	var offsets kadm.Offsets
	for _, owned := range s.tasks {
		for _, topic := range owned.sources {
			if next := owned.committed[topic.Name].Next; topic.Repartition && next > owned.purged[topic.Name] {
				offsets.AddOffset(topic.Name, owned.id.partition, next, -1)
				owned.purged[topic.Name] = next
			}
		}
	}
	if len(offsets) == 0 {
		return
	}
	s.background.Go(func() {
		deleted, err := s.cluster.admin.DeleteRecords(s.ctx, offsets)
		if err = cmp.Or(err, deleted.Error()); isFatal(err) {
			s.warn("Processed records cannot be deleted from a repartition topic", "error", err,
				"hint", "allow the application to delete records from its own topics, or they grow without a limit")
		}
	})
}
