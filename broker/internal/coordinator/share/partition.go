package share

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/time/rate"

	"moldau.dev/moldau/broker/internal/base/wakeup"
	"moldau.dev/moldau/broker/internal/coordinator/share/sharepartition"
	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
)

// partition is a share partition for one leader epoch. It exists while a session uses it or it has unfinished work. Its
// goroutine communicates with the coordinator and expires record locks. All other work happens on request goroutines.
type partition struct {
	*Service
	key         sharestate.Key
	replica     *replica.Replica
	leaderEpoch kafka.LeaderEpoch
	// ctx is canceled when the partition stops. Its cause is the error that clients receive.
	ctx    context.Context
	cancel context.CancelCauseFunc
	work   wakeup.Signal
	// waiting holds the fetches that found no records.
	waiting waitQueue

	// users is the number of share sessions that use the partition. tickets counts the sessions that have ever used it,
	// and gives each new session a sequence number. Service.mu guards both fields.
	users, tickets int
	// stateEpoch, storedComplete, storedStart and storedEnd describe the state that the share coordinator has stored.
	// Only the partition's goroutine accesses them.
	stateEpoch, storedComplete int32
	storedStart, storedEnd     kafka.Offset
	skipLog                    rate.Sometimes
	// isDormant is set while the partition is loaded only for a back-off. Only the partition's goroutine accesses it.
	isDormant bool

	// mu guards the fields below. A fetch holds it while reading batch headers from the log, so that a concurrent fetch
	// starts after those batches.
	mu sync.Mutex
	// core is the state machine of the share partition. It is nil until the state has been loaded.
	core      *sharepartition.Partition
	isolation replica.Isolation
	// confirmed is the sequence number of the newest share session that is allowed to fetch. A newer session must wait
	// until the state has been read from the share coordinator again, because an operator may have reset the group's
	// offsets in the meantime.
	confirmed int
	// progress wakes requests that wait for their acknowledgements to be saved. It is closed and replaced whenever the
	// share partition's state is saved or reloaded.
	progress chan struct{}
	// nextExpiry is when the partition's goroutine next checks for the end of locks and back-offs. It is zero if no
	// check is scheduled.
	nextExpiry time.Time
	// dlqWriteInFlight is set while dead letters are being written.
	dlqWriteInFlight bool
	activity         Activity
}

// partitionRef is a share session's reference to a share partition. ticket is the session's sequence number in that
// partition (see partition.tickets).
type partitionRef struct {
	p      *partition
	ticket int
}

// referencePartitionLocked returns a new reference to a share partition, which is loaded in the background.
func (s *Service) referencePartitionLocked(key sharestate.Key, tp kafka.TopicPartition) (partitionRef, error) {
	r, epoch, err := s.leaderReplica(key.TopicID, tp)
	if err != nil {
		return partitionRef{}, err
	}
	if s.stopped {
		return partitionRef{}, kerr.NotLeaderForPartition
	}
	p := s.partitions[key]
	if p != nil && p.leaderEpoch != epoch {
		p.cancel(kerr.NotLeaderForPartition)
	}
	if p == nil || p.ctx.Err() != nil {
		p = &partition{
			Service:     s,
			key:         key,
			replica:     r,
			leaderEpoch: epoch,
			work:        wakeup.NewSignal(),
			progress:    make(chan struct{}),
			skipLog:     rate.Sometimes{Interval: time.Minute},
		}
		p.ctx, p.cancel = context.WithCancelCause(context.Background())
		s.partitions[key] = p
		s.tasks.Go(p.run)
	}
	p.users++
	p.tickets++
	p.work.Notify()
	return partitionRef{p, p.tickets}, nil
}

func (u *partitionRef) dropLocked() {
	if u.p == nil {
		return
	}
	u.p.users--
	if u.p.users == 0 {
		u.p.work.Notify()
	}
	u.p = nil
}

