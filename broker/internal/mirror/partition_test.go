package mirror

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/record"
)

func responseWith(batches ...record.Batch) *kmsg.FetchResponseTopicPartition {
	got := kmsg.NewFetchResponseTopicPartition()
	got.RecordBatches = slices.Concat(batches...)
	return &got
}

func TestOnlyBatchesThatContinueTheLogAreAppended(t *testing.T) {
	next := batchAt(1, 3, "a")
	damaged := batchAt(2, 3, "a")
	damaged[16] = 1 // This is the magic byte.
	// The log has offset 0 in epoch 3.
	for name, test := range map[string]struct {
		second    record.Batch
		end       kafka.Offset
		lastEpoch kafka.LeaderEpoch
		want      mirrortag.Halt
	}{
		"the same epoch":              {batchAt(2, 3, "a"), 3, 3, ""},
		"just below the local epoch":  {batchAt(2, localEpoch-1, "a"), 3, localEpoch - 1, ""},
		"the local epoch":             {batchAt(2, localEpoch, "a"), 2, 3, retried},
		"above the local epoch":       {batchAt(2, localEpoch+1, "a"), 2, 3, retried},
		"a lower epoch":               {batchAt(2, 2, "a"), 2, 3, retried},
		"no epoch":                    {batchAt(2, kafka.NoLeaderEpoch, "a"), 3, 3, ""},
		"an incomplete batch":         {batchAt(2, 3, "a")[:record.HeaderSize], 2, 3, ""},
		"an old format":               {damaged, 2, 3, retried},
		"an implausible offset":       {batchAt(maxOffset+1, 3, "a"), 2, 3, retried},
		"a hole before the batch":     {batchAt(3, 3, "a"), 2, 3, retried},
		"a hole in the batch":         {batchAt(2, 3, "", "a"), 2, 3, retried},
		"more than one append's size": {batchAt(2, 3, strings.Repeat("a", appendBytes)), 3, 3, ""},
	} {
		task := newTask(t, nil, 3)
		task.watchSettings(time.Now())
		err := task.apply(responseWith(next, test.second), nil)
		log := task.replica.Log()
		if haltOf(err) != test.want || log.LogEndOffset() != test.end || log.LastEpoch() != test.lastEpoch {
			t.Errorf("%s: the log ends at %d in epoch %d, with the error %v",
				name, log.LogEndOffset(), log.LastEpoch(), err)
		}
	}
}

func TestFailedResponseAppendsNothing(t *testing.T) {
	task := newTask(t, nil, 3)
	failed := responseWith(batchAt(1, 3, "a"))
	failed.ErrorCode = kerr.FencedLeaderEpoch.Code
	diverged := responseWith(batchAt(1, 3, "a"))
	diverged.DivergingEpoch.EndOffset = 0
	for got, want := range map[*kmsg.FetchResponseTopicPartition]mirrortag.Halt{
		failed: retried, diverged: mirrortag.Diverged,
	} {
		if err := task.apply(got, nil); haltOf(err) != want || task.replica.Log().LogEndOffset() != 1 {
			t.Errorf("got the error %v, want %q and no append", err, want)
		}
	}
}

func TestHolesAreAcceptedByAnEmptyLogOrOnRequest(t *testing.T) {
	empty := newTask(t, compacted)
	allowed := newTask(t, compacted, 3)
	allowed.worker.link.definition.Spec.AllowMissedDeletes = true
	for _, task := range []*task{empty, allowed} {
		task.durable.Halt = mirrortag.MissedDeletes
		err := task.apply(responseWith(batchAt(2, 3, "", "a")), nil)
		if err != nil || task.replica.Log().LogEndOffset() != 4 || task.durable.Halt != "" {
			t.Errorf("got the error %v and the state %+v", err, task.durable)
		}
	}
}

