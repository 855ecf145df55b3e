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
