package share

import (
	"errors"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharepartition"
	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// load reads the stored state from the coordinator. It rebuilds the in-memory state unless the stored state is the one
// that this partition last wrote.
func (p *partition) load(tickets int) error {
	startTime, core := time.Now(), p.core
	diverging, err := p.findDivergence()
	if err != nil {
		return err
	}
	stored, err := p.persist(kmsg.ReadShareGroupState, sharestate.State{})
	if err != nil {
		return err
	}
	settings, isolation := p.configuration()
	// Rebuild the in-memory state if the share coordinator's state differs from what this broker last wrote. Also
	// compare the end and the number of complete records, because a re-created group can have the same state epoch
	// and start offset as before.
	if core == nil || stored.StateEpoch != p.stateEpoch || stored.StartOffset != p.storedStart ||
		countComplete(stored) < p.storedComplete || stored.End() < p.storedEnd {
		p.stateEpoch = stored.StateEpoch
		switch end := min(diverging, p.replica.Log().LogEndOffset()); {
		case stored.StartOffset < 0:
			stored.StartOffset, err = p.chooseStartOffset()
		case stored.End() > end:
			stored, err = p.rewind(stored, end)
		}
		if err != nil {
			return err
		}
		core = sharepartition.New(time.Now(), settings, stored)
		p.storedStart = stored.StartOffset
		p.storedEnd = stored.End()
		p.storedComplete = countComplete(stored)
		p.Stats.LoadTime.Observe(time.Since(startTime))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.confirmed = tickets
	if core != p.core {
		p.core = core
		p.isolation = isolation
		p.activity = Activity{LoadedAt: time.Now()}
		p.notifyProgressLocked()
	}
	p.waiting.wakeAll()
	return nil
}

// countComplete returns the number of acknowledged or archived records in s. ReadShareGroupState does not return that
// number.
func countComplete(s sharestate.State) int32 { return s.Below(s.End()).DeliveryCompleteCount }

// findDivergence detects that the log was truncated below offsets that the stored share state refers to. It returns the
// truncation offset, or math.MaxInt64 if it detects no truncation.
//
// The check needs the leader epoch stored with the state. It must therefore run before this leader's first
// ReadShareGroupState request, which overwrites that epoch.
//
// The stored epoch does not always show when the state was written. An operator's offset reset stores epoch 0, so the
// check is skipped for that epoch. An Apache Kafka leader keeps storing the epoch of its first fetch, even after a
// reassignment has bumped the epoch. Any other old epoch therefore proves only that this leader did not write the
// state.
func (p *partition) findDivergence() (kafka.Offset, error) {
	const noDivergence = math.MaxInt64
	if p.core != nil {
		return noDivergence, nil
	}
	last, err := p.persist(kmsg.ReadShareGroupStateSummary, sharestate.State{})
	if err != nil || last.LeaderEpoch <= 0 || last.LeaderEpoch >= p.leaderEpoch {
		return noDivergence, err
	}
	// Read the state with the previous leader's epoch, so that the request is fenced if a newer leader has read the
	// state in the meantime.
	stored, err := p.persistAs(last.LeaderEpoch, kmsg.ReadShareGroupState, sharestate.State{})
	_, end := p.replica.Log().EndOffsetForEpoch(last.LeaderEpoch)
	_, epochStart := p.replica.Log().EndOffsetForEpoch(p.leaderEpoch - 1)
	switch {
	case err != nil || end < 0 || stored.End() <= end:
	case stored.End() > epochStart:
		return end, nil
	default:
		p.opts.Logger.Warn("A share group may have skipped records", "group", p.key.Group,
			"partition", p.replica.TopicPartition().String(), "from", int64(end), "to", int64(stored.End()),
			"hint", "no action is needed if Apache Kafka led the partition; "+
				"if its log lost records, reset the group to the offset in the from field")
	}
	return noDivergence, err
}

// rewind removes all offsets at or after end from the state, and then stores and returns it. It re-initializes the
// state, because an ordinary write cannot move it backwards. A crash between the steps causes records to be
// redelivered.
//
// Differs from Kafka: a share group rewinds to the offset at which an unclean election or a power failure truncated the
// log. Kafka skips the new records that reuse the lost offsets.
func (p *partition) rewind(stored sharestate.State, end kafka.Offset) (sharestate.State, error) {
	p.opts.Logger.Warn("Rewinding a share group that is ahead of the end of the log", "group", p.key.Group,
		"partition", p.replica.TopicPartition().String(), "from", int64(stored.End()), "to", int64(end),
		"hint", "unless the group was reset to that offset, the log has lost records; "+
			"see unclean.leader.election.enable and flush.messages")
	stored = stored.Below(end)
	for _, api := range []kmsg.Key{
		kmsg.InitializeShareGroupState, kmsg.ReadShareGroupState, kmsg.WriteShareGroupState,
	} {
		if _, err := p.persist(api, stored); err != nil {
			return stored, err
		}
	}
	return stored, nil
}

// chooseStartOffset resolves share.auto.offset.reset to a start offset, and then stores and returns that offset.
//
// Differs from Kafka: the start offset that share.auto.offset.reset selects is stored before any record is delivered.
// In Kafka the next leader selects it again, which skips records if the setting is latest. The group's offsets
// therefore include a partition from its first fetch on, where Kafka shows it after the first acknowledgement.
func (p *partition) chooseStartOffset() (start kafka.Offset, err error) {
	timestamps := []int64{replica.LatestTimestamp}
	switch reset, back, _ := config.ParseOffsetReset(p.opts.GroupConfig(p.key.Group).ShareAutoOffsetReset); reset {
	case config.ResetEarliest:
		timestamps[0] = replica.EarliestTimestamp
	case config.ResetByDuration: // Fall back to the latest offset if no record is recent enough.
		timestamps = append(timestamps, max(0, time.Now().Add(-back).UnixMilli()))
	}
	for _, timestamp := range timestamps {
		var found replica.OffsetResult
		retry(p.ctx, func() bool {
			found, err = p.opts.Replicas.ListRemoteOffset(p.ctx, p.replica.TopicPartition(),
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
