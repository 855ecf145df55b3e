package share

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/share/sharepartition"
	"moldau.dev/moldau/broker/internal/share/sharestate"
	"moldau.dev/moldau/internal/kafka"
)

// partition is a share partition for one leader epoch, as long as a session has it or something is
// left to do. Its goroutine talks to the coordinator and lets locks expire; requests do the rest.
type partition struct {
	*Service
	key         sharestate.Key
	replica     *replica.Replica
	leaderEpoch kafka.LeaderEpoch
	// life has as its cause what clients are told when it has ended.
	life context.Context
	end  context.CancelCauseFunc
	work signal
	// waiting are the fetches that have found nothing.
	waiting queue

	// users counts the sessions that have it, tickets those that ever had. Service.mu guards both.
	users, tickets int
	// stateEpoch, storedStart and storedComplete are what the coordinator has. They are the goroutine's.
	stateEpoch, storedComplete int32
	storedStart                kafka.Offset

	// mu guards the fields below. Headers of batches are read under it: who comes next is to go on after them.
	mu sync.Mutex
	// core is nil until it is loaded.
	core      *sharepartition.Partition
	isolation replica.Isolation
	// confirmed is the last ticket that was given before the state was read.
	confirmed int
	// progress is closed, and replaced, when something is saved or the core is another.
	progress chan struct{}
	// alarm is when the goroutine looks at the locks; zero is never.
	alarm time.Time
	// burying says that dead letters are being written.
	burying  bool
	activity Activity
}

// use is a session's hold on a partition.
type use struct {
	p      *partition
	ticket int
}

// useLocked returns a hold on a share partition, which is loaded in the background.
func (s *Service) useLocked(key sharestate.Key, tp kafka.TopicPartition) (use, error) {
	r, epoch, err := s.led(key.TopicID, tp)
	if err != nil {
		return use{}, err
	}
	if s.stopped {
		return use{}, kerr.NotLeaderForPartition
	}
	p := s.partitions[key]
	if p != nil && p.leaderEpoch != epoch {
		p.end(kerr.NotLeaderForPartition)
	}
	if p == nil || p.life.Err() != nil {
		p = &partition{Service: s, key: key, replica: r, leaderEpoch: epoch, work: newSignal(), progress: make(chan struct{})}
		p.life, p.end = context.WithCancelCause(context.Background())
		s.partitions[key] = p
		s.tasks.Go(p.run)
	}
	p.users++
	p.tickets++
	p.work.raise()
	return use{p, p.tickets}, nil
}

func (u *use) dropLocked() {
	if u.p == nil {
		return
	}
	if u.p.users--; u.p.users == 0 {
		u.p.work.raise()
	}
	u.p = nil
}

// lock is for those who change the core: it brings that up to date with configuration and log.
func (p *partition) lock() {
	p.mu.Lock()
	if p.core != nil {
		p.core.Config, p.isolation = p.configuration()
		p.core.Trim(p.replica.Log().LogStartOffset())
	}
}

// unlock has what was decided saved.
func (p *partition) unlock() {
	if p.core != nil && !p.core.IsSaved(p.core.Version()) {
		p.work.raise()
	}
	p.mu.Unlock()
}

func (p *partition) configuration() (sharepartition.Config, replica.Isolation) {
	const deadLettersSince = 2 // KIP-1191
	g, isolation := p.opts.GroupConfig(p.key.Group), replica.ReadUncommitted
	if g.ShareIsolationLevel == "read_committed" {
		isolation = replica.ReadCommitted
	}
	return sharepartition.Config{
		LockDuration: g.ShareRecordLockDuration, DeliveryCountLimit: int16(g.ShareDeliveryCountLimit),
		MaxRecordLocks: g.SharePartitionMaxRecordLocks, RenewEnabled: g.ShareRenewAcknowledgeEnable,
		HasDeadLetterQueue: g.DeadLetterQueueTopicName != "" && p.opts.Replicas.Image().Feature(metadata.FeatureShareVersion) >= deadLettersSince,
	}, isolation
}

// offerLocked wakes a fetch if there is something to acquire.
func (p *partition) offerLocked() {
	if p.core == nil {
		return
	}
	if from, free := p.core.NextFetchOffset(); free && from < p.replica.ReadEnd(p.isolation) {
		p.waiting.wakeNext()
	}
}

func (p *partition) releaseAll(member string) {
	p.lock()
	defer p.unlock()
	if p.core != nil {
		p.activity.Released += int64(p.core.ReleaseAll(member))
	}
}

