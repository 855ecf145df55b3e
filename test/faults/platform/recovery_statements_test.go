//go:build e2e

package platform

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// maxLagAge is the age that the evidence for a lag may have, as documented in docs/reference/mirrors.md.
const maxLagAge = 6 * time.Second

type partitionOffsets = map[kafka.TopicPartition]int64

// watch checks the lag, and sometimes a drill, until the current fault ends within the given time.
func (r *recovery) watch(beforeEnd time.Duration) {
	for isDrilled := r.random.IntN(2) == 0; r.fault != nil && time.Until(r.fault.until) > beforeEnd; {
		r.describe(r.ctx)
		if !isDrilled && r.fault != nil && time.Until(r.fault.until) < 3*time.Second {
			isDrilled = true
			_ = r.drill(r.ctx) // The drill may fail during a fault, but it must be right.
		}
		time.Sleep(500 * time.Millisecond)
	}
}

// describe returns the status of the mirror, or nil. It checks each lag that is not unknown.
func (r *recovery) describe(ctx context.Context) *mirrortag.Mirror {
	m, res := new(mirrortag.Mirror), r.runMirrors(ctx, "describe --partitions "+r.active.name, r.attemptTimeout)
	if !res.decode(m) {
		return nil
	}
	known := map[kafka.TopicPartition]mirrortag.Partition{}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			if p.Lag != mirrortag.UnknownLag {
				known[kafka.TopicPartition{Topic: t.Name, Partition: p.Partition}] = p
			} else if t.Lag != p.Lag || m.Lag != p.Lag {
				r.check("lag", fmt.Errorf("the lag of %s is unknown in a partition, but not in the sum", t.Name))
			}
		}
	}
	r.check("lag", r.ledger.currentViolations(func(e *entry) error {
		p, ok := known[e.tp]
		switch age := res.began.Sub(e.at) - maxLagAge; {
		case !ok || e.offset < p.End || age < 0:
		case e.offset >= p.End+p.Lag.Records || age.Milliseconds() > p.Lag.Ms:
			return fmt.Errorf("is missing, but the status at %s is %+v", res.began.Format("15:04:05.000"), p)
		}
		return nil
	}))
	return m
}

var errNeedsResync = errors.New("the drill has found a difference")

// drill runs a drill, and checks its statements about the lag and the source. It returns an error unless it passes.
func (r *recovery) drill(ctx context.Context) error {
	var checks []admin.DrillCheck
	res := r.runMirrors(ctx, "drill "+r.active.name, r.attemptTimeout)
	res.decode(&checks)
	for _, c := range checks {
		switch isPassed := c.Status == admin.StatusPassed; {
		case res.err == nil && !isPassed && c.Status != admin.StatusWarning:
			r.check("drill", fmt.Errorf("the exit code is 0, but the check %s is %s", c.Name, c.Status))
		case c.Name == "lag" && isPassed:
			r.check("drill lag", r.checkDrillLag(ctx, c.Summary, res.began))
		case c.Name == "source" && c.Status == admin.StatusFailed:
			err := fmt.Errorf("%w: %s", errNeedsResync, c.Summary)
			if !r.mayDiffer {
				r.check("drill difference", err)
			}
			return err
		}
	}
	return res.err
}

// checkDrillLag compares a lag with the current ends of the standby, which can only be higher than during the drill.
func (r *recovery) checkDrillLag(ctx context.Context, summary string, began time.Time) error {
	var claimed, missing int
	ends, err := kadm.NewClient(r.standby.admin).ListEndOffsets(ctx, producedTopics...)
	if _, parseErr := fmt.Sscanf(summary, "%d record", &claimed); err != nil || parseErr != nil {
		return nil //nolint:nilerr // A node may be down, and a large number has separators.
	}
	err = r.ledger.currentViolations(func(e *entry) error {
		end, ok := ends.Lookup(e.tp.Topic, e.tp.Partition)
		if !ok || end.Err != nil || e.offset < end.Offset || began.Sub(e.at) < maxLagAge {
			return nil
		}
		missing++
		return fmt.Errorf("is missing, but the lag is %s", summary)
	})
	if missing <= claimed {
		return nil
	}
	return err
}

// awaitProtection waits until a drill passes, and checks that the standby is then a copy. Like an operator, it runs a
// resync if the drill reports a difference.
func (r *recovery) awaitProtection() {
	r.endFault()
	var began time.Time
	for {
		var err error
		r.await("a drill that passes", func(ctx context.Context) error {
			began = time.Now()
			if err = r.drill(ctx); errors.Is(err, errNeedsResync) {
				return nil
			}
			return err
		})
		if err == nil {
			break
		}
		r.logf("%v", err)
		r.follow("resync "+r.active.name, nil)
		r.mayDiffer = false
	}
	r.await("a copy of each record", func(ctx context.Context) error {
		if m := r.describe(ctx); m != nil && slices.ContainsFunc(m.Topics, isHalted) {
			return nil // The mirror has found the difference only while it was catching up.
		}
		records, err := r.standby.readSnapshot(ctx)
		if err != nil {
			return err
		}
		return r.ledger.checkCopy(records, began)
	})
	if m := r.describe(r.ctx); m != nil && slices.ContainsFunc(m.Topics, isHalted) {
		r.awaitProtection()
	}
	r.mayDiffer = false
}

func isHalted(t mirrortag.Topic) bool {
	return slices.ContainsFunc(t.Partitions, func(p mirrortag.Partition) bool { return p.Halt != "" })
}

