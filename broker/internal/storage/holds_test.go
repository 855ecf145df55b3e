package storage

import (
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// wantLimits checks that the removals in held have the given limit, and that all others have none.
func wantLimits(t *testing.T, l *Log, held Removal, limit kafka.Offset) {
	t.Helper()
	for removal := Retention; removal <= Offloading; removal <<= 1 {
		want := NoLimit
		if held&removal != 0 {
			want = limit
		}
		if got := l.Limit(removal); got != want {
			t.Errorf("the limit of the removal %07b is %d, want %d", removal, got, want)
		}
	}
}

func TestHolderKeepsEverythingUntilItReportsProgress(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		enable   func(*config.Topic)
		holders  []Holder
		prevents Removal
	}{
		"tier": {
			func(c *config.Topic) { c.Tier.Enabled = true },
			[]Holder{Upload, TierCleaner},
			LocalCompaction | LocalTombstones,
		},
		"table": {func(c *config.Topic) { c.Table.Enabled = true }, []Holder{Table}, Retention | Compaction},
		"index": {func(c *config.Topic) { c.Queue.DelayTarget = "jobs" }, []Holder{Index}, Tombstones | Offloading},
	} {
		t.Run(name, func(t *testing.T) {
			fx := newTableFixture(t, func(c *config.Topic) { c.Table.Enabled = false })
			wantLimits(t, fx.l, 0, 0)
			changeConfig(fx.l, test.enable)
			wantLimits(t, fx.l, test.prevents, 0)
			for _, holder := range test.holders {
				fx.l.Hold(holder, 3)
			}
			wantLimits(t, fx.l, test.prevents, 3)
		})
	}
}

func TestLimitIsThatOfTheLowestHold(t *testing.T) {
	t.Parallel()
	fx := newTableFixture(t, func(c *config.Topic) { c.Tier.Enabled = true })
	for _, holds := range [][2]kafka.Offset{{2, 4}, {4, 2}} {
		fx.l.Hold(Upload, holds[0])
		fx.l.Hold(Table, holds[1])
		if got := fx.l.Limit(Compaction | LocalCompaction); got != 2 {
			t.Errorf("the holds %v give the limit %d, want 2", holds, got)
		}
	}
}

func TestBackupHoldsTheLogStartOnlyWhileItRuns(t *testing.T) {
	t.Parallel()
	withoutTable := func(c *config.Topic) { c.Table.Enabled = false }
	l, moved := newTableFixture(t, withoutTable).l, newTableFixture(t, withoutTable).l
	must.OK(t, l.IncrementLogStartOffset(1))
	moved.InheritHolds(l)
	wantLimits(t, moved, 0, 0)

	l.Hold(Backup, 0)
	wantLimits(t, l, Retention|Deletion, 1)
	moved.InheritHolds(l)
	wantLimits(t, moved, Retention|Deletion, 0)

	l.Hold(Backup, NoLimit)
	wantLimits(t, l, 0, 0)
}