func (p *partition) run() {
	defer p.replica.OnHighWatermark(func(kafka.Offset) { p.waiting.wakeNext() })()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for p.life.Err() == nil {
		if err := p.step(timer); err != nil {
			p.end(err)
		}
		select {
		case <-p.work:
		case <-timer.C:
		case <-p.life.Done():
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
		if err := p.load(tickets); err != nil {
			return err
		}
	}
	if err := p.save(); err != nil {
		return err
	}
	if idle := p.plan(timer); idle && users == 0 {
		p.retire(tickets)
	}
	return nil
}

func (p *partition) usage() (users, tickets int) {
	p.Service.mu.Lock()
	defer p.Service.mu.Unlock()
	return p.users, p.tickets
}

// retire ends the partition unless a session has come since there were so many tickets.
func (p *partition) retire(tickets int) {
	p.Service.mu.Lock()
	defer p.Service.mu.Unlock()
	if p.tickets == tickets {
		p.end(kerr.NotLeaderForPartition)
	}
}

// save lets locks expire, and writes all that was decided since the last write.
func (p *partition) save() error {
	p.lock()
	p.activity.Expired += int64(p.core.Expire(time.Now()))
	version, update := p.core.Version(), p.core.Unsaved()
	saved := p.core.IsSaved(version)
	p.mu.Unlock()
	if saved {
		return nil
	}
	if _, err := p.persist(kmsg.WriteShareGroupState, update); err != nil {
		return err
	}
	p.storedStart, p.storedComplete = update.StartOffset, update.DeliveryCompleteCount
	p.mu.Lock()
	defer p.mu.Unlock()
	p.core.Saved(version)
	p.progressedLocked()
	p.offerLocked()
	return nil
}

func (p *partition) progressedLocked() {
	close(p.progress)
	p.progress = make(chan struct{})
}

// plan sets going what is left to do, or tells that there is nothing.
func (p *partition) plan(timer *time.Timer) (idle bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	core, summary := p.core, p.core.Summary()
	if now := time.Now(); !p.alarm.After(now) || summary.Acquired > 0 && summary.NextExpiry.Before(p.alarm) {
		if p.alarm = summary.NextExpiry; summary.Acquired > 0 {
			timer.Reset(p.alarm.Sub(now))
		}
	}
	if dead := core.Archiving(); len(dead) > 0 && !p.burying {
		p.burying = true
		p.tasks.Go(func() {
			p.bury(dead)
			p.mu.Lock()
			defer p.mu.Unlock()
			if p.burying = false; p.life.Err() == nil {
				core.Archive(dead)
			}
			p.work.raise()
		})
	}
	return summary.Acquired == 0 && summary.Archiving == 0 && core.IsSaved(core.Version())
}

// persist asks the coordinator until there is one that answers. The error is one for consumers.
func (p *partition) persist(api kmsg.Key, state sharestate.State) (sharestate.State, error) {
	return p.persistAs(p.leaderEpoch, api, state)
}

func (p *partition) persistAs(leaderEpoch kafka.LeaderEpoch, api kmsg.Key, state sharestate.State) (sharestate.State, error) {
	state.StateEpoch, state.LeaderEpoch = p.stateEpoch, leaderEpoch
	for {
		a := p.persister.ask(p.life, sharestate.Request{API: api, Key: p.key, State: state})[0]
		switch {
		case a.err == nil, errors.Is(a.err, kerr.UnknownTopicOrPartition) && !p.persister.passing(p.key, a.err):
			return a.State, a.err
		case p.life.Err() != nil, errors.Is(a.err, kerr.FencedLeaderEpoch), errors.Is(a.err, kerr.FencedStateEpoch):
			return a.State, kerr.NotLeaderForPartition
		case !errors.Is(a.err, kerr.InvalidRequest):
			p.opts.Logger.Warn("The state of a share partition cannot be read or written", "group", p.key.Group,
				"partition", p.replica.TopicPartition().String(), "error", a.err,
				"hint", "give "+kafka.ShareGroupStateTopic+" its leaders and min.insync.replicas, and brokers the right CLUSTER_ACTION")
		}
		if !p.persister.passing(p.key, a.err) {
			return a.State, kafka.Errorf(kerr.UnknownServerError, "%v", a.err) // Consumers give up at codes that they do not expect.
		}
		if users, tickets := p.usage(); users == 0 && p.core == nil {
			p.retire(tickets)
		}
	}
}
