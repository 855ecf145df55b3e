package group

import (
	"log/slog"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/group/classic"
	"moldau.dev/moldau/internal/base/must"
)

func testConfig() Config {
	return Config{
		Threads: 2, Runtime: coordinator.Settings{AppendLinger: coordinator.AdaptiveLinger}, Partitions: 3,
		MinSessionTimeout: 6 * time.Second, MaxSessionTimeout: 30 * time.Minute,
		InitialRebalanceDelay: 3 * time.Second, MaxSize: 1000,
		OffsetMetadataMaxSize: 4096, OffsetsRetention: 7 * 24 * time.Hour,
		OffsetsRetentionCheckInterval: 10 * time.Minute,
	}
}

func testShard(t testing.TB) *Shard {
	t.Helper()
	return newShard(testConfig, discard(),
		coordinator.Env{Journal: &coordinator.Journal{}, Timers: &coordinator.Timers{}}, randomSuffix)
}

func discard() *slog.Logger { return slog.New(slog.DiscardHandler) }

// ListGroups blocks the event loop, so its cost per group must not depend on the size of the client's filter.
func TestListGroupsFilterMatchesInConstantTime(t *testing.T) {
	names := make([]string, 1_000_000)
	for i := range names {
		names[i] = "state"
	}
	f := newFilter(append(names, " empty "), nil)
	g := classicGroup{classic.NewGroup(time.Now(), "g", &classic.Env{})}
	start := time.Now()
	// These matches would take ten minutes or more if each one scanned the filter's whole list of states.
	for i := range 300_000 {
		if !f.matches(g) {
			t.Fatal("the filter does not match the group")
		}
		if time.Since(start) > must.Timeout {
			t.Fatalf("only %d groups were matched in %v", i, must.Timeout)
		}
	}
}