// checkCopy returns an error unless the standby has the source's records from before a time at the same offsets, and no
// others.
func (l *ledger) checkCopy(records snapshot, before time.Time) error {
	return l.currentViolations(func(e *entry) error {
		switch copies := records[e.id]; {
		case len(copies) > 1 || len(copies) == 1 && (copies[0].Offset != e.offset || *e.outcome == aborted):
			return fmt.Errorf("has a wrong copy at offset %d", copies[len(copies)-1].Offset)
		case len(copies) == 0 && *e.outcome == committed && e.at.Before(before) && !l.mayBeDeleted(e):
			return errors.New("has no copy")
		case hasOutlivedTombstone(e, records, before) && e.successor.term == l.term:
			return errors.New("has outlived its tombstone in the copy")
		}
		return nil
	})
}

func indexPartitions(topics []mirrortag.Outcome) map[kafka.TopicPartition]mirrortag.Partition {
	index := map[kafka.TopicPartition]mirrortag.Partition{}
	for _, t := range topics {
		for _, p := range t.Partitions {
			index[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p
		}
	}
	return index
}

// checkEnds checks the statement that no record from before a time is missing.
func (l *ledger) checkEnds(topics []mirrortag.Outcome, before time.Time) error {
	partitions := indexPartitions(topics)
	return l.currentViolations(func(e *entry) error {
		if p := partitions[e.tp]; e.at.Before(before) && e.offset >= p.End {
			return fmt.Errorf("is missing in %+v", p)
		}
		return nil
	})
}

// checkReport checks that the report of a failover accounts for each committed record that the standby lacks.
func (l *ledger) checkReport(report *admin.MirrorReport, records snapshot) error {
	partitions := indexPartitions(report.Topics)
	// These sets hold transactions and their producers.
	hasArrived, isReported := map[*outcome]bool{}, map[int64]bool{}
	abortedFrom := map[string]int64{}
	for _, t := range report.Topics {
		for _, txn := range t.Aborted {
			abortedFrom[fmt.Sprint(t.Topic, txn.Partition, txn.ProducerID)] = txn.FirstOffset
			isReported[txn.ProducerID] = isReported[txn.ProducerID] || len(txn.CommittedIn) > 0
		}
		for _, producer := range t.UncertainProducers {
			isReported[producer] = true
		}
	}
	l.locked(func() {
		for id := range records {
			hasArrived[l.entries[id].outcome] = true
		}
	})
	return l.currentViolations(func(e *entry) error {
		p := partitions[e.tp]
		first, isAborted := abortedFrom[fmt.Sprint(e.tp.Topic, e.tp.Partition, e.producerID)]
		switch {
		case e.offset >= p.End && e.at.UnixMilli() < p.CompleteAtMs:
			return fmt.Errorf("is missing, but older than the time in %+v", p)
		case len(records[e.id]) > 0 || *e.outcome != committed || l.mayBeDeleted(e):
		case e.offset < p.End && (!isAborted || e.offset < first):
			return fmt.Errorf("is missing, but before the end in %+v", p)
		case hasArrived[e.outcome] && !isReported[e.producerID]:
			return errors.New("is missing from a transaction that has arrived in part, without a warning")
		}
		return nil
	})
}

// checkPromotion checks that each committed record from before the last run of the command is in the copy or in the
// list of late records.
func (l *ledger) checkPromotion(report *admin.MirrorReport, began time.Time, records snapshot) error {
	return errors.Join(l.checkReport(report, records), l.currentViolations(func(e *entry) error {
		isLate := slices.ContainsFunc(report.Late, func(late admin.LateRecords) bool {
			return late.Topic == e.tp.Topic && late.Partition == e.tp.Partition
		})
		if len(records[e.id]) == 0 && *e.outcome == committed && e.at.Before(began) && !isLate && !l.mayBeDeleted(e) {
			return errors.New("is missing")
		}
		return nil
	}))
}

// checkCopiedOffsets checks the statement "The group offsets are from" of a report.
func (r *recovery) checkCopiedOffsets(report *admin.MirrorReport) {
	offsets := r.offsetsOf(r.standby, movingGroup)
	var err error
	r.ledger.locked(func() {
		for _, t := range report.Topics {
			for _, c := range r.ledger.commits {
				if c.tp.Topic == t.Topic && !t.OffsetsAhead && c.at.UnixMilli() < t.SyncedAtMs &&
					offsets[c.tp] < c.offset {
					err = fmt.Errorf("%v has the offset %d, although %d was committed at %s, before %s", c.tp,
						offsets[c.tp], c.offset, c.at.Format("15:04:05.000"), time.UnixMilli(t.SyncedAtMs))
				}
			}
		}
	})
	r.check("age of the offsets", err)
}

// checkLocalProgress checks that the mirror does not move a group back that runs only in the standby, while that group
// has no members.
func (r *recovery) checkLocalProgress() {
	s, group := r.standby, r.standby.localGroup()
	earlier := r.offsetsOf(s, group)
	r.await("new commits of "+group, func(context.Context) error {
		offsets := r.offsetsOf(s, group)
		for tp, offset := range earlier {
			if offsets[tp] <= offset {
				return fmt.Errorf("%v is still at %d", tp, offsets[tp])
			}
		}
		return nil
	})
	s.readers.stop()
	own, stoppedAt := r.offsetsOf(s, group), time.Now()
	r.await("the next copy of the offsets", func(ctx context.Context) error {
		if m := r.describe(ctx); m == nil || m.Sync.SyncedAtMs <= stoppedAt.UnixMilli() {
			return errors.New("they are older")
		}
		return nil
	})
	var err error
	for tp, offset := range r.offsetsOf(s, group) {
		if offset < own[tp] {
			err = fmt.Errorf("%s has gone back from %d to %d in %v", group, own[tp], offset, tp)
		}
	}
	r.check("local progress", err)
	r.startReaders(s)
}
