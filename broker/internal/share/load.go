package share

import (
	"errors"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/share/sharepartition"
	"moldau.dev/moldau/broker/internal/share/sharestate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// load reads the stored state, and begins from it unless it is what this partition has written.
func (p *partition) load(tickets int) error {
	begun, core := time.Now(), p.core
	diverging, err := p.divergence()
	if err != nil {
		return err
	}
	stored, err := p.persist(kmsg.ReadShareGroupState, sharestate.State{})
	if err != nil {
		return err
	}
	settings, isolation := p.configuration()
	// A group that was deleted and made again can have the state epoch and the start offset of the one before.
	if core == nil || stored.StateEpoch != p.stateEpoch || stored.StartOffset != p.storedStart || countComplete(stored) < p.storedComplete {
		p.stateEpoch = stored.StateEpoch
		switch end := min(diverging, p.replica.Log().LogEndOffset()); {
		case stored.StartOffset < 0:
			stored.StartOffset, err = p.chooseStart()
		case stored.End() > end:
			stored, err = p.rewind(stored, end)
		}
		if err != nil {
			return err
		}
		core, p.storedStart, p.storedComplete = sharepartition.New(settings, stored), stored.StartOffset, countComplete(stored)
		p.Stats.LoadTime.Observe(time.Since(begun))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.confirmed = tickets; core != p.core {
		p.core, p.isolation, p.activity = core, isolation, Activity{LoadedAt: time.Now()}
		p.progressedLocked()
	}
	p.waiting.wakeAll()
	return nil
}

// countComplete goes by the batches: ReadShareGroupState does not tell the number.
func countComplete(s sharestate.State) int32 { return s.Below(s.End()).DeliveryCompleteCount }

// divergence returns the offset from which the stored state is about records that the log has lost, and
// may have replaced since. That takes the epoch of the leader who wrote it, which this one's first
// read overwrites. Epoch 0 tells nothing: an operator's reset has it, too. Nor does another tell more than
// that it was not this leader: a broker of Apache Kafka writes the epoch of its first fetch for as long as
// it leads, also after a reassignment has raised that.
func (p *partition) divergence() (kafka.Offset, error) {
	const nowhere = math.MaxInt64
	if p.core != nil {
		return nowhere, nil
	}
	last, err := p.persist(kmsg.ReadShareGroupStateSummary, sharestate.State{})
	if err != nil || last.LeaderEpoch <= 0 || last.LeaderEpoch >= p.leaderEpoch {
		return nowhere, err
	}
	// In that leader's name, so that it is fenced if another has come between.
	stored, err := p.persistAs(last.LeaderEpoch, kmsg.ReadShareGroupState, sharestate.State{})
	_, end := p.replica.Log().EndOffsetForEpoch(last.LeaderEpoch)
	_, begun := p.replica.Log().EndOffsetForEpoch(p.leaderEpoch - 1)
	switch {
	case err != nil || end < 0 || stored.End() <= end:
	case stored.End() > begun:
		return end, nil
	default:
		p.opts.Logger.Warn("A share group may have passed over records", "group", p.key.Group,
			"partition", p.replica.TopicPartition().String(), "from", int64(end), "to", int64(stored.End()),
			"hint", "none if Apache Kafka has led the partition; if its log has lost records, reset the group to the offset in from")
	}
	return nowhere, err
}

// rewind stores and gives the state without what it says of the offsets from end on. Only an
// initialization takes anything back; after a crash in the middle, records come again.
//
// Differs from Kafka: a share group goes back to where an unclean election or a power failure has cut
// the log. There it skips the records that take the offsets of the lost ones.
func (p *partition) rewind(stored sharestate.State, end kafka.Offset) (sharestate.State, error) {
	p.opts.Logger.Warn("A share group is ahead of the log, and goes back", "group", p.key.Group,
		"partition", p.replica.TopicPartition().String(), "from", int64(stored.End()), "to", int64(end),
		"hint", "unless it was reset to there, the log has lost records: see unclean.leader.election.enable and flush.messages")
	stored = stored.Below(end)
	for _, api := range []kmsg.Key{kmsg.InitializeShareGroupState, kmsg.ReadShareGroupState, kmsg.WriteShareGroupState} {
		if _, err := p.persist(api, stored); err != nil {
			return stored, err
		}
	}
	return stored, nil
}

// chooseStart stores and gives the offset that share.auto.offset.reset means now.
//
// Differs from Kafka: where share.auto.offset.reset has a share partition begin is stored before
// anything is delivered. There the next leader chooses again, and with latest skips records.
func (p *partition) chooseStart() (start kafka.Offset, err error) {
	timestamps := []int64{replica.LatestTimestamp}
	switch reset, back, _ := config.ParseOffsetReset(p.opts.GroupConfig(p.key.Group).ShareAutoOffsetReset); reset {
	case config.ResetEarliest:
		timestamps[0] = replica.EarliestTimestamp
	case config.ResetByDuration: // The latest stands if no record is that young.
		timestamps = append(timestamps, max(0, time.Now().Add(-back).UnixMilli()))
	}
	for _, timestamp := range timestamps {
		var found replica.OffsetAnswer
		retry(p.life, func() bool {
			found, err = p.opts.Replicas.ListOffset(p.replica.TopicPartition(),
				replica.OffsetQuery{Timestamp: timestamp, CurrentLeaderEpoch: p.leaderEpoch, Replica: kafka.NoNode})
			return !errors.Is(err, kerr.OffsetNotAvailable)
		})
		if err != nil {
			return 0, err
		}
		if found.Offset >= 0 {
			start = found.Offset
		}
	}
	_, err = p.persist(kmsg.WriteShareGroupState, sharestate.State{StartOffset: start})
	return start, err
}