func TestLogPassesAHoleOnlyIfItHasHeldNoNeededTombstone(t *testing.T) {
	ago := func(seconds time.Duration) time.Time { return time.Now().Add(-seconds * time.Second) }
	// By default, the mirror was complete 30 s ago, and has watched the retention of 60 s for 100 s.
	for name, test := range map[string]struct {
		change func(*partition)
		want   mirrortag.Halt
	}{
		"a short lag":                 {func(*partition) {}, ""},
		"a lag of the retention":      {func(p *partition) { p.completeAt = ago(60) }, ""},
		"a longer lag":                {func(p *partition) { p.completeAt = ago(61) }, mirrortag.MissedDeletes},
		"a lag before the watch":      {func(p *partition) { p.deletes.since = ago(29) }, retried},
		"a retention that was lower":  {func(p *partition) { p.deletes.lowestRetention = time.Second }, retried},
		"a needed offset in the hole": {func(p *partition) { p.deletes.needed = []int64{1} }, retried},
		"a needed offset was removed": {func(p *partition) { p.deletes.needed = []int64{3, 4} }, retried},
		"a lag from the watch on":     {func(p *partition) { p.deletes.since = ago(30) }, ""},
		"the first offset is needed":  {func(p *partition) { p.deletes.needed = []int64{3} }, ""},
		"the needed offsets remain":   {func(p *partition) { p.deletes.needed = []int64{0, 3, 5, 6} }, ""},
		"an erased key": {
			func(p *partition) { p.deletes.keys = verdict.Disprove(ago(1), "erased") }, mirrortag.MissedDeletes,
		},
		"a long lag with recent records": {func(p *partition) {
			p.completeAt = ago(90)
			p.lastWritten = ago(1)
		}, retried},
		"a long lag with compared keys": {func(p *partition) {
			p.completeAt = ago(900)
			p.deletes.keys = verdict.Prove(ago(1))
		}, ""},
	} {
		bubble.Test(t, func(t *testing.T) {
			p := newTask(t, compacted, 3).partition
			p.completeAt = ago(30)
			for seconds := time.Duration(100); seconds >= 0; seconds -= 10 {
				p.watchSettings(ago(seconds))
			}
			test.change(p)
			err := p.checkHole(1, batchAt(3, 3, "a", "", "b"))
			if haltOf(err) != test.want || (p.deletes.check == keysWanted) != (test.want == retried) {
				t.Errorf("%s: got the error %v and the check %d", name, err, p.deletes.check)
			}
		})
	}
}

func TestCopyingBeginsOnlyIfTheSourceHasTheEndOfTheLog(t *testing.T) {
	diverged := metadata.MirroredPartition{Halt: mirrortag.Diverged, HasDiverged: true}
	missed := metadata.MirroredPartition{Halt: mirrortag.MissedDeletes}
	// The local log has the offsets 0 to 2.
	for name, test := range map[string]struct {
		before  metadata.MirroredPartition
		probe   probe
		want    mirrortag.Halt
		skipped int64
	}{
		"a prefix":                    {probe: probe{common: 3, sourceEnd: 5}},
		"a failed lookup":             {probe: probe{common: 3, err: errOmitted}, want: retried},
		"a lost record":               {probe: probe{common: 2}, want: mirrortag.Diverged},
		"another record":              {probe: probe{common: 3, content: contentDiffers}, want: mirrortag.Diverged},
		"a source that starts here":   {probe: probe{common: 3, sourceStart: 3, sourceEnd: 9}},
		"a source that starts later":  {probe: probe{common: 3, sourceStart: 5, sourceEnd: 9}, skipped: 2},
		"a divergence that has ended": {before: diverged, probe: probe{common: 3, sourceStart: 2, sourceEnd: 5}},
		"a divergence without evidence": {
			before: diverged, probe: probe{common: 3, sourceStart: 5, sourceEnd: 9}, want: mirrortag.Diverged,
		},
		"missed deletes without a lag": {before: missed, probe: probe{common: 3, sourceEnd: 3}},
		"missed deletes with a lag": {
			before: missed, probe: probe{common: 3, sourceEnd: 4}, want: mirrortag.MissedDeletes,
		},
	} {
		task := newTask(t, nil, 3, 3, 3)
		task.durable = test.before
		test.probe.end = 3
		err := task.do(func() error { return task.begin(&test.probe) })
		got := task.durable.Halt
		if haltOf(err) == retried {
			got = retried
		}
		isHalted := test.want == retried || test.want == mirrortag.Diverged
		if got != test.want || task.isCopying == isHalted || task.durable.HasDiverged != (got == mirrortag.Diverged) {
			t.Errorf("%s: got the error %v and the state %+v", name, err, task.durable)
		}
		end := task.replica.Log().LogEndOffset()
		if skipped := task.mirror.skipped.Load(); skipped != test.skipped || int64(end) != 3+skipped {
			t.Errorf("%s: the log has skipped %d offsets, and ends at %d", name, skipped, end)
		}
	}
}

