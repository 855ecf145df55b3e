package storage

import (
	"errors"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/storage/compaction"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// newTableFixture returns a log with a table. It has the closed segments [0, 2), [2, 4) and [4, 6), with the keys a and
// b in each.
func newTableFixture(t *testing.T, change func(*config.Topic)) *compactionFixture {
	fx := newCompactionFixture(t)
	t.Cleanup(fx.close)
	changeConfig(fx.l, func(c *config.Topic) { c.Table.Enabled = true })
	for range 3 {
		fx.put(0, "ab")
		fx.roll()
	}
	commitAll(fx.l)
	changeConfig(fx.l, change)
	return fx
}

func TestRetentionKeepsRecordsThatAreNotInTheTable(t *testing.T) {
	t.Parallel()
	for name, limits := range map[string][2]int64{"retention.ms": {1, -1}, "retention.bytes": {-1, 0}} {
		fx := newTableFixture(t, func(c *config.Topic) {
			c.Cleanup, c.RetentionMs, c.RetentionBytes = config.Cleanup{Delete: true}, limits[0], limits[1]
		})
		check := func(step string, start kafka.Offset, segments int, held bool) {
			t.Helper()
			_, err := fx.l.DeleteOldSegments(time.UnixMilli(fx.m.env.nowMs()).Add(time.Hour))
			must.OK(fx.t, err)
			if fx.l.LogStartOffset() != start || fx.l.NumSegments() != segments || fx.l.IsRetentionHeld() != held {
				t.Errorf("%s, %s: %v has %d segments, and held is %t",
					name, step, fx.l, fx.l.NumSegments(), fx.l.IsRetentionHeld())
			}
		}
		check("before the first report", 0, 4, true)
		fx.l.Hold(Table, 3)
		check("in the middle of a segment", 2, 3, true)
		must.OK(fx.t, fx.l.IncrementLogStartOffset(4))
		check("after DeleteRecords", 4, 2, true)
		fx.l.Hold(Table, 6)
		check("at the end", 6, 1, false)
	}
}

func TestEnablingATableAgainForgetsItsProgress(t *testing.T) {
	t.Parallel()
	fx := newTableFixture(t, func(*config.Topic) {})
	fx.l.Hold(Table, 4)
	changeConfig(fx.l, func(c *config.Topic) { c.Table.Enabled = false })
	fx.l.Hold(Table, 6) // The writer has not noticed the change yet.
	changeConfig(fx.l, func(c *config.Topic) { c.Table.Enabled = true })
	if got := fx.l.Limit(Retention); got != 0 {
		t.Errorf("the limit is %d, want 0", got)
	}
}

func TestCompactionKeepsRecordsThatAreNotInTheTable(t *testing.T) {
	t.Parallel()
	fx := newTableFixture(t, func(*config.Topic) {})
	for _, step := range []struct {
		tableEnd kafka.Offset
		records  int
		obstacle compaction.Obstacle
	}{{0, 6, compaction.NotInTable}, {5, 4, compaction.NotInTable}, {6, 2, compaction.ActiveSegment}} {
		fx.l.Hold(Table, step.tableEnd)
		must.OK(fx.t, fx.clean(1000, nil))
		backlog, err := fx.l.Backlog()
		must.OK(fx.t, err)
		records := 0
		for _, b := range fx.read() {
			records += int(b.Count())
		}
		if records != step.records || backlog.Obstacle != step.obstacle {
			t.Errorf("%+v: %d records remain, and the cleaner waits for %s", step, records, backlog.Obstacle)
		}
	}
}

func TestEnablingATableAbortsCompaction(t *testing.T) {
	t.Parallel()
	fx := newTableFixture(t, func(c *config.Topic) { c.Table.Enabled = false })
	err := fx.clean(1000, func(int) { changeConfig(fx.l, func(c *config.Topic) { c.Table.Enabled = true }) })
	if !errors.Is(err, ErrCleaningAborted) {
		t.Errorf("the compaction has ended with %v", err)
	}
}
