package mirror

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Compaction keeps the first batch of each leader epoch as an empty batch, a placeholder, so that a replica that copies
// the log records the right start of the epoch. A mirror fetches as a consumer, and does not get the placeholders.
//
// That matters for the epoch of a failover. The cluster that has failed can have its own records from that offset on.
// If it later failed back to a copy in which the epoch begins too late, these records would count as common, and would
// not be saved. A mirror therefore asks its source where such an epoch begins, and writes the placeholder itself.

var errFindingFailover = errors.New("looking up the offset at which the source has failed over")

// isFailover reports whether a failover or a restore lies between two leader epochs.
func isFailover(before, after kafka.LeaderEpoch) bool { return after > lastEpochBeforeFailover(before) }

// lastEpochBeforeFailover returns an epoch that elections do not pass, but that a failover does.
func lastEpochBeforeFailover(epoch kafka.LeaderEpoch) kafka.LeaderEpoch {
	return epoch + kafka.RestoreEpochGap/2 - 1
}

// hiddenFailover describes a failover in the hole that follows the local log. The zero value means that there is none.
type hiddenFailover struct {
	// lastEpoch is a result of lastEpochBeforeFailover.
	lastEpoch kafka.LeaderEpoch
	// start is the offset at which the source's next epoch begins, or -1 if the source does not tell. It is valid if
	// isKnown is true.
	start   kafka.Offset
	isKnown bool
}

// hidesFailover reports whether a failover may lie in a hole between a batch and a log with the given end and epoch.
func hidesFailover(end kafka.Offset, epoch kafka.LeaderEpoch, b record.Batch) bool {
	return b.BaseOffset() > end && isFailover(epoch, b.LeaderEpoch())
}

// placeholderBefore returns the placeholder that must be appended together with a batch, or nil. If it returns
// errFindingFailover, the next comparison looks up the missing offset.
func (t *task) placeholderBefore(b record.Batch) (record.Batch, error) {
	log := t.replica.Log()
	end, epoch := log.LogEndOffset(), max(log.LastEpoch(), 0)
	if !hidesFailover(end, epoch, b) {
		return nil, nil
	}
	found := t.failover
	if wanted := lastEpochBeforeFailover(epoch); !found.isKnown || found.lastEpoch != wanted {
		t.failover = hiddenFailover{lastEpoch: wanted}
		return nil, errFindingFailover
	}
	t.failover = hiddenFailover{}
	start := max(found.start, end)
	if found.start < 0 || start >= b.BaseOffset() {
		return nil, nil
	}
	o := record.NewOptions(start)
	o.LeaderEpoch = b.LeaderEpoch()
	builder := record.NewBuilder(o)
	builder.SetLastOffset(start)
	builder.SetMaxTimestamp(b.MaxTimestamp())
	return builder.Build(), nil
}

// findFailovers completes the field failover of the probes that have one.
func (l leader) findFailovers(ctx context.Context, probes []*probe) {
	probes = selectProbes(probes, func(p *probe) bool { return p.failover != hiddenFailover{} })
	for _, p := range probes {
		p.failover.start = kafka.UnknownOffset
		p.failover.isKnown = true
	}
	l.lookUpEpochs(ctx, probes, func(p *probe) kafka.LeaderEpoch { return p.failover.lastEpoch },
		func(p *probe, got *kmsg.OffsetForLeaderEpochResponseTopicPartition) {
			p.err = sourceError(got.ErrorCode)
			if p.err == nil {
				p.failover.start = kafka.Offset(got.EndOffset)
			}
		})
}
