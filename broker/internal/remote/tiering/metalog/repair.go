package metalog

import (
	"context"
	"time"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/pause"
)

// A partition of the metadata topic can lose records in an unclean election. A broker that has read them may have
// removed records from its disk because of them, and other brokers would not know where those records are. That broker
// therefore writes its finished segments to the partition again. The Index ignores the records that it already has.
//
// Lost deletions are not repeated. A segment that was deleted has expired or been replaced, so a leader that still
// knows it deletes it again.

// runRepairs repairs the partitions in l.lost until ctx is done.
func (l *Log) runRepairs(ctx context.Context) {
	wasFailing := false
	for {
		select {
		case <-l.hasLost:
		case <-ctx.Done():
			return
		}
		for partition, ok := l.firstLost(); ok; partition, ok = l.firstLost() {
			err := l.repair(ctx, partition)
			if err != nil && !wasFailing && ctx.Err() == nil {
				l.opts.Logger.Warn("Cannot write lost remote log metadata again, retrying", "partition", partition,
					"error", err, "hint", "make the partition writable, and keep this broker running until then")
			}
			wasFailing = err != nil
			if wasFailing && pause.For(ctx, retries.Max) != nil {
				return
			}
		}
	}
}

func (l *Log) firstLost() (partition int32, ok bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.lost) == 0 {
		return 0, false
	}
	return l.lost[0], true
}

// repair writes the finished segments of the first partition in l.lost again, and removes it from that list.
func (l *Log) repair(ctx context.Context, partition int32) error {
	// Catch up first, or a segment that has been deleted since the loss would return.
	err := l.sync(ctx, func(partitions int) []int32 {
		if int(partition) >= partitions {
			return nil // The topic has been created again.
		}
		return []int32{partition}
	})
	if err != nil {
		return err
	}
	var affected []remotemeta.Partition
	l.Read(func(x *remotemeta.Index) {
		for p := range x.All() {
			if p.MetadataPartition(len(l.next)) == partition {
				affected = append(affected, p)
			}
		}
	})
	for _, p := range affected {
		var records []remotemeta.Record
		l.Read(func(x *remotemeta.Index) {
			for _, s := range x.Segments(p) {
				if s.State == remotemeta.CopyFinished {
					records = append(records, remotemeta.Finished(p, s, s.Broker, time.Now().UnixMilli())...)
				}
			}
		})
		if err := l.Append(ctx, records...); err != nil {
			return err
		}
	}
	l.opts.Logger.Info("Wrote the known remote segments again, after a loss of their metadata", "partition", partition)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lost = l.lost[1:]
	return nil
}