// lock locks the share partition before a change to its state, and refreshes its group configuration and log start
// offset.
func (p *partition) lock() {
	p.mu.Lock()
	if p.core != nil {
		hadBackoff := p.core.Config.HasBackoff()
		p.core.Config, p.isolation = p.configuration()
		if hadBackoff && !p.core.Config.HasBackoff() {
			p.work.Notify()
		}
		p.core.Trim(p.replica.Log().LogStartOffset())
	}
}

// unlock unlocks the partition and wakes its goroutine if there are unsaved changes.
func (p *partition) unlock() {
	if p.core != nil && !p.core.IsSaved(p.core.Version()) {
		p.work.Notify()
	}
	p.mu.Unlock()
}

func (p *partition) configuration() (sharepartition.Config, replica.Isolation) {
	const minDLQShareVersion = 2 // Dead-letter queues (KIP-1191) require share.version 2.
	g := p.opts.GroupConfig(p.key.Group)
	return sharepartition.Config{
		LockDuration: g.ShareRecordLockDuration, DeliveryCountLimit: int16(g.ShareDeliveryCountLimit),
		MaxRecordLocks: g.SharePartitionMaxRecordLocks, RenewEnabled: g.ShareRenewAcknowledgeEnable,
		HasDeadLetterQueue: g.DeadLetterQueueTopicName != "" &&
			p.opts.Replicas.Image().Feature(metadata.FeatureShareVersion) >= minDLQShareVersion,
		Queue: g.Queue,
	}, p.Isolation(p.key.Group)
}

// wakeWaiterLocked wakes a waiting fetch if records are available.
func (p *partition) wakeWaiterLocked() {
	if p.core == nil {
		return
	}
	if from, free := p.core.NextFetchOffset(); free && from < p.replica.ReadEnd(p.isolation) {
		p.waiting.wakeNext()
	}
}

func (p *partition) releaseAll(member string, orderly bool) {
	p.lock()
	defer p.unlock()
	if p.core != nil {
		p.activity.Released += int64(p.core.ReleaseAll(time.Now(), member, orderly))
	}
}

func (p *partition) run() {
	defer p.replica.OnHighWatermark(func(kafka.Offset) { p.waiting.wakeNext() })()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for p.ctx.Err() == nil {
		if err := p.step(timer); err != nil {
			p.cancel(err)
		}
		select {
		case <-p.work:
		case <-timer.C:
		case <-p.ctx.Done():
		}
	}
	p.waiting.wakeAll()
	p.Service.mu.Lock()
	defer p.Service.mu.Unlock()
	if p.partitions[p.key] == p {
		delete(p.partitions, p.key)
	}
}

func (p *partition) step(timer *time.Timer) error {
	users, tickets := p.usage()
	if tickets > p.confirmed {
		p.isDormant = false
		if err := p.load(tickets); err != nil {
			return err
		}
	}
	if err := p.save(); err != nil {
		return err
	}
	idle, hasDeadline := p.scheduleWork(timer)
	p.isDormant = idle && users == 0
	if p.isDormant && !hasDeadline {
		p.stopIfUnused(tickets)
	}
	return nil
}

func (p *partition) usage() (users, tickets int) {
	p.Service.mu.Lock()
	defer p.Service.mu.Unlock()
	return p.users, p.tickets
}

// stopIfUnused stops an idle share partition, unless a new share session has started to use it in the meantime. tickets
// is the session counter p.tickets as the caller last read it.
func (p *partition) stopIfUnused(tickets int) {
	p.Service.mu.Lock()
	defer p.Service.mu.Unlock()
	if p.tickets == tickets {
		p.cancel(kerr.NotLeaderForPartition)
	}
}