func TestEmptyLogMissesRecordsOnlyIfItHasBegunAtOffsetZero(t *testing.T) {
	for firstStart, want := range map[kafka.Offset]int64{0: 5, 5: 0} {
		task := newTask(t, nil)
		err := errors.Join(task.begin(&probe{sourceStart: firstStart}), task.begin(&probe{sourceStart: 5}))
		if got := task.mirror.skipped.Load(); err != nil || got != want {
			t.Errorf("after a start at %d, %d offsets count as skipped, with the error %v", firstStart, got, err)
		}
	}
}

func TestReplacedTaskDoesNothing(t *testing.T) {
	current := newTask(t, nil)
	replaced := *current
	current.isCopying = true
	step := func() error { return errOmitted }
	if err := replaced.do(step); !errors.Is(err, errReplaced) {
		t.Errorf("a replaced task returns %v", err)
	}
	expect(t, "the current task is copying", current.isCopying, true)
	current.epoch--
	if err := current.do(step); !errors.Is(err, errReplaced) {
		t.Errorf("a task of an earlier leader epoch returns %v", err)
	}
	expect(t, "the outdated task is copying", current.isCopying, false)
}

func TestHaltOutlastsItsLeader(t *testing.T) {
	var stored metadata.MirroredPartition
	details := func() metadata.MirrorDetails {
		return metadata.MirrorDetails{Partitions: map[int32]metadata.MirroredPartition{0: stored}}
	}
	first := newTask(t, nil, 3)
	first.fail(halt(mirrortag.Diverged, "lost"))
	first.fail(halt(mirrortag.Recreated, "recreated"))
	next, isUnstored := first.unstored(details)
	stored = next
	if _, isStillUnstored := first.unstored(details); !isUnstored || isStillUnstored {
		t.Errorf("the halt is unstored: %t before and %t after storing it", isUnstored, isStillUnstored)
	}
	second := newTask(t, nil, 3)
	second.load(localEpoch, details)
	if second.durable.Halt != mirrortag.Recreated || !second.durable.HasDiverged {
		t.Errorf("the next leader has the state %+v", second.durable)
	}
	first.durable = metadata.MirroredPartition{Halt: mirrortag.MissedDeletes}
	first.load(localEpoch+1, func() (none metadata.MirrorDetails) { return none })
	expect(t, "a halt that is not stored yet", first.durable.Halt, mirrortag.MissedDeletes)
	second.liftHalt()
	second.load(localEpoch, details)
	if second.durable.Halt != "" {
		t.Error("a lifted halt has returned in the same leader epoch")
	}
}

