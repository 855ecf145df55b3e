package admin

import (
	"strings"
	"testing"

	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

func TestFailoverWarnsAboutEachRedriveLog(t *testing.T) {
	lines := failoverAdvice(&admin.MirrorReport{
		Topics:         []mirrortag.Outcome{{Topic: "dlq.jobs"}, {Topic: "dlq.jobs.redrives"}, {Topic: "old.redrives"}},
		AlreadyStopped: []string{"old.redrives"},
	})
	if len(lines) != 1 || !strings.Contains(lines[0], "redrives from dlq.jobs ") {
		t.Errorf("got %q, want one warning about dlq.jobs", lines)
	}
}

func TestDryRunOfAPromotionNamesDeletedAndExpiringRecords(t *testing.T) {
	for want, outcome := range map[string]mirrortag.Outcome{
		"--keep-records": {Topic: "a", ExceedsRetention: true},
		"3 in a-0":       {Topic: "a", Partitions: []mirrortag.Partition{{Skipped: 3}}},
	} {
		report := &admin.MirrorReport{Topics: []mirrortag.Outcome{outcome}, Readiness: new(mirrortag.Readiness)}
		got := strings.Join(promotionLines(report), "\n")
		if !strings.Contains(got, want) || strings.Contains(got, "Nothing is missing") {
			t.Errorf("got %q, want a warning with %q", got, want)
		}
	}
}
