package task_test

import (
	"fmt"
	"testing"
	"time"
	_ "time/tzdata"

	"moldau.dev/moldau/internal/streams/task"
)

func TestDayWindowsFollowTheTimeZone(t *testing.T) {
	for _, c := range []struct {
		zone, start string
		hours       int64
	}{
		{"Europe/Prague", "2026-03-29T00:00:00+01:00", 23},
		{"Europe/Prague", "2026-10-25T00:00:00+02:00", 25},
		{"Asia/Kathmandu", "2026-06-01T00:00:00+05:45", 24},
		{"America/Sao_Paulo", "2018-11-04T01:00:00-02:00", 23}, // The day has no midnight.
		{"America/Sao_Paulo", "2019-02-16T00:00:00-02:00", 25},
		{"America/Havana", "2023-11-05T00:00:00-04:00", 25}, // Midnight occurs twice.
	} {
		location, err := time.LoadLocation(c.zone)
		if err != nil {
			t.Fatal(err)
		}
		f := newFixture(t, 1, task.Config{}, func(b *task.Builder) *task.Node {
			const day = 24 * time.Hour
			return finalTally(b, streamOf(b, "l"), task.Windows{Size: day, Advance: day, Location: location})
		})
		parsed, _ := time.Parse(time.RFC3339, c.start)
		start, end := parsed.UnixMilli(), parsed.UnixMilli()+c.hours*3_600_000
		f.play(fmt.Sprintf(`
			l:k=v@%[1]d l:k=v@%[2]d ->
			l:k=v@%[3]d -> k=%[1]d-%[3]d||@%[2]d`, start, end-1, end))
	}
}

func TestRetainedSessionIsQueryableButStaysClosed(t *testing.T) {
	f := newFixture(t, 1, task.Config{}, func(b *task.Builder) *task.Node {
		w := task.Windows{Kind: task.SessionWindows, Size: 10 * time.Millisecond, Retention: time.Second}
		return finalTally(b, streamOf(b, "l"), w)
	})
	store, _ := f.topology.FindStore("tally")
	f.play(`
		l:k=v@10 l:other=v@21 -> k=10-10|@10
		l:k=v@15 l:other=v@30 -> k=15-15|@15`)
	if got := f.Query(store, []byte("k")); len(got) != 2 {
		t.Errorf("within the retention: %v", got)
	}
	f.send("l:other=v@2000")
	if got := f.Query(store, []byte("k")); len(got) != 0 {
		t.Errorf("after the retention: %v", got)
	}
}