func TestLogIsCompleteOnlyAsOfTheLastConfirmationOfTheSourcesLeader(t *testing.T) {
	for name, test := range map[string]struct {
		isCopying bool
		sourceEnd kafka.Offset
		isr       []kafka.NodeID
		wantMs    int64
	}{
		"a single replica":  {true, 1, []kafka.NodeID{1}, 9},
		"several replicas":  {true, 1, []kafka.NodeID{1, 2}, 7},
		"a missing record":  {true, 2, []kafka.NodeID{1}, 1},
		"a failed response": {false, 1, []kafka.NodeID{1}, 1},
	} {
		task := newTask(t, nil, 3)
		task.isCopying = test.isCopying
		task.sourceEnd = test.sourceEnd
		task.isr = test.isr
		task.completeAt = time.UnixMilli(1)
		task.isLeader = verdict.Prove(time.UnixMilli(7))
		task.worker.currentAtMs.Store(9)
		var status mirrortag.Partition
		task.describe(&status)
		if status.CompleteAtMs != test.wantMs {
			t.Errorf("%s: complete at %d, want %d", name, status.CompleteAtMs, test.wantMs)
		}
	}
}

func TestLagIsKnownOnlyWhileAConfirmedLeaderResponds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newTask(t, nil, 3).replica
		ago := func(d time.Duration) time.Time { return time.Now().Add(-d) }
		for name, test := range map[string]struct {
			change func(*task)
			want   any // This is the lag, or a part of the error.
		}{
			"behind since the start": {func(*task) {}, mirrortag.Lag{Records: 2, Ms: 9000}},
			"behind since a record": {
				func(t *task) { t.noteWritten(ago(time.Second).UnixMilli()) }, mirrortag.Lag{Records: 2, Ms: 1000},
			},
			"no timestamps": {func(t *task) { t.noteWritten(0) }, mirrortag.Lag{Records: 2, Ms: 9000}},
			"complete":      {func(t *task) { t.sourceEnd = 1 }, mirrortag.Lag{}},
			"starting":      {func(t *task) { t.isCopying = false }, mirrortag.UnknownLag},
			"failed":        {func(t *task) { t.err = errOmitted }, "lacks the partition"},
			"silent":        {func(t *task) { t.worker.waitingSinceMs.Add(-1) }, "does not respond"},
			"unconfirmed":   {func(t *task) { t.isLeader.AtMs-- }, "not confirmed"},
			"a quota with a lag": {
				func(t *task) { t.worker.isThrottled.Store(true) }, mirrortag.Lag{Records: 2, Ms: 9000},
			},
			"a quota without a lag": {func(t *task) {
				t.worker.isThrottled.Store(true)
				t.sourceEnd = 1
			}, "quota"},
		} {
			p := &partition{
				mirror: &mirror{started: ago(9 * time.Second)}, replica: r, isCopying: true, sourceEnd: 3,
				isLeader: verdict.Prove(ago(confirmationLifetime)),
			}
			p.task = &task{partition: p, worker: new(worker)}
			p.task.worker.waitingSinceMs.Store(ago(silenceLimit).UnixMilli())
			test.change(p.task)
			status := mirrortag.Partition{Lag: mirrortag.UnknownLag}
			p.describe(&status)
			if text, isError := test.want.(string); !isError {
				expect(t, name, status.Lag, test.want)
			} else if !strings.Contains(status.Error, text) || status.Lag != mirrortag.UnknownLag {
				t.Errorf("%s: got %+v", name, status)
			}
		}
	})
}

func TestOffsetsOfOneAppendFitIntoASegment(t *testing.T) {
	task := newTask(t, nil, 3)
	first := batchAt(1, 3, "a")
	for offset, batches := range map[kafka.Offset]int{1 + math.MaxInt32: 2, 2 + math.MaxInt32: 1} {
		size := must.Get(task.checkBatches(slices.Concat(first, batchAt(offset, 3, "a")), true))(t)
		expect(t, fmt.Sprint("offset ", offset), size, batches*len(first))
	}
	expect(t, "the highest offset", must.Get(task.checkBatches(batchAt(maxOffset, 3, "a"), true))(t), len(first))
}