// save ends the locks and back-offs that are due, and writes all unsaved changes to the coordinator.
func (p *partition) save() error {
	p.lock()
	p.activity.Expired += int64(p.core.Expire(time.Now()))
	if p.core.EndBackoffs(time.Now()) {
		p.wakeWaiterLocked()
	}
	version, update, skips := p.core.Version(), p.core.Unsaved(), p.core.TakeSkips()
	saved := p.core.IsSaved(version)
	p.mu.Unlock()
	if saved {
		return nil
	}
	if p.isDormant {
		// The group may have been re-created with the same state epoch, and would inherit the start offset. The changes
		// follow from the log and the settings, so the next load makes them again.
		p.stopIfUnused(p.confirmed)
		return nil
	}
	if _, err := p.persist(kmsg.WriteShareGroupState, update); err != nil {
		return err
	}
	p.reportSkips(skips)
	p.storedStart = update.StartOffset
	p.storedEnd = max(p.storedEnd, update.End())
	p.storedComplete = update.DeliveryCompleteCount
	p.mu.Lock()
	defer p.mu.Unlock()
	p.core.MarkSaved(version)
	p.notifyProgressLocked()
	p.wakeWaiterLocked()
	return nil
}

func (p *partition) notifyProgressLocked() {
	close(p.progress)
	p.progress = make(chan struct{})
}

// scheduleWork sets the timer for the next end of a lock or a back-off, and starts any pending write to the
// dead-letter queue. It reports whether the partition is idle, and whether it has a deadline. An idle partition stays
// loaded during a back-off, because the stored end of the back-off depends on the wall clock.
func (p *partition) scheduleWork(timer *time.Timer) (idle, hasDeadline bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	core, summary := p.core, p.core.Summary()
	hasDeadline = !summary.NextExpiry.IsZero()
	expiresSooner := hasDeadline && summary.NextExpiry.Before(p.nextExpiry)
	if now := time.Now(); !p.nextExpiry.After(now) || expiresSooner {
		p.nextExpiry = summary.NextExpiry
		if hasDeadline {
			timer.Reset(p.nextExpiry.Sub(now))
		}
	}
	if dead := core.Archiving(); len(dead) > 0 && !p.dlqWriteInFlight {
		p.dlqWriteInFlight = true
		p.tasks.Go(func() {
			p.writeToDLQ(dead)
			p.mu.Lock()
			defer p.mu.Unlock()
			p.dlqWriteInFlight = false
			if p.ctx.Err() == nil {
				core.Archive(dead)
			}
			p.work.Notify()
		})
	}
	return summary.Acquired == 0 && summary.Archiving == 0 && core.IsSaved(core.Version()), hasDeadline
}

// persist sends a request to the share coordinator and retries while the coordinator is unavailable. The returned error
// is suitable for consumers.
func (p *partition) persist(api kmsg.Key, state sharestate.State) (sharestate.State, error) {
	return p.persistAs(p.leaderEpoch, api, state)
}

func (p *partition) persistAs(
	leaderEpoch kafka.LeaderEpoch, api kmsg.Key, state sharestate.State,
) (sharestate.State, error) {
	state.StateEpoch = p.stateEpoch
	state.LeaderEpoch = leaderEpoch
	for {
		a := p.persister.execute(p.ctx, sharestate.Request{API: api, Key: p.key, State: state})[0]
		switch {
		case a.err == nil, errors.Is(a.err, kerr.UnknownTopicOrPartition) && !p.persister.isTransient(p.key, a.err):
			return a.State, a.err
		case p.ctx.Err() != nil, errors.Is(a.err, kerr.FencedLeaderEpoch), errors.Is(a.err, kerr.FencedStateEpoch):
			return a.State, kerr.NotLeaderForPartition
		case !errors.Is(a.err, kerr.InvalidRequest):
			p.opts.Logger.Warn("Could not read or write the state of a share partition", "group", p.key.Group,
				"partition", p.replica.TopicPartition().String(), "error", a.err,
				"hint", "make sure that "+kafka.ShareGroupStateTopic+" has leaders and min.insync.replicas in-sync "+
					"replicas, and that brokers have the CLUSTER_ACTION permission")
		}
		if !p.persister.isTransient(p.key, a.err) {
			// Report a permanent share coordinator error as UNKNOWN_SERVER_ERROR, because consumers treat unexpected
			// error codes as fatal.
			return a.State, kafka.Errorf(kerr.UnknownServerError, "%v", a.err)
		}
		if users, tickets := p.usage(); users == 0 && p.core == nil {
			p.stopIfUnused(tickets)
		}
	}
}
